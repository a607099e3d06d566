//! Recovery of a lost quorum, on the stores of one node.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use raft_core::entry::{Entry, Payload, Proposal};
use raft_core::id::{ChainLink, LogIndex, NodeId, RecoveryEpoch, Term};
use raft_core::membership::Membership;
use raft_core::memory::MemoryStores;
use raft_core::recover::{
    MembershipFile, RecoverError, RecoveryPlan, follow, force_membership, join, plan,
};
use raft_core::store::{ProtectiveStop, StableKey, StableRecord, StoreError, Stores};
use raft_core::time::ClusterTime;
use raft_core::{HardState, Identity};
use raft_test_support::{assert_matches, assert_says, failing_after};

use crate::fixtures::{chained, header, identity, link, log_id};

fn voters(ids: &[u64]) -> Membership {
    Membership::of_voters(ids.iter().map(|id| (*id, format!("memory:{id}")))).unwrap()
}

fn named(ids: &[u64]) -> BTreeMap<NodeId, String> {
    let named = |id: &u64| (NodeId::new(*id), format!("memory:{id}"));
    ids.iter().map(named).collect()
}

/// The membership 1, 2, 3, and then `commands` commands. Term 5 begins at entry 4.
fn entries(commands: u64) -> Vec<Entry> {
    let first = Proposal::new(Payload::membership(voters(&[1, 2, 3])).unwrap());
    let rest = (0..commands).map(|at| Proposal::command(format!("command {at}")));
    let place = |(index, proposal)| (if index < 4 { 1 } else { 5 }, index, proposal);
    chained(
        ChainLink::ORIGIN,
        (1..).zip([first].into_iter().chain(rest)).map(place),
    )
}

/// The data of a surviving node of a group of three.
fn survivor(node: u64, commands: u64) -> MemoryStores {
    let memory = MemoryStores::new();
    let mut stores = memory.open();
    identity(node).save(&mut *stores.stable).unwrap();
    let hard_state = HardState {
        term: Term::new(7),
        vote: Some(NodeId::new(2)),
    };
    hard_state.save(&mut *stores.stable).unwrap();
    stores.log.append(&entries(commands)).unwrap();
    stores.log.sync().unwrap();
    memory
}

/// The whole contents of the stores, as bytes.
fn bytes(memory: &MemoryStores) -> Vec<u8> {
    let stores = memory.open();
    let mut all = Vec::new();
    for key in [StableKey::Identity, StableKey::HardState] {
        all.extend(stores.stable.get(key).unwrap().unwrap_or_default());
    }
    let bounds = stores.log.bounds().unwrap();
    all.extend(format!("{bounds:?}{:?}", stores.snapshots.list().unwrap()).into_bytes());
    for entry in log(&stores) {
        entry.encode_into(&mut all);
    }
    all
}

fn log(stores: &Stores) -> Vec<Entry> {
    let range = stores.log.bounds().unwrap().range();
    if range.is_empty() {
        return Vec::new();
    }
    let mut reader = stores.log.reader().unwrap();
    reader.read(range, usize::MAX).unwrap()
}

/// Takes a snapshot. Snapshots contain only committed entries.
fn take_snapshot(memory: &MemoryStores, last: ChainLink) {
    let mut header = header(last);
    header.membership = Arc::new(voters(&[1, 2, 3]));
    let mut sink = memory.open().snapshots.create(&header).unwrap();
    sink.write_all(b"state").unwrap();
    sink.finish().unwrap();
}

fn assert_recovered(memory: &MemoryStores, plan: &RecoveryPlan) {
    let stores = memory.open();
    let found = Identity::load(&*stores.stable).unwrap().unwrap();
    assert_eq!(found.epoch, plan.epoch);
    let hard_state = HardState::load(&*stores.stable).unwrap().unwrap();
    assert_eq!(
        (hard_state.term, hard_state.vote),
        (plan.term(), Some(found.node))
    );
    let entries = log(&stores);
    let last = entries.last().unwrap();
    assert_eq!(last.term(), plan.term());
    let held = match last.payload() {
        Payload::Membership { membership, .. } => Some(&**membership),
        _ => None,
    };
    assert_eq!(held, Some(&plan.membership));
}

