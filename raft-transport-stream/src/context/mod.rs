//! The state that all tasks of a started transport share.

pub(crate) mod contacts;
pub(crate) mod snapshot_rate;
pub(crate) mod spare_streams;

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use raft_core::Identity;
use raft_core::id::{GroupId, RecoveryEpoch};
use raft_core::membership::Peer;
use raft_core::transport::Inbox;

use crate::config::TransportConfig;
use crate::context::contacts::Contacts;
use crate::context::snapshot_rate::SnapshotStreams;
use crate::context::spare_streams::SpareStreams;
use crate::stats::Counters;
use crate::streams::Streams;
use crate::streams::tasks::Tasks;

/// Settings, identity, streams, inbox and counters.
#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) config: TransportConfig,
    /// The identity at the start: see [`Self::identity`]. Of a host, only cluster and node have a
    /// meaning.
    pub(crate) local: Identity,
    pub(crate) is_host: bool,
    /// The source of connections.
    pub(crate) streams: Arc<dyn Streams>,
    pub(crate) contacts: Contacts,
    pub(crate) inbox: Inbox,
    pub(crate) counters: Arc<Counters>,
    pub(crate) tasks: Tasks,
    pub(crate) snapshots: SnapshotStreams,
    pub(crate) spare_streams: SpareStreams,
    pub(crate) epoch_warnings: EpochWarnings,
}

impl Context {
    /// The current identity of a lone node. Its recovery epoch changes if it joins a recovered
    /// group.
    pub(crate) fn identity(&self) -> Identity {
        self.inbox.identity(self.local)
    }

    /// The address of `peer` in the membership, or else the one that it has stated itself.
    pub(crate) fn address_of(&self, peer: &Peer) -> Option<String> {
        if peer.address.is_empty() {
            self.contacts.address(peer.id)
        } else {
            Some(peer.address.clone())
        }
    }

    /// The identity and the inbox of the running replica of `group`. A lone node gives its own for
    /// any group.
    pub(crate) fn replica(&self, group: GroupId) -> Option<(Identity, Inbox)> {
        match self.is_host {
            true => self.inbox.of_group(group),
            false => Some((self.identity(), self.inbox.clone())),
        }
    }

    /// The identity that this host would have in a group. It need not have a replica of it.
    pub(crate) fn identity_in(&self, group: GroupId, epoch: RecoveryEpoch) -> Identity {
        Identity {
            group,
            epoch,
            ..self.local
        }
    }
}

/// The warnings about nodes of a different recovery epoch. Each is logged once, although those
/// nodes keep dialing.
#[derive(Debug, Default)]
pub(crate) struct EpochWarnings(Mutex<BTreeSet<String>>);

/// The texts may come from the other end, so their number is limited. Further ones are not logged.
const WARNINGS_MAX: usize = 64;

impl EpochWarnings {
    /// Whether this text is new. Both ends use the same text about the same two nodes.
    pub(crate) fn is_first(&self, text: &str) -> bool {
        let mut given = self.0.lock();
        given.len() < WARNINGS_MAX && given.insert(text.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_warning_is_given_once_and_a_stranger_cannot_fill_the_log() {
        let warnings = EpochWarnings::default();
        assert!(warnings.is_first("0"));
        assert!(!warnings.is_first("0"));
        let given = (1..1000).filter(|number| warnings.is_first(&number.to_string()));
        assert_eq!(given.count(), WARNINGS_MAX - 1);
    }
}
