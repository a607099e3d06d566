//! State machines that wrap a different one, and forward only some of its methods.

use bytes::Bytes;
use raft_core::StateMachine;
use raft_core::sessions::Sessions;
use raft_test_support::{Altered, Book};

fn wrapped(machine: impl StateMachine) -> Altered {
    let check = machine.restore_check();
    let mut wrapper = Altered::new(machine);
    wrapper.check = check;
    wrapper
}

#[test]
fn a_wrapper_converts_commands_of_the_first_format_as_its_machine_does() {
    // `sessions::plain(b"line")` in an entry of format 1.
    let stored = Bytes::from_static(b"\x5e\x01\x05\x00line");
    let with_sessions = wrapped(Sessions::new(Book::new()));
    assert_eq!(with_sessions.upgrade_first_format(stored.clone()), "line");
    let without_sessions = wrapped(Book::new());
    assert_eq!(
        without_sessions.upgrade_first_format(stored.clone()),
        stored
    );
}
