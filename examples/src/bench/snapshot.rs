//! A large snapshot, and the writes meanwhile.

use std::time::Duration;

use raft_core::change::MembershipChange;
use raft_core::id::LogIndex;
use raft_core::node::Node;

use super::cluster::{Cluster, Shape, applied};
use super::load::{Load, measure, measure_during};
use super::options::BenchOptions;
use super::report::{Fact, Report};
use super::setting::Setting;
use super::usage::Usage;
use super::writes::Write;
use crate::failure::{Failure, OrFail};

/// Takes a large snapshot, and lets a new member install it.
pub(super) async fn snapshot(
    setting: Setting,
    options: &BenchOptions,
    report: &mut Report,
) -> Result<(), Failure> {
    let mut shape = Shape::new(setting, 3);
    shape.state_bytes = options.snapshot_mib << 20;
    // A snapshot is taken only when asked for. Then the log is empty, so that a new member needs it.
    shape.config.snapshot_entries = u64::MAX;
    shape.config.snapshot_bytes = u64::MAX;
    shape.config.trailing_entries = 0;
    shape.config.snapshots_retained = 1;
    let mut cluster = Cluster::start(shape).await?;
    let load = Load::Rate(options.rate.first().copied().unwrap_or(RATE));
    let payload = options.payload.first().copied().unwrap_or(256);
    let leader = cluster.leader().await?;

    let write = Write::at_leader(&cluster, payload).await?;
    let quiet = measure(write, load, options.time()).await;
    let quiet = quiet.map_err(Failure::new)?;

    let write = Write::at_leader(&cluster, payload).await?;
    let taken = measure_during(write, load, WARM_UP, take(&leader)).await;
    let (taking, taken) = taken.map_err(Failure::new)?;
    let through = taken?;

    let learner = cluster.start_node(NEW).await?;
    let write = Write::at_leader(&cluster, payload).await?;
    let installation = install(&cluster, &learner, through);
    let installed = measure_during(write, load, WARM_UP, installation).await;
    let (installing, installed) = installed.map_err(Failure::new)?;
    installed?;
    let [take_cpu, install_cpu] = cpu_without_writes(&mut cluster).await?;
    cluster.stop().await?;

    let about = format!("snapshot of {} MiB, {load}", options.snapshot_mib);
    let mut add = |what, unit, value| {
        report.add_fact(Fact::of(&about, setting, what, unit, [value]));
    };
    add("p99 of writes before", "ms", millis(quiet.p99));
    add("time to take it", "s", taking.took.as_secs_f64());
    add("CPU time to take it", "s", take_cpu);
    add("p99 of writes meanwhile", "ms", millis(taking.p99));
    add("time to install it", "s", installing.took.as_secs_f64());
    add("CPU time to install it", "s", install_cpu);
    add(
        "p99 of writes during the installation",
        "ms",
        millis(installing.p99),
    );
    Ok(())
}

/// The CPU seconds to take another snapshot, and to install it on another member. Nothing is written meanwhile: writes
/// get cheaper on a busy machine, so their cost cannot be subtracted.
async fn cpu_without_writes(cluster: &mut Cluster) -> Result<[f64; 2], Failure> {
    let learner = cluster.start_node(NEW + 1).await?;
    let leader = cluster.leader().await?;
    let begun = Usage::now();
    let through = take(&leader).await?;
    let taken = Usage::now();
    install(cluster, &learner, through).await?;
    let costs = [taken.since(begun), Usage::now().since(taken)];
    Ok(costs.map(|usage| usage.cpu.as_secs_f64()))
}

/// Takes a snapshot, and returns its last index.
async fn take(leader: &Node) -> Result<LogIndex, Failure> {
    let taken = leader.snapshot().await.or_fail(|| "the snapshot".into())?;
    Ok(taken.id().index)
}

/// Adds a learner, and waits until it has the state through an index.
async fn install(cluster: &Cluster, learner: &Node, through: LogIndex) -> Result<(), Failure> {
    let address = cluster.address(learner.id().get())?;
    let change = MembershipChange::new().add_learner(learner.id(), address);
    let changed = cluster.leader().await?.change_membership(change).await;
    changed.or_fail(|| "the new member".into())?;
    applied(learner, through).await
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

/// The member that joins.
const NEW: u64 = 4;
/// Writes each second meanwhile, if the options say nothing: far below the capacity of every store.
const RATE: u32 = 2000;
const WARM_UP: Duration = Duration::from_millis(500);
