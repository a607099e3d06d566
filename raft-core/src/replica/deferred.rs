//! Input that the replica has accepted, but handles later. Proposals and reads are batched until
//! the end of a turn, and some inputs must wait until the core has handled earlier events.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::oneshot;

use super::api::status::Status;
use super::workers::jobs::{Frozen, Replaced};
use crate::consensus::Conditions;
use crate::entry::Proposal;
use crate::id::LogIndex;
use crate::message::ReadId;
use crate::time::Timestamp;

/// Proposals that the core gets in one step.
#[derive(Default)]
pub(super) struct Proposals {
    pub(super) conditions: Conditions,
    pub(super) batch: Vec<Proposal>,
}

/// The reads of one turn.
#[derive(Default)]
pub(super) struct Reads {
    pub(super) linearizable: Vec<ReadId>,
    pub(super) lease: Vec<ReadId>,
    pub(super) timed: BTreeMap<Duration, Vec<ReadId>>,
    pub(super) bounded: BTreeMap<Duration, Vec<ReadId>>,
    pub(super) known: BTreeMap<LogIndex, Vec<ReadId>>,
}

/// A caller that wants the status after more than a number of steps.
pub(super) struct StatusWaiter {
    pub(super) steps: u64,
    /// The caller gets the status then in any case, because an idle replica of a host makes no steps.
    pub(super) deadline: Timestamp,
    pub(super) reply: oneshot::Sender<Box<Status>>,
}

/// The second half of an input. It runs once the core has handled the events that the first half
/// queued.
pub(super) enum FollowUp {
    /// The core has seen the request for a transfer.
    TransferBegun,
    /// The machine has restored this many snapshots.
    Restored(usize),
    /// The requested snapshot waits for the end of a restore.
    Delayed,
    /// Members may have moved.
    Addresses,
    /// The machine has halted, and gives no further responses.
    Outdated,
    Replaced(Box<Replaced>),
    Frozen(Option<Box<Frozen>>),
}
