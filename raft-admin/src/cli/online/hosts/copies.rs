//! `copies`, `bring-back` and `drop-copy`.
//!
//! A host does not erase a replica that it deletes. It sets the data aside as a *copy* for a while,
//! so that a mistake can be undone. These commands list the copies, turn one back into a replica,
//! and delete one.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use raft_core::units::HumanDuration;
use serde_json::Value;

use super::confirmation::Confirmation;
use super::each::once_each;
use super::fleet::Fleet;
use super::groups::{replicas, survey_of};
use super::inventory::Inventory;
use crate::api::{CopyList, CopyReport, GroupReport};
use crate::cli::bulk::{Outcome, Tally, some_of};
use crate::cli::failure::Failure;
use crate::cli::online::client::{AdminClient, Session, for_node};
use crate::cli::online::options::DRY_RUN;
use crate::cli::terminal::{Table, complain};
use crate::erased::sort_by_key;
use crate::group_ref::{Candidate, GroupRef};

const LEADERLESS: &str = "raft-leaderless";

/// The options of `copies`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ListCopies {
    /// Only the copies of the group with this id or name.
    #[arg(value_name = "GROUP")]
    id: Option<GroupRef>,
    /// Only the copies on this host.
    #[arg(long, value_name = "ID")]
    host: Option<u64>,
    #[command(flatten)]
    client: AdminClient,
}

/// The options of `bring-back`.
#[derive(Clone, Debug, Args)]
pub(crate) struct BringBack {
    /// The id or the name of the group.
    #[arg(value_name = "GROUP", required_unless_present = LEADERLESS)]
    id: Option<GroupRef>,
    #[command(flatten)]
    place: CopyPlace,
    /// In place of GROUP: the host's newest copy of each group that exists and has no leader.
    #[arg(id = LEADERLESS, long = "leaderless", conflicts_with_all = ["id", "copy"])]
    leaderless: bool,
    /// With --leaderless: list the groups, and change nothing.
    #[arg(id = DRY_RUN, long = "dry-run", conflicts_with = "id")]
    dry_run: bool,
    #[command(flatten)]
    client: AdminClient,
}

/// The options that select one copy of a group.
#[derive(Clone, Debug, Args)]
struct CopyPlace {
    /// The host of the copy.
    #[arg(long, value_name = "ID")]
    host: u64,
    /// The number that `copies` shows. Needed if the host has several copies of the group.
    #[arg(long, value_name = "NUMBER")]
    copy: Option<u64>,
}

/// The options of `drop-copy`.
#[derive(Clone, Debug, Args)]
pub(crate) struct DropCopy {
    /// The id or the name of the group.
    #[arg(value_name = "GROUP")]
    id: GroupRef,
    #[command(flatten)]
    place: CopyPlace,
    #[command(flatten)]
    confirmation: Confirmation,
    /// Go on although no quorum of the group is known to have the data.
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    client: AdminClient,
}

impl ListCopies {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let session = self.client.open()?;
        let fleet = survey_of(&session, self.host).await?;
        let warn = |host: u64, error: &str| {
            complain(format_args!(
                "warning: the copies of host {host} are not listed: {error}"
            ));
        };
        for host in fleet.silent() {
            warn(host.id, host.error.as_deref().unwrap_or_default());
        }
        let mut copies = Vec::new();
        let list = async |host, url: &str| copies_at(&session, host, url).await;
        for (host, listed) in fleet.each(list).await {
            match listed {
                Ok(listed) => copies.extend(listed),
                Err(failure) if self.host.is_some() => return Err(failure),
                Err(failure) => warn(host, &failure.to_string()),
            }
        }

        if let Some(group) = &self.id {
            retain_group(&session, &mut copies, group).await;
        }
        sort_by_key(&mut copies, |it| (it.group, it.host, it.copy));
        session.tell(&copies, &table(&copies))
    }
}

/// Keeps only the copies of one group. It matches a name against the copies' labels, because the
/// cluster directory frees the name of a destroyed group.
async fn retain_group(session: &Session<'_>, copies: &mut Vec<CopyReport>, group: &GroupRef) {
    let candidates = copies
        .iter()
        .map(|copy| Candidate::new(copy.group, &copy.label));
    let ids = session.prefer_id(group).await.select(candidates);
    copies.retain(|copy| ids.contains(&copy.group));
}

fn table(copies: &[CopyReport]) -> Table {
    let mut table = Table::new([
        "group",
        "host",
        "copy",
        "cause",
        "last entry",
        "bytes",
        "expires in",
        "label",
        "",
    ]);
    for copy in copies {
        table.row([
            copy.group.to_string(),
            copy.host.to_string(),
            copy.copy.to_string(),
            copy.cause.clone(),
            format!("{}.{}", copy.last, copy.term),
            copy.bytes.to_string(),
            HumanDuration(Duration::from_secs(copy.expires_in)).to_string(),
            copy.label.clone(),
            copy.problem.clone().unwrap_or_default(),
        ]);
    }
    table
}

impl BringBack {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let session = self.client.open()?;
        if self.leaderless {
            return self.bring_back_leaderless(&session).await;
        }