#[test]
fn a_dry_run_says_what_is_there_and_changes_nothing() {
    let memory = survivor(1, 5);
    take_snapshot(&memory, entries(5)[2].link());
    let before = bytes(&memory);
    let plan = plan(&memory.open(), voters(&[1])).unwrap();
    assert_eq!(bytes(&memory), before);
    assert_eq!(plan.found.last.id, log_id(5, 6));
    assert_eq!(plan.found.snapshot, Some(log_id(1, 3)));
    assert_eq!(plan.found.membership, voters(&[1, 2, 3]));
    assert!(plan.term() >= Term::new(8), "{}", plan.term());
    assert_eq!(plan.lost, named(&[2, 3]));
    assert!(plan.lost_can_decide && !plan.kept_can_decide);
    let text = plan.to_string();
    for part in [
        "recovery epoch 0",
        "term 7 vote 2",
        "at least through entry 3",
        "voters 1,2,3 (entry 1.1)",
        "addresses        1 (memory:1)",
        "2 (memory:2): the recovered group rejects it",
        "elect a leader without node 1",
        "after entry 6.5: everything",
        "entries 4 to 6 (3 commands, 0 memberships",
    ] {
        assert!(text.contains(part), "{part:?} is not in\n{text}");
    }
    let json = serde_json::to_string_pretty(&plan).unwrap();
    assert_eq!(serde_json::from_str::<RecoveryPlan>(&json).unwrap(), plan);
}

#[test]
fn a_forced_membership_keeps_every_entry_and_is_done_once() {
    let memory = survivor(1, 5);
    let plan = plan(&memory.open(), voters(&[1, 4])).unwrap();
    force_membership(&mut memory.open(), &plan).unwrap();
    assert_recovered(&memory, &plan);
    assert_eq!(log(&memory.open())[..6], entries(5));
    let after = bytes(&memory);
    force_membership(&mut memory.open(), &plan).unwrap();
    assert_eq!(bytes(&memory), after);
}

#[test]
fn a_snapshot_beyond_the_log_is_what_is_carried_on() {
    let memory = survivor(1, 2);
    let last = link(6, 90, 9);
    take_snapshot(&memory, last);
    let before = bytes(&memory);
    let plan = plan(&memory.open(), voters(&[1])).unwrap();
    assert_eq!(bytes(&memory), before);
    assert_eq!(plan.found.last, last);
    assert!(plan.found.uncertain_range().is_empty());
    for calls in 0..4 {
        force_failing(&memory, &plan, calls);
    }
    force_membership(&mut memory.open(), &plan).unwrap();
    assert_recovered(&memory, &plan);
    let at = log_id(plan.epoch.get(), 91);
    assert_eq!(log(&memory.open()).last().unwrap().id(), at);
}

/// Recovers, and cuts the power after `writes` writes.
fn force_failing(memory: &MemoryStores, plan: &RecoveryPlan, writes: usize) {
    let mut stores = failing_after(memory.open(), &Arc::new(AtomicUsize::new(writes)));
    let stopped = force_membership(&mut stores, plan);
    assert_matches!(stopped, Err(RecoverError::Store(StoreError::Io { .. })));
    memory.crash();
}

#[test]
fn a_crash_between_any_two_steps_leaves_nobody_who_decides_and_is_repaired_by_a_repeat() {
    for writes in 0..4 {
        let memory = survivor(1, 5);
        let first = plan(&memory.open(), voters(&[1])).unwrap();
        force_failing(&memory, &first, writes);
        let now = plan(&memory.open(), voters(&[1])).unwrap();
        // Without the new epoch there is no new membership, and the old one cannot decide anything
        // alone.
        assert_eq!(
            now.found.membership,
            voters(&[1, 2, 3]),
            "after {writes} writes"
        );
        assert_eq!(now.found.last, first.found.last);
        let epoch = if writes > 0 {
            first.epoch
        } else {
            RecoveryEpoch::default()
        };
        assert_eq!(now.found.identity.epoch, epoch);
        let again = if writes % 2 == 0 { &first } else { &now };
        force_membership(&mut memory.open(), again).unwrap();
        assert_recovered(&memory, again);
        assert_eq!(log(&memory.open())[..6], entries(5));
    }
}

#[test]
fn a_membership_without_this_node_or_without_voters_is_rejected() {
    let memory = survivor(1, 2);
    let error = plan(&memory.open(), voters(&[2, 3])).unwrap_err();
    assert_matches!(error, RecoverError::NotAVoter { .. });
    let learner = Membership::new([(2, "b:1")], [(1, "a:1")]).unwrap();
    let error = plan(&memory.open(), learner).unwrap_err();
    assert_says(error, "name it as a voter");
    let file: MembershipFile = serde_json::from_str("[]").unwrap();
    file.membership().unwrap_err();
}

