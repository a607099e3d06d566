//! A program adopts this library although it has data already: its groups start on databases that
//! have rows.

mod generated;
mod site;

use std::fs;

use raft_core::change::{ChangeError, MembershipChange};
use raft_core::host::GroupState;
use raft_core::id::LogIndex;
use raft_core::node::{ChangeMembershipError, ChangeRefusal};
use raft_test_support::{
    GROUP, add_voter, assert_matches, assert_says, cluster_test, is_hosted, soon, succeeds, until,
};

use self::site::{Program, Rows, Site};

const PADS: Program = Program {
    pads: true,
    has_digest: false,
    bulk_load: 0,
};

fn current() -> Rows {
    [1, 2].into()
}

/// It still has deleted rows, and lacks the last one.
fn stale() -> Rows {
    [1, 40, 50].into()
}

async fn assert_all_serve(site: &Site, rows: &Rows) {
    for id in site.ids() {
        let served = until(async || site.served(id).await, Option::is_some).await;
        assert_eq!(served.as_ref(), Some(rows), "node {id}");
    }
}

#[cluster_test(start_paused = true)]
async fn voters_whose_databases_differ_begin_only_when_the_right_one_is_copied() {
    let mut site = Site::start(Program::default(), &[current(), current(), stale()]).await;

    let obstacle = site.obstacle("differ").await;
    assert_says(&obstacle, "node 1: a snapshot of");
    assert_says(&obstacle, "node 3: a snapshot of");
    assert_eq!(site.served(1).await, None);
    // It must not wait in the log for a later database.
    assert!(!site.insert(7).await);
    assert!(
        site.ids()
            .iter()
            .all(|id| site.tables(*id).records.is_empty())
    );
    if let Some(host) = site.cluster.host_of(site.leader().await.id().get()) {
        let summary = succeeds(host.group(GROUP)).await.unwrap();
        assert_eq!(summary.problem, Some(obstacle));
    }

    site.crash(3).await;
    site.obstacle("waits for the database of node 3").await;
    site.put_database(3, current());
    site.restart(3).await;

    assert_all_serve(&site, &current()).await;
    assert_eq!(
        succeeds(site.leader().await.status()).await.start_obstacle,
        None
    );
    assert!(site.ids().iter().all(|id| site.copies(*id).is_empty()));
}

#[cluster_test(
    start_paused = true,
    lone = "a hosted group has no configuration of its own"
)]
async fn voters_whose_databases_differ_join_the_one_that_is_restarted_alone() {
    let mut site = Site::start(Program::default(), &[stale(), current(), stale()]).await;
    site.obstacle("only itself").await;

    site.crash(2).await;
    site.start_with(2, &[2]).await;

    assert_all_serve(&site, &current()).await;
    assert_eq!(site.copies(1), [stale()].into());
    assert_eq!(site.copies(3), [stale()].into());
}

#[cluster_test(start_paused = true)]
async fn a_stale_database_of_equal_size_does_not_begin() {
    let databases = [stale(), current(), stale()];
    let site = Site::start(PADS, &databases).await;
    site.obstacle("512 bytes with CRC").await;
    assert_eq!(site.served(1).await, None);

    let with_digest = Program {
        has_digest: true,
        ..PADS
    };
    let site = Site::start(with_digest, &databases).await;
    site.obstacle(", digest ").await;
}

async fn start_with_new(program: Program, databases: &[Rows], new: &[u64]) -> Site {
    let mut site = Site::prepare(program, databases);
    new.iter().for_each(|id| site.mark_new(*id));
    site.bootstrap().await;
    site
}

#[cluster_test(start_paused = true)]
async fn new_databases_give_way_to_those_that_were_there_before() {
    let databases = [stale(), current(), Rows::new()];
    let site = start_with_new(PADS, &databases, &[1, 3]).await;

    assert_all_serve(&site, &current()).await;
    assert_eq!(site.copies(1), [stale()].into());
}

#[cluster_test(start_paused = true)]
async fn new_databases_with_seeded_rows_begin_with_one_of_them() {
    let program = Program {
        has_digest: true,
        ..Program::default()
    };
    let of_one_size = [7, 8, 9].map(|seed| Rows::from([seed]));
    let of_three_sizes = [7, 80, 900].map(|seed| Rows::from([seed]));

    for (databases, begins) in [(of_one_size, true), (of_three_sizes, is_hosted())] {
        let site = start_with_new(program, &databases, &[1, 2, 3]).await;
        if begins {
            let served = until(async || site.served(1).await, Option::is_some).await;
            assert!(databases.contains(served.as_ref().unwrap()));
            assert_all_serve(&site, &served.unwrap()).await;
        } else {
            site.obstacle(", new").await;
        }
    }
}

#[cluster_test(
    start_paused = true,
    lone = "a hosted group has no configuration of its own"
)]
async fn the_operator_can_choose_among_new_databases() {
    let databases = [stale(), current(), Rows::new()];
    let mut site = start_with_new(Program::default(), &databases, &[1, 2, 3]).await;
    site.obstacle("only itself").await;

    site.crash(2).await;
    site.start_with(2, &[2]).await;
    assert_all_serve(&site, &current()).await;
}

#[cluster_test(start_paused = true)]
async fn voters_that_decline_snapshots_during_their_first_bulk_load_take_it() {
    let program = Program {
        bulk_load: 3,
        ..Program::default()
    };
    let site = Site::start(program, &[const { Rows::new() }; 3]).await;

    assert!(site.insert(7).await);
    assert_all_serve(&site, &[7].into()).await;
}

