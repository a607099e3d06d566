//! The input is consecutive entry records: commands, memberships and parts of restorations.

use bytes::Bytes;
use raft_core::entry::{Entry, LogOutline, Payload};
use raft_core::membership::Membership;
use raft_core::store::stored_entry;

use super::harness::repair_entries;

/// Returns whether the input was valid and needed no repair.
pub(crate) fn run(input: &[u8]) -> bool {
    let mut repaired = input.to_vec();
    repair_entries(&mut repaired, |_| {});
    let is_valid = check(input);
    if repaired != input {
        check(&repaired);
    }
    is_valid && repaired == input
}

fn check(bytes: &[u8]) -> bool {
    let mut rest = Bytes::copy_from_slice(bytes);
    while !rest.is_empty() {
        let before = rest.clone();
        let Ok(entry) = Entry::take(&mut rest) else {
            assert!(Entry::decode(&before).is_err());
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
