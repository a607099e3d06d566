//! The commands and snapshots that releases have stored keep their meaning.

use raft_core::id::{LogId, LogIndex, Term};
use raft_core::{TypedStateMachine as _, codec};
use raft_service::{EntryMeta, InMemory, Replicated as _};

use super::{Answer, ClusterTime, Locks};

const ACQUIRE_COUNTED: &[u8] = b"\0\0\0\0";
const RELEASE: &[u8] = b"\x01\0\0\0";
const ACQUIRE: &[u8] = b"\x02\0\0\0";
const DOOR: &[u8] = b"\x04\0\0\0\0\0\0\0door";
const ANN: &[u8] = b"\x03\0\0\0\0\0\0\0ann";
const TWO_SECONDS: &[u8] = b"\x02\0\0\0\0\0\0\0\0\0\0\0";

fn apply(machine: &mut InMemory<Locks>, index: u64, parts: &[&[u8]]) -> Answer {
    let id = LogId {
        term: Term::new(1),
        index: LogIndex::new(index),
    };
    let time = ClusterTime::default();
    let command = codec::decode("a command", &parts.concat()).unwrap();
    machine.apply(EntryMeta { id, time }, command)
}

#[test]
fn stored_commands_of_both_versions_give_rising_tokens() {
    let mut machine = InMemory::new(Locks::default());
    for (index, variant, expected) in [
        (10, ACQUIRE_COUNTED, 1),
        (20, ACQUIRE, 20),
        (30, ACQUIRE_COUNTED, 21),
    ] {
        let answer = apply(&mut machine, index, &[variant, DOOR, ANN, TWO_SECONDS]);
        assert!(matches!(answer, Answer::Granted { token } if token == expected));
        let token = expected.to_le_bytes();
        apply(&mut machine, index + 1, &[RELEASE, DOOR, &token]);
    }
}

#[test]
fn a_snapshot_is_the_json_that_every_release_reads() {
    let mut machine = InMemory::new(Locks::default());
    apply(&mut machine, 7, &[ACQUIRE, DOOR, ANN, TWO_SECONDS]);
    let mut snapshot = Vec::new();
    machine.snapshot().unwrap().write(&mut snapshot).unwrap();
    let expected =
        r#"{"last_token":7,"leases":{"door":{"owner":"ann","token":7,"until":2000000}}}"#;
    assert_eq!(String::from_utf8_lossy(&snapshot), expected);
    machine.restore(&mut expected.as_bytes()).unwrap();
    assert_eq!(Locks::backup_kind(), "locks::Locks");
}
