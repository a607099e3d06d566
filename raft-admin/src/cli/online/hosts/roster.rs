//! The subcommands of `hosts`. They change the directory's list of hosts (the *roster*), and wait
//! for the resulting moves.

use std::collections::BTreeSet;

use clap::{Args, Subcommand, value_parser};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::directory::DirectoryClient;
use super::fleet::Fleet;
use super::moves::{follow, foresee, newly_needed_zones, planned};
use crate::api::name;
use crate::cli::bulk::{Tally, some_of};
use crate::cli::failure::Failure;
use crate::cli::online::client::{AdminClient, PAUSE, Session};
use crate::cli::online::options::DryRun;
use crate::cli::online::too_old::{lacks_route, too_old};
use crate::cli::terminal::{Table, complain, say_text, thousands};
use crate::cluster::PlacementConfig;
use crate::cluster::{
    DirectoryReport, DirectoryState, GroupRecord, HostChanges, HostRecord, HostState, MoveReport,
    NewHost, RecordState,
};
use crate::erased::sort_by_key;
use crate::group_ref::Candidate;

/// The number of moves that `hosts plan` prints. The JSON has all.
const MOVES_SHOWN: usize = 50;

/// The subcommands of `hosts`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum RosterCommand {
    /// Add a host, change its zone or weight, or cancel its removal.
    ///
    /// Waits until the host has its share of the groups.
    Add(AddHost),
    /// Move all replicas off some hosts, which may be dead.
    ///
    /// Waits until the hosts are retired, and can be turned off.
    Remove(RemoveHosts),
    /// Show the share of each host, and the moves that are left.
    ///
    /// Gives the reason for each move that waits.
    Plan(ShowPlan),
    /// Build a new cluster directory from the hosts that answer.
    ///
    /// Use it after the old one has permanently lost its quorum, or to begin a cluster whose hosts all have `join`. Deletes no group.
    Rebuild(AdminClient),
}

/// The options of `hosts add`.
#[derive(Clone, Debug, Args)]
pub(crate) struct AddHost {
    /// The node id of the host.
    id: u64,
    /// The URL of its admin API. Needed only if its configuration names no running host.
    #[arg(long)]
    url: Option<String>,
    /// The address where the other hosts reach it, until it states one itself.
    #[arg(long, value_name = "HOST:PORT")]
    address: Option<String>,
    /// Its failure domain. A group has as few replicas in one zone as possible.
    #[arg(long)]
    zone: Option<String>,
    /// Its share of the replicas, in proportion to the other hosts. Each begins with 100.
    #[arg(long, value_parser = value_parser!(u32).range(1..=10_000))]
    weight: Option<u32>,
    /// Only record the change. `hosts plan` shows the moves.
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    client: AdminClient,
}

/// The options of `hosts remove`.
#[derive(Clone, Debug, Args)]
pub(crate) struct RemoveHosts {
    /// The hosts. Name all that are to go, so that no replica moves twice.
    #[arg(required = true, value_delimiter = ',')]
    ids: Vec<u64>,
    /// Also move the replicas of pinned groups, to hosts that the cluster chooses.
    #[arg(long)]
    move_pinned: bool,
    /// Their data is gone permanently, so a rebuilt or recovered directory need not wait for them. A name that only they know
    /// can then be created again.
    #[arg(long)]
    lost: bool,
    /// Only record the change. `hosts plan` shows the moves.
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    client: AdminClient,
}

/// The options of `hosts plan`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ShowPlan {
    /// Wait until no move is left.
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    client: AdminClient,
}

/// A change to the list of hosts. Once it is recorded, the cluster completes it even if the command
/// is interrupted.
#[derive(Default)]
pub(super) struct RosterChange {
    pub(super) added: Option<NewHost>,
    pub(super) removed: Vec<u64>,
    pub(super) moves_pinned: bool,
    pub(super) are_lost: bool,
    pub(super) is_dry_run: bool,
    /// The groups that the caller moves and counts itself.
    pub(super) handled: BTreeSet<u64>,
}

