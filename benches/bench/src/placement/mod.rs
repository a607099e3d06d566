//! A cluster that places its groups: creates them by name, lets them idle, grows from three hosts to nine, and shrinks to six.

mod fleet;

use std::collections::BTreeSet;
use std::time::Duration;

use clap::{Args, Parser as _, value_parser};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use raft_admin::cluster::{DirectoryReport, place};
use raft_admin::failure::{Failure, OrFail};
use raft_admin::terminal::complain;
use raft_core::id::GroupId;
use raft_core::units::HumanDuration;
use tokio::time::{Instant, sleep};

use self::fleet::Fleet;
use crate::options::BenchOptions;
use crate::report::Report;
use crate::setting::Setting;
use crate::usage::cpu;

/// Measures a cluster that places its groups: up to nine hosts in three zones, in one process.
#[derive(Clone, Debug, Args)]
pub struct PlacementOptions {
    /// The number of groups. Each has three replicas.
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u32).range(10..=100_000))]
    groups: u32,
    /// The number of creations that are requested at once.
    #[arg(long, default_value_t = 256, value_parser = value_parser!(u16).range(1..))]
    callers: u16,
    /// The election timeout. The heartbeat interval is a sixth of it.
    #[arg(long, default_value = "1s")]
    election_timeout: HumanDuration,
    /// The seconds to measure idle hosts. 0 is a smoke test.
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u64).range(0..=600))]
    seconds: u64,
    /// How many runs each figure has.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u16).range(1..=100))]
    runs: u16,
    /// Print JSON, for programs.
    #[arg(long)]
    json: bool,
}

/// The outcome of one change of the hosts.
struct Resize {
    seconds: f64,
    /// The replicas that were created, for each that the two rosters require.
    moves_ratio: f64,
    /// The largest difference between a host's replicas and the mean.
    imbalance_percent: f64,
}

const REPLICAS: u8 = 3;
const FACTS: [(&str, &str); 9] = [
    ("creations by name", "a second"),
    ("CPU time of an idle host", "µs a second"),
    ("the same without a directory", "µs a second"),
    ("time to grow from 3 hosts to 9", "s"),
    ("moves to grow", "times the required"),
    ("largest deviation of 9 hosts from their share", "%"),
    ("time to shrink to 6", "s"),
    ("moves to shrink", "times the required"),
    ("largest deviation of 6 hosts from their share", "%"),
];

impl PlacementOptions {
    /// The options that the report shows.
    pub(super) fn general(&self) -> BenchOptions {
        BenchOptions {
            seconds: self.seconds,
            runs: self.runs,
            json: self.json,
            ..BenchOptions::parse_from(["bench"])
        }
    }

    pub(super) async fn measure(&self, report: &mut Report) -> Result<(), Failure> {
        let mut runs = Vec::new();
        for _ in 0..self.runs {
            runs.push(self.one_run().await?);
        }
        let about = format!("{} placed groups", self.groups);
        report.add_facts(&about, Setting::Wal, FACTS, &runs);
        Ok(())
    }

    async fn one_run(&self) -> Result<[f64; FACTS.len()], Failure> {
        complain(format_args!("hosts without a directory ..."));
        let baseline = self.baseline().await?;

        complain(format_args!("creating the groups by name ..."));
        let mut fleet = Fleet::with_directory(self.election_timeout.0)?;
        fleet.add_hosts(3).await?;
        fleet.calm_with(3).await?;
        let began = Instant::now();
        let groups = self.create(&fleet).await?;
        let rate = f64::from(self.groups) / began.elapsed().as_secs_f64();
        let idle = self.idle_micros().await;

        complain(format_args!("growing to 9 hosts ..."));
        let grown = resize(&mut fleet, &groups, 3, 9).await?;
        complain(format_args!("shrinking to 6 hosts ..."));
        let shrunk = resize(&mut fleet, &groups, 9, 6).await?;
        fleet.stop().await?;
        Ok([
            rate,
            idle,
            baseline,
            grown.seconds,
            grown.moves_ratio,
            grown.imbalance_percent,
            shrunk.seconds,
            shrunk.moves_ratio,
            shrunk.imbalance_percent,
        ])
    }

    /// The idle cost of as many groups without a directory.
    async fn baseline(&self) -> Result<f64, Failure> {
        let mut fleet = Fleet::without_directory(self.election_timeout.0)?;
        fleet.add_hosts(3).await?;
        let creations = stream::iter(0..self.groups).map(|id| fleet.create_pinned(id));
        let creations = creations.buffer_unordered(self.callers.into());
        creations.try_collect::<()>().await?;
        let idle = self.idle_micros().await;
        fleet.stop().await?;
        Ok(idle)
    }

    async fn create(&self, fleet: &Fleet) -> Result<Vec<GroupId>, Failure> {
        let create = async |number: u32| {
            let name = format!("tenant-{number}");
            let directory = fleet.directory(number as usize % 3)?;
            let group = directory.get_or_create(&name).await;
            let group = group.or_fail(|| format!("cannot create {name}"))?;
            Ok(GroupId::new(group.id))
        };
        let creations = stream::iter(0..self.groups).map(create);
        creations
            .buffer_unordered(self.callers.into())
            .try_collect()
            .await
    }

    /// The CPU time of one of three hosts in each second.
    async fn idle_micros(&self) -> f64 {
        let time = self.general().time();
        if self.seconds > 0 {
            // The links become idle, and the directory takes its last snapshot.
            sleep(11 * self.election_timeout.0 + self.groups * Duration::from_millis(1)).await;
        }
        let before = cpu().unwrap_or_default();
        sleep(time).await;
        let used = cpu().unwrap_or_default().saturating_sub(before);
        used.div_duration_f64(time) * 1e6 / 3.0
    }
}

/// Starts further hosts, or removes the first ones.
async fn resize(
    fleet: &mut Fleet,
    groups: &[GroupId],
    from: usize,
    to: usize,
) -> Result<Resize, Failure> {
    let before = fleet.calm_with(from).await?;
    let created_before = fleet.replicas_created().await?;
    let began = Instant::now();
    fleet.add_hosts(to.saturating_sub(from)).await?;
    fleet.remove_hosts(from.saturating_sub(to)).await?;
    let after = fleet.calm_with(to).await?;
    let seconds = began.elapsed().as_secs_f64();
    let moves = fleet.replicas_created().await? - created_before;
    let mean = groups.len() as f64 * f64::from(REPLICAS) / to as f64;
    let deviations = after
        .shares
        .iter()
        .map(|it| (it.replicas as f64 / mean - 1.0).abs());
    Ok(Resize {
        seconds,
        moves_ratio: moves as f64 / required_moves(groups, &before, &after) as f64,
        imbalance_percent: 100.0 * deviations.fold(0.0, f64::max),
    })
}

fn required_moves(groups: &[GroupId], before: &DirectoryReport, after: &DirectoryReport) -> usize {
    let gained = |group: &GroupId| {
        let old = BTreeSet::from_iter(place(&before.hosts, *group, REPLICAS));
        let new = BTreeSet::from_iter(place(&after.hosts, *group, REPLICAS));
        new.difference(&old).count()
    };
    groups.iter().map(gained).sum()
}
