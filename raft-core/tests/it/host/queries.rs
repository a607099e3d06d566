//! The list of groups, the status and the events of a host.

use raft_core::host::{GroupQuery, GroupState, Host, HostEvent, LinkState};
use raft_core::id::GroupId;
use raft_core::node::{RoleName, StopReason};
use raft_test_support::{Hosts, TIMEOUT, assert_matches, group, id, members, soon, succeeds};
use tokio::time::sleep;

/// The groups on a page, and the value for the next one.
async fn page(host: &Host, set: impl FnOnce(&mut GroupQuery)) -> (Vec<u64>, Option<u64>) {
    let mut query = GroupQuery::default();
    set(&mut query);
    let page = host.groups(query).await.unwrap();
    let groups = page.groups.iter().map(|it| it.info.id.get());
    (groups.collect(), page.next.map(GroupId::get))
}

#[tokio::test(start_paused = true)]
async fn groups_are_listed_in_pages_in_the_order_of_their_ids() {
    let hosts = Hosts::with_groups(1, 0).await;
    let host = hosts.host(1);
    for number in [9, 0, u64::MAX, 4, 7] {
        succeeds(host.create(group(number), members(1)).into_future()).await;
    }
    let after = |after: Option<u64>, limit| {
        page(host, move |it| {
            (it.after, it.limit) = (after.map(group), limit);
        })
    };
    assert_eq!(after(None, 2).await, (vec![0, 4], Some(4)));
    assert_eq!(after(Some(4), 2).await, (vec![7, 9], Some(9)));
    assert_eq!(after(Some(9), 2).await, (vec![u64::MAX], None));
    assert_eq!(after(Some(u64::MAX), 2).await, (vec![], None));
    assert_eq!(after(Some(5), 0).await, (vec![7], Some(7)));
    assert_eq!(after(None, usize::MAX).await.0.len(), 5);
}

#[tokio::test(start_paused = true)]
async fn a_search_goes_on_through_more_groups_than_one_turn_looks_at() {
    let hosts = Hosts::with_groups(1, 0).await;
    let create = |number: u64| {
        let label = if number.is_multiple_of(1_050) {
            "rare"
        } else {
            ""
        };
        let create = hosts.host(1).create(group(number), members(1));
        tokio::spawn(create.label(label).into_future())
    };
    for created in (1..=2_100).map(create).collect::<Vec<_>>() {
        created.await.unwrap().unwrap();
    }
    let found = page(hosts.host(1), |it| it.label = Some("rare".into())).await;
    assert_eq!(found, (vec![1_050, 2_100], None));
}

#[tokio::test(start_paused = true)]
async fn a_listed_group_meets_every_condition() {
    let mut hosts = Hosts::with_groups(3, 0).await;
    for (number, on, size, label) in [
        (1, 1, 3, "orders/a"),
        (2, 2, 2, "orders/b"),
        (3, 1, 2, "users"),
        (4, 1, 1, "orders/c"),
    ] {
        let create = hosts.host(on).create(group(number), members(size));
        succeeds(create.label(label).into_future()).await;
    }

    hosts.become_idle().await;
    succeeds(hosts.node(1, 4).shutdown()).await;
    hosts.crash(3).await;
    sleep(2 * TIMEOUT).await;

    let found = async |set: fn(&mut GroupQuery)| page(hosts.host(1), set).await.0;
    assert_eq!(
        found(|it| it.state = Some(GroupState::Leader)).await,
        [1, 3]
    );
    assert_eq!(found(|it| it.state = Some(GroupState::Stopped)).await, [4]);
    assert_eq!(found(|it| it.label = Some("ders/".into())).await, [1, 2, 4]);
    assert_eq!(found(|it| it.member = Some(id(2))).await, [1, 2, 3]);
    assert_eq!(found(|it| it.leader = Some(id(2))).await, [2]);
    assert_eq!(found(|it| it.is_behind = true).await, [1]);
    let both = |it: &mut GroupQuery| (it.label, it.leader) = (Some("o".into()), Some(id(1)));
    assert_eq!(found(both).await, [1]);

    let summary = hosts.host(1).group(group(1)).await.unwrap().unwrap();
    assert_eq!(summary.behind, [id(3)]);
}

#[tokio::test(start_paused = true)]
async fn the_status_counts_replicas_and_describes_each_peer() {
    let mut hosts = Hosts::with_groups(3, 4).await;
    hosts.write(1..=4, 0..2).await;
    hosts.become_idle().await;

    let (leader, follower) = (hosts.status(1).await, hosts.status(2).await);
    assert_eq!((leader.groups.leader, leader.groups.total()), (4, 4));
    assert_eq!((follower.groups.follower, follower.groups.total()), (4, 4));
    assert_eq!(leader.counters.proposals_accepted, 8);
    assert_eq!(follower.counters.groups_created, 4);
    for status in [&leader, &follower] {
        assert_eq!((status.cached_bytes, status.unapplied_bytes), (0, 0));
        assert_eq!((status.campaigns, status.campaigns_waiting), (0, 0));
        assert_eq!(status.groups.behind, 0);
    }

    hosts.crash(3).await;
    sleep(3 * TIMEOUT).await;
    let peers = hosts.status(2).await.peers;
    let facts = peers.iter().map(|it| {
        let is_recent = it.last_contact.unwrap() < TIMEOUT;
        (
            it.id,
            &*it.address,
            it.link,
            it.groups,
            it.leaders,
            is_recent,
        )
    });
    let expected = [
        (id(1), "memory:1", LinkState::Up, 4, 4, true),
        (id(3), "memory:3", LinkState::Down, 4, 0, false),
    ];
    assert_eq!(facts.collect::<Vec<_>>(), expected);
    assert_eq!(hosts.counts(1).await.behind, 4);
}

#[tokio::test(start_paused = true)]
async fn the_events_of_a_host_follow_a_replica_from_its_creation_to_its_deletion() {
    let mut hosts = Hosts::with_groups(2, 0).await;
    let mut events = hosts.host(1).events();

    succeeds(hosts.host(1).create(group(1), members(2)).into_future()).await;
    succeeds(hosts.host(1).destroy(group(1))).await;
    hosts.shut_down(1).await;

    let mut seen = Vec::new();
    while let Some(event) = soon(events.next()).await {
        seen.push(match event {
            HostEvent::Started(_) => "started",
            HostEvent::LinkChanged {
                link: LinkState::Up,
                ..
            } => "linked",
            HostEvent::LeadershipChanged { leadership, .. }
                if leadership.role == RoleName::Leader =>
            {
                "leads"
            }
            HostEvent::Created(_) => "created",
            HostEvent::Stopped { reason, .. } => {
                assert_matches!(reason, StopReason::Deleted);
                "stopped"
            }
            HostEvent::Deleted(_) => "deleted",
            _ => continue,
        });
    }
    let expected = [
        "started", "linked", "leads", "created", "stopped", "deleted",
    ];
    assert_eq!(seen, expected);
}
