//! The catalog tells a starting host which replicas it has. The store keeps one record for each
//! group, with either the [`Origin`] of its replica (what it was created from), or a [`Tombstone`]
//! (why it was deleted).
//!
//! ```text
//!  0         1           1+n      5+n
//!  | version | value (n) | crc32c |
//! ```
//!
//! The record's value is a [`Record`], encoded by [`crate::codec`]. The checksum is little-endian,
//! and covers the group's id and everything before it.
//!
//! Version 2 adds the flags of an [`Origin`], and the last two kinds of [`Cause`]. A record without
//! these has version 1.

mod origin;
mod tombstone;

pub(super) use origin::{INITIAL, Origin};
pub(crate) use tombstone::{Cause, Tombstone};

use std::path::PathBuf;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::codec::{self};
use crate::hard_state::Identity;
use crate::host::machines::INTERNAL_LABEL;
use crate::id::{ClusterId, GroupId, Incarnation, NodeId, RecoveryEpoch};
use crate::node::StartError;
use crate::store::{HostStore, StableRecord, StoreError};
use crate::transport::HostIdentity;

/// The groups in a host's store when it starts.
#[derive(Debug, Default)]
pub struct Catalog {
    pub(super) entries: Vec<(GroupId, Entry)>,
    /// The groups whose record was lost to corruption, and replaced by [`LOST_RECORD`].
    pub(super) lost: Vec<GroupId>,
    /// As [`HostStore::may_repair`].
    pub(super) may_repair: bool,
    /// As [`HostStore::directory`].
    pub(super) directory: Option<PathBuf>,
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
    /// The replica is being deleted. After a crash, the next start repeats the deletion.
    Deleting {
        label: String,
        tombstone: Tombstone,
    },
    Deleted(Tombstone),
}

/// The marker that a rebuilt store puts in place of a group's lost record. No encoded record is
/// this short.
pub const LOST_RECORD: &[u8] = b"lost";

const FIRST_VERSION: u8 = 1;
const VERSION: u8 = 2;
pub(super) const PLACE: &str = "the host's catalog";

impl Catalog {
    /// Reads the catalog. A group whose data a lone node has written has no record yet, and gets
    /// one. Blocks.
    ///
    /// # Errors
    /// [`StartError::WrongIdentity`] if any group belongs to a different node or cluster; nothing
    /// is written then. Otherwise those of the store.
    pub fn load(store: &mut dyn HostStore, owner: HostIdentity) -> Result<Self, StartError> {
        let (mut entries, mut adopted) = (Vec::new(), Vec::new());
        let mut lost = Vec::new();

        for (group, stored) in store.catalog()? {
            if stored == LOST_RECORD {
                lost.push(group);
                continue;
            }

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
            lost,
            may_repair: store.may_repair(),
            directory: store.directory(),
        })
    }
}

