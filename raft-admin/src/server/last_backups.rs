//! Where a schedule exists, a group is backed up before it is destroyed or restored. If that fails or hangs, the caller goes on.
//!
//! Each backup is a task that outlasts its callers, so that a client which gives up early and repeats its request gets further.
//! A task that hangs is never cancelled, because its thread would stay blocked. It keeps its permit, which bounds those threads.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use raft_core::id::GroupId;
use raft_core::internal::cluster::{HostLayer, LossHook, StateLoss, set_loss_hook};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

use super::events::title;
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

/// Makes the rule apply to every caller in this process.
pub(super) fn install(admin: &Arc<Admin>, config: BackupConfig) {
    let hook = Arc::new(Hook {
        admin: Arc::downgrade(admin),
        runtime: Handle::current(),
        backup: LastBackup::new(config, admin.cluster_name.clone()),
        tasks: Tasks::new(),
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
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            // The caller's executor may have no timers.
            let runtime = self.runtime.clone();
            let mut waiting = JoinSet::new();
            waiting.spawn_on(
                boxed(self.back_up_and_report(group, loss, within)),
                &runtime,
            );
            waiting.join_next().await;
        })
    }
}

impl Hook {
    async fn back_up_and_report(
        self: Arc<Self>,
        group: GroupId,
        loss: StateLoss,
        within: Duration,
    ) {
        let Some(admin) = self.admin.upgrade() else {
            return;
        };
        let Some(title) = title_if_at_risk(&admin, group).await else {
            return;
        };

        let work = {
            let hook = Arc::clone(&self);
            let admin = Arc::clone(&admin);
            |progress| hook.work(admin, (group, loss), progress)
        };
        let outcome = timeout(within, self.tasks.run((group, loss), work)).await;
        let outcome = outcome.unwrap_or_else(|_| Err(format!("it took more than {within:?}")));

        let occasion = match loss {
            StateLoss::Restore => "restore",
            _ => "destruction",
        };
        match outcome {
            Ok(location) => {
                let text = format!("{title} is backed up before its {occasion}: {location}");
                tracing::info!(node = %admin.id, "{text}");
                admin.recent.add(admin.id.get(), "last_backup", text);
            }
            Err(reason) => {
                let text = format!(
                    "{title} is not backed up before its {occasion}, which goes on: {reason}"
                );
                tracing::warn!(node = %admin.id, "{text}");
                admin.recent.add(admin.id.get(), LAST_BACKUP_FAILED, text);
                admin.backups.send_modify(|meter| meter.failures += 1);
            }
        }
    }

    async fn work(
        self: Arc<Self>,
        admin: Arc<Admin>,
        (group, loss): Key,
        progress: watch::Sender<Progress>,
    ) {
        let begin: BeginStep<'_> = &|step, within| begin_step(&progress, step, within);

        let taken = match admin.replicas.node(group) {
            None => Err(io::Error::other("its replica does not run")),
            Some(_) if admin.recoveries.seems_given_up(group) => {
                Err(io::Error::other("a recovery has given this replica up"))
            }
            Some(node) => {
                let take = Box::pin(self.backup.take(&admin.replicas, &node, loss, begin));
                let taken = admin.while_running(take).await;
                taken.unwrap_or_else(|| Err(io::Error::other("the node has stopped")))
            }
        };
        progress.send_replace(Progress::Ended(taken.map_err(|it| it.to_string())));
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

/// Fails if the last step was too slow, because the state may be lost by now.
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

    /// Starts `work` unless a task has this key, and waits while that task meets its deadlines.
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

    /// `None` as soon as all permits belong to tasks that hang.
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
        let mut running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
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
    use tokio::time::sleep;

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
