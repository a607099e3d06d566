//! Commands that arrive late, or in an unlucky order.

use raft_core::id::FoundingId;

use crate::api::directory::HostState;
use crate::cluster::state::records::Position;
use crate::cluster::state::{
    Command, DirectoryData, GroupChange, GroupEntry, HostChange, HostEntry, Phase,
};
use crate::group_name::ids_of;

const REMOVE: HostChange = HostChange::Remove {
    moves_pinned: false,
};

impl DirectoryData {
    /// The hosts 1 to 3 have registered, and none has reported.
    pub(super) fn in_census() -> Self {
        let mut state = Self::default();
        state.begin_census(0);
        for id in 1..=3 {
            state.tell_host(id, HostChange::Register(HostEntry::unknown().profile));
        }
        state
    }

    pub(super) fn ready() -> Self {
        let mut state = Self::in_census();
        state.hear(&[1, 2, 3]);
        state
    }

    pub(super) fn hear(&mut self, hosts: &[u64]) {
        for id in hosts {
            self.tell_host(*id, HostChange::Reported { epoch: 0 });
        }
        self.end_census();
    }

    fn tell_host(&mut self, id: u64, change: HostChange) {
        self.apply(&Command::Host(id, change)).unwrap();
    }

    /// Changes the first attempt to create `acme`, and returns its phase.
    pub(super) fn tell(&mut self, change: GroupChange) -> Phase {
        self.apply(&Command::Group(first_id(), change)).unwrap();
        self.groups[&first_id()].phase
    }
}

pub(super) fn first_id() -> u64 {
    *ids_of("acme").start()
}

fn creation(voters: &[u64]) -> GroupEntry {
    let mut entry = GroupEntry::new(first_id(), "acme", Phase::Creating);
    entry.members.voters = voters.to_vec();
    entry
}

pub(super) fn led(voters: &[u64], index: u64) -> GroupChange {
    let mut entry = creation(voters);
    entry.phase = Phase::Live;
    entry.bootstrap = Some(FoundingId::new(5));
    entry.members.as_of.index = index;
    GroupChange::Led(entry)
}

#[test]
fn the_first_reservation_of_a_name_wins() {
    let mut state = DirectoryData::ready();
    state.tell(GroupChange::Reserve(creation(&[1])));
    for id in [first_id(), first_id() + 1] {
        let second = Command::Group(id, GroupChange::Reserve(creation(&[2])));
        state.apply(&second).unwrap_err();
    }
}

#[test]
fn a_creation_is_either_confirmed_or_abandoned() {
    let mut confirmed = DirectoryData::ready();
    confirmed.tell(GroupChange::Reserve(creation(&[1, 2])));
    let mut abandoned = confirmed.clone();
    confirmed.tell(led(&[1, 2], 1));
    assert_eq!(confirmed.tell(GroupChange::Abandon), Phase::Live);
    abandoned.tell(GroupChange::Abandon);
    assert_eq!(abandoned.tell(led(&[1, 2], 1)), Phase::Abandoned);
}

#[test]
fn a_creation_that_may_have_succeeded_on_lost_hosts_is_never_abandoned() {
    let mut state = DirectoryData::in_census();
    state.tell(GroupChange::Seen(creation(&[3])));
    assert_eq!(state.tell(GroupChange::Abandon), Phase::Creating);
    state.hear(&[1, 2]);
    state.tell_host(3, REMOVE);
    state.tell_host(3, HostChange::Lost);
    state.end_census();
    assert_eq!(state.tell(GroupChange::Abandon), Phase::Forgotten);
    assert_eq!(state.tell(led(&[3], 1)), Phase::Live);
}

#[test]
fn an_empty_replica_begins_no_creation_after_the_census() {
    let seen = Command::Group(first_id(), GroupChange::Seen(creation(&[3])));
    assert!(!DirectoryData::ready().is_changed_by(&seen));
}

#[test]
fn a_record_ignores_older_news_and_that_of_a_different_group() {
    let mut state = DirectoryData::ready();
    state.tell(led(&[1, 2], 9));
    let before = state.clone();
    state.tell(led(&[1], 8));
    for (bootstrap, index) in [(5, 8), (6, 10)] {
        state.tell(GroupChange::Destroyed {
            bootstrap: Some(FoundingId::new(bootstrap)),
            at: Position { epoch: 0, index },
        });
    }
    assert_eq!(state, before);
}

#[test]
fn a_host_retires_only_when_no_group_has_it() {
    let mut state = DirectoryData::ready();
    state.tell_host(3, REMOVE);
    for (index, voter, expected) in [(1, 3, HostState::Leaving), (2, 1, HostState::Retired)] {
        state.tell(led(&[voter], index));
        state.tell_host(3, HostChange::Retire);
        assert_eq!(state.hosts[&3].state, expected);
    }
}

#[test]
fn a_census_keeps_the_latest_decision_about_a_host_in_any_order() {
    let mut former = DirectoryData::ready();
    former.tell_host(3, REMOVE);
    former.tell_host(3, HostChange::Retire);
    let retired = former.hosts[&3].clone();
    let take_back = HostChange::Add {
        address: None,
        url: None,
        zone: None,
        weight: Some(7),
    };
    former.tell_host(3, take_back);
    let taken_back = &former.hosts[&3];
    for copies in [[&retired, taken_back], [taken_back, &retired]] {
        let mut state = DirectoryData::in_census();
        for copy in copies {
            state.tell_host(3, HostChange::Expect(Box::new(copy.clone())));
        }
        state.hear(&[1, 2]);
        assert_eq!(state.awaited(), [3]);
        assert_eq!(state.hosts[&3].profile.weight, 7);
    }
}
