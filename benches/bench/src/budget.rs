//! Where the time of one write goes, by the nodes' own measurements.

use raft_admin::failure::{Failure, OrFail};
use raft_core::node::{Histogram, Latencies, Node};
use tokio::time::Instant;

use super::cluster::{Cluster, Shape};
use super::options::BenchOptions;
use super::report::Report;
use super::setting::Setting;
use super::writes::age;

/// The stages of a write, and their sum. The second one is the network and the hops between threads. It comes out a little
/// too short, because a commit waits only for the faster follower.
const STAGES: [&str; 5] = [
    "from the caller to the leader's event loop and back",
    "until the commit, less a follower's sync",
    "a follower's sync, beside the leader's own",
    "from the commit until the entry is applied",
    "the whole write",
];

/// Divides the mean time of writes that come one after the other.
pub(super) async fn budget(
    setting: Setting,
    options: &BenchOptions,
    report: &mut Report,
) -> Result<(), Failure> {
    let cluster = Cluster::start(Shape::new(setting, 3, options)).await?;
    let leader = cluster.leader().await?;
    let follower = cluster.follower(&leader)?;
    if options.aged {
        age(&leader, options.first_command()).await?;
    }
    let mut runs = Vec::new();
    for _ in 0..options.runs {
        runs.push(stages(&leader, &follower, options).await?);
    }
    cluster.stop().await?;
    let about = format!("mean time of a write of {} bytes", options.first_payload());
    let figures = STAGES.map(|what| (what, "us"));
    report.add_facts(&about, setting, figures, &runs);
    Ok(())
}

/// Writes for one run. Returns the microseconds of the [`STAGES`].
async fn stages(
    leader: &Node,
    follower: &Node,
    options: &BenchOptions,
) -> Result<[f64; 5], Failure> {
    let (leader_before, follower_before) = (latencies(leader).await?, latencies(follower).await?);
    let (begun, mut writes) = (Instant::now(), 0);
    while writes == 0 || begun.elapsed() < options.time() {
        let written = leader.propose(vec![0x5a; options.first_payload()]).await;
        written.or_fail(|| "a write".into())?;
        writes += 1;
    }
    let whole = begun.elapsed().as_secs_f64() * 1e6 / f64::from(writes);
    let (leader, follower) = (latencies(leader).await?, latencies(follower).await?);
    let commit = mean_micros(leader_before.commit, leader.commit);
    let apply = mean_micros(leader_before.apply, leader.apply);
    let sync = mean_micros(follower_before.log_sync, follower.log_sync);
    Ok([whole - commit - apply, commit - sync, sync, apply, whole])
}

async fn latencies(node: &Node) -> Result<Latencies, Failure> {
    let status = node.status().await.or_fail(|| "the status".into())?;
    Ok(status.latencies)
}

/// The mean of the durations that were counted between two states of a histogram.
fn mean_micros(before: Histogram, after: Histogram) -> f64 {
    let count = after.count().saturating_sub(before.count()).max(1);
    after.sum().saturating_sub(before.sum()).as_secs_f64() * 1e6 / count as f64
}