        let id = self
            .id
            .as_ref()
            .ok_or_else(|| Failure::new("name a group"))?;
        let (url, copy) = self.place.find(&session, id).await?;
        let replica = bring_back_at(&session, &url, &copy).await?;
        let mut lines = vec![format!("brought back {}", described(&copy))];
        lines.extend(missing_quorum(&session, &replica).await);
        session.tell(&replica, &lines.join("\n"))
    }

    /// Brings back the host's newest copy of each group without a leader. Skips destroyed and
    /// forgotten groups, which an operator has given up.
    async fn bring_back_leaderless(&self, session: &Session<'_>) -> Result<(), Failure> {
        let inventory = Inventory::whole(session).await?;
        let (_, url) = inventory.fleet.host(self.place.host)?;
        let has_leader = |group: u64| {
            let listed = inventory.listed.get(&group);
            listed.is_some_and(|it| it.report.leader.is_some() && !it.report.is_rival)
        };

        // The host lists its oldest copy first.
        let mut newest = BTreeMap::new();
        for copy in copies_at(session, self.place.host, url).await? {
            if inventory.groups.contains_key(&copy.group) && !has_leader(copy.group) {
                newest.insert(copy.group, copy);
            }
        }

        let candidates = newest
            .values()
            .map(|copy| Candidate::new(copy.group, &copy.label));
        let tally = Tally::of("replicas brought back", candidates);
        let bring_back = async |copy: CopyReport| {
            if self.dry_run {
                let work = format!("would be brought back on host {}", copy.host);
                return Ok(Outcome::Planned(work));
            }

            bring_back_at(session, url, &copy).await?;
            Ok(Outcome::Done)
        };
        once_each(session, tally, newest, bring_back).await
    }
}

impl CopyPlace {
    /// The URL of the host, and its copy of the group `id`.
    async fn find(
        &self,
        session: &Session<'_>,
        id: &GroupRef,
    ) -> Result<(String, CopyReport), Failure> {
        let host = self.host;
        let fleet = Fleet::survey(session).await?;
        let (_, url) = fleet.host(host)?;
        let mut copies = copies_at(session, host, url).await?;
        retain_group(session, &mut copies, id).await;
        copies.retain(|it| self.copy.is_none_or(|number| number == it.copy));
        match copies.as_slice() {
            [copy] => Ok((url.to_owned(), copy.clone())),
            [] => Err(Failure::new(format!(
                "nothing was done: host {host} has no such copy of group {id}. See `copies`"
            ))),
            several => Err(Failure::new(format!(
                "nothing was done: host {host} has the copies {} of group {id}. Choose one with --copy",
                some_of(&Vec::from_iter(several.iter().map(|it| it.copy)))
            ))),
        }
    }
}

impl DropCopy {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let session = self.client.open()?;
        let (url, copy) = self.place.find(&session, &self.id).await?;
        let lost = described(&copy);
        if !self.confirmation.yes {
            let effect = format!("this erases {lost} permanently");
            return self.confirmation.preview(&session, copy.group, &effect);
        }

        let path = format!(
            "/groups/{}/drop-copy?copy={}&accept_loss={}",
            copy.group, copy.copy, self.accept_loss
        );
        let done: Value = session.post(&url, &for_node(copy.host, &path), &()).await?;
        session.tell(&done, &format_args!("erased {lost}"))
    }
}

async fn bring_back_at(
    session: &Session<'_>,
    url: &str,
    copy: &CopyReport,
) -> Result<GroupReport, Failure> {
    let path = format!("/groups/{}/bring-back?copy={}", copy.group, copy.copy);
    let replica = session.post(url, &for_node(copy.host, &path), &()).await?;

    if let Some(problem) = &copy.problem {
        complain(format_args!(
            "warning: {} is incomplete, so the replica has no vote until a leader has repaired it: {problem}",
            described(copy)
        ));
    }
    Ok(replica)
}

/// Advice for the operator, if too few voters are known to have a replica of this group.
async fn missing_quorum(session: &Session<'_>, replica: &GroupReport) -> Option<String> {
    let group = Candidate::new(replica.id, &replica.label).reference();
    // The copy is back, so a host that fails to answer must not fail the command.
    let fleet = Fleet::survey(session).await.ok()?;
    let found = replicas(session, &fleet, replica.id).await.ok()?;
    let voters = replica.members.iter().filter(|it| it.voter).map(|it| it.id);
    let (present, absent): (Vec<u64>, Vec<u64>) =
        voters.partition(|id| found.iter().any(|(host, _)| host == id));
    (!absent.is_empty() && present.len() <= absent.len()).then(|| {
        format!(
            "the group has no quorum yet. These hosts are down or have no replica: {}. Start them, and bring back their \
             copies too: see `copies {group}`",
            some_of(&absent)
        )
    })
}

fn described(copy: &CopyReport) -> String {
    let group = Candidate::new(copy.group, &copy.label);
    format!("copy {} of {group} on host {}", copy.copy, copy.host)
}

/// Reads all pages of one host.
async fn copies_at(
    session: &Session<'_>,
    host: u64,
    url: &str,
) -> Result<Vec<CopyReport>, Failure> {
    let mut copies = Vec::new();
    let mut after = 0;
    loop {
        let path = for_node(host, &format!("/copies?after={after}"));
        let page: CopyList = session.look(url, &path).await?;
        copies.extend(page.copies);
        match page.next {
            Some(next) if next > after => after = next,
            Some(_) | None => return Ok(copies),
        }
    }
}
