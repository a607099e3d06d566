//! Restores that overlap, are cancelled, or outlast their directory.

use raft_core::id::FoundingId;

use super::rules::{first_id, led};
use crate::api::restore::Subject;
use crate::cluster::state::{
    Command, DirectoryData, GroupChange, Lineage, ReservationChange, RestoreChange, RestoreEntry,
};

const RESERVE: ReservationChange = ReservationChange::Reserve { backup_time: 7 };

impl DirectoryData {
    fn begin(&mut self, key: &str, date: u64) -> Result<u64, String> {
        let entry = RestoreEntry {
            key: key.to_owned(),
            command: key.to_owned(),
            is_whole: key.starts_with("whole"),
            is_sealed: false,
            done: 0,
            active_at: date,
        };
        self.apply(&Command::Restore(RestoreChange::Begin(entry)))?;

        let mut restores = self.restores.restores.iter();
        Ok(*restores.find(|(_, it)| it.key == key).unwrap().0)
    }

    /// Begins and seals a restore of `acme`.
    fn reserve_acme(&mut self, key: &str) -> u64 {
        let restore = self.begin(key, 0).unwrap();
        self.change(restore, RESERVE).unwrap();
        self.apply(&Command::Restore(RestoreChange::Seal(restore)))
            .unwrap();
        restore
    }

    fn change(&mut self, restore: u64, change: ReservationChange) -> Result<(), String> {
        let subject = Subject::Name("acme".to_owned());
        self.apply(&Command::Restore(RestoreChange::Group {
            restore,
            subject,
            change,
        }))
    }

    fn serves_acme(&self) -> bool {
        self.named("acme").is_some()
    }
}

/// A restore that has created `acme`, and is loading its backup.
fn loading() -> (DirectoryData, u64) {
    let mut state = DirectoryData::ready();
    let restore = state.reserve_acme("whole");
    state.tell(led(&[1], 1));
    state
        .change(restore, ReservationChange::Load { upload: 1 })
        .unwrap();
    (state, restore)
}

fn finish(upload: u64) -> ReservationChange {
    let group = Lineage {
        id: first_id(),
        bootstrap: Some(FoundingId::new(5)),
    };
    ReservationChange::Finish {
        upload,
        group,
        index: 9,
        date: 0,
    }
}

#[test]
fn only_the_latest_upload_ends_a_reservation() {
    let (mut state, restore) = loading();
    let second = ReservationChange::Load { upload: 2 };
    state.change(restore, second).unwrap();
    state.change(restore, second).unwrap_err();

    state.change(restore, finish(1)).unwrap_err();
    assert!(!state.serves_acme() && state.is_group_reserved(first_id()));

    state.change(restore, finish(2)).unwrap();
    assert!(state.serves_acme() && !state.is_group_reserved(first_id()));
}

#[test]
fn a_restore_never_returns_to_a_group_that_it_has_done() {
    let (mut state, restore) = loading();
    state.change(restore, finish(1)).unwrap();

    assert_eq!(state.reserve_acme("whole"), restore);
    state
        .change(restore, ReservationChange::Load { upload: 2 })
        .unwrap_err();
    assert!(state.serves_acme());

    assert_ne!(state.begin("whole", 3_600).unwrap(), restore);
}

#[test]
fn an_empty_group_is_not_released_by_its_restore_or_by_one_that_takes_it_over() {
    let (mut state, first) = loading();
    let second = state.reserve_acme("selection");
    state.change(first, finish(1)).unwrap_err();

    for change in [ReservationChange::Release, ReservationChange::Cancel] {
        state.change(second, change).unwrap();
        assert!(!state.serves_acme());
    }

    // Its destruction may be under way.
    state.change(second, RESERVE).unwrap();
    state.change(second, finish(1)).unwrap_err();

    state.tell(GroupChange::Forget {
        label: String::new(),
    });
    state.change(second, ReservationChange::Cancel).unwrap();
    assert!(!state.is_name_reserved("acme"));
}

#[test]
fn a_former_group_serves_again_after_a_rejection_or_a_cancellation() {
    let mut state = DirectoryData::ready();
    state.tell(led(&[1], 1));

    for change in [ReservationChange::Release, ReservationChange::Cancel] {
        let restore = state.reserve_acme("whole");
        assert!(!state.serves_acme());

        state.change(restore, change).unwrap();
        assert!(state.serves_acme());
    }
}

#[test]
fn a_cancellation_keeps_a_forgotten_group_that_has_returned() {
    let mut state = DirectoryData::ready();
    state.tell(led(&[1], 1));
    state.tell(GroupChange::Forget {
        label: String::new(),
    });

    let restore = state.reserve_acme("whole");
    state.tell(led(&[1], 1));
    assert!(!state.serves_acme());

    state.change(restore, ReservationChange::Cancel).unwrap();
    assert!(state.serves_acme());
}

#[test]
fn an_unfinished_restore_neither_ends_nor_gives_way_to_a_different_whole_one() {
    let (mut state, restore) = loading();

    state
        .apply(&Command::Restore(RestoreChange::End(restore)))
        .unwrap_err();
    let rejection = state.begin("whole, mistyped", u64::MAX).unwrap_err();
    assert!(
        rejection.contains("continue it with `whole`"),
        "{rejection}"
    );
}

#[test]
fn a_census_keeps_the_reservations_of_the_latest_copy_in_any_order() {
    let (earlier, restore) = loading();
    let mut later = earlier.clone();
    later.change(restore, finish(1)).unwrap();

    for copies in [[&earlier, &later], [&later, &earlier]] {
        let mut state = DirectoryData::in_census();
        for copy in copies {
            let revision = copy.restores.revision;
            for row in copy.restores.rows() {
                state
                    .apply(&Command::Restore(RestoreChange::Inherit { revision, row }))
                    .unwrap();
            }
        }
        assert!(state.is_name_reserved("acme"));

        state.hear(&[1, 2, 3]);
        assert_eq!(state.restores, later.restores);
    }
}
