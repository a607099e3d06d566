//! The replicated state, behind the application's async lock.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use raft_core::state_machine::{DigestView, RestoreCheck};
use raft_core::{AsyncStateMachine, EntryMeta, SnapshotView, StateMachineError};
use tokio::sync::RwLock;

use crate::proto::command::Action;
use crate::proto::{Command, Proto, Snapshot, Task};

#[derive(Clone, Default)]
pub(crate) struct State(pub(crate) Arc<RwLock<Tasks>>);

#[derive(Default)]
pub(crate) struct Tasks {
    /// In the order in which they are taken.
    waiting: BTreeMap<(Reverse<u32>, u64), Task>,
    pub(crate) leased: BTreeMap<u64, Task>,
}

impl AsyncStateMachine for State {
    type Command = Proto<Command>;
    type Response = Option<Proto<Task>>;

    const COMMAND_VERSION: u16 = 1;

    /// An older member would skip a new field and diverge, so a command that sets one waits for the end of the upgrade.
    fn version_of(Proto(command): &Self::Command) -> u16 {
        match &command.action {
            Some(Action::Submit(job)) if job.priority != 0 => 1,
            _ => 0,
        }
    }

    async fn apply(&mut self, at: EntryMeta, Proto(command): Self::Command) -> Self::Response {
        self.0.write().await.apply(at, command.action?).map(Proto)
    }

    async fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(self.0.read().await.encode()))
    }

    async fn restore(&mut self, from: &mut dyn Read) -> Result<(), StateMachineError> {
        *self.0.write().await = Tasks::decode(from)?;
        Ok(())
    }

    async fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
        let encoded = self.0.read().await.encode();
        Ok(Some(DigestView::new(move |hasher| hasher.add(&[&encoded]))))
    }

    fn restore_check(&self) -> Option<RestoreCheck> {
        Some(RestoreCheck::new(|_, from| Tasks::decode(from).map(drop)))
    }
}

impl Tasks {
    fn apply(&mut self, at: EntryMeta, action: Action) -> Option<Task> {
        match action {
            Action::Submit(job) => {
                let mut task = Task {
                    id: at.id.index.get(),
                    job: Some(job),
                    leased_until: None,
                };
                self.insert(task.clone());
                task.job = None; // The group keeps each response for retries.
                Some(task)
            }
            Action::Take(lease) => {
                let (_, mut task) = self.waiting.pop_first()?;
                let end = at.time.plus(Duration::from_secs(lease.seconds.into()));
                task.leased_until = Some(end.as_micros());
                self.insert(task.clone());
                Some(task)
            }
            Action::Finish(task) => self.leased.remove(&task.id),
            Action::Expire(_) => {
                for mut task in std::mem::take(&mut self.leased).into_values() {
                    task.leased_until.take_if(|end| *end <= at.time.as_micros());
                    self.insert(task);
                }
                None
            }
        }
    }

    fn insert(&mut self, task: Task) {
        if task.leased_until.is_some() {
            self.leased.insert(task.id, task);
        } else {
            let priority = task.job.as_ref().map_or(0, |job| job.priority);
            self.waiting.insert((Reverse(priority), task.id), task);
        }
    }

    fn encode(&self) -> Vec<u8> {
        let all = self.waiting.values().chain(self.leased.values());
        let tasks = all.cloned().collect();
        Snapshot { tasks }.encode_to_vec()
    }

    fn decode(from: &mut dyn Read) -> Result<Self, StateMachineError> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes)?;
        let snapshot = Snapshot::decode(bytes.as_slice()).map_err(StateMachineError::new)?;

        let mut tasks = Self::default();
        for task in snapshot.tasks {
            tasks.insert(task);
        }
        Ok(tasks)
    }
}
