use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tempfile::TempDir;

use super::files::{Digester, names};
use super::incoming::Incoming;
use super::manifest::{Listed, Manifest};
use super::store::NodeSnapshots;
use super::stub::{Spooled, Stub};
use super::{Checkpoint, NewState, StateDirectory};
use crate::id::{ChainLink, LogId, LogIndex, NodeId, Term};
use crate::machine_error::StateMachineError;
use crate::membership::Membership;
use crate::memory::MemoryStores;
use crate::memory::fixtures::hex;
use crate::restoration::Unfinished;
use crate::snapshot::{ContentDigest, SnapshotHeader, SnapshotMeta};
use crate::store::{SnapshotRead, SnapshotSink, SnapshotStore, StoreError};
use crate::time::ClusterTime;
use crate::transport::{Inbox, OutboundSnapshot, SnapshotReceiver};

const HEAD: &[u8] = b"the session table, which may contain raftckpt";
const CHUNK_BYTES: u32 = 100;

/// A node's snapshots, and a database that consists of files.
struct Member {
    home: StateDirectory,
    snapshots: Arc<NodeSnapshots>,
    store: Arc<dyn SnapshotStore>,
    root: TempDir,
}

/// The ends of a transport that skip the files that the receiver has.
#[derive(Clone, Copy, PartialEq)]
enum Skips {
    Both,
    /// The sender does not react to the receiver's progress.
    Receiver,
    Neither,
}

fn open(path: &Path) -> io::Result<StateDirectory> {
    StateDirectory::open(path, |name| name.starts_with("fixed"))
}

fn header(index: u64) -> SnapshotHeader {
    let id = LogId::new(Term::new(1), LogIndex::new(index));
    SnapshotHeader {
        last: ChainLink { id, checksum: 7 },
        time: ClusterTime::ZERO,
        membership: Arc::new(Membership::of_voters([(1, "a")]).unwrap()),
        membership_at: id,
        command_version: 0,
    }
}

impl Member {
    /// Each file has a name, a byte that it repeats, and a size.
    fn with(files: &[(&str, u8, usize)]) -> Self {
        let member = Self::on(
            TempDir::new().unwrap(),
            MemoryStores::new().open().snapshots,
        );
        for (name, byte, size) in files {
            fs::write(member.home.current().join(name), vec![*byte; *size]).unwrap();
        }
        member
    }

    fn on(root: TempDir, store: Arc<dyn SnapshotStore>) -> Self {
        let home = open(root.path()).unwrap();
        let snapshots = Arc::new(NodeSnapshots::new(Arc::clone(&store), Some(home.clone())));
        Self {
            home,
            snapshots,
            store,
            root,
        }
    }

    fn restart(self) -> Self {
        drop((self.home, self.snapshots));
        Self::on(self.root, self.store)
    }

    fn state(&self) -> BTreeMap<String, Vec<u8>> {
        let current = self.home.current();
        let read = |name: String| (name.clone(), fs::read(current.join(name)).unwrap());
        names(&current).unwrap().into_iter().map(read).collect()
    }

    fn checkpoint(&self) -> Checkpoint {
        let current = self.home.current();
        let link = |to: &Path| {
            fs::create_dir(to)?;
            let mut names = names(&current)?.into_iter();
            names.try_for_each(|name| fs::hard_link(current.join(&name), to.join(name)))
        };
        self.home.checkpoint(link).unwrap()
    }

    fn take(&self, index: u64) -> SnapshotMeta {
        let stored = self
            .snapshots
            .store_checkpoint(&header(index), HEAD, self.checkpoint());
        stored.unwrap()
    }

    fn stream(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.checkpoint().write(&mut bytes).unwrap();
        bytes
    }

    /// Sends a snapshot, unless the connection breaks after `bytes_max` bytes. Returns the number
    /// of bytes sent.
    fn send(&self, id: LogId, to: &Self, skips: Skips, bytes_max: usize) -> io::Result<usize> {
        let (meta, data) = self.snapshots.open(id).unwrap();
        let (inbox, _node) = Inbox::new(1, Arc::clone(&to.snapshots) as _);
        let term = Term::new(1);
        let offered = inbox.receive_snapshot(NodeId::new(1), term, meta.clone());
        let Ok(SnapshotReceiver::Wanted(mut incoming)) = offered else {
            panic!("{offered:?}");
        };
        let outbound = OutboundSnapshot { term, meta, data };
        let (mut parts, mut sent) = (outbound.parts(incoming.kept(), CHUNK_BYTES)?, 0);
        while let Some(part) = parts.next() {
            let part = part?;
            sent += part.data.len();
            if sent > bytes_max {
                return Err(ErrorKind::ConnectionReset.into());
            }
            incoming.take(part.offset, &part.data)?;
            if skips != Skips::Neither {
                incoming.skip_held()?;
            }
            if skips == Skips::Both {
                parts.skip_to(incoming.kept().size)?;
            }
        }
        incoming.complete().map(|_| sent)
    }

