//! The messages between two hosts: the heartbeat of their link, and the notices about single groups
//! that it carries. Their encoding by [`crate::codec`] is part of protocol 4. `link/mod.rs` defines
//! *boot ID* and *generation*.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::codec;
use crate::host::catalog::Tombstone;
use crate::id::{
    ChainLink, FoundingId, GroupId, Incarnation, LogId, LogIndex, NodeId, RecoveryEpoch, Term,
};
use crate::message::Acknowledged;

/// Shows that a host is alive, and carries its notices.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct HostHeartbeat {
    /// The sender's boot ID: a random number that changes when the sender forgets the link.
    pub(crate) boot: u64,
    pub(crate) generation: u64,
    /// Rises with every heartbeat.
    pub(crate) round: u64,
    /// The receiver's boot ID, if the sender has heard it in this generation.
    pub(crate) hears: Option<u64>,
    /// The number of notices that the sender has received in this generation.
    pub(crate) acknowledged: u64,
    /// The number of notices in this generation before the first one of `notices`.
    pub(crate) first: u64,
    pub(crate) notices: Vec<(GroupId, Notice)>,
    /// Whether the receiver should answer at once.
    pub(crate) wants_answer: bool,
    /// Whether the sender has any use for the link.
    pub(crate) is_needed: bool,
    pub(crate) is_draining: bool,
    /// The sender's [`REVISION`]. It is zero if the sender's build lacks the field, and such a host
    /// is rejected.
    pub(crate) revision: u8,
    pub(crate) condition: Option<HostCondition>,
    /// The sender's time, in milliseconds.
    pub(crate) time: Option<u64>,
    /// The receiver's last `time`, plus the milliseconds since the sender has handled it.
    pub(crate) echo: Option<u64>,
}

/// The facts about the sender that the receiver needs for its health check. Nothing else depends on
/// them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct HostCondition {
    /// The number of the sender's running replicas that have the receiver as a member.
    pub(crate) shared_groups: u32,
    /// Whether any replica of the sender may be about to elect a leader.
    pub(crate) is_electing: bool,
    pub(crate) disk_is_full: bool,
    pub(crate) disk_is_stalled: bool,
}

/// A fact about one group. Within a generation of the link, each arrives once, and in order.
///
/// The position of a variant is its encoding, so the retired ones stay. No host sends them.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum Notice {
    /// Retired.
    Follows(Term),
    /// The follower's delegation of its election timer in this term (see `FollowsAs`) is over, or
    /// is rejected.
    Ends(Term),
    /// The sender runs no replica of the group.
    Unknown,
    /// The receiver is a member, and should create a replica from this encoded `Origin`.
    Create(Bytes),
    /// The sender runs a replica of the group.
    Present,
    /// Retired.
    Ask,
    /// Retired.
    Removed(Removal),
    /// Retired.
    Destroyed(Option<FoundingId>, RecoveryEpoch),
    /// The sender follows the receiver in this term, and has stopped its election timer. `label` is
    /// the checksum of the group's label on the sender.
    FollowsAs { term: Term, label: u32 },
    /// Asks for the notice `Identity`. Carries the sender's own view of the group, unless its
    /// catalog record is lost.
    Identify(Option<Introduction>),
    /// The group, as the sender's replica knows it.
    Identity(Introduction),
    /// The sender has no leader, and asks whether it is still a member. It names its last committed
    /// entry and its last entry.
    AskAfter {
        committed: ChainLink,
        last: ChainLink,
    },
    /// Answers `AskAfter`: the receiver is not a member, and the sender's log does not contradict
    /// the committed entry in the question.
    RemovedAfter {
        removal: Removal,
        /// The index of the sender's last committed membership.
        membership: LogIndex,
        /// The last entry in the question, if the sender's log has it.
        holds: Option<ChainLink>,
    },
    /// Asks the leader to destroy the group. Carries the record of the destruction that the sender
    /// would store if it acted alone.
    Destroy(Tombstone),
    /// The group was destroyed, with this evidence.
    Tombstone(Tombstone),
    /// The sender's replica with this serial number has stopped because of corruption.
    Corrupt { serial: u32 },
    /// Answers `Corrupt`: the leader has since heard from a quorum without that replica, so it may
    /// be deleted and created again.
    Replaceable {
        serial: u32,
        founding: Option<FoundingId>,
        epoch: RecoveryEpoch,
    },
    /// A leader's heartbeat that only carries a new commit index, and needs no reply.
    Committed(Box<RelayedHeartbeat>),
    /// Answers `AskAfter`: the sender has left the group too, which had these members and addresses
    /// then.
    AskThese(Vec<(NodeId, String)>),
}

/// The contents of `Notice::Committed`: the fields of a leader's heartbeat, except for the group,
/// the sender and the receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct RelayedHeartbeat {
    pub(crate) epoch: RecoveryEpoch,
    pub(crate) founding: Option<FoundingId>,
    pub(crate) incarnation: Incarnation,
    pub(crate) term: Term,
    pub(crate) commit: ChainLink,
    pub(crate) acknowledged: Option<Acknowledged>,
}

/// A node is not a member of this group as of this committed entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Removal {
    pub(crate) founding: Option<FoundingId>,
    pub(crate) epoch: RecoveryEpoch,
    pub(crate) as_of: LogId,
}

/// A replica's label and latest membership, as an encoded origin.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Introduction {
    pub(crate) incarnation: Incarnation,
    pub(crate) origin: Bytes,
}

/// The protocol revision, which tells which notices and fields this build knows. A host cannot skip
/// an unknown notice, so it must never be sent one.
pub(crate) const REVISION: u8 = 1;

const WHAT: &str = "host heartbeat";

impl HostHeartbeat {
    pub(crate) fn encode(&self) -> Bytes {
        let encoded = codec::encode(WHAT, self);
        encoded.expect("the link bounds its heartbeats").into()
    }

    /// `None` if the bytes are not a heartbeat.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        codec::decode_grown(WHAT, bytes).ok()
    }
}

impl Notice {
    /// The size of the notice in a heartbeat, at most.
    pub(crate) fn bytes(&self) -> usize {
        const FIXED: usize = 48;
        match self {
            Self::Create(origin) => FIXED + origin.len(),
            Self::Identify(Some(it)) | Self::Identity(it) => FIXED + it.origin.len(),
            Self::AskAfter { .. }
            | Self::RemovedAfter { .. }
            | Self::Destroy(_)
            | Self::Tombstone(_) => 2 * FIXED,
            Self::Committed(_) => 3 * FIXED,
            Self::AskThese(members) => {
                let sizes = members.iter().map(|(_, address)| FIXED + address.len());
                FIXED + sizes.sum::<usize>()
            }
            _ => FIXED,
        }
    }
}
