use std::fmt;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raft_core::id::{ClusterId, LogIndex};
use raft_core::membership::Membership;
use raft_core::units::HumanDuration;
use tempfile::{TempDir, tempdir};

use super::author::Lineage;
use super::*;
use crate::backup::destination::{Directory, INCOMPLETE, Pending};
use crate::backup::file::tests::{STATE, header};
use crate::backup::stream::Pieces;

const EVERY: u64 = 100;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    /// The state cannot be read to its end.
    Source,
    NoSpace,
    /// The destination stores a wrong last byte.
    Flip,
    Delete,
    List,
    /// The backup of this time cannot be read.
    Archived(u64),
    /// The backup of this time cannot be deleted.
    Locked(u64),
}

/// A directory that can fail.
struct Faulty(Directory, Arc<Mutex<Option<Fault>>>);

/// A node with a schedule.
struct Writer {
    archive: Archive,
    membership: Membership,
    fault: Arc<Mutex<Option<Fault>>>,
}

impl Faulty {
    fn unless<'a, T: 'a>(&self, fault: Fault, work: Pending<'a, T>) -> Pending<'a, T> {
        match *self.1.lock() == Some(fault) {
            true => Box::pin(async { Err(io::Error::other("injected")) }),
            false => work,
        }
    }
}

impl Destination for Faulty {
    #[cfg(feature = "client")]
    fn folders<'a>(&'a self, _: &'a str) -> Pending<'a, Vec<String>> {
        unreachable!("a schedule lists no folders")
    }

    fn list<'a>(&'a self, prefix: &'a str) -> Pending<'a, Vec<String>> {
        self.unless(Fault::List, self.0.list(prefix))
    }

    fn write<'a>(&'a self, name: &'a str, file: BackupStream, reserve: u64) -> Pending<'a, ()> {
        Box::pin(async move {
            self.0.write(name, file, reserve).await?;
            if *self.1.lock() == Some(Fault::Flip) {
                flip_last_byte(&self.0.0.join(name));
            }
            Ok(())
        })
    }

    fn read<'a>(&'a self, name: &'a str) -> Pending<'a, Pieces> {
        self.unless(Fault::Archived(time_of(name)), self.0.read(name))
    }

    fn delete<'a>(&'a self, name: &'a str) -> Pending<'a, ()> {
        let delete = self.unless(Fault::Delete, self.0.delete(name));
        self.unless(Fault::Locked(time_of(name)), delete)
    }
}

impl fmt::Display for Faulty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

struct Broken;

impl Read for Broken {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::Error::other("injected"))
    }
}

fn author(node: u64) -> Author {
    Author {
        cluster: header().backup.cluster.unwrap(),
        cluster_name: Some("orders".into()),
        group: 0,
        node,
        epoch: 0,
        lineage: Lineage::of(&header().backup.snapshot.header.membership),
    }
}

impl Writer {
    fn new(place: &TempDir, keep: usize, author: Author) -> Self {
        let fault = Arc::default();
        let directory = Faulty(Directory(place.path().into()), Arc::clone(&fault));
        let config = BackupConfig {
            every: HumanDuration(Duration::from_secs(EVERY)),
            keep,
            ..BackupConfig::default()
        };
        Self {
            archive: Archive::new(Box::new(directory), &config, author),
            membership: Membership::clone(&header().backup.snapshot.header.membership),
            fault,
        }
    }

    /// Node 1 of a cluster with the usual name, which keeps one backup.
    fn of_group(place: &TempDir, bootstrap_id: Option<u64>, incarnation: u64) -> Self {
        let mut writer = Self::new(place, 1, author(1));
        let mut membership = serde_json::to_value(&writer.membership).unwrap();
        membership["founding"] = bootstrap_id.into();
        membership["members"]["2"]["incarnation"] = incarnation.into();
        writer.membership = serde_json::from_value(membership).unwrap();
        writer.archive.author.lineage = Lineage::of(&writer.membership);
        writer
    }

    /// Whether it has written a backup, which ends at `index`.
    async fn try_round(&mut self, now: u64, index: u64, fault: Option<Fault>) -> io::Result<bool> {
        *self.fault.lock() = fault;
        let mut header = header();
        header.backup.cluster = Some(self.archive.author.cluster);
        header.backup.snapshot.header.last.id.index = LogIndex::new(index);
        header.backup.snapshot.header.membership = self.membership.clone().into();
        let source = StateToSave {
            hosted: None,
            header,
            state: match fault {
                Some(Fault::Source) => Box::new(STATE.chain(Broken)),
                _ => Box::new(STATE),
            },
            reserve: u64::from(fault == Some(Fault::NoSpace)) << 62,
        };
        let written = self.archive.back_up(now, async { Ok(source) }).await?;
        self.archive.prune().await?;
        Ok(written.is_some())
    }

