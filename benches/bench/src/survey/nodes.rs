//! Starts clusters in this process, and gives them work.

use std::time::Duration;

use raft_admin::failure::{Failure, OrFail as _};
use raft_service::testing::{Build, TestCluster};
use raft_service::{Problem, TypedState};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::setting::Setting;
use crate::survey::kind::{Trial, Unmeasured};
use crate::usage::cpu;

/// The name of the services.
pub(super) const NAME: &str = "survey";

/// The process is idle if it takes less than [`IDLE_CPU`] within this time.
const IDLE_WINDOW: Duration = Duration::from_millis(200);
const IDLE_CPU: Duration = Duration::from_millis(10);
const IDLE_WINDOWS_MAX: u32 = 300;

/// Starts nodes on the write-ahead log. `keys` are further keys of their configuration.
pub(super) async fn start(
    nodes: usize,
    build: &Build,
    keys: &str,
) -> Result<TestCluster, Unmeasured> {
    if !Setting::Wal.is_compiled() {
        return Err(Unmeasured::without_feature("wal,tcp"));
    }

    // A test cluster has smaller segments than a real one.
    let keys = format!("raft.store = 'wal'\nraft.wal.segment = '16MiB'\n{keys}");
    Ok(TestCluster::start_with(nodes, build, &keys).await?)
}

/// The ID of the node that leads.
pub(super) async fn leader<S: TypedState>(cluster: &TestCluster) -> Result<usize, Failure> {
    let failed = || "cannot find the leader".to_owned();
    let group = cluster.group::<S>(1)?;
    group.read(|_| ()).await.or_fail(failed)?;

    let node = group.node().await.or_fail(failed)?;
    let status = node.status().await.or_fail(failed)?;
    let leader = status.raft.leadership.leader;
    let leader = leader.and_then(|id| usize::try_from(id.get()).ok());
    leader.ok_or_else(|| Failure::new(failed()))
}

/// Makes `count` calls, from `writers` tasks that each wait for their responses.
pub(super) async fn concurrently<F>(
    writers: u64,
    count: u64,
    call: impl Fn() -> F + Clone + Send + 'static,
) -> Result<(), Failure>
where
    F: Future<Output = Result<(), Problem>> + Send,
{
    let mut tasks = JoinSet::new();
    for writer in 0..writers {
        let share = count / writers + u64::from(writer < count % writers);
        let call = call.clone();
        tasks.spawn(async move {
            for _ in 0..share {
                call().await?;
            }
            Ok::<_, Problem>(())
        });
    }

    while let Some(ended) = tasks.join_next().await {
        let written = ended.or_fail(|| "a writer has stopped".into())?;
        written.or_fail(|| "a write failed".into())?;
    }
    Ok(())
}

/// Waits for at most a minute until this process is nearly idle, so that background work counts for the step that caused it.
pub(super) async fn settle(trial: &Trial) {
    if trial.is_quick {
        return;
    }

    for _ in 0..IDLE_WINDOWS_MAX {
        let before = cpu().unwrap_or_default();
        sleep(IDLE_WINDOW).await;
        if cpu().unwrap_or_default().saturating_sub(before) < IDLE_CPU {
            return;
        }
    }
}
