//! The bodies of the fuzz targets in `tests/fuzz/`, their seeds, and the replay of their inputs.

mod catalog;
mod entry;
mod harness;
mod heartbeat;
pub(crate) mod host;
mod inputs;
mod sessions;
mod snapshot;
mod wire;

use std::fs;
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use raft_core::checkpoint::StateDirectory;
use raft_core::codec;
use raft_core::entry::{Entry, Payload, Proposal};
use raft_core::host::GroupInfo;
use raft_core::id::{ChainLink, ClusterId, LogId, LogIndex, Term};
use raft_core::internal::sim::{Call, Once, Request, Sequence, encode_mark};
use raft_core::membership::Membership;
use raft_core::memory::MemoryHostStores;
use raft_core::node::BackupMeta;
use raft_core::sessions::{SessionId, SessionLimits, Sessions};
use raft_core::state_machine::{Committed, SnapshotView, StateMachine};
use raft_core::store::{FileSnapshotStore, HostStore, SnapshotStore};
use raft_core::time::ClusterTime;

use inputs::{Seeds, replay};

#[test]
fn the_inputs_of_connections_find_no_fault() {
    let seeds = vec![
        golden("connection", include_str!("../../golden/connection.hex")),
        golden("messages", include_str!("../../golden/messages.hex")),
        golden("hosts", include_str!("../../golden/hosts.hex")),
    ];
    replay("wire", wire::run, &seeds);
}

#[test]
fn the_inputs_of_entry_records_find_no_fault() {
    let member = serde_json::json!({ "address": "a:1", "priority": 7, "incarnation": 9 });
    let joint = serde_json::json!({
        "voters": [1], "outgoing": [2], "members": { "1": member, "2": member },
        "goal": { "voters": [1], "members": { "1": member } }, "founding": 11,
    });
    let joint: Membership = serde_json::from_value(joint).unwrap();
    let proposal = Proposal::new(Payload::membership(joint).unwrap());
    let (term, time) = (Term::new(1), ClusterTime::from_micros(1));
    let mut record = Vec::new();
    Entry::new(ChainLink::ORIGIN, term, time, proposal).encode_into(&mut record);
    let seeds = vec![
        golden("entries", include_str!("../../golden/entries.hex")),
        golden("restoration", include_str!("../../golden/restorations.hex")),
        ("joint-membership".to_owned(), record),
    ];
    replay("entry", entry::run, &seeds);
}

#[test]
fn the_inputs_of_snapshots_and_backups_find_no_fault() {
    use snapshot::{BACKUP, CHECKPOINT, DATA, FILE, PARTIAL};

    let (directory, meta) = (tempfile::tempdir().unwrap(), snapshot::meta());
    let store = FileSnapshotStore::open(directory.path()).unwrap();
    let mut sink = store.create(&meta.header).unwrap();
    sink.write_all(DATA).unwrap();
    sink.finish().unwrap();
    let name = snapshot::file_name(meta.id(), "snap");
    let file = fs::read(directory.path().join(name)).unwrap();
    let backup = BackupMeta {
        cluster: Some(ClusterId::from_name("seed")),
        snapshot: meta,
    };
    let line = serde_json::to_vec(&backup).unwrap();
    let [first, second] = [4, 9].map(|size| encode_mark(snapshot::digest(&DATA[..size])));
    let home = StateDirectory::open(directory.path().join("state"), |_| true).unwrap();
    let create = |to: &Path| fs::create_dir(to).and_then(|()| fs::write(to.join("a"), [1, 1]));
    let mut checkpoint = vec![CHECKPOINT];
    let view = SnapshotView::from(home.checkpoint(create).unwrap());
    view.write(&mut checkpoint).unwrap();
    let seeds = [
        ("checkpoint", checkpoint),
        ("file", [&[FILE][..], &file].concat()),
        ("backup", [&[BACKUP][..], &line, b"\n", DATA].concat()),
        ("partial", [&[PARTIAL, 12][..], &first, &second].concat()),
    ];
    let seeds: Seeds = seeds.map(|(name, seed)| (name.to_owned(), seed)).into();
    replay("snapshot", snapshot::run, &seeds);
}

#[test]
fn the_inputs_of_sessions_find_no_fault() {
    let mut machine = Sessions::new(sessions::Echo::default());
    for (index, request) in (1..).zip(requests()).take(5) {
        let committed = Committed {
            id: LogId::new(Term::new(1), LogIndex::new(index)),
            time: ClusterTime::from_micros(index),
            command: request.encode(),
        };
        machine.apply(&[committed]).unwrap();
    }
    let table = sessions::snapshot_of(&mut machine);
    let mut seed = u16::try_from(table.len()).unwrap().to_le_bytes().to_vec();
    seed.extend(table);
    for request in requests() {
        let bytes = request.encode();
        seed.extend([10, u8::try_from(bytes.len()).unwrap()]);
        seed.extend(bytes);
    }
    let seeds = vec![("table-and-requests".to_owned(), seed)];
    replay("sessions", sessions::run, &seeds);
}

