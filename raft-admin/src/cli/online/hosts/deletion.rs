//! `discard-group` and `destroy-group`.
//!
//! Discarding sets one host's replica aside, and the group lives on. Destroying deletes the whole
//! group. Both only describe their effect unless they get `--yes`.

use std::collections::BTreeSet;

use axum::http::StatusCode;
use clap::Args;
use serde_json::Value;

use super::confirmation::Confirmation;
use super::directory::DirectoryClient;
use super::each::once_each;
use super::fleet::Fleet;
use super::groups::{replicas, survey_of};
use super::unsaved::warn_of_unsaved;
use crate::api::{Deleted, GroupReport};
use crate::cli::bulk::{Outcome, Tally};
use crate::cli::failure::Failure;
use crate::cli::online::client::{AdminClient, Session, for_node};
use crate::cli::online::options::ACCEPT_LOSS;
use crate::cluster::{GroupRecord, RecordState};
use crate::erased::sort_by_key;
use crate::group_ref::{Candidate, GroupRef};
use crate::health::Listed;

const RIVALS: &str = "raft-rivals";
const CONFLICTS: &str = "raft-conflicts";
const ERASE: &str = "raft-erase";
const SUPERSEDED: &str = "raft-superseded";

/// The options of `discard-group`.
#[derive(Clone, Debug, Args)]
pub(crate) struct DiscardGroup {
    /// The id or the name of the group.
    #[arg(value_name = "GROUP", required_unless_present_any = [RIVALS, CONFLICTS])]
    id: Option<GroupRef>,
    /// The host of the replica.
    #[arg(long, value_name = "ID")]
    host: u64,
    /// In place of GROUP: all replicas of the host that are not of the group which the cluster directory has recorded.
    #[arg(id = RIVALS, long = "rivals", conflicts_with_all = ["id", ACCEPT_LOSS, ERASE])]
    rivals: bool,
    /// In place of GROUP: the host's replicas of all groups that `groups --finding conflict` lists. With a cluster directory, use
    /// --rivals.
    #[arg(id = CONFLICTS, long = "conflicts", conflicts_with_all = ["id", RIVALS, ERASE])]
    conflicts: bool,
    /// Go on although the group may lose its quorum, or its last replica.
    #[arg(id = ACCEPT_LOSS, long = "accept-loss")]
    accept_loss: bool,
    /// Keep no copy of the replica. Its data is lost permanently.
    #[arg(id = ERASE, long = "erase")]
    erase: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    client: AdminClient,
}

/// The options of `destroy-group`.
#[derive(Clone, Debug, Args)]
pub(crate) struct DestroyGroup {
    /// The id or the name of the group.
    #[arg(value_name = "GROUP", required_unless_present = SUPERSEDED)]
    id: Option<GroupRef>,
    /// The host of the replica.
    #[arg(long, value_name = "ID")]
    host: Option<u64>,
    /// In place of GROUP: all groups that have lost their name to a different group.
    #[arg(id = SUPERSEDED, long = "superseded", conflicts_with_all = ["id", "host", ACCEPT_LOSS])]
    superseded: bool,
    /// Let one host act alone also for a group with a name. The other members may serve the group until they hear of it. Also go
    /// on if the backup schedule cannot save the group's state anywhere.
    #[arg(id = ACCEPT_LOSS, long = "accept-loss")]
    accept_loss: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    #[command(flatten)]
    client: AdminClient,
}

/// The replica to which a request to discard or destroy is sent.
struct DeletionTarget {
    group: u64,
    host: u64,
    url: String,
    /// The group's id and label, for messages.
    name: String,
}

impl DiscardGroup {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let mut session = self.client.open()?;
        if self.rivals || self.conflicts {
            return self.discard_many(&session).await;
        }

        let target = DeletionTarget::find(&mut session, self.id.as_ref(), Some(self.host)).await?;
        let replica = format!("the replica on host {} of {}", target.host, target.name);
        if !self.confirmation.yes {
            let effect = format!("this deletes {replica}");
            return self.confirmation.preview(&session, target.group, &effect);
        }

        let done = target.send(&session, self.route()).await?;
        session.tell(
            &done,
            &format_args!("deleted {replica}: {}", fate_of_data(&session, &done)),
        )
    }

    /// Discards the host's rival or conflicting replicas. The host checks each one as for a single
    /// discard.
    async fn discard_many(&self, session: &Session<'_>) -> Result<(), Failure> {
        let host = self.host;
        let fleet = survey_of(session, Some(host)).await?;
        let (_, url) = fleet.host(host)?;

        let mut chosen = fleet.list(session, "").await?;
        if self.rivals {
            chosen.retain(|_, listed| listed.report.is_rival);
        } else {
            // Ask all hosts, because the wrong replica may not know of the conflict itself.
            let all_hosts = Fleet::survey(session).await?;
            let conflicts = all_hosts.list(session, "finding=conflict").await?;
            chosen.retain(|id, _| conflicts.contains_key(id));
        }

        let candidates = chosen
            .iter()
            .map(|(id, listed)| Candidate::new(*id, &listed.report.label));
        let tally = Tally::of("replicas set aside", candidates);
        let discard = async |listed: Listed| {
            if !self.confirmation.yes {
                return self
                    .confirmation
                    .plan(format!("would be set aside on host {host}"));
            }

            let path = format!("/groups/{}/{}", listed.report.id, self.route());
            session
                .post::<Deleted>(url, &for_node(host, &path), &())
                .await?;
            Ok(Outcome::Done)
        };
        once_each(session, tally, chosen, discard).await
    }

    fn route(&self) -> &'static str {
        match (self.accept_loss, self.erase) {
            (false, false) => "discard",
            (true, false) => "discard?accept_loss=true",
            (false, true) => "discard?erase=true",
            (true, true) => "discard?accept_loss=true&erase=true",
        }
    }
}

