//! `format-1.txt` has a snapshot and then every kind of command, one a line in hexadecimal. Never change it.

use raft_core::id::FoundingId;

use crate::api::directory::HostState;
use crate::cluster::state::records::Position;
use crate::cluster::state::{
    Command, DirectoryData, GroupChange, GroupEntry, HostChange, HostEntry, Members, Note, Phase,
    Profile,
};
use crate::group_name::ids_of;

const AT: Position = Position {
    epoch: 3,
    index: 70_000,
};
const BOOTSTRAP: Option<FoundingId> = Some(FoundingId::new(u64::MAX));

fn fixture() -> Vec<Vec<u8>> {
    let byte = |digits| u8::from_str_radix(digits, 16).unwrap();
    let lines = include_str!("format-1.txt").lines();
    lines
        .map(|line| line.split(' ').map(byte).collect())
        .collect()
}

fn profile(weight: u32) -> Profile {
    Profile {
        address: "host:1".to_owned(),
        url: Some("http://host:2".to_owned()),
        zone: "süd".to_owned(),
        weight,
    }
}

fn host(state: HostState) -> HostEntry {
    HostEntry {
        profile: profile(300),
        stated: Some(profile(100)),
        state,
        moves_pinned: state == HostState::Leaving,
        decisions: 9,
        has_reported: state == HostState::Active,
        is_awaited: state == HostState::Joining,
    }
}

fn group(phase: Phase) -> GroupEntry {
    GroupEntry {
        label: "acme".to_owned(),
        is_named: phase == Phase::Creating,
        has_given_id: phase == Phase::Forgotten,
        is_tentative: phase == Phase::Live,
        phase,
        replicas: Some(5),
        bootstrap: BOOTSTRAP,
        members: Members {
            voters: vec![1, 2],
            learners: vec![3],
            as_of: AT,
        },
        notes: [
            (1, Note::Missing),
            (2, Note::DestroyedAlone),
            (3, Note::Rival),
        ]
        .into(),
    }
}

fn state() -> DirectoryData {
    let states = [
        HostState::Joining,
        HostState::Active,
        HostState::Leaving,
        HostState::Retired,
    ];
    let phases = [
        Phase::Creating,
        Phase::Live,
        Phase::Abandoned,
        Phase::Forgotten,
        Phase::Destroyed,
    ];
    DirectoryData {
        census_epoch: Some(8),
        is_complete: true,
        hosts: (1..).zip(states.map(host)).collect(),
        groups: (1 << 52..).zip(phases.map(group)).collect(),
        ..DirectoryData::default()
    }
}

fn commands() -> Vec<Command> {
    let of_hosts = [
        HostChange::Expect(Box::new(host(HostState::Active))),
        HostChange::Register(profile(100)),
        HostChange::Reported { epoch: 8 },
        HostChange::Add {
            address: Some("address".to_owned()),
            url: Some("url".to_owned()),
            zone: None,
            weight: Some(7),
        },
        HostChange::Remove { moves_pinned: true },
        HostChange::Retire,
        HostChange::Lost,
    ];

    let of_groups = [
        GroupChange::Reserve(group(Phase::Creating)),
        GroupChange::Abandon,
        GroupChange::Reassign(vec![4, 5]),
        GroupChange::Led(group(Phase::Live)),
        GroupChange::Seen(group(Phase::Forgotten)),
        GroupChange::Note {
            host: 2,
            note: Some(Note::Rival),
        },
        GroupChange::Destroyed {
            bootstrap: BOOTSTRAP,
            at: AT,
        },
        GroupChange::Forget {
            label: "acme".to_owned(),
        },
        GroupChange::SetReplicas(Some(3)),
    ];

    let mut commands = vec![Command::BeginCensus { epoch: 8 }, Command::EndCensus];
    commands.extend(of_hosts.map(|it| Command::Host(6, it)));
    commands.extend(of_groups.map(|it| Command::Group(7, it)));
    commands
}

#[test]
fn format_1_is_written() {
    let mut written = vec![state().encode().unwrap()];
    written.extend(commands().iter().map(|it| it.encode().unwrap().to_vec()));
    assert_eq!(written, fixture());
}

#[test]
fn format_1_is_read() {
    let mut stored = fixture();
    let snapshot = stored.remove(0);
    assert_eq!(
        DirectoryData::decode(&mut snapshot.as_slice()).unwrap(),
        state()
    );
    let read = stored.iter().map(|it| Command::decode(it).unwrap());
    assert_eq!(Vec::from_iter(read), commands());
}

#[test]
fn a_truncated_snapshot_is_told_from_a_later_format() {
    let mut snapshot = fixture().remove(0);
    let error = |mut bytes: &[u8]| DirectoryData::decode(&mut bytes).unwrap_err().to_string();
    for length in 0..snapshot.len() {
        assert!(!error(&snapshot[..length]).contains("upgrade"));
    }
    snapshot[0] = 3;
    assert!(error(&snapshot).contains("upgrade this host"));
}

#[test]
fn the_ids_of_names_never_change() {
    let first_ids = ["acme", "süd"].map(|name| *ids_of(name).start());
    assert_eq!(first_ids, [6_072_600_840_830_976, 7_189_136_851_795_968]);
}