/// Makes the record for a group whose data a lone node has written.
fn adopt(
    store: &mut dyn HostStore,
    group: GroupId,
    owner: HostIdentity,
) -> Result<Record, StoreError> {
    let found = Identity::load(store.open(group)?.stable.as_ref())?;
    let origin = Origin {
        epoch: found.map(|found| found.epoch).unwrap_or_default(),
        ..Origin::default()
    };
    let origin = origin.encode();
    Ok(Record {
        cluster: found.map_or(owner.cluster, |found| found.cluster),
        node: found.map_or(owner.node, |found| found.node),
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

impl Origin {
    /// Whether a record with this origin needs version 2.
    fn is_extended(&self) -> bool {
        // The internal group needs version 2, so that a build that knows only version 1 rejects it.
        // Such a build would open the cluster directory with the user's state machines.
        self.flags() != 0 || self.label == INTERNAL_LABEL
    }

    /// As [`Entry::encode`] for a replica with this origin, whose bytes are `encoded`. It need not
    /// decode them.
    pub(super) fn record(&self, encoded: &Bytes, group: GroupId, owner: HostIdentity) -> Bytes {
        Entry::Replica(encoded.clone()).encode_in_version(group, owner, self.is_extended())
    }
}

impl Entry {
    /// Whether the entry needs version 2 of the record.
    fn is_extended(&self) -> bool {
        match self {
            Self::Replica(origin) => {
                Origin::decode(origin).is_some_and(|origin| origin.is_extended())
            }
            Self::Deleting { tombstone, .. } | Self::Deleted(tombstone) => matches!(
                tombstone.cause,
                Cause::DestroyedInLog { .. } | Cause::DestroyedBy { .. }
            ),
        }
    }

    /// The record to store.
    pub(super) fn encode(&self, group: GroupId, owner: HostIdentity) -> Bytes {
        self.encode_in_version(group, owner, self.is_extended())
    }

    fn encode_in_version(&self, group: GroupId, owner: HostIdentity, is_extended: bool) -> Bytes {
        let version = if is_extended { VERSION } else { FIRST_VERSION };
        let record = Record {
            cluster: owner.cluster,
            node: owner.node,
            entry: self.clone(),
        };
        let value = codec::encode(PLACE, &record).expect("origins and labels are bounded");
        let checked = [&[version], value.as_slice()].concat();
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
            Some([FIRST_VERSION..=VERSION, value @ ..]) => codec::decode(PLACE, value)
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::FoundingId;
    use crate::membership::Membership;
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
            membership: Some(Membership::new([(1, "a:1")], [(3, "c:1")]).unwrap().into()),
            ..Origin::default()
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
        assert_eq!(stored.each_ref().map(|record| hex(record)), expected);
        for (stored, entry) in stored.iter().zip(every_entry()) {
            assert_eq!(Record::decode(GROUP, stored).unwrap().entry, entry);
        }
        assert_eq!(Origin::decode(&origin().encode().unwrap()), Some(origin()));
    }

    #[test]
    fn the_bytes_of_flags_and_of_the_evidence_of_a_destruction_are_those_of_version_2() {
        let flagged = Origin {
            may_bootstrap_alone: true,
            is_revived: true,
            ..Origin::default()
        };
        let voters = Membership::clone(&origin().membership.unwrap()).with_incarnations([(1, 9)]);
        let entries = [
            Entry::Replica(flagged.encode().unwrap()),
            Entry::Deleted(tombstone(Cause::destroyed_in_log(log_id(4, 5), &voters))),
            Entry::Deleted(tombstone(Cause::DestroyedBy {
                node: NodeId::new(6),
                incarnation: Incarnation::new(7),
                membership_at: log_id(4, 5),
            })),
        ];

        let stored = entries.each_ref().map(|entry| entry.encode(GROUP, owner()));
        let expected = [
            "02020100000000000000000000000000000300000000000000000000002200000000000000000000\
             0000000000000000000000000000000000000000000000000000000000000373f940cc",
            "02020100000000000000000000000000000300000000000000020000000111000000000000000100\
             0000000000000300000004000000000000000500000000000000e9ee7bbb14d6225a",
            "02020100000000000000000000000000000300000000000000020000000111000000000000000100\
             00000000000004000000060000000000000007000000000000000400000000000000050000000000\
             0000f553468f",
        ];
        assert_eq!(stored.each_ref().map(|record| hex(record)), expected);

        for (stored, entry) in stored.iter().zip(entries) {
            assert_eq!(Record::decode(GROUP, stored).unwrap().entry, entry);
        }
        assert_eq!(Origin::decode(&flagged.encode().unwrap()), Some(flagged));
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
            matches!(decode(&[3, 0xff]), Err(StoreError::Format { found, .. }) if found == "3")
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
                .all(|(_, record)| !record.is_empty())
        );
    }

    #[test]
    fn a_tombstone_admits_only_an_origin_that_is_later_than_the_removal() {
        let admits = |cause, epoch, since| {
            let epoch = RecoveryEpoch::new(epoch);
            tombstone(cause).admits(
                owner().node,
                &Origin {
                    epoch,
                    since,
                    ..origin()
                },
            )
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