#[test]
fn a_file_names_members_and_who_votes() {
    let text = r#"[
        { "id": 1, "address": "a:7000", "voter": true },
        { "id": 4, "address": "d:7000" },
        { "id": 5, "address": "e:7000", "voter": false }
    ]"#;
    let file: MembershipFile = serde_json::from_str(text).unwrap();
    assert_eq!(
        file.membership().unwrap().to_string(),
        "voters 1,4 learners 5"
    );
    let twice = r#"[{ "id": 1, "address": "a" }, { "id": 1, "address": "b" }]"#;
    let twice: MembershipFile = serde_json::from_str(twice).unwrap();
    twice.membership().unwrap_err();
    let unknown = r#"[{ "id": 1, "address": "a", "non_voter": true }]"#;
    assert!(serde_json::from_str::<MembershipFile>(unknown).is_err());
}

#[test]
fn empty_foreign_and_corrupt_stores_are_rejected() {
    let empty = MemoryStores::new();
    let error = plan(&empty.open(), voters(&[1])).unwrap_err();
    assert_matches!(error, RecoverError::Empty);
    let memory = MemoryStores::new();
    memory.open().log.append(&entries(1)).unwrap();
    let error = plan(&memory.open(), voters(&[1])).unwrap_err();
    assert_matches!(error, RecoverError::NoIdentity);
    let memory = survivor(1, 2);
    let mut stores = memory.open();
    stores.stable.set(StableKey::HardState, b"rot").unwrap();
    let error = plan(&memory.open(), voters(&[1])).unwrap_err();
    assert_matches!(&error, RecoverError::Store(store) if store.is_damage());
    let memory = survivor(1, 5);
    let second = entries(5)[1].link();
    memory.open().log.purge_prefix(second).unwrap();
    let error = plan(&memory.open(), voters(&[1])).unwrap_err();
    assert_matches!(error, RecoverError::Damaged(_));
}

#[test]
fn stores_in_use_are_rejected() {
    let memory = survivor(1, 2);
    let mut stale = memory.open();
    let plan_made = plan(&stale, voters(&[1])).unwrap();
    let _node = memory.open();
    let error = plan(&stale, voters(&[1])).unwrap_err();
    assert_matches!(error, RecoverError::Store(StoreError::InUse { .. }));
    let error = force_membership(&mut stale, &plan_made).unwrap_err();
    assert_matches!(error, RecoverError::Store(StoreError::InUse { .. }));
}

#[test]
fn a_plan_that_was_overtaken_does_nothing() {
    let memory = survivor(1, 2);
    let old = plan(&memory.open(), voters(&[1])).unwrap();
    let more = entries(3);
    memory.open().log.append(&more[3..]).unwrap();
    let before = bytes(&memory);
    let error = force_membership(&mut memory.open(), &old).unwrap_err();
    assert_matches!(error, RecoverError::Overtaken { .. });
    let elsewhere = survivor(2, 3);
    let other = plan(&elsewhere.open(), voters(&[2])).unwrap();
    let error = force_membership(&mut memory.open(), &other).unwrap_err();
    assert_matches!(error, RecoverError::Overtaken { .. });
    assert_eq!(bytes(&memory), before);
    for _ in 0..2 {
        let next = plan(&memory.open(), voters(&[1])).unwrap();
        // A group of one that has its data needs no recovery.
        let next = next.with_new_disks([NodeId::new(1)]);
        force_membership(&mut memory.open(), &next).unwrap();
    }
    // The number of an epoch is random, so the old plan may have the greater one.
    let error = force_membership(&mut memory.open(), &old).unwrap_err();
    assert_matches!(
        error,
        RecoverError::OlderEpoch { .. } | RecoverError::Overtaken { .. }
    );
}

/// The plan of a group in which the disk of node 2 was replaced once.
fn plan_with(memory: &MemoryStores, members: &[u64]) -> RecoveryPlan {
    let plan = plan(&memory.open(), voters(members)).unwrap();
    plan.with_new_disks([NodeId::new(2)])
}

#[test]
fn another_survivor_follows_only_a_node_with_as_much_data() {
    let (long, short) = (survivor(1, 5), survivor(2, 3));
    let wrong = plan_with(&short, &[1, 2]);
    let error = follow(&mut long.open(), &wrong).unwrap_err();
    assert_matches!(error, RecoverError::Ahead { .. });
    let right = plan_with(&long, &[1, 2]);
    force_membership(&mut long.open(), &right).unwrap();
    for _ in 0..2 {
        follow(&mut short.open(), &right).unwrap();
        let followed = Identity::load(&*short.open().stable).unwrap().unwrap();
        assert_eq!(
            (followed.epoch, followed.node),
            (right.epoch, NodeId::new(2))
        );
    }
    let stranger = survivor(3, 1);
    let error = follow(&mut stranger.open(), &right).unwrap_err();
    assert_matches!(error, RecoverError::NotAVoter { .. });
}

