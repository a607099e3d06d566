//! Lists the groups of a cluster, and finds their leaders.
//!
//! Neither source is complete by itself: the directory may be absent or lag, and a silent host
//! lists nothing. So the inventory merges the directory's records with the hosts' own lists.

use std::collections::BTreeMap;

use super::directory::{DirectoryClient, Records};
use super::fleet::Fleet;
use crate::api::NodeReport;
use crate::cli::bulk::{Selection, Tally, some_of};
use crate::cli::failure::Failure;
use crate::cli::online::client::{Miss, Session, for_node};
use crate::cluster::{GroupRecord, RecordState};
use crate::erased::IntoTree as _;
use crate::group_ref::Candidate;
use crate::health::Listed;

pub(crate) struct Inventory<'a> {
    pub(crate) session: &'a Session<'a>,
    pub(crate) fleet: Fleet,
    pub(crate) directory: Option<DirectoryClient<'a>>,
    /// Empty without a directory.
    pub(crate) records: Records,
    pub(crate) listed: BTreeMap<u64, Listed>,
    /// The groups that exist, including those of which no replica answers.
    pub(crate) groups: BTreeMap<u64, Group>,
    /// Whether all groups were asked for.
    pub(crate) is_whole: bool,
}

/// A group, and where to look for its leader.
#[derive(Clone)]
pub(crate) struct Group {
    pub(crate) id: u64,
    pub(crate) label: String,
    /// The hosts to ask for the leader, the likeliest first.
    pub(crate) hosts: Vec<u64>,
    /// The latest known term. A leader of an earlier term was deposed, or left out by a recovery.
    term: u64,
}

pub(crate) struct Leader {
    pub(crate) report: NodeReport,
    /// The URL of the group on the leader's host.
    pub(crate) url: String,
}

impl<'a> Inventory<'a> {
    /// Lists the groups that `--groups` selects.
    pub(crate) async fn selected(
        session: &'a Session<'a>,
        selection: &Selection,
    ) -> Result<Self, Failure> {
        let mut inventory = Self::whole(session).await?;
        let all = Vec::from_iter(inventory.groups.values().map(Group::candidate));
        let chosen = selection.choose_among(&all, &inventory.known())?;
        inventory.groups.retain(|id, _| chosen.contains(id));
        inventory.is_whole = selection.is_all();
        Ok(inventory)
    }

    pub(crate) async fn whole(session: &'a Session<'a>) -> Result<Self, Failure> {
        let fleet = Fleet::survey(session).await?;
        let listed = fleet.list(session, "").await?;
        let directory = DirectoryClient::find(session, &fleet, &[]).await;
        let records = match &directory {
            Some(directory) => directory.records().await?,
            None => Records::default(),
        };

        let existing = listed
            .iter()
            .filter(|(_, it)| it.report.state != "deleting");
        let mut groups = existing
            .map(|(id, it)| (*id, Group::of_list(it)))
            .into_map();
        for (id, record) in &records.groups {
            match record.state {
                RecordState::Live => {
                    groups
                        .entry(*id)
                        .or_insert_with(|| Group::of_record(record));
                }
                // Replicas that have a leader serve clients, whatever the directory says.
                _ if listed.get(id).is_some_and(|it| it.report.leader.is_some()) => {}
                _ => {
                    groups.remove(id);
                }
            }
        }

        Ok(Self {
            session,
            fleet,
            directory,
            records,
            listed,
            groups,
            is_whole: true,
        })
    }

    /// The groups that an operator may mean, including the destroyed ones.
    pub(crate) fn known(&self) -> Vec<Candidate<'_>> {
        let records = self.records.groups.values();
        let recorded = records.map(|record| Candidate::new(record.id, &record.label));
        Vec::from_iter(self.groups.values().map(Group::candidate).chain(recorded))
    }

    pub(crate) fn tally(&self, title: &'static str) -> Tally {
        Tally::of(title, self.groups.values().map(Group::candidate))
    }

    /// Fails if all groups were asked for, and some may be unknown.
    pub(crate) fn check_complete(&self) -> Result<(), Failure> {
        let silent = Vec::from_iter(self.fleet.silent().map(|host| host.id));
        if silent.is_empty() || self.records.is_current || !self.is_whole {
            return Ok(());
        }
        Err(Failure::new(format!(
            "these hosts do not answer, and may have further groups: {}. Repeat the command when they run, or name the groups \
             with --groups",
            some_of(&silent)
        )))
    }

    /// Whether the group was destroyed since it was listed.
    pub(crate) async fn is_destroyed(&self, group: u64) -> bool {
        let Some(directory) = self.directory.as_ref().filter(|_| self.records.is_current) else {
            return false;
        };
        let record = directory
            .look::<GroupRecord>(&format!("/groups/{group}"))
            .await;
        record.is_ok_and(|it| it.state == RecordState::Destroyed)
    }
}

impl Group {
    pub(crate) fn of_list(listed: &Listed) -> Self {
        Self {
            id: listed.report.id,
            label: listed.report.label.clone(),
            hosts: listed.hosts.clone(),
            term: listed.report.term,
        }
    }

    pub(crate) fn of_record(record: &GroupRecord) -> Self {
        Self {
            id: record.id,
            label: record.label.clone(),
            hosts: record.voters.clone(),
            term: 0,
        }
    }

    pub(crate) fn candidate(&self) -> Candidate<'_> {
        Candidate::new(self.id, &self.label)
    }

    /// The URL of the group on a host. Fails if the host does not answer.
    pub(crate) fn url(&self, fleet: &Fleet, host: u64) -> Result<String, Failure> {
        Ok(format!("{}/groups/{}", fleet.host(host)?.1, self.id))
    }

    /// Finds the leader by asking the known hosts, and then the members that those name. If none
    /// has a replica, the group has moved, and all hosts are asked.
    pub(crate) async fn leader(
        &self,
        session: &Session<'_>,
        fleet: &Fleet,
    ) -> Result<Leader, Miss> {
        let mut hosts = self.hosts.clone();
        let mut asked = 0;
        let mut has_replica = false;

        while let Some(host) = hosts.get(asked).copied() {
            asked += 1;
            let path = for_node(host, "/status");
            let mut further = Vec::new();
            if let Ok(url) = self.url(fleet, host)
                && let Ok(report) = session.look::<NodeReport>(&url, &path).await
            {
                if report.role == "leader" && report.term >= self.term {
                    return Ok(Leader { report, url });
                }
                has_replica = true;
                further.extend(report.members.iter().map(|member| member.id));
            }

            if !has_replica && asked == self.hosts.len() {
                further.extend(fleet.answering().map(|(host, _)| host.id));
            }
            further.retain(|host| !hosts.contains(host));
            hosts.extend(further);
        }

        Err(Miss::Elsewhere(Failure::new(if has_replica {
            "no leader answers: see `status --group`"
        } else {
            "no replica runs on a host that answers: see `status`"
        })))
    }
}