    /// Restores a snapshot, and returns the number of its bytes that were not read.
    fn restore(&self, id: LogId) -> u64 {
        let (_, mut data) = self.snapshots.open(id).unwrap();
        data.read_exact(&mut [0; HEAD.len()]).unwrap();
        self.home.restore(&mut data).unwrap().commit().unwrap();
        io::copy(&mut data, &mut io::sink()).unwrap()
    }

    fn directories(&self, prefix: &str) -> Vec<PathBuf> {
        let names = names(self.root.path()).unwrap().into_iter();
        let names = names.filter(|name| name.starts_with(prefix));
        names.map(|name| self.root.path().join(name)).collect()
    }
}

const FILES: [(&str, u8, usize); 6] = [
    ("fixed-1", 1, 3_000),
    ("fixed-2", 2, 3_000),
    ("fixed-3", 3, 1_000),
    ("fixed-4", 3, 1_000),
    ("fixed-empty", 0, 0),
    ("log", 9, 250),
];
const ALL_BYTES: u64 = 8_250;
/// More than the head, the manifest and one chunk.
const OVERHEAD: usize = 500;

#[test]
fn a_member_receives_only_the_files_that_it_lacks() {
    let leader = Member::with(&FILES);
    let meta = leader.take(5);
    for (skips, lacks) in [
        (Skips::Both, 3_000 + 1_000 + 250),
        (Skips::Receiver, 8_250),
        (Skips::Neither, 8_250),
    ] {
        // The second file has the right name and size. The log could change, so it is not used.
        let own = [
            FILES[0],
            ("fixed-2", 7, 3_000),
            ("fixed-old", 8, 10),
            FILES[5],
        ];
        let member = Member::with(&own);
        let sent = leader.send(meta.id(), &member, skips, usize::MAX).unwrap();
        assert!((lacks..lacks + OVERHEAD).contains(&sent), "{sent}");
        assert_eq!(member.state().len(), own.len(), "nothing has changed yet");
        assert_eq!(member.snapshots.open(meta.id()).unwrap().0, meta);
        assert_eq!(member.restore(meta.id()), ALL_BYTES);
        assert_eq!(member.state(), leader.state());
        assert_eq!(member.directories("state-").len(), 1);
        assert!(member.directories("incoming").is_empty());
    }
}

#[cfg(unix)]
#[test]
fn immutable_files_are_shared_with_the_checkpoint_and_the_others_are_not() {
    use std::os::unix::fs::MetadataExt;
    let (leader, member) = (Member::with(&FILES), Member::with(&[]));
    let id = leader.take(5).id();
    assert!(leader.store.list().unwrap()[0].size < 100);
    leader.send(id, &member, Skips::Both, usize::MAX).unwrap();
    member.restore(id);
    let links = |name| {
        fs::metadata(member.home.current().join(name))
            .unwrap()
            .nlink()
    };
    assert_eq!((links("fixed-1"), links("log")), (2, 1));
}

#[test]
fn a_transfer_continues_after_a_restart_even_with_a_later_checkpoint() {
    let leader = Member::with(&FILES[..2]);
    let (first, later) = (leader.take(5).id(), leader.take(6).id());
    for arrived in [0, 100, 200, 1_000, 3_200, 6_000] {
        let member = Member::with(&[]);
        leader
            .send(first, &member, Skips::Both, arrived)
            .unwrap_err();
        let member = member.restart();
        assert!(member.store.list().unwrap().is_empty());
        let sent = leader
            .send(later, &member, Skips::Both, usize::MAX)
            .unwrap();
        assert!(arrived + sent < 6_000 + OVERHEAD, "{arrived} + {sent}");
        let member = member.restart();
        member.restore(later);
        assert_eq!(member.state(), leader.state());
    }
}

