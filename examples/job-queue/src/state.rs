//! The replicated state, behind the application's async lock.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use raft_core::state_machine::{DigestView, RestoreCheck};
use raft_core::{AsyncStateMachine, EntryMeta, SnapshotView, StateMachineError};
use raft_service::{ByName, StateCodec};
use serde::{Deserialize, Serialize};
use tokio::sync::RwLock;

use crate::proto::command::Action;
use crate::proto::{Command, Task};

pub(crate) struct State {
    pub(crate) tasks: Arc<RwLock<Tasks>>,
    pub(crate) codec: StateCodec<Tasks>,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Tasks {
    /// In the order in which they are taken.
    waiting: BTreeMap<(Reverse<u32>, u64), Task>,
    pub(crate) leased: BTreeMap<u64, Task>,
}

impl AsyncStateMachine for State {
    type Command = ByName<Command>;
    type Response = Option<ByName<Task>>;

    async fn apply(&mut self, at: EntryMeta, command: Self::Command) -> Self::Response {
        let action = command.into_inner().action?;
        self.tasks.write().await.apply(at, action).map(ByName::new)
    }

    async fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        self.codec.snapshot(&*self.tasks.read().await)
    }

    async fn restore(&mut self, from: &mut dyn Read) -> Result<(), StateMachineError> {
        *self.tasks.write().await = self.codec.restore(from)?;
        Ok(())
    }

    async fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
        self.codec.digest_view(&*self.tasks.read().await)
    }

    fn restore_check(&self) -> Option<RestoreCheck> {
        self.codec.restore_check()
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
}