impl RosterCommand {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        match self {
            Self::Add(options) => {
                let mut host = NewHost::new(options.id);
                host.address = options.address.clone();
                host.url = options.url.clone();
                host.zone = options.zone.clone();
                host.weight = options.weight;

                let change = RosterChange {
                    added: Some(host),
                    is_dry_run: options.dry_run.is_set,
                    ..RosterChange::default()
                };
                change.run(&options.client.open()?, options.no_wait).await
            }
            Self::Remove(options) => {
                let change = RosterChange {
                    removed: options.ids.clone(),
                    moves_pinned: options.move_pinned,
                    are_lost: options.lost,
                    is_dry_run: options.dry_run.is_set,
                    ..RosterChange::default()
                };
                change.run(&options.client.open()?, options.no_wait).await
            }
            Self::Plan(options) => options.run().await,
            Self::Rebuild(client) => rebuild(&client.open()?).await,
        }
    }
}

impl RosterChange {
    async fn run(&self, session: &Session<'_>, only_records: bool) -> Result<(), Failure> {
        let directory = DirectoryClient::require(session, &self.removed).await?;
        let is_known = |id: &&u64| directory.report.hosts.iter().any(|host| host.id == **id);
        if let Some(id) = self.removed.iter().find(|id| !is_known(id)) {
            return Err(Failure::new(format!(
                "nothing was done: the cluster has no host {id}. `hosts plan` lists them"
            )));
        }
        if self.are_lost {
            self.require_silence(session).await?;
        }

        if only_records && !self.is_dry_run {
            let hosts = self.record(&directory).await?;
            return session.tell(
                &json!({ "hosts": hosts }),
                &"the change is recorded: `hosts plan` shows the moves",
            );
        }

        let added = self.added.as_ref().map(|host| &host.id);
        if let Some(id) = added.filter(|id| !is_known(id) && !session.is_for_program()) {
            complain(format_args!("no host {id} has contacted the cluster yet"));
        }

        let tally = Tally::new("groups moved", 0);
        self.carry_out(&directory, &tally).await?;
        tally.finish().conclude(session.is_for_program())?;

        if !self.is_dry_run && !session.is_for_program() {
            say_text(&match &self.added {
                Some(host) => format!("host {} is active, and has its share", host.id),
                None => format!(
                    "these hosts are retired, and can be turned off: {}",
                    some_of(&self.removed)
                ),
            });
        }
        Ok(())
    }

    /// Makes the change and waits until it is complete, or in a dry run predicts its moves. Groups
    /// that block it are recorded as failures in `tally`.
    pub(super) async fn carry_out(
        &self,
        directory: &DirectoryClient<'_>,
        tally: &Tally,
    ) -> Result<(), Failure> {
        if self.is_dry_run {
            let hosts = self.applied_to(directory.report.hosts.clone());
            let mut groups = directory.records().await?.groups;
            groups.retain(|id, it| it.state == RecordState::Live && !self.handled.contains(id));
            for group in groups.values() {
                self.preview(&hosts, group, tally);
            }
            for (zone, count) in
                newly_needed_zones(&directory.report.hosts, &hosts, groups.values())
            {
                tally.warn(&format!(
                    "groups that can lose any zone now, and would lose their quorum with zone {zone:?} afterwards: {}. Add a host in \
                     a further zone first",
                    thousands(count)
                ));
            }
            return Ok(());
        }

        self.record(directory).await?;
        if let Some(host) = &self.added {
            await_state(directory, host.id, HostState::Active).await?;
        }

        follow(directory, tally, |it| {
            self.causes(it) && !self.handled.contains(&it.group)
        })
        .await?;
        for host in self.removed.iter().filter(|_| !tally.has_failures()) {
            await_state(directory, *host, HostState::Retired).await?;
        }
        Ok(())
    }