#[test]
fn bytes_that_a_power_loss_has_changed_are_received_again() {
    let (leader, member) = (Member::with(&FILES[..2]), Member::with(&[]));
    let id = leader.take(5).id();
    leader.send(id, &member, Skips::Both, 4_000).unwrap_err();
    for name in names(&member.home.incoming()).unwrap() {
        let path = member.home.incoming().join(name);
        let mut file = fs::File::options().write(true).open(path).unwrap();
        file.write_all(b"\0").unwrap();
    }
    // The whole file is found wrong at once, and the partial one at its end.
    let error = leader
        .send(id, &member, Skips::Both, usize::MAX)
        .unwrap_err();
    assert!(error.to_string().contains("wrong checksum"), "{error}");
    leader.send(id, &member, Skips::Both, usize::MAX).unwrap();
    member.restore(id);
    assert_eq!(member.state(), leader.state());
}

#[test]
fn a_corrupt_file_is_neither_sent_nor_adopted() {
    let (leader, member) = (Member::with(&FILES[..2]), Member::with(&FILES[..1]));
    let id = leader.take(5).id();
    fs::write(leader.home.current().join("fixed-2"), [5; 3_000]).unwrap();
    let error = leader
        .send(id, &member, Skips::Both, usize::MAX)
        .unwrap_err();
    assert!(error.downcast::<StoreError>().unwrap().is_damage());
    let leader = leader.restart();
    let (_, mut data) = leader.snapshots.open(id).unwrap();
    data.read_exact(&mut [0; HEAD.len()]).unwrap();
    let error = leader.home.restore(&mut data).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidData);
}

#[test]
fn a_later_transfer_ends_an_earlier_one_and_a_needless_one_is_removed() {
    let (leader, member) = (Member::with(&FILES), Member::with(&[]));
    let meta = leader.take(5);
    let mut bytes = Vec::new();
    let (_, mut data) = leader.snapshots.open(meta.id()).unwrap();
    data.read_to_end(&mut bytes).unwrap();
    let mut earlier = member.snapshots.receive(&meta).unwrap();
    earlier.write_all(&bytes[..1_000]).unwrap();
    leader
        .send(meta.id(), &member, Skips::Both, 2_000)
        .unwrap_err();
    earlier.write_all(&bytes[1_000..]).unwrap_err();
    earlier.discard();
    for (applied, stays) in [(4, true), (5, false)] {
        member.snapshots.retain(1, LogIndex::new(applied)).unwrap();
        assert_eq!(member.home.incoming().exists(), stays);
    }
}

#[test]
fn a_snapshot_that_is_no_checkpoint_is_stored_as_it_is() {
    let (leader, member) = (Member::with(&FILES), Member::with(&[]));
    // Neither a stub nor a checkpoint, although it has their magic numbers and a whole manifest.
    let bytes = [b"raftstub", &leader.stream()[..], b"more"].concat();
    let mut sink = leader.snapshots.create(&header(5)).unwrap();
    sink.write_all(&bytes).unwrap();
    let meta = sink.finish().unwrap();
    leader
        .send(meta.id(), &member, Skips::Both, usize::MAX)
        .unwrap();
    assert_eq!(member.store.list().unwrap(), [meta]);
}

#[test]
fn only_a_whole_stream_replaces_the_state_and_only_at_the_commit() {
    let source = Member::with(&[("fixed", 1, 3), ("log", 2, 2)]);
    let (bytes, member) = (source.stream(), Member::with(&FILES[..1]));
    let before = member.state();
    for at in 0..bytes.len() {
        let mut changed = bytes.clone();
        changed[at] ^= 1;
        member.home.restore(&mut &changed[..]).unwrap_err();
        member.home.restore(&mut &bytes[..at]).unwrap_err();
    }
    assert_eq!(member.directories("state-").len(), 1);
    // A crash before the commit leaves the new database on the disk.
    let new = member.home.restore(&mut &bytes[..]).unwrap();
    fs::rename(new.path(), member.root.path().join("state-1")).unwrap();
    drop(new);
    let member = member.restart();
    assert_eq!(
        (member.state(), member.directories("state-").len()),
        (before, 1)
    );
    member
        .home
        .restore(&mut &bytes[..])
        .unwrap()
        .commit()
        .unwrap();
    assert_eq!(member.restart().state(), source.state());
}

#[test]
fn a_wrong_manifest_changes_no_file_of_the_database() {
    let member = Member::with(&[("fixed", 1, 5)]);
    let before = member.state();
    let own = Digester::of_file(&member.home.current().join("fixed"));
    let listed = |name: &str, digest| Listed {
        name: name.to_owned(),
        digest,
    };
    let digest = own.unwrap().digest();
    let mut longer = digest;
    longer.content.size += 3;
    let manifest = Manifest::new(vec![listed("fixed", digest), listed("b", longer)]).unwrap();
    let mut incoming = Incoming::begin(&member.home, LogIndex::FIRST, HEAD, manifest).unwrap();
    assert!((0..13).any(|_| incoming.write(&[1]).is_err()));
    assert_eq!(member.state(), before);
}

