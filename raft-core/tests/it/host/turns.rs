//! A turn with input for many replicas finishes some of them before its last input.

use std::iter;
use std::time::Duration;

use bytes::Bytes;
use raft_core::consensus::Conditions;
use raft_core::entry::Proposal;
use raft_core::host::GroupInfo;
use raft_core::id::LogId;
use raft_core::internal::sim::{Completion, Groups, Progress, ProposeResult, Report, Responder};
use raft_core::membership::Membership;
use raft_core::memory::MemoryHostStores;
use raft_core::node::ProposeError;
use raft_core::time::Timestamp;
use raft_test_support::group;
use tokio::sync::oneshot;

use crate::fuzzing::host::{Io, pass, start};

const GROUPS: u64 = 20;
const DEADLINE: Timestamp = Timestamp::from_millis(5_000);

/// A host that is the only voter of its groups.
fn leading_host() -> Groups<Io> {
    let mut host = start(MemoryHostStores::new().open()).unwrap();
    let alone = Membership::of_voters([(1_u64, "host-1")]).unwrap();
    for number in 1..=GROUPS {
        host.create(GroupInfo::new(group(number), ""), alone.clone())
            .unwrap();
    }

    for _ in 0..10 {
        pass(&mut host, Duration::from_millis(100));
    }
    assert_eq!(host.counts().leader as u64, GROUPS);
    host
}

fn propose_to_all(
    host: &mut Groups<Io>,
    deadline: Option<Timestamp>,
) -> Vec<oneshot::Receiver<ProposeResult>> {
    let mut answers = Vec::new();
    for number in 1..=GROUPS {
        let (key, ..) = host.replica(group(number)).unwrap();
        let (reply, answer) = oneshot::channel();
        let responder = Responder {
            reply: reply.into(),
            deadline,
        };

        host.input(
            key,
            &mut iter::once(responder),
            |_, _, replica, responder| {
                replica.propose(Proposal::command("x"), responder, Conditions::default());
            },
        );
        answers.push(answer);
    }
    answers
}

#[test]
fn replicas_that_are_finished_early_are_settled_and_counted() {
    let mut host = leading_host();
    let _answers = propose_to_all(&mut host, None);
    host.finish_some();
    assert_eq!(host.status().counters.proposals_accepted, GROUPS);
}

#[test]
fn no_timeout_takes_effect_before_the_last_input_of_a_turn() {
    let mut host = leading_host();
    let mut answers = propose_to_all(&mut host, Some(DEADLINE));
    pass(&mut host, Duration::ZERO);

    let (key, replica, _) = host.replica(group(1)).unwrap();
    let status = replica.raft().status();
    let id = LogId::new(status.leadership.term, status.committed);
    let progress = Progress {
        through: Some(id),
        responses: vec![(id, Bytes::new())],
        ..Progress::default()
    };

    host.set_time(DEADLINE);
    let _later = propose_to_all(&mut host, None);
    host.finish_some();
    host.report(Report::Completed(key, Completion::Applied(progress)));
    pass(&mut host, Duration::ZERO);

    assert_eq!(answers[0].try_recv().unwrap().unwrap().id, id);
    assert!(matches!(
        answers[1].try_recv(),
        Ok(Err(ProposeError::TimedOut { .. }))
    ));
    assert_eq!(host.status().counters.proposals_accepted, 2 * GROUPS);
}
