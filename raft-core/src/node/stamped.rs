//! Adds a [stamp](crate::state_machine::stamp) to each command, for a state machine that needs the
//! date or random numbers to be equal on all members.
//!
//! During a rolling upgrade, a member may not read the latest format of stamps. The commands are
//! then proposed in an earlier format, or without a stamp.
//!
//! A state machine may need *preparations*: entries that must be applied before it can stamp
//! commands. A stamp's format adds `STAMP_VERSION` times its number to the command's version.

use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout_at};

use super::propose::ProposeOptions;
use crate::node::handle::Node;
use crate::replica::api::error::{Outcome, ProposeError};
use crate::replica::api::results::{ProposeResult, ReadMode};
use crate::state_machine::StateMachineError;
use crate::state_machine::stamp::{Envelope, STAMP_VERSION, Stamping};
use crate::time::Timestamp;

/// How long the members of a new group get to report their command versions, before a command falls
/// back to an earlier stamp format.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// The pause between two attempts during that time.
const PAUSE: Duration = Duration::from_millis(10);

/// The way to continue after an attempt with stamps.
enum AfterAttempt {
    Return,
    Retry,
    /// Try again in this earlier format.
    FallBack(u16),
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
            let mut format = stamping.stamper.latest_format();
            let results = loop {
                let results = match self.prepare_in(stamping, format, options, deadline).await {
                    Ok(()) => {
                        self.submit_stamped(stamping, format, &commands, options, deadline)
                            .await
                    }
                    Err(error) => commands.iter().map(|_| Err(error.clone())).collect(),
                };

                match self
                    .after_attempt(stamping, format, &commands, &results, deadline)
                    .await
                {
                    AfterAttempt::Return => break results,
                    AfterAttempt::Retry => sleep(PAUSE).await,
                    AfterAttempt::FallBack(earlier) => format = earlier,
                    AfterAttempt::OmitStamps => {
                        break self.submit_many(commands, options, deadline).await;
                    }
                }
            };