#[test]
fn no_name_leads_out_of_the_directory() {
    let digest = Digester::default().digest();
    let manifest = |names: &[&str]| {
        let listed = names.iter().map(|name| Listed {
            name: (*name).to_owned(),
            digest,
        });
        Manifest::new(listed.collect())
    };

    for name in [
        "",
        ".",
        "..",
        "../a",
        "/a",
        "a\\b",
        "c:a",
        "a\n",
        &"a".repeat(256),
    ] {
        manifest(&[name]).unwrap_err();
    }
    manifest(&["a", "a"]).unwrap_err();

    let mut forged = manifest(&["...a"]).unwrap().encoded;
    forged[27] = b'/';
    forged.truncate(forged.len() - 4);
    forged.extend(crc32c::crc32c(&forged).to_le_bytes());
    let error = Manifest::read(&mut &forged[..]).unwrap_err();
    assert!(error.to_string().contains("\"../a\""), "{error}");
}

#[test]
fn a_checkpoint_stays_while_a_snapshot_names_it_or_somebody_uses_it() {
    let member = Member::with(&FILES);
    let (_, mut reader) = member.snapshots.open(member.take(5).id()).unwrap();
    member.take(6);
    member.take(7);
    let frozen = member.checkpoint();
    let remain = || {
        member.snapshots.retain(1, LogIndex::new(9)).unwrap();
        member.directories("checkpoint-").len()
    };
    assert_eq!(remain(), 3);
    io::copy(&mut reader, &mut io::sink()).unwrap();
    drop((reader, frozen));
    assert_eq!(remain(), 1);
    member
        .snapshots
        .store_placeholder(&header(8), HEAD, None)
        .unwrap();
    assert_eq!(remain(), 0);
}

/// A store that cannot open a snapshot at the moment.
struct Exhausted(Arc<dyn SnapshotStore>);

impl SnapshotStore for Exhausted {
    fn list(&self) -> Result<Vec<SnapshotMeta>, StoreError> {
        self.0.list()
    }

    fn create(&self, header: &SnapshotHeader) -> Result<Box<dyn SnapshotSink>, StoreError> {
        self.0.create(header)
    }

    fn open(&self, _: LogId) -> Result<(SnapshotMeta, Box<dyn SnapshotRead>), StoreError> {
        let error = io::Error::other("too many open files");
        Err(StoreError::io("snapshots", "open")(error))
    }

    fn retain(&self, keep: usize, through: LogIndex) -> Result<(), StoreError> {
        self.0.retain(keep, through)
    }
}

#[test]
fn a_stub_that_cannot_be_read_at_the_moment_keeps_its_checkpoint() {
    let member = Member::with(&FILES[..1]);
    let meta = member.take(5);
    let store = Arc::new(Exhausted(Arc::clone(&member.store)));
    let snapshots = NodeSnapshots::new(store, Some(member.home.clone()));
    snapshots.is_placeholder(&meta).unwrap_err();
    snapshots.retain(1, LogIndex::new(9)).unwrap_err();
    assert_eq!(member.directories("checkpoint-").len(), 1);
}

#[test]
fn a_directory_that_does_not_name_its_state_is_not_taken_for_a_new_one() {
    for (active, expected) in [
        (None, "corrupt"),
        (Some("raftstate1 state-2\n"), "corrupt"),
        (Some("raftstate2 state-1\n"), "has format raftstate2"),
    ] {
        let root = TempDir::new().unwrap();
        fs::create_dir(root.path().join("state-1")).unwrap();
        if let Some(text) = active {
            fs::write(root.path().join("active"), text).unwrap();
        }
        let error = open(root.path()).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
        assert!(root.path().join("state-1").exists());
    }
}

/// These bytes are stored. A change needs a new version, and a reader for this one.
#[test]
fn the_formats_are_those_of_version_one() {
    let member = Member::with(&[("a", 1, 2)]);
    let active = fs::read_to_string(member.root.path().join("active")).unwrap();
    assert_eq!(active, "raftstate1 state-0\n");
    let stub = Stub::Checkpoint(9).store(member.store.as_ref(), &header(5), b"h");
    let (mut bytes, (_, mut data)) = (Vec::new(), member.store.open(stub.unwrap().id()).unwrap());
    data.read_to_end(&mut bytes).unwrap();
    assert_eq!(
        hex(&bytes),
        "7261667473747562718ae5f001000000090000000000000068"
    );
    let stream = "72616674636b7074010000003c000000000000001e00000001610200000000000000a66ca810\
                  f36568a7d6800d07a100da6abd8ce5501943509d0101";
    assert_eq!(hex(&member.stream()), stream);
    bytes[12] = 3;
    let mut sink = member.store.create(&header(5)).unwrap();
    sink.write_all(&bytes).unwrap();
    let newer = member.snapshots.is_placeholder(&sink.finish().unwrap());
    assert!(matches!(newer, Err(StoreError::Format { .. })), "{newer:?}");
}

