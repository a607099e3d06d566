//! A member that catches up from the leader's log, and the writes meanwhile.

use raft_admin::failure::Failure;
use raft_admin::terminal::thousands;

use super::cluster::{Cluster, Shape};
use super::options::BenchOptions;
use super::report::Report;
use super::restart::fill;
use super::setting::Setting;
use super::side_load::SideLoad;

/// Fills the log of a group, and lets a new member fetch all of it.
pub(super) async fn catch_up(
    setting: Setting,
    options: &BenchOptions,
    report: &mut Report,
) -> Result<(), Failure> {
    let (load, mut runs) = (SideLoad::of(options), Vec::new());
    for _ in 0..options.runs {
        runs.push(one_run(setting, options).await?);
    }
    let (entries, payload) = (thousands(options.entries), options.first_payload());
    let about = format!("catch-up of {entries} entries of {payload} bytes, {load}");
    let figures = [
        ("p99 of writes before", "ms"),
        ("time to catch up", "s"),
        ("p99 of writes meanwhile", "ms"),
        ("failed writes", ""),
    ];
    report.add_facts(&about, setting, figures, &runs);
    Ok(())
}

async fn one_run(setting: Setting, options: &BenchOptions) -> Result<[f64; 4], Failure> {
    let load = SideLoad::of(options);
    let shape = Shape::new(setting, 3, options).without_snapshots();
    let mut cluster = Cluster::start(shape).await?;
    let leader = cluster.leader().await?;
    fill(leader, options.entries, options.first_command()).await?;
    let before = load.alone(load.write(&cluster).await?).await?;
    let learner = cluster.start_node(4).await?;
    let write = load.write(&cluster).await?;
    let (meanwhile, took) = load.beside(write, cluster.add_learner(&learner)).await?;
    cluster.stop().await?;
    Ok([
        before.p99.as_secs_f64() * 1e3,
        took.as_secs_f64(),
        meanwhile.p99.as_secs_f64() * 1e3,
        (before.failed + meanwhile.failed) as f64,
    ])
}