    async fn round(&mut self, now: u64) -> bool {
        self.try_round(now, 500, None).await.unwrap()
    }
}

fn time_of(file: &str) -> u64 {
    Name::parse(file, "orders_g0").map_or(0, |name| name.time)
}

fn flip_last_byte(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(path, bytes).unwrap();
}

fn files(place: &TempDir) -> Vec<String> {
    let entries = fs::read_dir(place).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<String> = names.collect();
    names.sort();
    names
}

/// The times in the names of the backups.
fn times(place: &TempDir) -> Vec<u64> {
    let files = files(place);
    let names = files.iter().filter_map(|it| Name::parse(it, "orders_g0"));
    names.map(|name| name.time).collect()
}

fn name(time: u64, node: u64) -> String {
    let (epoch, index) = (0, 500);
    let name = Name {
        time,
        epoch,
        index,
        node,
    };
    name.with("orders_g0")
}

#[tokio::test]
async fn each_interval_gets_one_backup_whichever_node_leads_or_restarts() {
    let place = tempdir().unwrap();
    for (now, node) in (130..600).step_by(35).zip([1, 2, 2, 3].into_iter().cycle()) {
        let mut restarted = Writer::new(&place, 9, author(node));
        restarted.round(now).await;
        assert_eq!(restarted.archive.newest(), times(&place).pop());
    }
    assert_eq!(times(&place), [130, 200, 305, 410, 515]);
    // The intervals of an outage are not made up for.
    let mut writer = Writer::new(&place, 9, author(1));
    assert!(writer.round(1_050).await && !writer.round(1_099).await);
}

#[tokio::test]
async fn the_newest_backups_are_retained_and_only_their_owner_reads_them() {
    let place = tempdir().unwrap();
    let mut writer = Writer::new(&place, 3, author(1));
    for now in [100, 200, 300, 400, 500] {
        assert!(writer.round(now).await);
    }
    assert_eq!(files(&place), [300, 400, 500].map(|time| name(time, 1)));
    #[cfg(unix)]
    {
        let metadata = place.path().join(name(500, 1)).metadata().unwrap();
        assert_eq!(std::os::unix::fs::MetadataExt::mode(&metadata) & 0o077, 0);
    }
}

#[tokio::test]
async fn a_failed_backup_leaves_the_last_good_one_and_nothing_else() {
    let place = tempdir().unwrap();
    let mut writer = Writer::new(&place, 1, author(1));
    writer.round(100).await;
    for (fault, words) in [
        (Fault::Source, "cannot write"),
        (Fault::Flip, "cannot verify"),
        #[cfg(target_os = "linux")]
        (Fault::NoSpace, "free some space"),
    ] {
        let error = writer.try_round(200, 500, Some(fault)).await.unwrap_err();
        assert!(error.to_string().contains(words), "{error}");
        writer.archive.prune().await.unwrap();
        assert_eq!(files(&place), [name(100, 1)], "{fault:?}");
        assert_eq!(writer.archive.newest(), Some(100));
    }
    assert!(writer.round(201).await);
    assert_eq!(times(&place), [201]);
}

#[tokio::test]
async fn a_failed_deletion_is_repeated_without_a_second_backup() {
    let place = tempdir().unwrap();
    let mut writer = Writer::new(&place, 1, author(1));
    writer.round(100).await;
    let failed = writer.try_round(200, 500, Some(Fault::Delete)).await;
    assert!(failed.unwrap_err().to_string().contains("cannot delete"));
    assert!(!writer.round(210).await);
    assert_eq!(times(&place), [200]);
}

#[tokio::test]
async fn a_new_leader_verifies_the_backup_that_it_finds_before_it_relies_on_it() {
    let place = tempdir().unwrap();
    let mut former = Writer::new(&place, 2, author(1));
    former.round(100).await;
    former.round(200).await;
    flip_last_byte(&place.path().join(name(200, 1)));
    assert!(Writer::new(&place, 2, author(2)).round(210).await);
    assert_eq!(times(&place), [100, 210]);
}