    pub(super) async fn record(
        &self,
        directory: &DirectoryClient<'_>,
    ) -> Result<Vec<HostRecord>, Failure> {
        let mut changes = HostChanges::default();
        changes.add.clone_from(&self.added);
        changes.remove.clone_from(&self.removed);
        changes.moves_pinned = self.moves_pinned;
        changes.are_lost = self.are_lost;

        match directory.change("/roster", &changes).await {
            Err(failure) if lacks_route(&failure) => Err(too_old(&directory.url)),
            recorded => recorded,
        }
    }

    /// Fails if a host that is declared lost answers. The directory checks this too, but a dry run
    /// does not reach it.
    async fn require_silence(&self, session: &Session<'_>) -> Result<(), Failure> {
        let fleet = Fleet::survey(session).await?;
        let mut answering = fleet.answering().map(|(host, _)| host.id);
        match answering.find(|id| self.removed.contains(id)) {
            Some(id) => Err(Failure::new(format!(
                "nothing was done: host {id} is not lost, because it answers. Check the id, or remove the host without --lost"
            ))),
            None => Ok(()),
        }
    }

    fn causes(&self, next: &MoveReport) -> bool {
        let is_changed = |id: &u64| {
            self.removed.contains(id) || self.added.as_ref().is_some_and(|it| it.id == *id)
        };
        next.from.iter().chain(&next.to).any(is_changed)
    }

    fn leaves_behind(&self, group: &GroupRecord) -> bool {
        let mut members = group.voters.iter().chain(&group.learners);
        group.replicas.is_none()
            && !self.moves_pinned
            && members.any(|id| self.removed.contains(id))
    }

    fn preview(&self, hosts: &[HostRecord], group: &GroupRecord, tally: &Tally) {
        let next = foresee(hosts, group);
        let leaves = |id: &u64| next.as_ref().is_some_and(|it| it.from.contains(id));
        let is_stuck = group
            .voters
            .iter()
            .any(|id| self.removed.contains(id) && !leaves(id));
        let outcome = match &next {
            _ if self.leaves_behind(group) => Err(Failure::new(
                "it is pinned: use `hosts remove --move-pinned`, `replace` or `place`",
            )),
            _ if is_stuck => Err(Failure::new(
                "too few hosts would be left: add one, or lower the replicas with `place`",
            )),
            Some(next) => Ok(planned(next)),
            None => return,
        };
        tally.expect(Candidate::new(group.id, &group.label));
        tally.record(group.id, outcome);
    }

    fn applied_to(&self, mut hosts: Vec<HostRecord>) -> Vec<HostRecord> {
        if let Some(new) = self
            .added
            .as_ref()
            .filter(|new| hosts.iter().all(|it| it.id != new.id))
        {
            let mut host = HostRecord::default();
            host.id = new.id;
            host.weight = PlacementConfig::default().weight;
            hosts.push(host);
            sort_by_key(&mut hosts, |host| host.id);
        }
        for host in &mut hosts {
            if let Some(new) = self.added.as_ref().filter(|new| new.id == host.id) {
                host.state = HostState::Active;
                host.zone = new.zone.as_ref().unwrap_or(&host.zone).clone();
                host.weight = new.weight.unwrap_or(host.weight);
            }
            if self.removed.contains(&host.id) {
                host.state = HostState::Leaving;
                host.moves_pinned = self.moves_pinned;
            }
        }
        hosts
    }
}

