//! Backs a group up before it is destroyed or overwritten by a restore, if a backup schedule
//! exists.
//!
//! If the destination fails or hangs, the node keeps the backup on its own disk. If that fails too,
//! the operation is rejected.
//!
//! Each backup is a task that outlasts its callers, so that a client that times out and retries
//! makes progress. A hung task is never cancelled, because its thread would stay blocked. It keeps
//! its permit, which bounds the number of such threads.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};
use raft_core::host::GroupState;
use raft_core::id::GroupId;
use raft_core::internal::cluster::{HostLayer, LossHook, StateLoss, set_loss_hook};
use raft_core::node::Node;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::event_texts::{News, title};
use super::kept_states;
use super::state::Admin;
use crate::api::LAST_BACKUP_FAILED;
use crate::backup::BackupConfig;
use crate::backup::last::{BeginStep, LastBackup, RESPONDS_WITHIN};
use crate::erased::boxed;
use crate::replicas::Replicas;

const TASKS_MAX: usize = 16;

struct Hook {
    admin: Weak<Admin>,
    runtime: Handle,
    backup: LastBackup,
    tasks: Tasks,
    /// The backups to the node's own disk. They have separate permits, so that a hung destination
    /// cannot block them.
    local_tasks: Tasks,
}

/// The backups in progress.
struct Tasks {
    permits: Arc<Semaphore>,
    running: Mutex<BTreeMap<Key, watch::Receiver<Progress>>>,
}

type Key = (GroupId, StateLoss);

#[derive(Clone)]
enum Progress {
    /// With the name of the step, and its deadline.
    Step(&'static str, Instant),
    /// With the location of the backup, or the reason for the failure.
    Ended(Result<String, String>),
}

/// Installs the hook on the node or host, so that it applies to every caller in this process.
pub(super) fn install(admin: &Arc<Admin>, config: BackupConfig) {
    let hook = Arc::new(Hook {
        admin: Arc::downgrade(admin),
        runtime: Handle::current(),
        backup: LastBackup::new(config, admin.cluster_name.clone()),
        tasks: Tasks::new(),
        local_tasks: Tasks::new(),
    });

    match &admin.replicas {
        Replicas::Lone(node) => set_loss_hook(node, hook),
        Replicas::Hosted(host) => HostLayer::new(host.clone()).set_loss_hook(hook),
    }
}

impl LossHook for Hook {
    fn before(
        self: Arc<Self>,
        group: GroupId,
        loss: StateLoss,
        within: Duration,
    ) -> BoxFuture<'static, Result<(), String>> {
        Box::pin(async move {
            // Run on the API's runtime, because the caller's executor may have no timers.
            let runtime = self.runtime.clone();
            let (reply, outcome) = oneshot::channel();
            let save = async move {
                // Fails if the caller has gone.
                let _ = reply.send(self.save((group, loss), within).await);
            };
            let mut waiting = JoinSet::new();
            waiting.spawn_on(boxed(save), &runtime);

            // A cancelled task counts as success: a program that outlives its admin API's runtime
            // has no schedule any more.
            match waiting.join_next().await {
                Some(Err(error)) if error.is_panic() => Err("its task has panicked".to_owned()),
                _ => outcome.await.unwrap_or(Ok(())),
            }
        })
    }
}

impl Hook {
    /// Saves the state, and records an event about where it went. Fails if the state could not be
    /// saved.
    async fn save(self: Arc<Self>, key: Key, within: Duration) -> Result<(), String> {
        let (group, loss) = key;
        let Some(admin) = self.admin.upgrade() else {
            return Ok(());
        };
        let Some(title) = title_if_at_risk(&admin, group).await else {
            return Ok(());
        };
        let occasion = match loss {
            StateLoss::Restore => "restore",
            _ => "destruction",
        };

        let began = Instant::now();
        let started = timeout(RESPONDS_WITHIN, await_start(&admin.replicas, group));
        started.await.map_err(|_| "its replica is still starting")?;

        let reason = match self.back_up(&admin, key, None, within / 2).await {
            Ok(location) => {
                let text = format!("{title} is backed up before its {occasion}: {location}");
                tracing::info!(node = %admin.id, "{text}");
                admin
                    .recent
                    .add_news(admin.id.get(), "last_backup", News::about(group, text));
                return Ok(());
            }
            Err(reason) => reason,
        };

        let rest = within.saturating_sub(began.elapsed());
        let outcome = match self.keep_on_disk(&admin, key, rest).await {
            Ok(None) => Ok(reason),
            Ok(Some(location)) => Ok(format!(
                "{reason}. Node {} keeps the state until {} in {location}",
                admin.id,
                kept_states::expiry(&admin.replicas)
            )),
            Err(second) => Err(format!(
                "{reason}; and on the disk of node {}: {second}",
                admin.id
            )),
        };

        let text = match &outcome {
            Ok(detail) => {
                format!("{title} is not backed up before its {occasion}, which goes on: {detail}")
            }
            Err(detail) => format!("{title} is not backed up before its {occasion}: {detail}"),
        };
        tracing::warn!(node = %admin.id, "{text}");
        admin
            .recent
            .add_news(admin.id.get(), LAST_BACKUP_FAILED, News::about(group, text));
        admin.backups.send_modify(|meter| meter.failures += 1);
        outcome.map(drop)
    }