#[tokio::test]
async fn nothing_is_deleted_once_the_verified_backup_is_gone() {
    let place = tempdir().unwrap();
    let mut writer = Writer::new(&place, 1, author(1));
    writer.round(100).await;
    let failed = writer.try_round(200, 500, Some(Fault::Delete)).await;
    failed.unwrap_err();
    fs::remove_file(place.path().join(name(200, 1))).unwrap();
    writer.try_round(210, 500, None).await.unwrap_err();
    assert_eq!(times(&place), [100]);
    assert!(writer.round(220).await);
}

#[tokio::test]
async fn files_that_the_schedule_did_not_write_are_neither_deleted_nor_counted() {
    let place = tempdir().unwrap();
    let path = |name: &str| place.path().join(name);
    let mut writer = Writer::new(&place, 1, author(1));
    writer.round(100).await;
    let manual = [&header().to_line(None).unwrap(), STATE].concat();
    fs::write(path(&name(110, 1)), manual).unwrap();
    fs::write(path(&name(120, 1)), "notes").unwrap();
    fs::write(path(&format!("notes{INCOMPLETE}")), "notes").unwrap();
    fs::create_dir(path(&name(130, 1))).unwrap();
    for copy in [&name(140, 1), &name(300, 2), "keep.backup"] {
        fs::copy(path(&name(100, 1)), path(copy)).unwrap();
    }
    let (mut namesake, mut sibling) = (author(1), author(1));
    (namesake.cluster, sibling.group) = (ClusterId::from_name("different"), 1);
    for stranger in [namesake, sibling] {
        assert!(Writer::new(&place, 1, stranger).round(150).await);
    }
    let mut expected = files(&place);
    assert_eq!(expected.remove(2), name(100, 1));
    assert!(writer.round(310).await);
    expected.push(name(310, 1));
    expected.sort();
    assert_eq!(files(&place), expected);

    fs::write(path(&name(400, 1)), "notes").unwrap();
    writer.try_round(400, 500, None).await.unwrap_err();
    assert_eq!(fs::read(path(&name(400, 1))).unwrap(), b"notes");
}

#[tokio::test]
async fn leftovers_of_crashes_are_deleted_unless_their_writer_may_be_at_work() {
    let place = tempdir().unwrap();
    let incomplete = |time, node| format!("{}{INCOMPLETE}", name(time, node));
    for (time, node) in [(150, 2), (201, 1), (202, 2)] {
        fs::write(place.path().join(incomplete(time, node)), "half").unwrap();
    }
    assert!(Writer::new(&place, 1, author(1)).round(210).await);
    assert_eq!(files(&place), [incomplete(202, 2), name(210, 1)]);
}

#[tokio::test]
async fn a_backup_with_a_higher_index_stays_until_the_log_has_passed_it() {
    let place = tempdir().unwrap();
    Writer::new(&place, 1, author(1)).round(100).await;
    let mut behind = Writer::new(&place, 1, author(1));
    for now in [200, 300] {
        assert!(behind.try_round(now, 3, None).await.unwrap());
    }
    assert_eq!(times(&place), [100, 300]);
    // A restore continues above the backup's index.
    behind.try_round(400, 504, None).await.unwrap();
    assert_eq!(times(&place), [400]);
}

#[tokio::test]
async fn a_group_that_was_given_up_neither_replaces_nor_deletes_the_backups_of_the_recovered_one() {
    let place = tempdir().unwrap();
    let mut abandoned = Writer::new(&place, 1, author(1));
    let mut recovered = Writer::new(
        &place,
        2,
        Author {
            epoch: 7,
            ..author(3)
        },
    );
    abandoned.round(100).await;
    assert!(recovered.round(110).await);
    abandoned.round(200).await;
    assert_eq!(times(&place), [110, 200]);
}

#[tokio::test]
async fn a_recovered_copy_deletes_no_backups_of_the_original() {
    let place = tempdir().unwrap();
    Writer::new(&place, 1, author(1)).round(100).await;

    let recovered = Author {
        epoch: 7,
        ..author(1)
    };
    let mut copy = Writer::new(&place, 1, recovered);
    for now in [200, 300] {
        assert!(copy.round(now).await);
    }
    assert_eq!(times(&place), [100, 300]);
}

