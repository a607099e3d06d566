//! The record that a host stores for each group: the origin of its replica, or a tombstone.
//!
//! ```text
//!  0         1           1+n      5+n
//!  | version | value (n) | crc32c |
//! ```
//!
//! The value is a [`Record`], encoded by [`crate::codec`]. The checksum is little-endian, and covers the group's id and
//! everything before it.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::codec::{self, CodecError};
use crate::hard_state::Identity;
use crate::id::{
    ClusterId, FoundingId, GroupId, Incarnation, LogId, LogIndex, NodeId, RecoveryEpoch, Term,
};
use crate::membership::Membership;
use crate::node::StartError;
use crate::store::{HostStore, StableRecord, StoreError};
use crate::transport::HostIdentity;

/// The groups in a host's store when it starts.
#[derive(Debug, Default)]
pub struct Catalog {
    pub(super) entries: Vec<(GroupId, Entry)>,
    /// As [`HostStore::may_repair`].
    pub(super) may_repair: bool,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) cluster: ClusterId,
    pub(super) node: NodeId,
    pub(super) entry: Entry,
}

/// The state of one group on this host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Entry {
    /// The host has a replica, with this encoded [`Origin`].
    Replica(Bytes),
    /// The replica is being deleted. A start repeats that.
    Deleting {
        label: String,
        tombstone: Tombstone,
    },
    Deleted(Tombstone),
}

/// The facts with which a replica is created. They travel in the notice that creates it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Origin {
    pub(super) label: String,
    pub(super) epoch: RecoveryEpoch,
    /// The entry of `membership`. Earlier memberships need not contain this node, so they never delete the replica.
    pub(super) since: LogId,
    /// A membership that contains this node. `None` if the replica was adopted from a lone node.
    pub(super) membership: Option<Membership>,
}

/// Keeps a deleted replica from being created by a member whose knowledge is older.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Tombstone {
    /// `None` if the group had not been bootstrapped.
    pub(super) founding: Option<FoundingId>,
    pub(super) epoch: RecoveryEpoch,
    pub(super) cause: Cause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Cause {
    /// This node is not a member as of this committed entry.
    Removed(LogId),
    /// An operator has deleted this replica alone, as if its disk had been lost.
    Discarded,
    /// The whole group is gone.
    Destroyed,
}

/// The entry of an initial membership.
pub(super) const INITIAL: LogId = LogId::new(Term::new(1), LogIndex::FIRST);

/// The record that a rebuilt store gives a group whose own record is lost. No encoded record is this short.
pub const LOST_RECORD: &[u8] = b"lost";

/// An origin must fit into one message between hosts, and into a record.
const ORIGIN_BYTES_MAX: usize = 512 << 10;
const VERSION: u8 = 1;
pub(super) const PLACE: &str = "the host's catalog";

impl Catalog {
    /// Reads the catalog, and gives a record to each group that a lone node has written. Blocks.
    ///
    /// # Errors
    /// [`StartError::WrongIdentity`] if any group belongs to a different node or cluster; nothing is written then.
    /// Otherwise those of the store.
    pub fn load(store: &mut dyn HostStore, owner: HostIdentity) -> Result<Self, StartError> {
        let (mut entries, mut adopted) = (Vec::new(), Vec::new());
        for (group, stored) in store.catalog()? {
            let record = match stored.is_empty() {
                true => adopt(store, group, owner)?,
                false => Record::decode(group, &stored)?,
            };
            if (record.cluster, record.node) != (owner.cluster, owner.node) {
                return Err(StartError::WrongIdentity {
                    found: replica(record.cluster, group, record.node),
                    expected: replica(owner.cluster, group, owner.node),
                });
            }
            if stored.is_empty() {
                adopted.push((group, record.entry.encode(group, owner)));
            }
            entries.push((group, record.entry));
        }
        for (group, record) in &adopted {
            store.put(*group, record)?;
        }
        if !adopted.is_empty() {
            store.commit()?;
            tracing::info!(groups = adopted.len(), "adopted the groups of lone nodes");
        }
        entries.sort_by_key(|(group, _)| *group);
        Ok(Self {
            entries,
            may_repair: store.may_repair(),
        })
    }
}

fn adopt(
    store: &mut dyn HostStore,
    group: GroupId,
    owner: HostIdentity,
) -> Result<Record, StoreError> {
    let found = Identity::load(store.open(group)?.stable.as_ref())?;
    let origin = Origin {
        epoch: found.map(|it| it.epoch).unwrap_or_default(),
        ..Origin::default()
    };
    let origin = origin.encode();
    Ok(Record {
        cluster: found.map_or(owner.cluster, |it| it.cluster),
        node: found.map_or(owner.node, |it| it.node),
        entry: Entry::Replica(origin.map_err(|error| StoreError::misuse(PLACE, &error))?),
    })
}

