//! What a host must know to create a replica: the group's label, and a membership that contains
//! this node. It is stored in the catalog, so it survives the loss of the replica's data.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::codec::{self, CodecError};
use crate::host::machines::is_valid_label;
use crate::id::{FoundingId, LogId, LogIndex, NodeId, RecoveryEpoch, Term};
use crate::membership::Membership;

/// What a replica is created from. The leader sends it in the notice `Create`, which *invites* this
/// host to the group. An initial member stores it again when it learns the bootstrap ID. If a flag
/// is set, one byte of flags follows the encoded value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::host) struct Origin {
    pub(in crate::host) label: String,
    pub(in crate::host) epoch: RecoveryEpoch,
    /// The log entry of `membership`. Earlier memberships need not contain this node, so they never
    /// count as its removal.
    pub(in crate::host) since: LogId,
    /// A membership that contains this node. `None` if the replica was adopted from a lone node.
    pub(in crate::host) membership: Option<Arc<Membership>>,
    /// Whether a caller has created the group with this node as its only voter, and it is not
    /// bootstrapped yet.
    #[serde(skip)]
    pub(in crate::host) may_bootstrap_alone: bool,
    /// Whether an operator has undeleted this replica, or the replica that has invited it.
    #[serde(skip)]
    pub(in crate::host) is_revived: bool,
}

/// The entry of an initial membership.
pub(in crate::host) const INITIAL: LogId = LogId::new(Term::new(1), LogIndex::FIRST);

/// An origin must fit into one message between hosts, and into a record.
const BYTES_MAX: usize = 512 << 10;
const WHAT: &str = "the origin of a replica";
const MAY_BOOTSTRAP_ALONE: u8 = 1;
const IS_REVIVED: u8 = 2;

impl Origin {
    pub(in crate::host) fn encode(&self) -> Result<Bytes, CodecError> {
        let mut encoded = codec::encode_within(WHAT, self, BYTES_MAX)?;
        if self.flags() != 0 {
            encoded.push(self.flags());
        }
        Ok(encoded.into_boxed_slice().into())
    }

    /// `None` if the bytes are not an origin.
    pub(in crate::host) fn decode(bytes: &[u8]) -> Option<Self> {
        let decode = |value: &[u8]| {
            codec::decode(WHAT, value)
                .ok()
                .filter(|_| value.len() <= BYTES_MAX)
        };
        decode(bytes).or_else(|| {
            let (flags, value) = bytes.split_last()?;
            let origin = Self {
                may_bootstrap_alone: flags & MAY_BOOTSTRAP_ALONE != 0,
                is_revived: flags & IS_REVIVED != 0,
                ..decode(value)?
            };
            (*flags != 0 && *flags == origin.flags()).then_some(origin)
        })
    }

    pub(super) fn flags(&self) -> u8 {
        u8::from(self.may_bootstrap_alone) * MAY_BOOTSTRAP_ALONE
            + u8::from(self.is_revived) * IS_REVIVED
    }

    pub(in crate::host) fn founding(&self) -> Option<FoundingId> {
        self.membership.as_ref()?.founding()
    }

    /// Whether `node` is a member.
    pub(in crate::host) fn names(&self, node: NodeId) -> bool {
        self.membership
            .as_ref()
            .is_some_and(|membership| membership.contains(node))
    }

    pub(in crate::host) fn has_valid_label(&self) -> bool {
        is_valid_label(&self.label)
    }

    /// Whether `label` is known to be the group's. A replica that was taken over from a lone node
    /// has none.
    pub(in crate::host) fn knows_label(&self) -> bool {
        self.membership.is_some() || !self.label.is_empty()
    }

    /// The membership with which the replica on `node` bootstraps its group. `None` if it joins
    /// one.
    pub(in crate::host) fn initial_membership(&self, node: NodeId) -> Option<&Membership> {
        let membership = self.membership.as_deref()?;
        let is_first = self.since == INITIAL && self.epoch == RecoveryEpoch::default();
        let is_initial = membership.is_founding() && membership.founding().is_none();
        // A sole voter may bootstrap only once. If there are other voters, no flag is needed,
        // because they would reject a second bootstrap.
        let is_allowed =
            self.may_bootstrap_alone || membership.voters().iter().any(|voter| *voter != node);
        (is_first && is_initial && is_allowed).then_some(membership)
    }

    /// Whether both origins can come from the same call to create the group. Members are compared
    /// only before the bootstrap, and addresses never, because both may change.
    pub(in crate::host) fn agrees_with(&self, other: &Self) -> bool {
        let members = self.initial_members().zip(other.initial_members());
        self.label == other.label && members.is_none_or(|(own, theirs)| own == theirs)
    }

    /// Whether this creation wins against a conflicting one. Any order would do, as long as all
    /// hosts use the same.
    pub(in crate::host) fn precedes(&self, other: &Self) -> bool {
        self.founding().is_some()
            || (&self.label, self.initial_members()) < (&other.label, other.initial_members())
    }

    /// Each member, and whether it votes. `None` once the group is bootstrapped.
    fn initial_members(&self) -> Option<Vec<(NodeId, bool)>> {
        let membership = self
            .membership
            .as_ref()
            .filter(|membership| membership.founding().is_none())?;
        let members = membership.members().keys();
        Some(members.map(|id| (*id, membership.is_voter(*id))).collect())
    }
}
