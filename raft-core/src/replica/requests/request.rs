//! The requests that handles send to the event loop. Their channel is unbounded, so
//! [`ProposalLimit`] provides the backpressure.

use std::sync::Weak;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use super::check_config::SetConfigError;
use super::pending_changes::{ChangeResult, TransferResult};
use super::pending_proposals::Responder;
use super::reply_queue::ReplySender;
use super::restore_order::RestoreOrder;
use super::retention::Hold;
use crate::change::MembershipChange;
use crate::config::{Config, SettingChange};
use crate::consensus::Conditions;
use crate::entry::Proposal;
use crate::id::NodeId;
use crate::membership::Membership;
use crate::replica::api::error::{
    ChangeMembershipError, FoundError, Outcome, ProposeError, ReadError, RestoreError,
    SnapshotError, StopReason, TransferLeadershipError,
};
use crate::replica::api::results::{ReadMode, ReadResult};
use crate::replica::api::status::Status;
use crate::replica::verification::healing::Dismissal;
use crate::replica::verification::round::VerifyResult;
use crate::replica::workers::log_reader::LogRead;
use crate::replica::workers::replay_start::ReplayStart;
use crate::report::TransferTarget;
use crate::snapshot::SnapshotMeta;
use crate::state_machine::StateMachineError;

/// Identifies one start of one replica in its host, so that a late request or report never reaches
/// a later start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaKey {
    index: u32,
    serial: u32,
}

/// The queue from all handles of a host to its event loop.
pub(crate) type Requests = mpsc::UnboundedSender<(ReplicaKey, Request)>;

/// One call on a handle.
#[derive(Debug)]
pub(crate) enum Request {
    Propose(Proposal, Responder, Conditions),
    ProposeMany(Vec<(Proposal, Responder)>, Conditions),
    Restore(Box<RestoreOrder>),
    Read(ReadMode, ReplySender<ReadResult>),
    /// Asks for the status once the core has handled more than this number of events, or after this
    /// time.
    StatusAfter(u64, Duration, oneshot::Sender<Box<Status>>),
    Snapshot(
        Duration,
        oneshot::Sender<Result<SnapshotMeta, SnapshotError>>,
    ),
    /// A snapshot that may use the `disk_reserve`, because the group's destruction follows.
    LastSnapshot(
        Duration,
        oneshot::Sender<Result<SnapshotMeta, SnapshotError>>,
    ),
    Verify(Duration, oneshot::Sender<VerifyResult>),
    DismissHealings(Dismissal),
    RequireVerification,
    ReportCorruption(StateMachineError),
    Change(MembershipChange, oneshot::Sender<ChangeResult>),
    Transfer(TransferTarget, oneshot::Sender<TransferResult>),
    SetConfig(
        Box<Config>,
        oneshot::Sender<Result<Vec<SettingChange>, SetConfigError>>,
    ),
    Hold(Weak<Hold>),
    Announce(NodeId, Vec<u8>),
    ReadLog(LogRead),
    StartReplay(ReplayStart),
    Bootstrap(Box<Membership>, oneshot::Sender<Result<(), FoundError>>),
    /// Only wakes the replica, so that it notices that a caller has left or has answered it. An
    /// idle replica of a host would not run otherwise.
    Turn,
    Campaign,
    /// Lets the only initial voter bootstrap its group.
    Found,
    Shutdown,
}

impl ReplicaKey {
    /// A key of the slot with this index.
    pub(crate) fn first_at(index: usize) -> Self {
        let index = u32::try_from(index).expect("memory ends long before");
        Self { index, serial: 0 }
    }

    /// The key of a different start in the same slot.
    pub(crate) fn with_serial(self, serial: u32) -> Self {
        Self { serial, ..self }
    }

    pub(crate) fn index(self) -> usize {
        self.index as usize
    }

    /// The number of the start, as in [`Inbound::OfGroup`](crate::transport::Inbound::OfGroup).
    pub fn serial(self) -> u32 {
        self.serial
    }
}