impl DestroyGroup {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let session = self.client.open()?;
        let destroy = Box::pin(self.destroy_selected());
        warn_of_unsaved(&session, self.confirmation.yes, destroy).await
    }

    async fn destroy_selected(&self) -> Result<(), Failure> {
        let mut session = self.client.open()?;
        if self.superseded {
            return self.destroy_superseded(&session).await;
        }

        let target = DeletionTarget::find(&mut session, self.id.as_ref(), self.host).await?;
        let DeletionTarget { host, name, .. } = &target;
        if !self.confirmation.yes {
            let effect = format!(
                "this deletes {name} on every host. If a group without a name cannot commit that, host {host} acts alone"
            );
            return self.confirmation.preview(&session, target.group, &effect);
        }

        let done = target.send(&session, self.route()).await?;
        let text = match done.committed {
            Some(false) => format!(
                "host {host} has acted alone, because {name} could not commit its destruction: {}\n\
                 the other members set their replicas aside when they hear of it, and may serve the group until then",
                fate_of_data(&session, &done)
            ),
            Some(true) | None => format!(
                "deleted the replicas on every host of {name}. A host that is down deletes its replica when it returns\n\
                 the data stays in each host's shared log until later writes overwrite it, and in its backups until you delete them"
            ),
        };
        session.tell(&done, &text)
    }

    async fn destroy_superseded(&self, session: &Session<'_>) -> Result<(), Failure> {
        let directory = DirectoryClient::require(session, &[]).await?;
        let records = directory.records().await?;
        if !records.is_current {
            return Err(Failure::new(
                "nothing was done: the cluster directory cannot confirm which groups have lost their name. See `status`",
            ));
        }

        let mut superseded = records.groups;
        superseded.retain(|_, group| is_superseded(group));
        let fleet = Fleet::survey(session).await?;

        // The summary shows ids, because each name now means a different group.
        let tally = Tally::new("groups destroyed", superseded.len());
        let destroy = async |group: GroupRecord| {
            if !self.confirmation.yes {
                let work = format!(
                    "has lost the name {:?}, and would be destroyed",
                    group.label
                );
                return self.confirmation.plan(work);
            }

            let target = DeletionTarget::locate(session, &fleet, group.id, None).await?;
            target.send(session, self.route()).await?;
            Ok(Outcome::Done)
        };
        once_each(session, tally, superseded, destroy).await
    }

    fn route(&self) -> &'static str {
        if self.accept_loss {
            "destroy?accept_loss=true"
        } else {
            "destroy"
        }
    }
}

impl DeletionTarget {
    /// The replica of `group` on `host`. Without a host, a replica that is not a rival.
    async fn find(
        session: &mut Session<'_>,
        group: Option<&GroupRef>,
        host: Option<u64>,
    ) -> Result<Self, Failure> {
        let group = group.ok_or_else(|| Failure::new("name a group"))?;
        let id = session.id_of(group).await?;
        let fleet = survey_of(session, host).await?;
        Self::locate(session, &fleet, id, host).await
    }

    async fn locate(
        session: &Session<'_>,
        fleet: &Fleet,
        id: u64,
        host: Option<u64>,
    ) -> Result<Self, Failure> {
        let mut found = replicas(session, fleet, id).await?;
        // Prefer a running replica, because it can notify the other members.
        sort_by_key(&mut found, |(_, replica)| replica.members.is_empty());
        found.retain(|(_, replica)| host.is_some() || !replica.is_rival);
        let Some((host, GroupReport { label, .. })) = found.first() else {
            return Err(not_found(session, fleet, id).await);
        };
        Ok(Self {
            group: id,
            host: *host,
            url: fleet.host(*host)?.1.to_owned(),
            name: Candidate::new(id, label).to_string(),
        })
    }

    async fn send(&self, session: &Session<'_>, route: &str) -> Result<Deleted, Failure> {
        let path = format!("/groups/{}/{route}", self.group);
        session
            .post(&self.url, &for_node(self.host, &path), &())
            .await
    }
}

/// Whether the group was created with a name, and has lost that to a different group.
fn is_superseded(group: &GroupRecord) -> bool {
    let had_name = Candidate::new(group.id, &group.label).name().is_some();
    group.state == RecordState::Live && had_name && group.name.is_none()
}

fn fate_of_data(session: &Session<'_>, done: &Deleted) -> String {
    match done.copy {
        Some(copy) => format!(
            "the data is set aside as copy {copy}. See `copies {}`",
            session.names.of(done.group)
        ),
        None => "no copy is kept".to_owned(),
    }
}

/// The failure for a group without replicas, with the reasons of the hosts that know that it does not exist.
async fn not_found(session: &Session<'_>, fleet: &Fleet, group: u64) -> Failure {
    let path = format!("/groups/{group}/status");
    let answers = fleet
        .each(async |host, url| session.look::<Value>(url, &for_node(host, &path)).await)
        .await;

    let reasons: BTreeSet<&str> = answers
        .iter()
        .filter_map(|(_, answer)| answer.as_ref().err()?.problem())
        .filter(|problem| problem.status() == StatusCode::NOT_FOUND)
        .map(|problem| problem.message.as_str())
        .collect();
    let reason = if reasons.is_empty() {
        "see `groups`".to_owned()
    } else {
        Vec::from_iter(reasons).join("; ")
    };

    let group = session.names.of(group);
    Failure::new(format!("no replica of group {group} was found: {reason}"))
}
