//! `format-2.txt` has a snapshot and then every kind of command that format 2 adds, one a line in hexadecimal. `REGENERATE=1`
//! writes it. Never change it.

use std::fs;

use raft_core::id::FoundingId;

use crate::api::restore::{LastRestore, Subject};
use crate::cluster::state::format::command_versions;
use crate::cluster::state::restores::{Reservation, RestoreRow};
use crate::cluster::state::{
    Command, DirectoryData, HostChange, Lineage, ReservationChange, ReservationStage,
    RestoreChange, RestoreEntry,
};

const FIXTURE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/src/cluster/state/tests/format-2.txt"
);
const GROUP: Lineage = Lineage {
    id: 7,
    bootstrap: Some(FoundingId::new(5)),
};
const LAST: LastRestore = LastRestore {
    restore: 2,
    index: 70_000,
    backup_time: 1_000,
    is_whole: true,
};

fn restore() -> RestoreEntry {
    RestoreEntry {
        key: "key".to_owned(),
        command: "command".to_owned(),
        is_whole: true,
        is_sealed: false,
        done: 4,
        active_at: 2_000,
    }
}

fn state() -> DirectoryData {
    let mut state = DirectoryData {
        is_upgraded: true,
        ..DirectoryData::default()
    };

    state.restores.insert(RestoreRow::Revision(9));
    state.restores.insert(RestoreRow::Restore(2, restore()));
    state.restores.insert(RestoreRow::Restored(GROUP, LAST));
    state
        .restores
        .insert(RestoreRow::Doubted(Subject::Name("süd".to_owned())));
    for (id, stage) in (1..).zip([
        ReservationStage::Reserved,
        ReservationStage::Released,
        ReservationStage::Cancelled,
    ]) {
        let reservation = Reservation {
            restore: 2,
            backup_time: 1_000,
            former: Some(GROUP),
            stage,
            upload: 3,
        };
        state
            .restores
            .insert(RestoreRow::Reservation(Subject::Id(id), reservation));
    }

    state
}

fn commands() -> Vec<Command> {
    let of_restores = [
        RestoreChange::Begin(restore()),
        RestoreChange::Seal(2),
        RestoreChange::End(2),
        RestoreChange::Restored(GROUP, LAST),
        RestoreChange::Inherit {
            revision: 9,
            row: RestoreRow::Revision(9),
        },
    ];
    let of_reservations = [
        ReservationChange::Reserve { backup_time: 1_000 },
        ReservationChange::Load { upload: 3 },
        ReservationChange::Finish {
            upload: 3,
            group: GROUP,
            index: 70_000,
            date: 2_000,
        },
        ReservationChange::Release,
        ReservationChange::Cancel,
    ]
    .map(|change| RestoreChange::Group {
        restore: 2,
        subject: Subject::Id(7),
        change,
    });

    let mut commands = vec![Command::Upgrade];
    commands.extend(of_restores.map(Command::Restore));
    commands.extend(of_reservations.map(Command::Restore));
    commands.push(Command::Hosts(vec![(3, HostChange::Lost)]));
    commands
}

fn line_of(bytes: &[u8]) -> String {
    Vec::from_iter(bytes.iter().map(|it| format!("{it:02x}"))).join(" ") + "\n"
}

#[test]
fn format_2_is_written_and_read() {
    let snapshot = state().encode().unwrap();
    assert_eq!(
        DirectoryData::decode(&mut snapshot.as_slice()).unwrap(),
        state()
    );

    let mut written = line_of(&snapshot);
    for command in commands() {
        let bytes = command.encode().unwrap();
        assert_eq!(Command::decode(&bytes).unwrap(), command);
        written += &line_of(&bytes);
    }

    if std::env::var_os("REGENERATE").is_some() {
        fs::write(FIXTURE, &written).unwrap();
    }
    assert_eq!(written, fs::read_to_string(FIXTURE).unwrap());
}

#[test]
fn a_snapshot_that_lacks_its_last_records_is_rejected() {
    let snapshot = state().encode().unwrap();
    for length in 0..snapshot.len() {
        DirectoryData::decode(&mut &snapshot[..length]).unwrap_err();
    }
}

#[test]
fn only_the_new_commands_wait_for_every_member_to_be_upgraded() {
    let version = |command: &Command| command_versions().of(&command.encode().unwrap());

    assert_eq!(version(&Command::EndCensus), Some(0));
    for command in commands() {
        assert_eq!(version(&command), Some(1));
    }
}