impl Request {
    /// Answers a request that the node has not handled.
    pub(crate) fn fail(self, reason: &StopReason) {
        let stopped = || {
            let reason = reason.clone();
            let outcome = Outcome::NeverApplied;
            Err(ProposeError::Stopped { reason, outcome })
        };

        match self {
            Self::Propose(_, responder, _) => responder.answer(stopped()),
            Self::Restore(order) => order.answer(Err(RestoreError::Stopped {
                reason: reason.clone(),
                outcome: Outcome::NeverApplied,
            })),
            Self::ProposeMany(many, _) => {
                for (_, responder) in many {
                    responder.answer(stopped());
                }
            }
            Self::Read(_, reply) => {
                reply.send(Err(ReadError::Stopped(reason.clone())));
            }
            Self::Snapshot(_, reply) | Self::LastSnapshot(_, reply) => {
                let _ = reply.send(Err(SnapshotError::Stopped(reason.clone())));
            }
            Self::Change(_, reply) => {
                let _ = reply.send(Err(ChangeMembershipError::Stopped(reason.clone())));
            }
            Self::Transfer(_, reply) => {
                let _ = reply.send(Err(TransferLeadershipError::Stopped(reason.clone())));
            }
            Self::SetConfig(_, reply) => {
                let _ = reply.send(Err(SetConfigError::Stopped(reason.clone())));
            }
            // Dropping these is enough: a caller that waits then gets the stop reason from its
            // handle.
            Self::StatusAfter(..)
            | Self::Hold(_)
            | Self::Verify(..)
            | Self::DismissHealings(_)
            | Self::RequireVerification
            | Self::ReportCorruption(_)
            | Self::ReadLog(_)
            | Self::StartReplay(_)
            | Self::Bootstrap(..)
            | Self::Announce(..)
            | Self::Turn
            | Self::Campaign
            | Self::Found
            | Self::Shutdown => {}
        }
    }
}

/// Limits the size of a proposal, and the proposals between the handles and the event loop, in number and in
/// bytes.
///
/// One proposal always passes an empty queue, however large it is, so that the byte limit never
/// blocks it permanently.
///
/// It has cache lines of its own, because every proposer writes it.
#[derive(Debug)]
#[repr(align(128))]
pub(crate) struct ProposalLimit {
    count: AtomicUsize,
    bytes: AtomicUsize,
    bytes_max: AtomicUsize,
    entry_bytes_max: AtomicUsize,
}

/// The number of queued proposals. It is enough for thousands of writers, and their responders take a few
/// MiB.
const PROPOSALS_MAX: usize = 65_536;

impl ProposalLimit {
    pub(crate) fn new(config: &Config) -> Self {
        Self {
            count: AtomicUsize::new(0),
            bytes: AtomicUsize::new(0),
            bytes_max: AtomicUsize::new(config.unapplied_bytes_max),
            entry_bytes_max: AtomicUsize::new(config.entry_bytes_max),
        }
    }

    /// The settings have changed.
    pub(crate) fn set_limits(&self, config: &Config) {
        let (bytes_max, entry_bytes_max) = (config.unapplied_bytes_max, config.entry_bytes_max);
        self.bytes_max.store(bytes_max, Ordering::Relaxed);
        self.entry_bytes_max
            .store(entry_bytes_max, Ordering::Relaxed);
    }

    /// The size of the largest command, in bytes.
    pub(crate) fn entry_bytes_max(&self) -> usize {
        self.entry_bytes_max.load(Ordering::Relaxed)
    }

    /// Takes room for one proposal, if there is any.
    pub(crate) fn enter(&self, bytes: usize) -> bool {
        let ahead = self.count.fetch_add(1, Ordering::Relaxed);
        let bytes_ahead = self.bytes.fetch_add(bytes, Ordering::Relaxed);
        let bytes_max = self.bytes_max.load(Ordering::Relaxed);
        let fits = ahead < PROPOSALS_MAX && bytes_ahead.saturating_add(bytes) <= bytes_max;
        if fits || ahead == 0 {
            return true;
        }
        self.leave(1, bytes);
        false
    }

    /// Gives back the room of the proposals among these requests, which the event loop has taken.
    pub(crate) fn leave_with<'a>(&self, requests: impl Iterator<Item = &'a Request>) {
        let (mut count, mut bytes) = (0, 0);
        let mut add = |proposal: &Proposal| (count, bytes) = (count + 1, bytes + proposal.len());
        for request in requests {
            if let Request::Propose(proposal, ..) = request {
                add(proposal);
            } else if let Request::ProposeMany(many, _) = request {
                many.iter().for_each(|(proposal, _)| add(proposal));
            }
        }
        self.leave(count, bytes);
    }

    fn leave(&self, count: usize, bytes: usize) {
        self.count.fetch_sub(count, Ordering::Relaxed);
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_gate_refuses_and_opens_again() {
        let gate = ProposalLimit::new(&Config {
            unapplied_bytes_max: 100,
            ..Config::default()
        });
        assert!(gate.enter(60));
        assert!(!gate.enter(60));
        assert!(gate.enter(40));
        gate.leave(2, 100);
        assert!(gate.enter(1_000), "one passes alone, however large");
        assert!(!gate.enter(1));
    }
}
