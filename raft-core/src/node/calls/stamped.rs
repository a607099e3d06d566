//! Proposes the commands of a machine that uses [stamps](crate::state_machine::stamp).
//!
//! While a member runs a release without stamps, the commands are proposed as that release would propose them.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout_at};

use super::propose::ProposeOptions;
use crate::node::error::{Outcome, ProposeError};
use crate::node::handle::Node;
use crate::node::results::{ProposeResult, ReadMode};
use crate::state_machine::StateMachineError;
use crate::state_machine::stamp::{Envelope, STAMP_VERSION, Stamping};
use crate::time::Timestamp;

/// The time that the members of a new group get to tell their versions, before a command does without its stamp.
const SILENCE_MAX: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(10);

/// The way to continue after an attempt with stamps.
enum Next {
    Return,
    Retry,
    OmitStamps,
}

impl Node {
    /// Returns one result for each command. Boxed, so that other machines' proposals do not pay for its size.
    pub(super) fn propose_stamped<'a>(
        &'a self,
        stamping: &'a Stamping,
        commands: Vec<Bytes>,
        options: ProposeOptions,
    ) -> Pin<Box<dyn Future<Output = Vec<ProposeResult>> + Send + Sync + 'a>> {
        let deadline = self.deadline_of(options);

        Box::pin(async move {
            let results = loop {
                let prepared = self.prepare(stamping, options, deadline).await;
                let results = match prepared.and_then(|()| stamp_all(stamping, &commands)) {
                    Ok(stamped) => self.submit_many(stamped, options, deadline).await,
                    Err(error) => commands.iter().map(|_| Err(error.clone())).collect(),
                };

                match self
                    .after_attempt(stamping, &commands, &results, deadline)
                    .await
                {
                    Next::Return => break results,
                    Next::Retry => sleep(PAUSE).await,
                    Next::OmitStamps => break self.submit_many(commands, options, deadline).await,
                }
            };

            results
                .into_iter()
                .map(|result| result.map_err(in_users_versions))
                .collect()
        })
    }

    /// Commits the preparations that the machine lacks, and waits until this replica has applied them. An error has the outcome
    /// of the command that waits, which was not proposed.
    pub(crate) async fn prepare(
        &self,
        stamping: &Stamping,
        options: ProposeOptions,
        deadline: Option<Timestamp>,
    ) -> Result<(), ProposeError> {
        const TIMED_OUT: ProposeError = ProposeError::TimedOut { appended: None };
        if stamping.stamper.is_prepared() {
            return Ok(());
        }

        let preparing = self.commit_preparations(stamping, options);
        let prepared = match deadline {
            Some(at) => timeout_at(self.shared.clock.instant(at), preparing)
                .await
                .unwrap_or(Err(TIMED_OUT)),
            None => preparing.await,
        };

        prepared.map_err(|error| match error {
            ProposeError::Stopped { reason, .. } => ProposeError::Stopped {
                reason,
                outcome: Outcome::NeverApplied,
            },
            error if error.outcome() == Outcome::NeverApplied => error,
            _ => ProposeError::NotLeader { leader: None },
        })
    }

    async fn commit_preparations(
        &self,
        stamping: &Stamping,
        options: ProposeOptions,
    ) -> Result<(), ProposeError> {
        let _turn = stamping.turn.lock().await;

        loop {
            // The mutex makes the machine's future `Sync`, as those of all proposals are.
            let mut next = Mutex::new(stamping.stamper.next_preparation());
            let next = poll_fn(|context| {
                next.get_mut()
                    .unwrap_or_else(PoisonError::into_inner)
                    .as_mut()
                    .poll(context)
            });
            let Some(preparation) = next.await.map_err(|error| unavailable(&error))? else {
                return Ok(());
            };

            let entry = Envelope::Preparation(&preparation).encode();
            for result in self.submit_many(vec![entry], options, None).await {
                // The leader may have answered before this replica has applied the entry.
                self.read_barrier(ReadMode::AtLeast(result?.id.index))
                    .await
                    .map_err(|_| ProposeError::TimedOut { appended: None })?;
            }
        }
    }

    async fn after_attempt(
        &self,
        stamping: &Stamping,
        commands: &[Bytes],
        results: &[ProposeResult],
        deadline: Option<Timestamp>,
    ) -> Next {
        let mut is_outdated = false;
        let mut is_silent = false;
        for result in results {
            match result {
                Err(ProposeError::TooNew { known: None, .. }) => is_silent = true,
                Err(ProposeError::TooNew {
                    known: Some(known), ..
                }) => is_outdated |= *known < STAMP_VERSION,
                Err(error) if error.outcome() == Outcome::NeverApplied => {} // Safe to propose again.
                Ok(_) | Err(_) => return Next::Return,
            }
        }
        if !is_outdated && !is_silent {
            return Next::Return;
        }

        if !is_outdated && Handle::try_current().is_ok() {
            let now = self.shared.clock.now();
            if now < *stamping.silent_since.get_or_init(|| now) + SILENCE_MAX {
                let has_time = deadline.is_none_or(|deadline| now + PAUSE < deadline);
                return if has_time { Next::Retry } else { Next::Return };
            }
        }

        let Ok(status) = self.status().await else {
            return Next::Return;
        };
        let in_log = status.raft.command_version;
        let is_in_use = |command| self.shared.command_versions.of(command) <= Some(in_log);

        // A member or a log with stamps seems to know every version without one, so the leader's check does not suffice.
        let is_known = in_log < STAMP_VERSION && (is_outdated || commands.iter().all(is_in_use));
        if is_known && stamping.stamper.is_optional() {
            Next::OmitStamps
        } else {
            Next::Return
        }
    }
}

fn stamp_all(stamping: &Stamping, commands: &[Bytes]) -> Result<Vec<Bytes>, ProposeError> {
    commands
        .iter()
        .map(|payload| {
            let stamp = stamping
                .stamper
                .stamp()
                .map_err(|error| unavailable(&error))?;
            Ok(Envelope::Stamped {
                stamp: &stamp,
                payload,
            }
            .encode())
        })
        .collect()
}

/// A different member may be able to propose the command.
fn unavailable(error: &StateMachineError) -> ProposeError {
    tracing::warn!(%error, "the state machine cannot prepare a command");
    ProposeError::NotLeader { leader: None }
}

/// Removes the stamp's share from the versions in an error, unless the stamp is the obstacle.
fn in_users_versions(error: ProposeError) -> ProposeError {
    match error {
        ProposeError::TooNew {
            version,
            member,
            known,
        } if version > STAMP_VERSION && known.is_none_or(|known| known >= STAMP_VERSION) => {
            ProposeError::TooNew {
                version: version - STAMP_VERSION,
                member,
                known: known.map(|known| known - STAMP_VERSION),
            }
        }
        error => error,
    }
}