    /// Writes the backup to the node's own disk, and returns its location. `None` if the node has
    /// no disk, or if the replica does not run, in which case its host sets it aside.
    async fn keep_on_disk(
        self: &Arc<Self>,
        admin: &Arc<Admin>,
        key: Key,
        within: Duration,
    ) -> Result<Option<String>, String> {
        let Some(folder) = kept_states::folder(&admin.replicas) else {
            return Ok(None);
        };

        let (group, _) = key;
        match self.back_up(admin, key, Some(folder), within).await {
            Err(_) if running(&admin.replicas, group).is_none() => Ok(None),
            outcome => outcome.map(Some),
        }
    }

    /// Writes to the destination, unless it gets a `folder` on this node.
    async fn back_up(
        self: &Arc<Self>,
        admin: &Arc<Admin>,
        key: Key,
        folder: Option<PathBuf>,
        within: Duration,
    ) -> Result<String, String> {
        let tasks = match folder {
            Some(_) => &self.local_tasks,
            None => &self.tasks,
        };
        let work = |progress| Arc::clone(self).work(Arc::clone(admin), key, folder, progress);

        let outcome = timeout(within, tasks.run(key, work)).await;
        outcome.unwrap_or_else(|_| Err(format!("it took more than {within:?}")))
    }

    async fn work(
        self: Arc<Self>,
        admin: Arc<Admin>,
        (group, loss): Key,
        folder: Option<PathBuf>,
        progress: watch::Sender<Progress>,
    ) {
        let begin: BeginStep<'_> = &|step, within| begin_step(&progress, step, within);
        let replicas = &admin.replicas;

        let take = Box::pin(async {
            let Some(node) = running(replicas, group) else {
                return Err(io::Error::other("its replica does not run"));
            };
            match folder {
                Some(folder) => {
                    let local = self.backup.in_folder(folder);
                    local.take_in_any_case(replicas, &node, loss, begin).await
                }
                None if replicas.node(group).is_none() => {
                    Err(io::Error::other("its replica does not serve"))
                }
                None if admin.recoveries.seems_given_up(group) => {
                    Err(io::Error::other("a recovery has given this replica up"))
                }
                None => self.backup.take(replicas, &node, loss, begin).await,
            }
        });
        let taken = admin.while_running(take).await;
        let taken = taken.unwrap_or_else(|| Err(io::Error::other("the node has stopped")));
        progress.send_replace(Progress::Ended(taken.map_err(|error| error.to_string())));
    }
}

/// Waits while the replica is starting. It cannot be backed up yet, but it would commit the
/// destruction once it runs.
async fn await_start(replicas: &Replicas, group: GroupId) {
    const LOOK_EVERY: Duration = Duration::from_millis(50);

    while let Some(host) = replicas.host()
        && let Ok(Some(summary)) = host.group(group).await
        && summary.state == GroupState::Starting
    {
        sleep(LOOK_EVERY).await;
    }
}

/// The running replica, even if its host hides it from clients as a rival. A rival's state must not
/// be written to the destination as the group's.
fn running(replicas: &Replicas, group: GroupId) -> Option<Node> {
    match replicas {
        Replicas::Lone(_) => replicas.node(group),
        Replicas::Hosted(host) => HostLayer::new(host.clone()).node(group),
    }
}

/// The group's description for an event. `None` if the process has no state of it that a client may miss.
async fn title_if_at_risk(admin: &Admin, group: GroupId) -> Option<String> {
    if let Some(directory) = &admin.directory
        && directory.restores().awaits_first_state(group)
    {
        return None;
    }

    match &admin.replicas {
        Replicas::Lone(_) => Some("the group".to_owned()),
        Replicas::Hosted(host) => Some(title(&host.group(group).await.ok()??.info)),
    }
}

/// Records the start of the next step. Fails if the previous one missed its deadline, because the
/// state may be gone by now.
fn begin_step(
    progress: &watch::Sender<Progress>,
    step: &'static str,
    within: Duration,
) -> io::Result<()> {
    if progress.borrow().is_overdue() {
        return Err(ErrorKind::TimedOut.into());
    }
    progress.send_replace(Progress::Step(step, Instant::now() + within));
    Ok(())
}

