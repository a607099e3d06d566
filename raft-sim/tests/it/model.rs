//! Runs the model checker on small groups. Each test allows a few kinds of action, and searches
//! every order of them.

use raft_sim::model::{self, Bounds, Report, SearchEnd, Start};
use raft_test_support::sampled;

/// Checks a search that is not cut off.
#[expect(clippy::print_stdout, reason = "a test shows the size of its search")]
fn search(set: impl FnOnce(&mut Bounds)) -> Report {
    let mut bounds = Bounds::default();
    set(&mut bounds);
    let found = model::check(&bounds, &mut |_| {});
    let violation = found.as_ref().err().map(ToString::to_string);
    assert!(found.is_ok(), "{}", violation.unwrap_or_default());
    let report = found.expect("it was checked above");
    println!("{report:?}");
    assert_ne!(report.end, SearchEnd::CutOff);
    report
}

#[test]
fn a_crash_between_any_two_actions_breaks_nothing() {
    let report = search(|bounds| bounds.depth = sampled(10, 12));
    assert!(report.elections_most >= 2 && report.committed_most >= 2);
}

#[test]
fn two_leaders_at_once_break_nothing() {
    let report = search(|bounds| {
        bounds.depth = sampled(8, 10);
        bounds.timeouts = 3;
        bounds.crashes = 0;
        bounds.heartbeats = 0;
        bounds.slow_disks = false;
    });
    assert!(report.elections_most >= sampled(2, 3) && report.committed_most >= 3);
}

#[test]
fn a_single_node_is_searched_to_the_end() {
    let report = search(|bounds| {
        bounds.nodes = 1;
        bounds.depth = 100;
        bounds.crashes = 2;
    });
    assert_eq!(report.end, SearchEnd::Complete);
}

#[test]
fn two_nodes_are_searched() {
    search(|bounds| {
        bounds.nodes = 2;
        bounds.depth = 10;
    });
}

#[test]
fn a_search_says_where_it_was_cut_off() {
    let mut bounds = Bounds::default();
    bounds.states_max = 100;
    let report = model::check(&bounds, &mut |_| {}).unwrap();
    assert_eq!(report.end, SearchEnd::CutOff);
    assert!(report.depth < bounds.depth, "{report:?}");
}

fn small(bounds: &mut Bounds) {
    bounds.depth = 12;
    bounds.timeouts = 1;
    bounds.heartbeats = 0;
    bounds.crashes = 0;
    bounds.slow_disks = false;
}

#[test]
fn transfers_break_nothing() {
    let report = search(|bounds| {
        small(bounds);
        bounds.depth = sampled(11, 14);
        bounds.transfers = 2;
    });
    assert!(report.elections_most >= 2 && report.committed_most >= 3);
}

#[test]
fn changes_of_membership_break_nothing() {
    let report = search(|bounds| {
        small(bounds);
        bounds.depth = sampled(10, 12);
        bounds.changes = 1;
    });
    assert!(report.committed_most >= 3);
}

#[test]
fn two_changes_of_membership_break_nothing() {
    let report = search(|bounds| {
        small(bounds);
        bounds.depth = sampled(8, 11);
        bounds.timeouts = 2;
        bounds.changes = 2;
    });
    assert!(report.elections_most >= 2 && report.committed_most >= 3);
}

#[test]
fn snapshots_break_nothing() {
    let report = search(|bounds| {
        small(bounds);
        bounds.snapshots = true;
    });
    assert!(report.committed_most >= 3);
}

/// The situation of figure 3.7 of the thesis. An entry of an earlier term reaches a majority, and is
/// replaced nevertheless.
fn figure_of_two_rivals(bounds: &mut Bounds) {
    bounds.start = Start::TwoRivals;
    bounds.depth = sampled(9, FIGURE_DEPTH);
    bounds.timeouts = 3;
    bounds.timeouts_each = 1;
    bounds.heartbeats = 0;
    bounds.proposals = 0;
    bounds.crashes = 0;
    bounds.slow_disks = false;
}

/// The number of actions from there to a leader that lacks a committed entry, if leaders commit entries of
/// earlier terms by counting.
const FIGURE_DEPTH: u32 = 12;

#[test]
fn an_entry_of_an_earlier_term_on_a_majority_may_be_replaced() {
    let report = search(figure_of_two_rivals);
    // The elections of the two rivals, and two more.
    assert!(report.elections_most >= 4);
}

/// A search that also checks liveness in every state. It must take at least one action of this kind.
fn search_with_liveness(kind: &str, set: impl FnOnce(&mut Bounds)) {
    let report = search(|bounds| {
        small(bounds);
        bounds.liveness = true;
        set(bounds);
    });
    let taken = report.actions.iter().find(|(name, _)| *name == kind);
    assert!(taken.is_some_and(|(_, count)| *count > 0), "no {kind}");
}

#[test]
fn a_calm_group_commits_from_every_state() {
    search_with_liveness("crashes with a restart", |bounds| {
        bounds.depth = sampled(7, 10);
        bounds.timeouts = 2;
        bounds.crashes = 1;
        bounds.slow_disks = true;
    });
}

#[test]
fn a_calm_group_commits_after_snapshots_and_transfers() {
    search_with_liveness("transfers", |bounds| {
        bounds.start = Start::Elected;
        bounds.depth = sampled(5, 8);
        bounds.snapshots = true;
        bounds.transfers = 1;
    });
}