#[tokio::test]
async fn a_backup_from_a_wrong_clock_does_not_stop_the_schedule_or_count_for_retention() {
    let place = tempdir().unwrap();
    Writer::new(&place, 2, author(1)).round(1_000_000).await;
    let mut writer = Writer::new(&place, 2, author(2));
    for now in [100, 200, 300] {
        assert!(writer.round(now).await);
    }
    assert_eq!(times(&place), [200, 300, 1_000_000]);
    assert_eq!(writer.archive.newest(), Some(300));
}

#[tokio::test]
async fn a_cluster_name_cannot_lead_out_of_the_directory() {
    let place = tempdir().unwrap();
    let mut author = author(1);
    author.cluster_name = Some("../orders".into());
    let id = author.cluster.to_string();
    Writer::new(&place, 1, author).round(100).await;
    assert!(files(&place)[0].starts_with(&id));
}

#[tokio::test]
async fn a_backup_counts_and_is_deleted_only_with_proof_that_it_is_of_this_group() {
    // Each pair is a bootstrap id and an incarnation. All groups of the first log format have the id 1.
    for (first, second, is_same_group) in [
        ((Some(7), 5), (Some(7), 6), true),
        ((Some(7), 5), (Some(8), 5), false),
        ((None, 5), (Some(8), 6), false),
        ((Some(1), 5), (Some(1), 5), true),
        ((Some(1), 5), (Some(1), 6), false),
    ] {
        let place = tempdir().unwrap();
        Writer::of_group(&place, first.0, first.1).round(100).await;
        let mut writer = Writer::of_group(&place, second.0, second.1);
        assert_eq!(writer.round(110).await, !is_same_group);
        writer.try_round(200, 900, None).await.unwrap();
        let expected: &[u64] = if is_same_group { &[200] } else { &[100, 200] };
        assert_eq!(times(&place), expected, "{first:?} {second:?}");
    }
}

#[tokio::test]
async fn the_file_of_a_namesake_is_neither_overwritten_nor_deleted_while_it_is_incomplete() {
    let place = tempdir().unwrap();
    Writer::of_group(&place, Some(7), 5).round(100).await;
    let mut writer = Writer::of_group(&place, Some(8), 6);
    let error = writer
        .try_round(100, 500, Some(Fault::List))
        .await
        .unwrap_err();
    assert!(error.to_string().contains("cannot write"), "{error}");
    let incomplete = format!("{}{INCOMPLETE}", name(100, 1));
    fs::rename(
        place.path().join(name(100, 1)),
        place.path().join(&incomplete),
    )
    .unwrap();
    writer.round(200).await;
    assert_eq!(files(&place), [incomplete, name(200, 1)]);
}

#[tokio::test]
async fn an_error_with_old_files_stops_neither_the_backup_nor_the_other_deletions() {
    for (fault, left, failure) in [
        (Fault::Archived(300), vec![300, 400], None),
        (Fault::Locked(200), vec![200, 400], Some(name(200, 1))),
        // The first failure is reported, so the oldest backup was the first to go.
        (Fault::Delete, vec![100, 200, 300, 400], Some(name(100, 1))),
        (
            Fault::List,
            vec![100, 200, 300, 400],
            Some("cannot list".into()),
        ),
    ] {
        let place = tempdir().unwrap();
        for now in [100, 200, 300] {
            Writer::new(&place, 9, author(1)).round(now).await;
        }
        let mut writer = Writer::new(&place, 1, author(1));
        let outcome = writer.try_round(400, 500, Some(fault)).await;
        match failure {
            Some(words) => assert!(outcome.unwrap_err().to_string().contains(&words)),
            None => assert!(outcome.unwrap()),
        }
        assert_eq!(times(&place), left, "{fault:?}");
        assert_eq!(writer.archive.newest(), Some(400));
    }
}

#[tokio::test]
async fn a_backup_that_cannot_be_read_back_is_written_once_and_replaces_nothing() {
    let place = tempdir().unwrap();
    Writer::new(&place, 1, author(2)).round(100).await;
    let mut writer = Writer::new(&place, 1, author(1));
    for now in [200, 205] {
        let error = writer
            .try_round(now, 500, Some(Fault::Archived(200)))
            .await
            .unwrap_err();
        assert!(error.to_string().contains("cannot read"), "{error}");
        writer.archive.prune().await.unwrap();
        assert_eq!(times(&place), [100, 200]);
        assert_eq!(writer.archive.newest(), Some(100));
    }
    assert!(writer.round(210).await);
    assert_eq!(times(&place), [200]);
}