impl Tasks {
    fn new() -> Self {
        Self {
            permits: Arc::new(Semaphore::new(TASKS_MAX)),
            running: Mutex::default(),
        }
    }

    /// Starts `work` unless a task with this key is running, and waits for that task as long as it
    /// meets its deadlines.
    async fn run<F>(
        &self,
        key: Key,
        work: impl FnOnce(watch::Sender<Progress>) -> F,
    ) -> Result<String, String>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let permit = self.permit().await.ok_or("earlier backups hang")?;
        let start = move || {
            let first = Progress::Step("starting", Instant::now() + RESPONDS_WITHIN);
            let (sender, progress) = watch::channel(first);
            let work = work(sender);
            tokio::spawn(boxed(async move {
                work.await;
                drop(permit);
            }));
            progress
        };
        let mut progress = self.running().entry(key).or_insert_with(start).clone();

        loop {
            let (step, deadline) = match progress.borrow_and_update().clone() {
                Progress::Step(step, deadline) => (step, deadline),
                Progress::Ended(outcome) => return outcome,
            };
            match timeout_at(deadline, progress.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return Err(format!("its task has panicked while {step}")),
                Err(_) => return Err(format!("{step} has timed out")),
            }
        }
    }

    /// Waits for a permit. `None` as soon as all permits belong to hung tasks.
    async fn permit(&self) -> Option<OwnedSemaphorePermit> {
        const LOOK_EVERY: Duration = Duration::from_secs(1);

        let mut permit = pin!(Arc::clone(&self.permits).acquire_owned());
        while self.overdue() < TASKS_MAX {
            if let Ok(permit) = timeout(LOOK_EVERY, &mut permit).await {
                return permit.ok();
            }
        }
        None
    }

    fn overdue(&self) -> usize {
        let running = self.running();
        let overdue = running.values().filter(|it| it.borrow().is_overdue());
        overdue.count()
    }

    /// Forgets the tasks that have ended.
    fn running(&self) -> MutexGuard<'_, BTreeMap<Key, watch::Receiver<Progress>>> {
        let mut running = self.running.lock();
        running.retain(|_, it| it.has_changed().is_ok() && it.borrow().deadline().is_some());
        running
    }
}

impl Progress {
    fn deadline(&self) -> Option<Instant> {
        match self {
            Self::Step(_, deadline) => Some(*deadline),
            Self::Ended(_) => None,
        }
    }

    fn is_overdue(&self) -> bool {
        self.deadline().is_some_and(|it| it <= Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use futures_util::future::join_all;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    fn key(group: usize) -> Key {
        (GroupId::new(group as u64), StateLoss::Destruction)
    }

    async fn hangs(progress: watch::Sender<Progress>) {
        begin_step(&progress, "listing", RESPONDS_WITHIN).unwrap();
        pending::<()>().await;
    }

    async fn takes_a_minute(progress: watch::Sender<Progress>) {
        begin_step(&progress, "writing", 2 * MINUTE).unwrap();
        sleep(MINUTE).await;
        progress.send_replace(Progress::Ended(Ok("a file".into())));
    }

    #[tokio::test(start_paused = true)]
    async fn a_destination_that_hangs_delays_any_number_of_callers_once_and_keeps_few_tasks() {
        let tasks = Tasks::new();
        let began = Instant::now();

        let outcome = tasks.run(key(0), hangs).await;
        assert_eq!(outcome.unwrap_err(), "listing has timed out");
        assert_eq!(began.elapsed(), RESPONDS_WITHIN);

        let outcomes = join_all((0..100).map(|group| tasks.run(key(group), hangs))).await;
        assert!(outcomes.iter().all(Result::is_err));
        assert!(began.elapsed() < 3 * RESPONDS_WITHIN);
        assert_eq!(tasks.running().len(), TASKS_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn large_backups_are_awaited_also_by_the_callers_that_queue_behind_them() {
        let tasks = Tasks::new();

        let outcomes = join_all((0..100).map(|group| tasks.run(key(group), takes_a_minute))).await;
        assert!(outcomes.iter().all(Result::is_ok));
        assert!(tasks.running().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_repeated_request_waits_for_the_backup_that_the_first_has_begun() {
        let tasks = Tasks::new();
        let began = Instant::now();

        let first = timeout(MINUTE / 2, tasks.run(key(0), takes_a_minute)).await;
        assert!(first.is_err());
        assert_eq!(tasks.run(key(0), hangs).await.unwrap(), "a file");
        assert_eq!(began.elapsed(), MINUTE);
    }
}