            results
                .into_iter()
                .map(|result| result.map_err(in_users_versions))
                .collect()
        })
    }

    /// Commits the preparations that the state machine lacks, and waits until this replica has
    /// applied them. An error's outcome is always `NeverApplied`, because it refers to the waiting
    /// command, which was not proposed.
    pub(crate) async fn prepare(
        &self,
        stamping: &Stamping,
        options: ProposeOptions,
        deadline: Option<Timestamp>,
    ) -> Result<(), ProposeError> {
        let mut format = stamping.stamper.latest_format();

        loop {
            let Err(error) = self.prepare_in(stamping, format, options, deadline).await else {
                return Ok(());
            };

            let results = [Err(error.clone())];
            match self
                .after_attempt(stamping, format, &[], &results, deadline)
                .await
            {
                AfterAttempt::Return | AfterAttempt::OmitStamps => return Err(error),
                AfterAttempt::Retry => sleep(PAUSE).await,
                AfterAttempt::FallBack(earlier) => format = earlier,
            }
        }
    }

    async fn prepare_in(
        &self,
        stamping: &Stamping,
        format: u16,
        options: ProposeOptions,
        deadline: Option<Timestamp>,
    ) -> Result<(), ProposeError> {
        const TIMED_OUT: ProposeError = ProposeError::TimedOut { appended: None };
        if stamping.stamper.is_prepared() {
            return Ok(());
        }

        let preparing = self.commit_preparations(stamping, format, options);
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
        format: u16,
        options: ProposeOptions,
    ) -> Result<(), ProposeError> {
        let _turn = stamping.turn.lock().await;
        let bytes_max = self.shared.gate.entry_bytes_max();

        loop {
            // The mutex makes the machine's future `Sync`, as those of all proposals are.
            let mut next = Mutex::new(stamping.stamper.next_preparation_in(format, bytes_max));
            let next = poll_fn(|context| next.get_mut().as_mut().poll(context));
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

    /// Returns one result for each command. Those that get no stamp are not proposed.
    async fn submit_stamped(
        &self,
        stamping: &Stamping,
        format: u16,
        commands: &[Bytes],
        options: ProposeOptions,
        deadline: Option<Timestamp>,
    ) -> Vec<ProposeResult> {
        let mut has_gap = false;
        let stamp = |payload| {
            if has_gap {
                return Err(ProposeError::Overloaded);
            }
            with_stamp(stamping, format, payload)
                .inspect_err(|_| has_gap = options.conditions.in_order)
        };

        let stamped: Vec<_> = commands.iter().map(stamp).collect();
        let entries = stamped.iter().flatten().cloned().collect();
        let mut results = self
            .submit_many(entries, options, deadline)
            .await
            .into_iter();

        stamped
            .into_iter()
            .map(|entry| entry.and_then(|_| results.next().expect("each entry has a result")))
            .collect()
    }

    async fn after_attempt(
        &self,
        stamping: &Stamping,
        format: u16,
        commands: &[Bytes],
        results: &[ProposeResult],
        deadline: Option<Timestamp>,
    ) -> AfterAttempt {
        // The latest stamp format of a member that is known not to support `format`.
        let mut outdated = None;
        let mut is_silent = false;
        for result in results {
            match result {
                Err(ProposeError::TooNew { known: None, .. }) => is_silent = true,
                Err(ProposeError::TooNew {
                    known: Some(known), ..
                }) if known / STAMP_VERSION < format => outdated = Some(known / STAMP_VERSION),
                Err(error) if error.outcome() == Outcome::NeverApplied => {} // Safe to propose again.
                Ok(_) | Err(_) => return AfterAttempt::Return,
            }
        }
        if outdated.is_none() && !is_silent {
            return AfterAttempt::Return;
        }

        if outdated.is_none() && Handle::try_current().is_ok() {
            let now = self.shared.clock.now();
            if now < *stamping.silent_since.get_or_init(|| now) + SILENCE_MAX {
                let has_time = deadline.is_none_or(|deadline| now + PAUSE < deadline);
                return if has_time {
                    AfterAttempt::Retry
                } else {
                    AfterAttempt::Return
                };
            }
        }

        let Ok(status) = self.status().await else {
            return AfterAttempt::Return;
        };
        let in_log = status.raft.command_version;
        let earlier = outdated.unwrap_or(0).max(in_log / STAMP_VERSION);
        let latest_in_use = in_log.checked_sub(earlier * STAMP_VERSION);
        let is_in_use = |command| self.shared.command_versions.of(command) <= latest_in_use;

        // The stamp format is the high part of a command version. So a member or a log with a later
        // format seems to know every command version of an earlier format, and the leader's check
        // does not suffice.
        let is_known = earlier < format && (outdated.is_some() || commands.iter().all(is_in_use));
        match earlier {
            1.. if is_known => AfterAttempt::FallBack(earlier),
            0 if is_known && stamping.stamper.is_optional() => AfterAttempt::OmitStamps,
            _ => AfterAttempt::Return,
        }
    }
}

fn with_stamp(stamping: &Stamping, format: u16, payload: &Bytes) -> Result<Bytes, ProposeError> {
    if let Some(reason) = stamping.stamper.objection(payload) {
        return Err(ProposeError::Unprepared {
            reason: reason.into(),
        });
    }

    let stamp = stamping
        .stamper
        .stamp_in(format)
        .map_err(|error| unavailable(&error))?;
    let envelope = Envelope::Stamped {
        stamp: &stamp,
        payload,
    };
    Ok(envelope.encode())
}

/// Logs the error, and returns `NotLeader`, because a different member may be able to propose the
/// command.
fn unavailable(error: &StateMachineError) -> ProposeError {
    tracing::warn!(%error, "the state machine cannot prepare a command");
    ProposeError::NotLeader { leader: None }
}

/// Subtracts the stamp format's part from the versions in a `TooNew` error, so that it shows the
/// user's own command versions. Leaves the error unchanged if the stamp format is what the member
/// lacks.
fn in_users_versions(error: ProposeError) -> ProposeError {
    let ProposeError::TooNew {
        version,
        member,
        known,
    } = error
    else {
        return error;
    };

    let share = version / STAMP_VERSION * STAMP_VERSION;
    if version == share || known.is_some_and(|known| known < share) {
        return error;
    }
    ProposeError::TooNew {
        version: version - share,
        member,
        known: known.map(|known| known - share),
    }
}