impl ShowPlan {
    async fn run(&self) -> Result<(), Failure> {
        let session = self.client.open()?;
        let directory = DirectoryClient::require(&session, &[]).await?;
        if self.wait {
            await_ready(&directory).await?;
            let tally = Tally::new("groups moved", 0);
            follow(&directory, &tally, |_| true).await?;
            return tally.finish().conclude(session.is_for_program());
        }

        let report = &directory.report;
        let moves = directory.moves().await?;
        let mut hosts = Table::new(["host", "state", "zone", "weight", "replicas", "target", ""]);
        for host in &report.hosts {
            let share = report.shares.iter().find(|it| it.id == host.id);
            let is_missed = host.is_silent && host.state != HostState::Retired;
            hosts.row([
                host.id.to_string(),
                name(host.state),
                host.zone.clone(),
                host.weight.to_string(),
                share.map_or(0, |it| it.replicas).to_string(),
                share.map_or(0, |it| it.target).to_string(),
                if is_missed { "silent" } else { "" }.to_owned(),
            ]);
        }

        let mut lines = vec![format!(
            "{hosts}\n\nmoves left: {}",
            thousands(moves.len() as u64)
        )];
        lines.extend(report.problem.clone());
        lines.extend(
            report
                .waits
                .iter()
                .map(|it| format!("{} wait: {}", it.groups, it.reason)),
        );
        if !moves.is_empty() {
            lines.push(format!("\n{}", table_of(&moves)));
        }

        session.tell(
            &json!({ "directory": report, "moves": moves }),
            &lines.join("\n"),
        )
    }
}

fn table_of(moves: &[MoveReport]) -> Table {
    let mut table = Table::new(["group", "label", "from", "to", ""]);
    for next in moves.iter().take(MOVES_SHOWN) {
        table.row([
            next.group.to_string(),
            next.label.clone(),
            some_of(&next.from),
            some_of(&next.to),
            next.waits.clone().unwrap_or_else(|| "under way".into()),
        ]);
    }
    if moves.len() > MOVES_SHOWN {
        table.row(["...", "", "", "", "--json lists all"]);
    }
    table
}

/// Waits until the directory is ready, because it may not know all moves before.
async fn await_ready(directory: &DirectoryClient<'_>) -> Result<(), Failure> {
    let is_ready = |report: &DirectoryReport| report.state == DirectoryState::Ready;
    let explain = |problem: Option<String>| {
        format!("the moves are not known: {}", problem.unwrap_or_default())
    };
    await_report(directory, is_ready, explain).await
}

async fn await_state(
    directory: &DirectoryClient<'_>,
    id: u64,
    wanted: HostState,
) -> Result<(), Failure> {
    let has_state = |report: &DirectoryReport| {
        let mut hosts = report.hosts.iter();
        hosts.any(|host| host.id == id && host.state == wanted)
    };
    let explain = |problem: Option<String>| {
        let reason = problem.unwrap_or_else(|| match wanted {
            HostState::Active => "it has not joined. Start it, and repeat the command, with --url unless `join` in its configuration has the HTTP address of a running host. If the id is wrong, use `hosts remove`".into(),
            _ => "it is still a member of a group. See `hosts plan`, and repeat the command".into(),
        });
        format!("the change of host {id} is recorded, but not complete: {reason}")
    };
    await_report(directory, has_state, explain).await
}

/// Polls the directory's report until `is_wanted` holds. On a timeout, `explain` builds the error
/// from the last report's problem.
async fn await_report(
    directory: &DirectoryClient<'_>,
    is_wanted: impl Fn(&DirectoryReport) -> bool,
    explain: impl FnOnce(Option<String>) -> String,
) -> Result<(), Failure> {
    let began = Instant::now();
    loop {
        let report: DirectoryReport = directory.look("").await?;
        if is_wanted(&report) {
            return Ok(());
        }
        if began.elapsed() >= directory.session.wait_max() {
            return Err(Failure::new(explain(report.problem)));
        }
        sleep(PAUSE).await;
    }
}

async fn rebuild(session: &Session<'_>) -> Result<(), Failure> {
    let fleet = Fleet::survey(session).await?;
    let (_, url) = fleet
        .answering()
        // Prefer a host with a working directory, which can say that no rebuild is needed. Avoid
        // one without replicas, which may be retired.
        .min_by_key(|(host, _)| (host.directory.is_none(), host.groups.total() == 0))
        .ok_or_else(|| Failure::new("no host answers"))?;
    let done: Value = session.post(url, "/directory/rebuild", &json!({})).await?;
    session.tell(
        &done,
        &"the directory is rebuilt. Next: `hosts remove ID --lost` for each host that is gone permanently",
    )
}