#[cluster_test(start_paused = true)]
async fn the_database_of_a_joining_node_is_copied_however_small_it_is() {
    let mut site = Site::start(Program::default(), &[stale()]).await;
    site.put_database(2, [9].into());
    site.join(2).await;

    assert_all_serve(&site, &stale()).await;
    assert_eq!(site.copies(2), [[9].into()].into());
}

#[cluster_test(start_paused = true)]
async fn the_data_directory_of_a_rehearsal_replaces_no_database_without_a_copy() {
    let mut site = Site::start(Program::default(), &[stale()]).await;
    assert_all_serve(&site, &stale()).await;
    succeeds(site.leader().await.snapshot()).await;

    // A repeated mistake needs no further file.
    for _ in 0..2 {
        site.crash(1).await;
        site.put_database(1, current());
        site.restart(1).await;
        assert_all_serve(&site, &stale()).await;
    }

    assert_eq!(site.copies(1), [current()].into());
    let folder = site.data_directory(1).join("replaced");
    assert_eq!(fs::read_dir(folder).unwrap().count(), 1);
}

#[cluster_test(start_paused = true)]
async fn a_node_that_cannot_write_the_copy_stops_and_keeps_its_database() {
    let mut site = Site::start(Program::default(), &[current()]).await;
    site.put_database(2, stale());
    fs::write(site.data_directory(2), "not a directory").unwrap();
    site.join(2).await;

    if let Some(host) = site.cluster.host_of(2) {
        let state = async || succeeds(host.group(GROUP)).await.map(|group| group.state);
        until(state, |state| *state == Some(GroupState::Stopped)).await;
    } else {
        let reason = soon(site.cluster.node(2).stopped()).await;
        assert_says(reason, "cannot keep a copy of its database");
    }
    assert_eq!(site.tables(2).rows, stale());
}

/// Three voters of which only the returned one has a state. It is down.
async fn without_only_holder() -> (Site, u64) {
    let mut site = Site::prepare(PADS, &[[1].into(), [2].into(), [3].into()]);
    for id in site.ids() {
        site.mark_new(id);
        site.tables(id).is_slow = true;
    }
    site.bootstrap().await;

    let find = async || {
        site.ids()
            .into_iter()
            .find(|id| !site.tables(*id).records.is_empty())
    };
    let holder = until(find, Option::is_some).await.unwrap();
    site.crash(holder).await;
    for id in site.ids() {
        site.tables(id).is_slow = false;
    }
    (site, holder)
}

#[cluster_test(start_paused = true)]
async fn the_only_voter_with_a_state_is_neither_removed_nor_replaced() {
    let (mut site, holder) = without_only_holder().await;
    site.obstacle(&format!("waits for the database of node {holder}"))
        .await;

    for change in [MembershipChange::new(), add_voter(4)] {
        assert_matches!(
            site.change(change.remove(holder)).await,
            Some(Err(ChangeMembershipError::Refused(ChangeRefusal::Invalid(
                ChangeError::NoState
            ))))
        );
    }

    site.restart(holder).await;
    assert_all_serve(&site, &[holder].into()).await;
}

#[cluster_test(start_paused = true)]
async fn a_removal_that_has_begun_waits_if_the_only_voter_with_a_state_dies() {
    let (mut site, holder) = without_only_holder().await;
    site.tables(holder).is_slow = true;
    site.restart(holder).await;
    let leader = async || site.leader().await.id().get();
    until(leader, |leader| *leader == holder).await;
    assert!(
        site.change(MembershipChange::new().remove(holder))
            .await
            .is_none()
    );

    site.crash(holder).await;
    site.obstacle("waits for the database").await;
    assert!(!site.insert(7).await);

    let membership = succeeds(site.leader().await.status()).await.raft.membership;
    assert!(membership.goal().is_some() && membership.is_voter(holder.into()));
}

#[cluster_test(start_paused = true)]
async fn a_state_whose_loss_was_accepted_is_copied_when_its_node_returns() {
    let (mut site, holder) = without_only_holder().await;
    site.obstacle("waits for the database").await;

    let removal = MembershipChange::new().remove(holder).accept_loss();
    assert_matches!(site.change(removal).await, Some(Ok(())));
    assert!(site.insert(7).await);
    site.join(holder).await;

    let served = until(async || site.served(holder).await, Option::is_some).await;
    assert!(!served.unwrap().contains(&holder));
    assert_eq!(site.copies(holder), [[holder].into()].into());
}

#[cluster_test(start_paused = true)]
async fn a_new_member_of_a_young_group_has_every_command_for_its_subscribers() {
    let mut site = Site::start(Program::default(), &[Rows::new()]).await;
    assert!(site.insert(7).await && site.insert(8).await);
    site.put_database(2, Rows::new());
    site.join(2).await;
    assert_all_serve(&site, &[7, 8].into()).await;

    let [mut of_first, mut of_new] = [1, 2].map(|id| {
        let node = site.node(id).unwrap();
        node.subscribe(LogIndex::FIRST, 1 << 20)
    });
    for _ in 0..2 {
        let expected = succeeds(of_first.next()).await;
        assert_eq!(succeeds(of_new.next()).await.id, expected.id);
    }
}