#[test]
fn a_placeholder_within_a_restore_has_the_format_of_version_two() {
    let member = Member::with(&[]);
    let digest = |size, checksum| ContentDigest { size, checksum };
    let spooled = Spooled {
        spool: Arc::new(9),
        restore: Unfinished {
            begin: LogId::new(Term::new(1), LogIndex::new(2)),
            expected: digest(3, 4),
            gathered: digest(5, 6),
        },
    };
    let snapshots = &member.snapshots;
    let meta = snapshots.store_placeholder(&header(5), b"h", Some(spooled.clone()));
    let (mut bytes, meta) = (Vec::new(), meta.unwrap());
    let (_, mut data) = member.store.open(meta.id()).unwrap();
    data.read_to_end(&mut bytes).unwrap();
    let stored = "7261667473747562718ae5f0020000000900000000000000\
                  01000000000000000200000000000000\
                  03000000000000000400000005000000000000000600000068";
    assert_eq!(hex(&bytes), stored);
    assert_eq!(snapshots.spooled(&meta).unwrap(), Some(spooled));
    let (mut head, (_, mut data)) = ([0], snapshots.open(meta.id()).unwrap());
    data.read_exact(&mut head).unwrap();
    assert_eq!(&head, b"h");
}

#[test]
fn a_spool_takes_parts_of_any_size_again_and_is_verified_when_it_becomes_the_state() {
    let source = Member::with(&FILES);
    let stream = [HEAD, &source.stream()].concat();
    let mut whole = ContentDigest::NOTHING;
    whole.add(&stream);
    for (part_bytes, is_intact) in [(7, true), (1_000, true), (stream.len(), true), (900, false)] {
        let member = Member::with(&[]);
        let manifest = Manifest::read(&mut &stream[HEAD.len()..]).unwrap();
        let create = |head| member.snapshots.create_spool(head, manifest.clone(), whole);
        assert!(create(b"a different head").unwrap().is_none());
        let mut spool = create(HEAD).unwrap().unwrap();
        spool.write(4_000, &[0xff; 4_000]).unwrap();
        let mut spool = member.snapshots.open_spool(*spool.hold(), whole).unwrap();
        for (number, part) in stream.chunks(part_bytes).enumerate() {
            if is_intact || number != 5 {
                spool.write((number * part_bytes) as u64, part).unwrap();
            }
        }
        let meta = member.snapshots.store_spool(&header(5), &spool, whole);
        let (_, mut data) = member.snapshots.open(meta.unwrap().id()).unwrap();
        data.read_exact(&mut [0; HEAD.len()]).unwrap();
        let restored = member.home.restore(&mut data).and_then(NewState::commit);
        assert_eq!(restored.is_ok(), is_intact, "{restored:?}");
        assert_eq!(member.state() == source.state(), is_intact);
    }
}

/// Changes a file of the database as a failing disk does, without a new time of change.
fn rot(member: &Member, name: &str) {
    let path = member.home.current().join(name);
    let mut file = fs::File::options().write(true).open(path).unwrap();
    let changed = file.metadata().unwrap().modified().unwrap();
    file.write_all(b"X").unwrap();
    file.set_modified(changed).unwrap();
}

#[test]
fn a_rotten_file_is_a_corrupt_state_after_a_restart_or_a_failed_read() {
    for restarts in [true, false] {
        let mut member = Member::with(&[("fixed-1", 1, 100)]);
        let first = member.take(5);
        rot(&member, "fixed-1");
        if restarts {
            member = member.restart();
        } else {
            let (_, mut data) = member.snapshots.open(first.id()).unwrap();
            io::copy(&mut data, &mut io::sink()).unwrap_err();
        }
        let error = StateMachineError::from(member.checkpoint().describe().unwrap_err());
        assert_eq!(error.corrupt_paths().unwrap(), [member.root.path()]);
        assert!(error.to_string().contains("fixed-1"), "{error}");
    }
}
