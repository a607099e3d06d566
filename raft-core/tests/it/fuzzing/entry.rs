//! Fuzzes the decoding of entries. The input is consecutive entry records: commands, memberships
//! and parts of restores. Or it is one record of format 1.

use bytes::Bytes;
use raft_core::entry::{Entry, LogOutline, Payload};
use raft_core::membership::Membership;
use raft_core::store::stored_entry;

use super::harness::{put_checksum, repair_entries};

/// Returns whether the input was valid and needed no repair.
pub(crate) fn run(input: &[u8]) -> bool {
    if input.first() == Some(&1) {
        return check_first_format(input);
    }
    let mut repaired = input.to_vec();
    repair_entries(&mut repaired, |_| {});
    let is_valid = check(input);
    if repaired != input {
        check(&repaired);
    }
    is_valid && repaired == input
}

/// The input is one stored record of format 1. Its entry keeps its checksum in a record of the
/// current size.
fn check_first_format(input: &[u8]) -> bool {
    let mut record = input.to_vec();
    if let Some(length) = input.len().checked_sub(44) {
        record[4..8].copy_from_slice(&u32::try_from(length).unwrap().to_le_bytes());
        put_checksum(&mut record, 36, 44..input.len());
        put_checksum(&mut record, 40, 0..40);
    }
    let Ok(entry) = Entry::decode(&record.clone().into()) else {
        return false;
    };
    assert_eq!(entry.link().checksum.to_le_bytes(), record[40..44]);
    let mut again = Vec::new();
    entry.encode_into(&mut again);
    assert!(check(&again));
    record == input
}

fn check(bytes: &[u8]) -> bool {
    let mut rest = Bytes::copy_from_slice(bytes);
    while !rest.is_empty() {
        let before = rest.clone();
        let Ok(entry) = Entry::take(&mut rest) else {
            // Only a store has records of format 1.
            assert!(before[0] == 1 || Entry::decode(&before).is_err());
            return false;
        };
        let record = before.slice(..before.len() - rest.len());
        let mut encoded = Vec::new();
        entry.encode_into(&mut encoded);
        assert_eq!(encoded, record, "{entry:?}");
        assert_eq!(Entry::decode(&record).unwrap(), entry);
        let stored = stored_entry("input", entry.index(), Some(&record));
        assert_eq!(stored.unwrap(), entry);
        let mut outline = LogOutline::default();
        outline.add(entry.index(), &record);
        let checksum = outline.checksum(entry.index());
        assert_eq!(checksum, Some(entry.link().checksum));
        match entry.payload() {
            Payload::Membership { membership, .. } => check_membership(membership),
            Payload::Restoration { part, encoded } => assert_eq!(part.encode(), encoded),
            other => assert!(record.ends_with(other.bytes())),
        }
    }
    true
}

fn check_membership(membership: &Membership) {
    assert!(!membership.voters().is_empty(), "{membership}");
    for voter in membership.voters().union(membership.outgoing()) {
        assert!(!membership.peer(*voter).unwrap().address.is_empty());
    }
    if let Some(goal) = membership.goal() {
        assert!(goal.voters.iter().all(|id| goal.members.contains_key(id)));
    }
    let payload = Payload::membership(membership.clone()).unwrap();
    assert_eq!(Membership::decode(payload.bytes()).unwrap(), *membership);
}
