//! When a host creates a replica, and when it must not.

use std::io::Read;

use raft_core::host::{GroupError, GroupInfo, GroupState, Host, LABEL_BYTES_MAX};
use raft_core::internal::sim::typed_node;
use raft_core::membership::Membership;
use raft_core::memory::{MemoryHostStores, Network};
use raft_core::message::Body;
use raft_core::state_machine::{SnapshotView, StateMachine, StateMachineError};
use raft_core::typed::{EntryMeta, TypedAdapter, TypedStateMachine};
use raft_test_support::{
    Disk, Hosts, TIMEOUT, add_learner, add_voter, assert_matches, assert_says, fails, group, id,
    members, remove, snapshot_of, succeeds, write,
};
use tokio::runtime::Handle;

#[tokio::test(start_paused = true)]
async fn a_group_that_is_created_on_one_host_runs_on_all_its_members() {
    let hosts = Hosts::with_groups(4, 0).await;
    let create = hosts.host(2).create(group(7), members(3)).label("orders");
    let node = succeeds(create.into_future()).await;
    write(&node, 0..3).await;
    for id in 1..=3 {
        hosts.holds(id, 7, 0..3).await;
        let summary = hosts.host(id).group(group(7)).await.unwrap().unwrap();
        assert_eq!(summary.info, GroupInfo::new(group(7), "orders"));
        assert_eq!(hosts.node(id, 7).identity().group, group(7));
    }
    assert!(hosts.host(4).node(group(7)).is_none());
    assert_eq!(hosts.state(4, 7).await, None);
}

