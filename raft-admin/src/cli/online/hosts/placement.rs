//! Changes the directory's records of groups: `place`, `pin` and `forget-group`.

use std::collections::BTreeMap;

use clap::{Args, value_parser};
use serde_json::{Value, json};

use super::directory::DirectoryClient;
use super::moves::{follow, foresee, planned};
use crate::api::REPLICAS_MAX;
use crate::cli::bulk::{Outcome, SELECTION_HELP, Selection, Selector, Tally};
use crate::cli::dry_run;
use crate::cli::failure::Failure;
use crate::cli::online::client::AdminClient;
use crate::cli::online::options::{DryRun, GROUPS};
use crate::cluster::{GroupRecord, HostRecord, HostState, NewPlacement, RecordState, is_reachable};
use crate::group_ref::{Candidate, GroupRef};

/// The most groups that the route accepts in one request.
const GROUPS_PER_REQUEST: usize = 10_000;

/// The options of `place`.
#[derive(Clone, Debug, Args)]
pub(crate) struct PlaceGroups {
    /// The number of voters of each group.
    #[arg(long, value_parser = value_parser!(u8).range(1..=i64::from(REPLICAS_MAX)))]
    replicas: u8,
    #[command(flatten)]
    options: PlacementOptions,
}

/// The options of `pin`, which `place` has too.
#[derive(Clone, Debug, Args)]
pub(crate) struct PlacementOptions {
    #[arg(id = GROUPS, long = "groups", value_name = "SELECTION", help = SELECTION_HELP)]
    #[arg(required = true)]
    selectors: Vec<Selector>,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    client: AdminClient,
}

/// The options of `forget-group`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ForgetGroup {
    /// The ids or the names of the groups.
    #[arg(required_unless_present = "unreachable", value_name = "GROUP")]
    ids: Vec<GroupRef>,
    /// All groups in which too few voters can be reached.
    #[arg(long, conflicts_with = "ids")]
    unreachable: bool,
    /// Confirm the command.
    #[arg(long)]
    yes: bool,
    #[arg(id = "dry_run", long = "dry-run", conflicts_with = "yes", help = dry_run::HELP)]
    _dry_run: bool,
    #[command(flatten)]
    client: AdminClient,
}

impl PlaceGroups {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        set_replicas(&self.options, Some(self.replicas)).await
    }
}

impl PlacementOptions {
    pub(super) async fn pin(&self) -> Result<(), Failure> {
        set_replicas(self, None).await
    }
}

impl ForgetGroup {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let mut session = self.client.open()?;
        let mut ids = Vec::new();
        for group in &self.ids {
            ids.push(session.id_of(group).await?);
        }

        let directory = DirectoryClient::require(&session, &[]).await?;
        // Look each id up first, because the route would also accept a mistyped one, and block it
        // permanently.
        let mut groups = BTreeMap::<u64, GroupRecord>::new();
        for id in ids {
            groups.insert(id, directory.look(&format!("/groups/{id}")).await?);
        }
        if self.unreachable {
            groups = directory.records().await?.groups;
            groups.retain(|_, group| {
                group.state == RecordState::Live && !is_reachable(&directory.report.hosts, group)
            });
        }

        let tally = Tally::of("groups forgotten", groups.values().map(candidate));
        for (id, group) in groups {
            let outcome = if group.state == RecordState::Destroyed {
                Ok(Outcome::Already)
            } else if self.yes {
                let done = directory
                    .change::<Value>(&format!("/groups/{id}/forget"), &json!({}))
                    .await;
                done.map(|_| Outcome::Done)
            } else {
                Ok(Outcome::Planned(
                    "would be recorded as destroyed. To confirm, add --yes".into(),
                ))
            };
            tally.record(id, outcome);
        }
        tally.finish().conclude(session.is_for_program())
    }
}

/// Sets the replica count of the selected groups. `None` pins them.
async fn set_replicas(options: &PlacementOptions, replicas: Option<u8>) -> Result<(), Failure> {
    let session = &options.client.open()?;
    let is_dry_run = options.dry_run.is_set;
    let directory = DirectoryClient::require(session, &[]).await?;
    let mut groups = directory.records().await?.groups;
    let known = Vec::from_iter(groups.values().map(candidate));
    let live = groups
        .values()
        .filter(|group| group.state == RecordState::Live);
    let live = Vec::from_iter(live.map(candidate));
    let chosen = Selection::of(&options.selectors).choose_among(&live, &known)?;
    groups.retain(|id, _| chosen.contains(id));

    let tally = Tally::new(replicas.map_or("groups pinned", |_| "groups placed"), 0);
    if !is_dry_run {
        for ids in Vec::from_iter(chosen).chunks(GROUPS_PER_REQUEST) {
            let placement = NewPlacement::new(ids.to_vec(), replicas);
            directory.change::<Value>("/placement", &placement).await?;
        }
        let moved = follow(&directory, &tally, |it| {
            replicas.is_some() && groups.contains_key(&it.group)
        })
        .await?;
        groups.retain(|id, _| !moved.contains(id));
    }

    for (id, mut group) in groups {
        let is_same = group.replicas == replicas;
        group.replicas = replicas;
        let outcome = match foresee(&directory.report.hosts, &group) {
            Some(next) if is_dry_run => planned(&next),
            _ if is_same => Outcome::Already,
            _ if is_dry_run => Outcome::Planned("would stay on the same hosts".into()),
            _ => Outcome::Done,
        };
        tally.expect(candidate(&group));
        tally.record(id, Ok(outcome));
    }

    tally.finish().conclude(session.is_for_program())?;
    replicas.map_or(Ok(()), |it| check_enough(&directory.report.hosts, it))
}

/// Fails if there are fewer active hosts than replicas. The command would otherwise seem complete,
/// because the directory lists no move for a replica without a host.
fn check_enough(hosts: &[HostRecord], replicas: u8) -> Result<(), Failure> {
    let active = hosts
        .iter()
        .filter(|it| it.state == HostState::Active)
        .count();
    if active >= replicas.into() {
        return Ok(());
    }
    Err(Failure::new(format!(
        "the active hosts can take only {active} of the {replicas} replicas of a group: add hosts, which then get the others, or lower --replicas"
    )))
}

fn candidate(group: &GroupRecord) -> Candidate<'_> {
    Candidate::new(group.id, &group.label)
}
