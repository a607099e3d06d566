//! The core randomises its election timeouts (rule 65). Simulated elections also succeed with equal
//! ones, so they do not show it.

use std::collections::BTreeSet;

use raft_core::config::Config;
use raft_core::consensus::Event;
use raft_core::id::NodeId;
use raft_core::time::Timestamp;

use crate::agreement::{core, step_at};

#[test]
fn no_two_waits_for_a_leader_are_equally_long() {
    let timeout = Config::default().election_timeout;
    let mut waits = BTreeSet::new();

    for id in (1..=3).map(NodeId::new) {
        let mut raft = core(id, &[]);
        let mut now = Timestamp::ZERO;

        for _ in 0..5 {
            let deadline = raft.election_deadline().unwrap();
            let wait = deadline.since(now);
            assert!((timeout..=2 * timeout).contains(&wait), "{wait:?}");
            assert!(waits.insert(wait), "node {id} waits {wait:?} again");

            now = deadline;
            step_at(&mut raft, now, Event::TimePassed);
        }
    }
}