#[test]
fn the_inputs_of_catalog_records_find_no_fault() {
    let record = |is_destroyed: bool| {
        let stores = MemoryHostStores::new();
        let mut host = host::start(stores.open()).unwrap();
        let members = Membership::of_voters([(1, "a"), (2, "b")]).unwrap();
        host.create(GroupInfo::new(catalog::GROUP, "orders"), members)
            .unwrap();
        host::pass(&mut host, Duration::ZERO);
        if is_destroyed {
            host.destroy(catalog::GROUP).unwrap();
            host::pass(&mut host, Duration::from_secs(60));
        }
        drop(host);
        let (_, record) = stores.open().catalog().unwrap().remove(0);
        record[..record.len() - 4].to_vec()
    };
    let seeds = vec![
        ("replica".to_owned(), record(false)),
        ("tombstone".to_owned(), record(true)),
    ];
    replay("catalog", catalog::run, &seeds);
}

#[test]
fn the_inputs_of_heartbeats_find_no_fault() {
    let members = Membership::of_voters([(1, "a"), (2, "b")]).unwrap();
    let since = LogId::new(Term::new(1), LogIndex::FIRST);
    let origin = codec::encode("origin", &("orders", 0_u64, since, Some(members))).unwrap();
    let removal = (None::<u64>, 0_u64, since);
    // Each notice is its group, the number of its kind, and its fields.
    let notices = [
        (
            "follows",
            codec::encode("notice", &(1_u64, 8_u32, Term::new(2), 0_u32)),
        ),
        ("unknown", codec::encode("notice", &(1_u64, 2_u32))),
        ("create", codec::encode("notice", &(3_u64, 3_u32, origin))),
        (
            "removed",
            codec::encode(
                "notice",
                &(2_u64, 12_u32, removal, since.index, None::<ChainLink>),
            ),
        ),
    ];
    let seeds = notices.map(|(name, notice)| {
        let notice = notice.unwrap();
        (
            name.to_owned(),
            [heartbeat(1, &notice), heartbeat(2, &notice)].concat(),
        )
    });
    replay("heartbeat", heartbeat::run, &seeds.into());
}

/// The input for a heartbeat with one notice, after one in each earlier round.
fn heartbeat(round: u64, notice: &[u8]) -> Vec<u8> {
    let boot_generation_round = [5, 0, round];
    let acknowledged_first_count = [0, round - 1, 1];
    let head = (boot_generation_round, Some(0_u64), acknowledged_first_count);
    let flags_and_revision = [1, 1, 0, 1];
    let bytes = [
        &codec::encode("heartbeat", &head).unwrap(),
        notice,
        &flags_and_revision,
    ]
    .concat();
    let length = u16::try_from(bytes.len()).unwrap().to_le_bytes();
    [&[1][..], &length, &bytes].concat()
}

/// One request of each kind.
fn requests() -> Vec<Request> {
    let limits = SessionLimits {
        lifetime: Duration::from_micros(200),
        sessions_max: 8,
        window_max: 4,
        response_bytes_max: 4,
    };
    let session = SessionId::new(LogIndex::FIRST);
    let execute = |sequence, command: &'static str| Request::Execute {
        call: Call {
            session,
            sequence: Sequence(sequence),
            acknowledged_below: Sequence(1),
        },
        command: Bytes::from(command),
    };
    let once = Once {
        token: 7,
        until: ClusterTime::from_micros(150),
        sessions_max: 8,
        response_bytes_max: 4,
    };
    let command = Bytes::from("once");

    vec![
        Request::Open(limits),
        Request::Open(limits),
        execute(1, "kept"),
        execute(2, "too large"),
        Request::Once { once, command },
        execute(3, "new"),
        Request::KeepAlive(session),
        Request::Close(session),
        Request::Plain(Bytes::from("plain")),
    ]
}

/// All bytes of a file in `tests/golden`, which the encoders have written.
fn golden(name: &str, text: &str) -> (String, Vec<u8>) {
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    let digits: String = lines.flat_map(str::split_whitespace).collect();
    let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
    let bytes = (0..digits.len()).step_by(2).map(byte);
    (name.to_owned(), bytes.collect())
}