fn replica(cluster: ClusterId, group: GroupId, node: NodeId) -> Box<Identity> {
    Box::new(Identity {
        cluster,
        group,
        node,
        incarnation: Incarnation::default(),
        epoch: RecoveryEpoch::default(),
    })
}

impl Entry {
    /// The record to store.
    pub(super) fn encode(&self, group: GroupId, owner: HostIdentity) -> Bytes {
        let record = Record {
            cluster: owner.cluster,
            node: owner.node,
            entry: self.clone(),
        };
        let value = codec::encode(PLACE, &record).expect("origins and labels are bounded");
        let checked = [&[VERSION], value.as_slice()].concat();
        [checked.as_slice(), &checksum(group, &checked)]
            .concat()
            .into()
    }
}

impl Record {
    pub(super) fn decode(group: GroupId, stored: &[u8]) -> Result<Self, StoreError> {
        let what = || format!("the record of group {group}");
        let intact = stored.split_last_chunk();
        let intact = intact.filter(|(checked, sum)| **sum == checksum(group, checked));
        match intact.map(|(checked, _)| checked) {
            Some([VERSION, value @ ..]) => codec::decode(PLACE, value)
                .map_err(|error| StoreError::damaged(PLACE, what(), &error)),
            Some([version, ..]) => Err(StoreError::Format {
                place: what(),
                found: version.to_string(),
                known: VERSION.to_string(),
            }),
            Some([]) | None => Err(StoreError::damaged(PLACE, what(), &"its checksum fails")),
        }
    }
}

fn checksum(group: GroupId, checked: &[u8]) -> [u8; 4] {
    crc32c::crc32c_append(crc32c::crc32c(&group.get().to_le_bytes()), checked).to_le_bytes()
}

impl Origin {
    pub(super) fn encode(&self) -> Result<Bytes, CodecError> {
        let encoded = codec::encode_within("the origin of a replica", self, ORIGIN_BYTES_MAX)?;
        Ok(encoded.into_boxed_slice().into())
    }

    /// `None` if the bytes are not an origin.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let decoded = codec::decode("the origin of a replica", bytes).ok();
        decoded.filter(|_| bytes.len() <= ORIGIN_BYTES_MAX)
    }

    pub(super) fn founding(&self) -> Option<FoundingId> {
        self.membership.as_ref()?.founding()
    }

    /// The membership with which the replica bootstraps its group. `None` if it joins one.
    pub(super) fn initial_membership(&self) -> Option<&Membership> {
        let is_first = self.since == INITIAL && self.epoch == RecoveryEpoch::default();
        let is_initial = |it: &&Membership| it.is_founding() && it.founding().is_none();
        self.membership
            .as_ref()
            .filter(|it| is_first && is_initial(it))
    }
}

impl Tombstone {
    /// Whether this tombstone takes the place of `earlier`, while the replica is being deleted.
    pub(super) fn supersedes(&self, earlier: &Self) -> bool {
        self.cause == Cause::Destroyed && self != earlier
    }

