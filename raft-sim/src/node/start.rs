//! Starts a lone node on its simulated disk with the product's own recovery code, and notes which
//! rare situations that start has met, for the coverage report.

use bytes::Bytes;
use raft_core::config::Config;
use raft_core::id::{ClusterId, GroupId, Incarnation, NodeId, RecoveryEpoch};
use raft_core::internal::sim::{Recovered, ReplicaSpec};
use raft_core::membership::Membership;
use raft_core::node::{BackupMeta, StartError};
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::StateMachine;

use raft_core::{Identity, internal};

use super::disk::Disk;
use super::stores::LentDisk;
use crate::report::coverage::Situation;

/// The description and the bytes of a backup.
pub(crate) type Backup = (BackupMeta, Bytes);

pub(crate) const CLUSTER: ClusterId = ClusterId::new(0);

/// The identity of a node of the first group.
pub(crate) fn identity(node: NodeId, incarnation: Incarnation) -> Identity {
    Identity {
        cluster: CLUSTER,
        group: GroupId::default(),
        node,
        incarnation,
        epoch: RecoveryEpoch::default(),
    }
}

impl LentDisk {
    /// Starts the node `identity` on `disk`, with an empty state machine. If the stores are empty, it uses
    /// the initial membership, which begins with `backup` as its state. Also returns the rare situations of this start.
    pub(crate) fn start(
        &self,
        backup: Option<Backup>,
        disk: &mut Disk,
        (identity, initial_membership): (Identity, Option<Membership>),
        config: &Config,
        machine: Box<dyn StateMachine>,
    ) -> Result<(Recovered, Vec<Situation>), StartError> {
        let who = ReplicaSpec {
            cluster: identity.cluster,
            group: identity.group,
            node: identity.node,
            initial_membership,
            epoch: identity.epoch,
        };

        // Store the identity first. Otherwise the start would draw a random incarnation, which no
        // seed determines.
        disk.durable_mut().owner_records.identity = Some(identity);
        let stores = self.stores();
        let (newest, purged) = (disk.newest_stored(), disk.durable().purged());
        let found = self.during(disk, || {
            internal::sim::recover_with_state(&who, config, stores, machine, backup)
        })?;

        let mut situations = Vec::new();
        let base = found.newest_snapshot.as_ref();
        if newest != base.map(SnapshotMeta::id) {
            situations.push(Situation::StartedPastDamagedSnapshot);
        }
        if base.is_some() {
            situations.push(Situation::StartedFromSnapshot);
        } else if disk.durable().indexes().is_empty() {
            situations.push(Situation::StartedAsStranger);
        }
        if purged != disk.durable().purged() {
            situations.push(Situation::StartedBehindSnapshot);
        }
        Ok((found, situations))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::corrupt_parts::CorruptPart;
    use crate::node::disk::Image;
    use crate::node::own_machine::OwnMachine;
    use raft_core::HardState;
    use raft_core::consensus::Write;
    use raft_core::entry::{Entry, Payload, Proposal};
    use raft_core::id::{ChainLink, LogIndex, Term};
    use raft_core::time::ClusterTime;

    fn disk() -> Disk {
        let mut last = ChainLink::ORIGIN;
        let mut entries = Vec::new();
        for _ in 0..4 {
            let blank = Proposal::new(Payload::Blank);
            let entry = Entry::new(last, Term::new(1), ClusterTime::ZERO, blank);
            last = entry.link();
            entries.push(entry);
        }
        Image::bootstrapped(entries)
    }

    fn start(disk: &mut Disk) -> Result<(), StartError> {
        let identity = identity(NodeId::new(1), Incarnation::new(1));
        let (config, machine) = (Config::default(), Box::new(OwnMachine::default()));
        let started = LentDisk::default().start(None, disk, (identity, None), &config, machine);
        started.map(drop)
    }

    fn index(index: u64) -> LogIndex {
        LogIndex::new(index)
    }

    #[test]
    fn a_damaged_record_is_neither_read_nor_taken_for_the_end_of_the_log() {
        let mut disk = disk();
        disk.durable_mut()
            .corrupt
            .note(CorruptPart::Record(index(3)));
        assert!(disk.read(index(1)..index(5), 1_000).is_err());
        let before = disk.read(index(1)..index(3), 1_000).unwrap();
        assert_eq!(before.map(|entries| entries.len()), Some(2));
        let error = start(&mut disk).unwrap_err();
        assert!(error.is_damage(), "{error}");
    }

    #[test]
    fn corruption_is_removed_with_its_data() {
        let mut disk = disk();
        disk.durable_mut()
            .corrupt
            .note(CorruptPart::Record(index(3)));
        disk.durable_mut().corrupt.note(CorruptPart::HardState);
        let write = Write {
            hard_state: Some(HardState::default()),
            truncate_from: Some(index(3)),
            ..Write::default()
        };
        disk.write(write);
        disk.sync(1);
        assert!(!disk.is_corrupt());
        start(&mut disk).unwrap();
    }
}
