//! The restart of a node with a long log.

use bytes::Bytes;
use raft_admin::failure::{Failure, OrFail};
use raft_admin::terminal::thousands;
use raft_core::id::LogIndex;
use raft_core::node::{Node, ReadMode};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::cluster::{Cluster, Shape, applied};
use super::options::BenchOptions;
use super::report::Report;
use super::setting::Setting;
use super::usage::Usage;

/// Fills the log of a single node, and restarts the node.
pub(super) async fn restart(
    setting: Setting,
    options: &BenchOptions,
    report: &mut Report,
) -> Result<(), Failure> {
    let shape = Shape::new(setting, 1, options).without_snapshots();
    let mut cluster = Cluster::start(shape).await?;
    let payload = options.first_payload();
    let leader = cluster.leader().await?;
    let last = fill(leader, options.entries, options.first_command()).await?;

    let mut runs = Vec::new();
    for _ in 0..options.runs {
        cluster.stop_nodes().await?;
        let (begun, usage) = (Instant::now(), Usage::now());
        let node = cluster.start_node(1).await?;
        let (vote_cpu, vote) = (Usage::now().since(usage).cpu, begun.elapsed());
        applied(&node, last).await?;
        let times = [
            vote_cpu,
            vote,
            Usage::now().since(usage).cpu,
            begun.elapsed(),
        ];
        runs.push(times.map(|time| time.as_secs_f64()));
    }
    cluster.stop().await?;
    let about = format!(
        "restart with {} entries of {payload} bytes",
        thousands(options.entries)
    );
    let names = [
        "CPU time until the node can vote",
        "time until the node can vote",
        "CPU time until everything is applied",
        "time until everything is applied",
    ];
    let figures = names.map(|what| (what, "s"));
    report.add_facts(&about, setting, figures, &runs);
    Ok(())
}

/// Appends `entries` commands of `payload` bytes, and returns the index of the last one. Takes the handle,
/// because stores stay open as long as there is one.
pub(super) async fn fill(leader: Node, entries: u64, payload: Bytes) -> Result<LogIndex, Failure> {
    let batch_max = (BATCH_BYTES / payload.len().max(1)).clamp(1, 1000) as u64;
    let (mut left, mut batches) = (entries, JoinSet::new());
    while left > 0 || !batches.is_empty() {
        if left > 0 && batches.len() < BATCHES_AT_ONCE {
            let size = left.min(batch_max);
            left -= size;
            let batch = (0..size).map(|_| payload.clone()).collect();
            let leader = leader.clone();
            batches.spawn(async move { leader.propose_many(batch).await });
            continue;
        }
        let Some(written) = batches.join_next().await else {
            break;
        };
        for written in written.or_fail(|| "a writer".into())? {
            written.or_fail(|| "a write to fill the log".into())?;
        }
    }
    let last = leader.read_barrier(ReadMode::Linearizable).await;
    last.or_fail(|| "the last write".into())
}

const BATCHES_AT_ONCE: usize = 8;
const BATCH_BYTES: usize = 1 << 20;
