//! The restore of a small backup from a high log index.

use std::io::Cursor;
use std::time::Duration;

use raft_admin::failure::{Failure, OrFail as _};
use raft_admin::terminal::thousands;
use raft_core::id::LogIndex;
use raft_core::node::BackupDescription;
use tokio::time::Instant;

use super::cluster::{Cluster, Shape, applied};
use super::options::BenchOptions;
use super::report::Report;
use super::setting::Setting;

const BACKUP_BYTES: usize = 1_000_000;
const DEADLINE: Duration = Duration::from_secs(120);

/// Restores a backup into a new group, until every member has it as its state.
pub(super) async fn restore(
    setting: Setting,
    index: u64,
    options: &BenchOptions,
    report: &mut Report,
) -> Result<(), Failure> {
    let mut runs = Vec::new();
    for _ in 0..options.runs {
        runs.push([one_run(setting, index, options).await?.as_secs_f64()]);
    }
    let about = format!("restore of 1 MB from index {}", thousands(index));
    report.add_facts(&about, setting, [("time to restore", "s")], &runs);
    Ok(())
}

async fn one_run(
    setting: Setting,
    index: u64,
    options: &BenchOptions,
) -> Result<Duration, Failure> {
    let failed = || "the restore failed".to_owned();
    let bytes = vec![1; BACKUP_BYTES];
    let backup = BackupDescription::of_raw(bytes.as_slice(), LogIndex::new(index));
    let backup = backup.or_fail(failed)?;
    let cluster = Cluster::start(Shape::new(setting, 3, options)).await?;
    let leader = cluster.leader().await?;
    let begun = Instant::now();
    let restored = leader.restore_backup_within(backup, Cursor::new(bytes), DEADLINE);
    let restored = restored.await.or_fail(failed)?;
    for node in cluster.nodes() {
        applied(&node, restored.id.index).await?;
    }
    let took = begun.elapsed();
    cluster.stop().await?;
    Ok(took)
}