#[test]
fn a_node_on_a_new_disk_breaks_nothing_and_gets_its_vote_back() {
    search_with_liveness("new disks", |bounds| {
        bounds.start = Start::Elected;
        bounds.depth = sampled(5, 8);
        bounds.heartbeats = 1;
        bounds.new_disks = 2;
    });
}

#[test]
fn an_old_copy_of_a_disk_breaks_nothing_and_is_repaired() {
    search_with_liveness("old copies of disks", |bounds| {
        bounds.start = Start::Elected;
        bounds.depth = sampled(5, 8);
        bounds.heartbeats = 1;
        bounds.old_copies = 1;
    });
}

#[test]
fn an_old_copy_with_a_stale_tail_is_repaired() {
    search_with_liveness("old copies of disks", |bounds| {
        bounds.start = Start::TwoRivals;
        bounds.depth = sampled(11, 13);
        bounds.proposals = 0;
        bounds.old_copies = 1;
    });
}

#[test]
fn removing_and_adding_a_voter_in_one_change_ends_no_group() {
    for nodes in [2, 3] {
        search_with_liveness("changes of membership", |bounds| {
            bounds.start = Start::Elected;
            bounds.nodes = nodes;
            bounds.depth = sampled(4, 7);
            bounds.proposals = 0;
            bounds.readditions = 2;
            bounds.new_disks = 1;
        });
    }
}

#[test]
fn a_group_is_bootstrapped_once_although_a_disk_is_lost() {
    search_with_liveness("new disks", |bounds| {
        bounds.start = Start::Bootstrap;
        bounds.depth = sampled(8, 10);
        bounds.timeouts = 4;
        bounds.proposals = 0;
        bounds.new_disks = 1;
    });
}

#[test]
fn any_contact_at_any_moment_breaks_nothing() {
    let report = search(|bounds| {
        small(bounds);
        bounds.start = Start::Elected;
        bounds.depth = sampled(5, 8);
        bounds.timeouts = 2;
        bounds.heartbeats = 1;
        bounds.contacts = 2;
    });
    assert!(report.elections_most >= 2 && report.committed_most >= 3);
}

#[test]
fn a_group_commits_once_its_contacts_are_true_again() {
    search_with_liveness("changes of a contact", |bounds| {
        bounds.start = Start::Elected;
        bounds.depth = sampled(3, 5);
        bounds.snapshots = true;
        bounds.transfers = 1;
        bounds.changes = 1;
        bounds.contacts = 2;
    });
}

#[test]
fn members_that_land_in_any_order_break_nothing_and_commit_again() {
    let report = search(|bounds| {
        figure_of_two_rivals(bounds);
        bounds.start = Start::RivalJump;
        bounds.depth = sampled(10, 13);
        bounds.timeouts = 2;
        bounds.liveness = true;
    });
    assert!(report.committed_most > 1 << 32);
}

/// A search with one read and nothing else, unless `set` adds it. Returns whether a read was confirmed without a round.
fn search_with_reads(start: Start, set: impl FnOnce(&mut Bounds)) -> bool {
    let report = search(|bounds| {
        small(bounds);
        bounds.start = start;
        bounds.timeouts = 0;
        bounds.proposals = 0;
        bounds.reads = 1;
        set(bounds);
    });
    assert!(start != Start::Deposed || (report.elections_most >= 2 && report.committed_most >= 3));

    let is_short = |(name, count): &(&str, u64)| name.ends_with("without a round") && *count > 0;
    report.actions.iter().any(is_short)
}

#[test]
fn no_read_is_stale_after_writes_and_restarts() {
    assert!(search_with_reads(Start::Elected, |bounds| {
        bounds.depth = sampled(7, 9);
        bounds.proposals = 1;
        bounds.crashes = 1;
        bounds.reads = 2;
    }));
}

#[test]
fn no_read_is_stale_during_elections() {
    assert!(search_with_reads(Start::Deposed, |bounds| {
        bounds.depth = sampled(5, 8);
        bounds.timeouts = 2;
        bounds.heartbeats = 1;
        bounds.crashes = 1;
    }));
}

#[test]
fn no_read_is_stale_during_a_transfer() {
    assert!(search_with_reads(Start::Elected, |bounds| {
        bounds.depth = sampled(9, 13);
        bounds.proposals = 1;
        bounds.transfers = 1;
    }));
}

#[test]
fn no_read_is_stale_during_changes_of_membership() {
    assert!(search_with_reads(Start::Deposed, |bounds| {
        bounds.nodes = 4;
        bounds.depth = sampled(4, 6);
        bounds.changes = 2;
    }));
}

#[test]
fn no_read_is_stale_in_a_joint_membership() {
    search_with_reads(Start::Deposed, |bounds| {
        bounds.nodes = 5;
        bounds.depth = sampled(4, 6);
        bounds.joint_changes = 1;
    });
}

#[test]
fn no_read_is_stale_on_a_new_disk() {
    assert!(search_with_reads(Start::Deposed, |bounds| {
        bounds.depth = sampled(5, 8);
        bounds.heartbeats = 1;
        bounds.new_disks = 1;
    }));
}

#[test]
fn no_read_is_stale_at_a_learner() {
    assert!(search_with_reads(Start::Deposed, |bounds| {
        bounds.nodes = 4;
        bounds.learners = 1;
        bounds.depth = sampled(5, 8);
    }));
}

#[test]
fn no_read_among_five_voters_does_without_a_round() {
    assert!(!search_with_reads(Start::Deposed, |bounds| {
        bounds.nodes = 5;
        bounds.depth = sampled(5, 8);
    }));
}