#[test]
fn a_group_whose_majority_keeps_its_data_is_not_recovered() {
    let memory = survivor(1, 5);
    let needless = plan(&memory.open(), voters(&[1, 2, 4])).unwrap();
    assert!(needless.kept_can_decide && !needless.lost_can_decide);
    let text = needless.to_string();
    let hint = "1 (memory:1), 2 (memory:2) are a majority of the old membership";
    assert_says(text, hint);
    let before = bytes(&memory);
    let error = force_membership(&mut memory.open(), &needless).unwrap_err();
    assert_matches!(error, RecoverError::NotLost { .. });
    assert_eq!(bytes(&memory), before);

    let needed = needless.with_new_disks([NodeId::new(2)]);
    assert_eq!(needed.lost, named(&[2, 3]));
    force_membership(&mut memory.open(), &needed).unwrap();
    assert_recovered(&memory, &needed);
}

/// The operator has decided about this data by the recovery, even if a crash came right before it.
#[test]
fn a_node_that_stopped_to_protect_its_data_may_start_once_it_has_recovered_or_follows() {
    let (first, second) = (survivor(1, 5), survivor(2, 5));
    let plan = plan_with(&first, &[1, 2]);
    let stop = || ProtectiveStop::new("entry 4 differs");
    for _ in 0..2 {
        for memory in [&first, &second] {
            stop().save(memory.open().stable.as_mut()).unwrap();
        }
        force_membership(&mut first.open(), &plan).unwrap();
        follow(&mut second.open(), &plan).unwrap();
        for memory in [&first, &second] {
            ProtectiveStop::check(memory.open().stable.as_ref()).unwrap();
        }
    }
}

#[test]
fn what_an_entry_says_of_the_commit_index_is_not_uncertain() {
    let memory = survivor(1, 5);
    let last = entries(5)[5].link();
    let time = ClusterTime::from_micros(9);
    let sealed = Proposal::new(Payload::Command("last".into()));
    let entry = Entry::after_commit(last, Term::new(5), time, LogIndex::new(4), sealed);
    memory.open().log.append(&[entry]).unwrap();
    let found = plan(&memory.open(), voters(&[1])).unwrap().found;
    assert_eq!(found.committed, LogIndex::new(4));
    assert_eq!(found.uncertain_range(), LogIndex::new(5)..LogIndex::new(8));
    let uncertain = (found.uncertain.commands, found.uncertain.memberships);
    assert_eq!(uncertain, (3, 0));
}

/// The followers wait for a node that was never started again. They cannot return to their old
/// membership, because nobody has a vote there in the new epoch.
#[test]
fn followers_whose_recovered_node_is_lost_too_can_be_recovered() {
    let (first, second) = (survivor(1, 5), survivor(2, 5));
    let lost = plan_with(&first, &[1, 2]);
    follow(&mut second.open(), &lost).unwrap();
    let next = plan(&second.open(), voters(&[2, 3])).unwrap();
    assert!(!next.kept_can_decide);
    force_membership(&mut second.open(), &next).unwrap();
    assert_recovered(&second, &next);
}

#[test]
fn recoveries_that_know_nothing_of_each_other_begin_different_epochs() {
    let epochs = (0..4).map(|_| plan_with(&survivor(1, 5), &[1]).epoch);
    let epochs: BTreeSet<RecoveryEpoch> = epochs.collect();
    // Two random numbers are equal once in a million times.
    assert!(epochs.len() > 1, "{epochs:?}");
}

#[test]
fn empty_stores_join_the_plan_and_others_do_not() {
    let memory = survivor(1, 5);
    let plan = plan(&memory.open(), voters(&[1, 4])).unwrap();
    let four = NodeId::new(4);
    let new = MemoryStores::new();
    let mut incarnations = BTreeSet::new();
    for _ in 0..2 {
        join(&mut new.open(), &plan, four).unwrap();
        let joined = Identity::load(&*new.open().stable).unwrap().unwrap();
        assert_eq!((joined.epoch, joined.node), (plan.epoch, four));
        assert_eq!(joined.cluster, plan.found.identity.cluster);
        incarnations.insert(joined.incarnation);
    }
    assert_eq!(incarnations.len(), 1);
    let error = join(&mut new.open(), &plan, NodeId::new(5)).unwrap_err();
    assert_matches!(error, RecoverError::Stranger { .. });
    let error = join(&mut survivor(4, 1).open(), &plan, four).unwrap_err();
    assert_matches!(error, RecoverError::NotEmpty(_));
}