    /// Whether a member that sends this origin knows more than the deleted replica did.
    pub(super) fn admits(&self, origin: &Origin) -> bool {
        let is_different_group = origin.founding().is_some() && origin.founding() != self.founding;
        match self.cause {
            Cause::Removed(as_of) => {
                is_different_group || (origin.epoch, origin.since) > (self.epoch, as_of)
            }
            Cause::Discarded => true,
            // A replica that was destroyed before its bootstrap could not tell the group.
            Cause::Destroyed if is_different_group => self.founding.is_none(),
            // Only a replica that a recovery had abandoned was destroyed.
            Cause::Destroyed => origin.epoch > self.epoch,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::MemoryHostStores;
    use crate::memory::fixtures::{hex, log_id};

    const GROUP: GroupId = GroupId::new(7);
    const FOUNDING: Option<FoundingId> = Some(FoundingId::new(0x11));

    fn owner() -> HostIdentity {
        HostIdentity::new(ClusterId::new(0x0102), NodeId::new(3))
    }

    fn origin() -> Origin {
        Origin {
            label: "orders".into(),
            epoch: RecoveryEpoch::new(1),
            since: log_id(4, 5),
            membership: Some(Membership::new([(1, "a:1")], [(3, "c:1")]).unwrap()),
        }
    }

    fn tombstone(cause: Cause) -> Tombstone {
        Tombstone {
            founding: FOUNDING,
            epoch: RecoveryEpoch::new(1),
            cause,
        }
    }

    fn every_entry() -> [Entry; 5] {
        [
            Entry::Replica(origin().encode().unwrap()),
            Entry::Replica(Origin::default().encode().unwrap()),
            Entry::Deleting {
                label: "orders".into(),
                tombstone: tombstone(Cause::Removed(log_id(4, 5))),
            },
            Entry::Deleted(tombstone(Cause::Discarded)),
            Entry::Deleted(tombstone(Cause::Destroyed)),
        ]
    }

    #[test]
    fn the_bytes_of_each_kind_of_record_are_those_of_version_1() {
        let stored = every_entry().map(|entry| entry.encode(GROUP, owner()));
        let expected = [
            "01020100000000000000000000000000000300000000000000000000007300000000000000060000\
             00000000006f72646572730100000000000000040000000000000005000000000000000101000000\
             00000000010000000000000000000000000000000200000000000000010000000000000003000000\
             00000000613a31640003000000000000000300000000000000633a31640000007e6406f3",
            "01020100000000000000000000000000000300000000000000000000002100000000000000000000\
             000000000000000000000000000000000000000000000000000000000000b085fc71",
            "010201000000000000000000000000000003000000000000000100000006000000000000006f7264\
             65727301110000000000000001000000000000000000000004000000000000000500000000000000\
             015eed12",
            "01020100000000000000000000000000000300000000000000020000000111000000000000000100\
             00000000000001000000ac69ce04",
            "01020100000000000000000000000000000300000000000000020000000111000000000000000100\
             0000000000000200000095e0ec66",
        ];
        assert_eq!(stored.each_ref().map(|it| hex(it)), expected);
        for (stored, entry) in stored.iter().zip(every_entry()) {
            assert_eq!(Record::decode(GROUP, stored).unwrap().entry, entry);
        }
        assert_eq!(Origin::decode(&origin().encode().unwrap()), Some(origin()));
    }

    #[test]
    fn a_record_that_is_changed_cut_short_or_of_a_different_group_is_corrupt() {
        let is_corrupt = |group, bytes: &[u8]| {
            matches!(
                Record::decode(group, bytes),
                Err(StoreError::Damaged { .. })
            )
        };
        for stored in every_entry().map(|entry| entry.encode(GROUP, owner())) {
            assert!(is_corrupt(GroupId::new(8), &stored));
            for at in 0..stored.len() {
                let mut changed = stored.to_vec();
                changed[at] ^= 2;
                assert!(
                    is_corrupt(GROUP, &changed) && is_corrupt(GROUP, &stored[..at]),
                    "{at}"
                );
            }
        }
    }

    #[test]
    fn an_intact_record_of_a_newer_version_is_not_corrupt() {
        let decode =
            |checked: &[u8]| Record::decode(GROUP, &[checked, &checksum(GROUP, checked)].concat());
        assert!(
            matches!(decode(&[2, 0xff]), Err(StoreError::Format { found, .. }) if found == "2")
        );
        assert!(matches!(
            decode(&[1, 0xff]),
            Err(StoreError::Damaged { .. })
        ));
        assert!(matches!(decode(&[]), Err(StoreError::Damaged { .. })));
    }

    #[test]
    fn nothing_is_adopted_if_any_group_belongs_to_a_different_node() {
        let stores = MemoryHostStores::new();
        stores.group(GroupId::new(1));
        let mut store = stores.open();
        store
            .put(GROUP, &every_entry()[0].encode(GROUP, owner()))
            .unwrap();
        let before = store.catalog().unwrap();
        let different = HostIdentity::new(owner().cluster, NodeId::new(4));
        let loaded = Catalog::load(&mut store, different);
        assert!(matches!(loaded, Err(StartError::WrongIdentity { .. })));
        assert_eq!(store.catalog().unwrap(), before);
        assert_eq!(Catalog::load(&mut store, owner()).unwrap().entries.len(), 2);
        assert!(
            store
                .catalog()
                .unwrap()
                .iter()
                .all(|(_, it)| !it.is_empty())
        );
    }

    #[test]
    fn a_tombstone_admits_only_an_origin_that_is_later_than_the_removal() {
        let admits = |cause, epoch, since| {
            let epoch = RecoveryEpoch::new(epoch);
            tombstone(cause).admits(&Origin {
                epoch,
                since,
                ..origin()
            })
        };
        let removed = Cause::Removed(log_id(4, 5));
        assert!(!admits(removed, 1, log_id(4, 5)) && !admits(removed, 1, log_id(3, 9)));
        assert!(!admits(removed, 0, log_id(9, 9)));
        assert!(admits(removed, 1, log_id(4, 6)) && admits(removed, 2, INITIAL));
        assert!(admits(Cause::Discarded, 0, INITIAL));
        assert!(!admits(Cause::Destroyed, 1, log_id(9, 9)));
        assert!(admits(Cause::Destroyed, 2, log_id(9, 9)));
    }
}
