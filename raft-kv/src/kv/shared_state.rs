//! Shares the [`KvState`] between the state machine, which writes it, and the HTTP handlers, which
//! read and watch it. Each applied command also goes into the history, and wakes the watchers of
//! its keys.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};
use raft_core::id::LogId;
use tokio::sync::Notify;

use super::command::Effect;
use super::history::{History, HistoryGone, News};
use super::state::KvState;
use super::transaction::without_guards;
use super::watchers::WatcherId;

/// The state, which the machine writes and clients read.
#[derive(Clone, Debug, Default)]
pub struct SharedState(Arc<StateAndHistory>);

#[derive(Debug, Default)]
struct StateAndHistory {
    state: RwLock<KvState>,
    history: Mutex<History>,
}

/// One client's subscription to the keys with a prefix. It ends when it is dropped.
#[derive(Debug)]
pub(crate) struct Watch {
    state: SharedState,
    id: WatcherId,
    wake: Arc<Notify>,
}

impl SharedState {
    /// Locks the state for reading. Hold the lock only briefly, because the machine waits for it.
    pub fn read(&self) -> RwLockReadGuard<'_, KvState> {
        self.0.state.read()
    }

    /// Watches the changes after an entry, of the keys with a prefix.
    pub(crate) fn watch(&self, after: u64, prefix: &str) -> Result<Watch, HistoryGone> {
        let (id, wake) = self.0.history.lock().watch(after, prefix)?;
        Ok(Watch {
            state: self.clone(),
            id,
            wake,
        })
    }

    /// Applies commands, and remembers those that have changed something.
    pub(super) fn apply<'a>(
        &self,
        commands: impl Iterator<Item = (LogId, &'a Bytes)>,
    ) -> Vec<Effect> {
        let (mut state, mut history) = (self.write(), self.0.history.lock());
        let apply = |(id, command): (LogId, &Bytes)| {
            let effect = state.apply(id, command);
            if matches!(effect, Effect::Changed { .. }) {
                history.add(id.index.get(), without_guards(command));
            }
            effect
        };
        let effects = commands.map(apply).collect();
        drop(state);
        wake_watchers(history);
        effects
    }

    /// Replaces the state by that of a snapshot.
    pub(crate) fn restore(&self, restored: KvState) {
        let index = restored.applied().index.get();
        *self.write() = restored;

        let mut history = self.0.history.lock();
        history.restart(index);
        wake_watchers(history);
    }

    fn write(&self) -> RwLockWriteGuard<'_, KvState> {
        self.0.state.write()
    }
}

impl Watch {
    /// Reads the next commands for a client that has all its changes through `position`. Advances
    /// `position` past commands for other keys.
    pub(crate) fn look(&self, position: &mut u64) -> Result<News, HistoryGone> {
        self.state.0.history.lock().look(&self.id, position)
    }

    /// Waits until there may be new commands. Call it after `look` has returned none.
    pub(crate) async fn woken(&self) {
        self.wake.notified().await;
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.state.0.history.lock().watchers.remove(&self.id);
    }
}

/// Wakes the watchers that have something new to read. Unlocks the history first, because each
/// watcher locks it when it wakes.
fn wake_watchers(mut history: MutexGuard<'_, History>) {
    let woken = history.watchers.take_woken();
    drop(history);
    for watcher in woken {
        watcher.notify_one();
    }
}
