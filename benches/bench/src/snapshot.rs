//! A large snapshot, and the writes meanwhile.

use raft_admin::failure::{Failure, OrFail};

use super::cluster::{Cluster, Shape};
use super::options::BenchOptions;
use super::report::Report;
use super::setting::Setting;
use super::side_load::SideLoad;
use super::usage::Usage;

/// Takes a large snapshot, and lets a new member install it.
pub(super) async fn snapshot(
    setting: Setting,
    options: &BenchOptions,
    report: &mut Report,
) -> Result<(), Failure> {
    let (load, mut runs) = (SideLoad::of(options), Vec::new());
    for _ in 0..options.runs {
        runs.push(one_run(setting, options).await?);
    }
    let about = format!("snapshot of {} MiB, {load}", options.snapshot_mib);
    let figures = [
        ("p99 of writes before", "ms"),
        ("time to take it", "s"),
        ("CPU time to take it", "s"),
        ("p99 of writes meanwhile", "ms"),
        ("time to install it", "s"),
        ("CPU time to install it", "s"),
        ("p99 of writes during the installation", "ms"),
        ("failed writes", ""),
    ];
    report.add_facts(&about, setting, figures, &runs);
    Ok(())
}

async fn one_run(setting: Setting, options: &BenchOptions) -> Result<[f64; 8], Failure> {
    let load = SideLoad::of(options);
    let mut shape = Shape::new(setting, 3, options).without_snapshots();
    shape.state_bytes = options.snapshot_mib << 20;
    // After a snapshot the log is empty, so that a new member needs the snapshot.
    shape.config.trailing_entries = 0;
    shape.config.snapshots_retained = 1;
    let mut cluster = Cluster::start(shape).await?;
    let before = load.alone(load.write(&cluster).await?).await?;
    let (taking, to_take) = load
        .beside(load.write(&cluster).await?, take(&cluster))
        .await?;
    let learner = cluster.start_node(NEW).await?;
    let write = load.write(&cluster).await?;
    let (installing, to_install) = load.beside(write, cluster.add_learner(&learner)).await?;
    let [take_cpu, install_cpu] = cpu_without_writes(&mut cluster).await?;
    cluster.stop().await?;
    Ok([
        before.p99.as_secs_f64() * 1e3,
        to_take.as_secs_f64(),
        take_cpu,
        taking.p99.as_secs_f64() * 1e3,
        to_install.as_secs_f64(),
        install_cpu,
        installing.p99.as_secs_f64() * 1e3,
        (before.failed + taking.failed + installing.failed) as f64,
    ])
}

/// The CPU seconds to take another snapshot, and to install it on another member. Nothing is written meanwhile: writes
/// get cheaper on a busy machine, so their cost cannot be subtracted.
async fn cpu_without_writes(cluster: &mut Cluster) -> Result<[f64; 2], Failure> {
    let learner = cluster.start_node(NEW + 1).await?;
    let begun = Usage::now();
    take(cluster).await?;
    let taken = Usage::now();
    cluster.add_learner(&learner).await?;
    let costs = [taken.since(begun), Usage::now().since(taken)];
    Ok(costs.map(|usage| usage.cpu.as_secs_f64()))
}

/// Lets the leader take a snapshot.
async fn take(cluster: &Cluster) -> Result<(), Failure> {
    let taken = cluster.leader().await?.snapshot().await;
    taken.map(drop).or_fail(|| "the snapshot".into())
}

/// The member that joins.
const NEW: u64 = 4;
