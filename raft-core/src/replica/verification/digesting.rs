//! A member's part in a verification. A digest reads the whole state, so the member computes one at
//! a time, on a different thread, and keeps the latest answer for the leader's repeated questions.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::AtomicBool;

use super::digest::Digest;
use super::message::Answer;
use crate::entry::Findings;
use crate::entry::build_id::BuildId;
use crate::id::{LogId, LogIndex};
use crate::replica::api::error::panic_message;
use crate::replica::builds::executable;
use crate::state_machine::{DigestView, SnapshotView, StateMachineError};

/// The rare results of a batch of applier jobs: those for verifications and healings, and a halt.
#[derive(Debug, Default)]
pub struct AppliedEntries {
    /// The state that was frozen for a verification's digest.
    pub(crate) job: Option<Box<DigestJob>>,
    /// The state that was frozen at a snapshot, for the digest that checks a healing.
    pub(crate) of_snapshot: Option<Box<DigestJob>>,
    /// A diverged state that is to be saved before it is replaced, with its last index.
    pub(crate) copy: Option<Box<(LogIndex, SnapshotView)>>,
    /// Whether the state machine has a digest, if that was asked.
    pub(crate) has_digest: Option<bool>,
    pub(crate) findings: Option<Box<Findings>>,
    /// The last entry with findings.
    pub(crate) recorded: LogIndex,
    /// Set if the applier has halted at an entry that its program cannot understand. With the reason, as text.
    pub(crate) unknown_entry: Option<Box<str>>,
}

/// A state that is frozen for its digest.
#[derive(Debug)]
pub struct DigestJob {
    pub(crate) at: LogId,
    pub(crate) command_version: u16,
    pub(crate) build: Option<BuildId>,
    /// Whether the digest checks a healing (see `handlers/healing.rs`), and so belongs to no
    /// verification round.
    pub(crate) is_of_snapshot: bool,
    pub(crate) view: Result<Option<DigestView>, StateMachineError>,
}

/// The result of a [`DigestJob`].
#[derive(Debug)]
pub struct Digested {
    pub(crate) at: LogId,
    pub(crate) is_of_snapshot: bool,
    build: Option<BuildId>,
    result: Result<Digest, StateMachineError>,
}

/// The digests of one member.
#[derive(Debug, Default)]
pub(crate) struct Digesting {
    /// The entry whose digest is being computed.
    running: Option<LogId>,
    /// Only the latest job waits, because the leader has given the earlier ones up.
    waiting: Option<Box<DigestJob>>,
    done: Option<Box<Digested>>,
}

/// Keeps an answer within the size of the messages that travel with heartbeats.
const DETAIL_CHARS_MAX: usize = 500;
const UNSUPPORTED: &str = "its state machine does not implement digest_view";
const SKIPPED: &str = "it has restarted or installed a snapshot meanwhile";

impl DigestJob {
    /// Computes the digest, unless `stopping` is set. Blocks.
    pub fn perform(self, stopping: &AtomicBool) -> Box<Digested> {
        let compute = || {
            let view = self
                .view?
                .ok_or_else(|| StateMachineError::new(UNSUPPORTED))?;
            Ok(Digest {
                command_version: self.command_version,
                version: view.version ^ self.build.map_or(0, BuildId::short),
                sum: view.compute_until(stopping)?,
            })
        };
        let result = catching_panic(compute);
        Box::new(Digested {
            at: self.at,
            is_of_snapshot: self.is_of_snapshot,
            build: self.build.or_else(executable::build),
            result,
        })
    }
}

impl Digested {
    /// `None` if the machine has no digest, or if that has failed.
    pub(crate) fn digest(&self) -> Option<Digest> {
        self.result.as_ref().ok().copied()
    }
}

impl Digesting {
    pub(crate) fn push(&mut self, job: Box<DigestJob>) {
        self.waiting = Some(job);
    }

    /// The job to begin now, if any.
    pub(crate) fn next_job(&mut self) -> Option<Box<DigestJob>> {
        let job = self.waiting.take_if(|_| self.running.is_none())?;
        self.running = Some(job.at);
        Some(job)
    }

    pub(crate) fn finish(&mut self, digested: Box<Digested>) {
        self.running = None;
        self.done = Some(digested);
    }

    pub(crate) fn is_unused(&self) -> bool {
        self.running.is_none() && self.waiting.is_none() && self.done.is_none()
    }

    /// The build that has computed the latest digest.
    pub(crate) fn build(&self) -> Option<BuildId> {
        self.done.as_ref()?.build
    }

    /// The answer to the leader's question for the digest at the entry `at`. `None` while that
    /// digest is still pending.
    pub(crate) fn answer(&self, at: LogId, applied: LogIndex) -> Option<Answer> {
        let is_queued = self.waiting.as_ref().is_some_and(|job| job.at == at);
        if applied < at.index || is_queued || self.running == Some(at) {
            return None;
        }
        let text =
            |error: &StateMachineError| error.to_string().chars().take(DETAIL_CHARS_MAX).collect();
        let done = self.done.as_ref().filter(|it| it.at == at);
        let answer = match done.map(|done| &done.result) {
            Some(Ok(digest)) => Answer::Digest(*digest),
            Some(Err(error)) if error.is_corruption() => Answer::Corrupt(text(error)),
            Some(Err(error)) => Answer::Missing(text(error)),
            None => Answer::Missing(SKIPPED.to_owned()),
        };
        Some(answer)
    }

    /// The verification at this index is over. Returns the corruption that its digest has found, if any.
    pub(crate) fn end(&mut self, index: LogIndex) -> Option<StateMachineError> {
        self.waiting.take_if(|job| job.at.index <= index);
        let done = self.done.take_if(|done| done.at.index == index)?;
        done.result.err().filter(StateMachineError::is_corruption)
    }
}

/// Runs a part of a digest, which only reads the state. All members run it at one entry, and again in a replay, so a panic
/// must not stop them.
pub(crate) fn catching_panic<T>(
    work: impl FnOnce() -> Result<T, StateMachineError>,
) -> Result<T, StateMachineError> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        let text = format!("its digest panicked: {}", panic_message(panic.as_ref()));
        Err(StateMachineError::new(text))
    })
}
