//! Input that the replica has accepted, but handles later. Proposals and reads are batched until
//! the end of a *turn*, one iteration of the event loop. Some other inputs must wait until the core
//! has handled earlier events.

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
    /// The `AtLeast` reads, by the index that they wait for.
    pub(super) known: BTreeMap<LogIndex, Vec<ReadId>>,
}

/// A caller that wants the status once the core has handled more than `steps` events.
pub(super) struct StatusWaiter {
    pub(super) steps: u64,
    /// The caller gets the status at this time in any case, because an idle replica of a host
    /// handles no events.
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
    /// The requested snapshot waits for the end of a backup restore.
    Delayed,
    /// Members may have moved.
    Addresses,
    /// The machine has halted, and gives no further responses.
    Outdated,
    /// A backup has replaced the state.
    Replaced(Box<Replaced>),
    /// The applier has taken a view of the state for a snapshot. `None` if it had no state to
    /// offer.
    Frozen(Option<Box<Frozen>>),
}