#[tokio::test(start_paused = true)]
async fn groups_on_the_same_hosts_have_separate_logs() {
    let hosts = Hosts::with_groups(3, 2).await;
    hosts.write(1..=1, 0..2).await;
    hosts.write(2..=2, 5..9).await;
    for id in 1..=3 {
        hosts.holds(id, 1, 0..2).await;
        hosts.holds(id, 2, 5..9).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_sole_voter_needs_no_link_and_can_grow() {
    let hosts = Hosts::with_groups(3, 0).await;
    let node = succeeds(hosts.host(1).create(group(1), members(1)).into_future()).await;
    write(&node, 0..2).await;
    assert_eq!(hosts.network.counts().delivered, 0);
    hosts.change(1, 1, add_voter(2).add_voter(3, "c")).await;
    hosts.holds(2, 1, 0..2).await;
    hosts.holds(3, 1, 0..2).await;
    hosts.become_idle().await;
}

#[tokio::test(start_paused = true)]
async fn an_initial_learner_gets_its_replica_and_is_not_waited_for() {
    let mut hosts = Hosts::unstarted(3);
    hosts.start(1).await;
    hosts.start(2).await;
    for (number, voters) in [(1, 1), (2, 2)] {
        let voters = (1..=voters).map(|id| (id, format!("memory:{id}")));
        let membership = Membership::new(voters, [(3, "c")]);
        succeeds(
            hosts
                .host(1)
                .create(group(number), membership.unwrap())
                .into_future(),
        )
        .await;
    }
    hosts.write(1..=2, 0..1).await;
    hosts.start(3).await;
    hosts.holds(3, 1, 0..1).await;
    hosts.holds(3, 2, 0..1).await;
    hosts.become_idle().await;
}

#[tokio::test(start_paused = true)]
async fn a_group_that_is_created_on_a_drained_host_is_led_by_a_different_one() {
    let hosts = Hosts::with_groups(3, 0).await;
    succeeds(hosts.host(1).drain()).await;
    succeeds(hosts.host(1).create(group(1), members(3)).into_future()).await;
    hosts.lead(2..=3, 1).await;
    hosts.become_idle().await;
}

#[tokio::test(start_paused = true)]
async fn a_second_creation_on_a_wiped_host_does_not_replace_the_group() {
    let mut hosts = Hosts::with_groups(3, 1).await;
    hosts.write(1..=1, 0..2).await;
    hosts.crash(3).await;
    hosts.disks.insert(3, Disk::default());
    hosts.network.partition([3], [1, 2]);
    hosts.start(3).await;
    let created = tokio::spawn(hosts.host(3).create(group(1), members(3)).into_future());
    hosts.reaches(3, 1, GroupState::Leaderless).await;
    hosts.network.heal();
    drop(succeeds(created).await);
    hosts.become_idle().await;
    hosts.crash(1).await;
    hosts.write(1..=1, 2..3).await;
    hosts.holds(3, 1, 0..3).await;
}

#[tokio::test(start_paused = true)]
async fn a_creation_that_cannot_work_is_rejected_and_leaves_nothing() {
    let hosts = Hosts::with_groups(4, 1).await;
    let create = |id, number, members| hosts.host(id).create(group(number), members);
    for id in [1, 2] {
        let error = fails(create(id, 1, members(3)).into_future()).await;
        assert_matches!(error, GroupError::Exists(it) if it == group(1));
    }
    for label in ["a".repeat(LABEL_BYTES_MAX + 1), "a\u{1b}[2J".into()] {
        let error = fails(create(4, 2, members(4)).label(label).into_future()).await;
        assert_matches!(error, GroupError::InvalidLabel);
    }
    let as_learner = Membership::new([(1, "a")], [(4, "d")]).unwrap();
    for membership in [members(3), as_learner] {
        let error = fails(create(4, 2, membership).into_future()).await;
        assert_matches!(error, GroupError::InvalidMembership(_));
    }
    assert_eq!(hosts.counts(4).await.total(), 0);
    let longest = "a".repeat(LABEL_BYTES_MAX);
    succeeds(create(4, 2, members(4)).label(longest).into_future()).await;
}

#[tokio::test(start_paused = true)]
async fn a_creation_whose_machine_does_not_open_can_be_repeated() {
    let hosts = Hosts::with_groups(3, 0).await;
    let create = |number| {
        hosts
            .host(1)
            .create(group(number), members(3))
            .into_future()
    };
    hosts.books[&1].state().failing.insert(1);
    hosts.books[&1].state().panicking.insert(2);
    assert_says(fails(create(1)).await, "told to fail");
    assert_says(fails(create(2)).await, "told to panic");
    let status = hosts.status(1).await;
    assert_eq!((status.groups.total(), status.campaigns), (0, 0));
    hosts.books[&1].state().failing.clear();
    succeeds(create(1)).await;
}

#[tokio::test(start_paused = true)]
async fn the_first_election_waits_for_every_initial_voter() {
    let mut hosts = Hosts::unstarted(3);
    hosts.start(1).await;
    hosts.start(2).await;
    let create = hosts.host(1).create(group(1), members(3));
    let error = fails(create.within(10 * TIMEOUT).into_future()).await;
    assert_matches!(error, GroupError::NoLeader(_));
    hosts.start(3).await;
    hosts.write(1..=1, 0..1).await;
    hosts.holds(3, 1, 0..1).await;
}

#[tokio::test(start_paused = true)]
async fn a_creation_goes_on_after_a_crash_of_the_host_that_began_it() {
    let mut hosts = Hosts::unstarted(3);
    hosts.start(1).await;
    let create = hosts.host(1).create(group(1), members(3));
    fails(create.within(TIMEOUT).into_future()).await;
    hosts.crash(1).await;
    hosts.start_all().await;
    hosts.write(1..=1, 0..1).await;
    hosts.holds(3, 1, 0..1).await;
}

#[tokio::test(start_paused = true)]
async fn a_group_that_is_created_on_every_voter_at_once_is_one_group() {
    let hosts = Hosts::with_groups(3, 0).await;
    let create = |id| hosts.host(id).create(group(1), members(3)).into_future();
    for created in [1, 2, 3].map(create).map(tokio::spawn) {
        assert_matches!(succeeds(created).await, Ok(_) | Err(GroupError::Exists(_)));
    }
    hosts.write(1..=1, 0..1).await;
    for id in 1..=3 {
        hosts.holds(id, 1, 0..1).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_that_declines_a_replica_is_invited_again() {
    let hosts = Hosts::with_groups(4, 1).await;
    hosts.books[&4].state().failing.insert(1);
    hosts.change(1, 1, add_learner(4)).await;
    hosts.write(1..=1, 0..1).await;
    hosts.become_idle().await;
    let status = hosts.status(4).await;
    assert_eq!(status.groups.total(), 0);
    assert_matches!(status.counters.groups_declined, 1..=2);
    hosts.books[&4].state().failing.clear();
    hosts.holds(4, 1, 0..1).await;
}

#[tokio::test(start_paused = true)]
async fn an_idle_leader_creates_the_replica_of_a_learner_whose_host_starts_later() {
    let mut hosts = Hosts::with_groups(4, 1).await;
    hosts.shut_down(4).await;
    hosts.write(1..=1, 0..3).await;
    hosts.change(1, 1, add_learner(4)).await;
    hosts.become_idle().await;
    hosts.start(4).await;
    hosts.holds(4, 1, 0..3).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_replica_catches_up_from_a_snapshot() {
    let mut hosts = Hosts::unstarted(4);
    (
        hosts.config.trailing_entries,
        hosts.config.snapshots_retained,
    ) = (0, 1);
    let hosts = hosts.and_groups(1).await;
    hosts.write(1..=1, 0..5).await;
    snapshot_of(&hosts.node(1, 1)).await;
    hosts.change(1, 1, add_voter(4)).await;
    hosts.holds(4, 1, 0..5).await;
    let status = hosts.node(4, 1).status().await.unwrap();
    assert!(status.raft.snapshot.is_some());
    hosts.become_idle().await;
}

#[tokio::test(start_paused = true)]
async fn an_empty_replica_remembers_its_vote_after_a_crash() {
    let mut hosts = Hosts::with_groups(3, 0).await;
    (hosts.network).lose_when(|it| matches!(it.body, Body::VoteReply { .. }));
    let created = tokio::spawn(hosts.host(1).create(group(1), members(3)).into_future());
    hosts.reaches(2, 1, GroupState::Leaderless).await;
    let node = hosts.node(2, 1);
    succeeds(node.wait_for(|it| it.raft.hard_state.vote == Some(id(1)))).await;
    let before = node.status().await.unwrap().raft;
    hosts.crash(2).await;
    hosts.network.partition([2], [1, 3]);
    hosts.start(2).await;
    let after = hosts.node(2, 1).status().await.unwrap().raft;
    assert_eq!(after.hard_state, before.hard_state);
    assert_eq!(after.incarnation, before.incarnation);
    hosts.network.heal();
    succeeds(created).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_stale_member_that_asks_for_votes_creates_no_replica() {
    let mut hosts = Hosts::with_groups(4, 1).await;
    hosts.crash(3).await;
    hosts.change(1, 1, remove(3)).await;
    hosts.change(1, 1, add_voter(4).remove(2)).await;
    hosts.reaches(2, 1, None).await;
    // Host 2 has a tombstone, and host 1 has nothing at all.
    hosts.crash(1).await;
    hosts.network.partition([1, 2, 3], [4]);
    hosts.disks.insert(1, Disk::default());
    hosts.start(1).await;
    hosts.start(3).await;
    assert!(hosts.messages_during(20 * TIMEOUT).await > 0);
    assert_eq!(hosts.state(3, 1).await, Some(GroupState::Leaderless));
    for id in [1, 2] {
        assert_eq!(hosts.state(id, 1).await, None);
    }
    assert_eq!(hosts.books[&2].calls(1), ["open", "delete"]);
    assert_eq!(hosts.status(1).await.counters.groups_created, 0);
}

struct Sum(u64);

impl TypedStateMachine for Sum {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, _: EntryMeta, number: u64) -> u64 {
        self.0 += number;
        self.0
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(self.0.to_string()))
    }

    fn restore(&mut self, from: &mut dyn Read) -> Result<(), StateMachineError> {
        let text = std::io::read_to_string(from)?;
        self.0 = text.parse().map_err(StateMachineError::new)?;
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_tells_each_machine_its_label() {
    let machines = |info: &GroupInfo| {
        let machine = TypedAdapter(Sum(info.label.parse().unwrap()));
        Ok(Box::new(machine) as Box<dyn StateMachine>)
    };
    let (store, transport) = (MemoryHostStores::new().open(), Network::new().transport(1));
    let builder = Host::builder(1, store, transport, machines);
    let host = succeeds(builder.runtime(Handle::current()).start()).await;
    let typed = typed_node::<TypedAdapter<Sum>>;

    let node = typed(succeeds(host.create(group(1), members(1)).label("100").into_future()).await);
    assert_eq!(succeeds(node.propose(&1)).await.1, 101);

    let node = typed(succeeds(host.restart(group(1))).await);
    succeeds(node.watch().wait_for(|now| now.leader.is_some())).await;
    assert_eq!(succeeds(node.propose(&3)).await.1, 104);
    succeeds(host.shutdown()).await;
}

#[tokio::test(start_paused = true)]
async fn a_group_has_at_most_1024_members() {
    let hosts = Hosts::with_groups(3, 0).await;
    let create = |count: u64| {
        let learners = (2..=count).map(|id| (id, format!("memory:{id}")));
        let membership = Membership::new([(1, "memory:1".to_owned())], learners).unwrap();
        hosts.host(1).create(group(1), membership).into_future()
    };
    assert_says(fails(create(1025)).await, "at most 1024");
    succeeds(create(1024)).await;
}
