//! Replays the shim's trace of system calls onto a simulated [`Medium`], to compute which files and
//! names a power failure at any moment would leave.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::script::ChildProgress;
use super::trace::Record;
use crate::store::medium::{Crash, Files, Medium, MediumFile, SECTOR_BYTES};

/// A file system modelled on a [`Medium`]. Each file and folder is one file of the medium, named by
/// its number. A folder's file logs the changes to its names, one in each sector, and is synced
/// when the folder is. So a power failure can lose names just as it loses bytes.
#[derive(Default)]
pub(super) struct Disk {
    medium: Medium,
    /// The files and folders by inode number. The operating system reuses these numbers.
    inodes: BTreeMap<u64, Node>,
    /// The names at the beginning.
    base: Names,
    /// The names that the running system sees.
    current: Names,
    events: Vec<Event>,
    synced: BTreeSet<Node>,
    last: Node,
    timeline: Vec<(usize, ChildProgress)>,
    /// The first and the last physical sector of each write that is not synced yet.
    in_flight: BTreeMap<Node, BTreeSet<usize>>,
    /// The sectors that each sync has written: the number of operations before it, the file, and the sector.
    written: Vec<(usize, Node, usize)>,
}

/// The size of a physical sector, of which a torn write may leave nothing.
const PHYSICAL_SECTOR_BYTES: usize = 4096;

/// The number of a file or folder.
type Node = u64;
/// The contents of each folder.
type Names = BTreeMap<Node, BTreeMap<String, Node>>;

/// The folder that is watched.
const ROOT: Node = 0;

/// A change in one folder. It happens completely or not at all.
struct Event {
    changes: Vec<(String, Option<Node>)>,
}

impl Event {
    fn apply(&self, names: &mut BTreeMap<String, Node>) {
        for (name, node) in &self.changes {
            match node {
                Some(node) => drop(names.insert(name.clone(), *node)),
                None => drop(names.remove(name)),
            }
        }
    }
}

impl Disk {
    /// A disk that contains everything in `directory`, durably.
    pub(super) fn holding(directory: &Path) -> Self {
        let mut disk = Self::default();
        let mut files = Files::new();
        disk.find(ROOT, directory, &mut files);
        disk.medium = Medium::holding(files);
        disk.base.clone_from(&disk.current);
        disk.timeline.push((0, ChildProgress::default()));
        disk
    }

    fn find(&mut self, folder: Node, path: &Path, files: &mut Files) {
        let inode = fs::metadata(path).expect("the folder is there").ino();
        self.inodes.insert(inode, folder);
        self.current.insert(folder, BTreeMap::new());
        files.insert(folder.to_string(), Vec::new());
        for item in fs::read_dir(path).expect("the folder is read") {
            let item = item.expect("the folder is read");
            let node = self.next_node();
            let name = item.file_name().to_string_lossy().into_owned();
            self.current.entry(folder).or_default().insert(name, node);
            if item.path().is_dir() {
                self.find(node, &item.path(), files);
                continue;
            }
            let inode = item.metadata().expect("the file is there").ino();
            self.inodes.insert(inode, node);
            files.insert(
                node.to_string(),
                fs::read(item.path()).expect("the file is read"),
            );
        }
    }

    fn next_node(&mut self) -> Node {
        self.last += 1;
        self.last
    }

    /// Records the child's reported progress at the current point of the trace.
    pub(super) fn at_this_moment(&mut self, told: ChildProgress) {
        self.timeline.push((self.medium.operations(), told));
    }

    /// Applies one record of the trace.
    pub(super) fn take(&mut self, record: &Record) {
        let known = self.inodes.get(&record.inode).copied();
        match (record.kind, known) {
            (b'C' | b'M', _) => self.create(record),
            (b'R', _) => self.rename(record),
            (b'U', _) => self.remove(record),
            (b'N', Some(node)) => self.find_renamed(node, record),
            (b'W', Some(node)) => {
                let written = self.file(node).write_at(record.number, &record.bytes);
                written.expect("the medium has power");
                let first = usize::try_from(record.number).expect("the medium holds it");
                let ends = [first, first + record.bytes.len().saturating_sub(1)];
                let sectors = self.in_flight.entry(node).or_default();
                sectors.extend(ends.map(|at| at / PHYSICAL_SECTOR_BYTES));
            }
            (b'L', Some(node)) if self.file(node).len() != record.number => {
                let done = self.file(node).set_len(record.number);
                done.expect("the medium has power");
            }
            (b'S', Some(node)) => {
                self.synced.insert(node);
                let sectors = self.in_flight.remove(&node).unwrap_or_default();
                let at = |sector| (self.medium.operations(), node, sector);
                self.written.extend(sectors.into_iter().map(at));
                self.file(node).sync().expect("the medium has power");
            }
            // The kernel discards the unwritten bytes of a file whose fsync failed. Names are in
            // the file system's journal: either a later fsync of the folder writes them, or nothing
            // is ever written again.
            (b'X', Some(node)) if !self.current.contains_key(&node) => {
                self.medium.fail_next_sync();
                let failed = self.file(node).sync();
                failed.expect_err("the medium does as it was told");
            }
            // Either the length does not change, or the file was created by a call that the shim does not
            // see. If such a file matters, it is synced, and `assert_complete` notices that its content is
            // missing.
            (b'L' | b'W' | b'S' | b'X' | b'N', _) => {}
            (kind, _) => unreachable!("the shim writes no records of kind {kind}"),
        }
    }

    fn file(&self, node: Node) -> MediumFile {
        self.medium.file(&node.to_string())
    }

    fn create(&mut self, record: &Record) {
        let node = self.next_node();
        self.inodes.insert(record.inode, node);
        self.medium.file(&node.to_string());
        if record.kind == b'M' {
            self.base.insert(node, BTreeMap::new());
            self.current.insert(node, BTreeMap::new());
        }
        let path = text(record);
        let (folder, name) = self.split(&path);
        self.happen(folder, vec![(name, Some(node))]);
    }

    fn rename(&mut self, record: &Record) {
        let paths = text(record);
        let (from, to) = paths.split_once('\n').expect("two paths");
        let ((folder, from), (folder_to, to)) = (self.split(from), self.split(to));
        let Some(node) = self.look_up(folder, &from) else {
            return;
        };
        if folder == folder_to {
            self.happen(folder, vec![(from, None), (to, Some(node))]);
        } else {
            // Each half is durable once its own folder is synced.
            self.happen(folder_to, vec![(to, Some(node))]);
            self.happen(folder, vec![(from, None)]);
        }
    }

    /// `node` is in a folder that is about to be synced. If it has a new name, it was renamed without the C library, as the crate
    /// `tempfile` does.
    fn find_renamed(&mut self, node: Node, record: &Record) {
        let name = text(record);
        let Some(&folder) = self.inodes.get(&record.number) else {
            return;
        };
        let mut names = self.current.get(&folder).into_iter().flatten();
        let Some((old, _)) = names.find(|(_, named)| **named == node) else {
            return;
        };

        if *old != name {
            self.happen(folder, vec![(old.clone(), None), (name, Some(node))]);
        }
    }

    fn remove(&mut self, record: &Record) {
        let path = text(record);
        let (folder, name) = self.split(&path);
        if self.look_up(folder, &name).is_some() {
            self.happen(folder, vec![(name, None)]);
        }
    }

    fn happen(&mut self, folder: Node, changes: Vec<(String, Option<Node>)>) {
        let event = Event { changes };
        event.apply(self.current.entry(folder).or_default());
        self.events.push(event);
        let mut sector = (self.events.len() as u64).to_le_bytes().to_vec();
        sector.resize(SECTOR_BYTES, 0);
        let log = self.file(folder);
        let written = log.write_at(log.len(), &sector);
        written.expect("the medium has power");
    }

    /// Splits a path into its folder and the name in that folder.
    fn split(&self, path: &str) -> (Node, String) {
        let mut names = path.split('/');
        let last = names.next_back().expect("a path has a name");
        let folder = names.try_fold(ROOT, |folder, name| self.look_up(folder, name));
        let folder =
            folder.unwrap_or_else(|| unreachable!("the directory of {path} was never created"));
        (folder, last.to_owned())
    }

    fn look_up(&self, folder: Node, name: &str) -> Option<Node> {
        self.current.get(&folder)?.get(name).copied()
    }

    /// Panics if a synced file has content that the shim did not see. This happens if the store writes
    /// through mapped memory or a kernel ring, which the shim cannot watch. `suffices` may accept the files that the shim
    /// has seen, because a mapped file can hold mere locks.
    pub(super) fn assert_complete(&self, directory: &Path, suffices: &dyn Fn(&Files) -> bool) {
        let (files, mut seen) = (self.medium.files(), 0);
        let mut folders = vec![(ROOT, directory.to_path_buf())];

        while let Some((folder, path)) = folders.pop() {
            for item in fs::read_dir(&path).expect("the folder is read") {
                let path = item.expect("the folder is read").path();
                let name = path.file_name().unwrap_or_default().to_string_lossy();
                let node = self.look_up(folder, &name);
                match node {
                    Some(node) if path.is_dir() => folders.push((node, path)),
                    Some(node) if self.synced.contains(&node) => {
                        let found = fs::read(&path).expect("the file is read");
                        let same = files.get(&node.to_string()) == Some(&found);
                        assert!(
                            same || suffices(&files),
                            "{} was written without the shim seeing it: test the store with a setting that writes its data by system calls, and not through mapped memory",
                            path.display()
                        );
                        seen += 1;
                    }
                    Some(_) | None => {}
                }
            }
        }

        assert!(
            seen > 0,
            "no file below {} was ever synced",
            directory.display()
        );
    }

    /// The result of each possible loss of power (see [`Medium::crashes`]), about `most` of them.
    pub(super) fn crashes(&self, most: usize) -> impl Iterator<Item = Crash> {
        let all = self.medium.crashes(1).count();
        self.medium.crashes(1).step_by(all.div_ceil(most).max(1))
    }

    /// The losses of power that leave only the synced bytes, one for each sync.
    pub(super) fn bare_crashes(&self) -> impl Iterator<Item = Crash> {
        self.medium.crashes(1).first_of_each_moment()
    }

    /// Losses of power that destroy one of the physical sectors that a sync is writing, about `most` of them. No other
    /// unsynced bytes have reached the disk.
    pub(super) fn torn_sectors(&self, most: usize) -> Vec<Crash> {
        let step = self.written.len().div_ceil(most.max(1)).max(1);
        let mut crashes = self.bare_crashes().peekable();
        let tear = |(operations, node, sector): &(usize, Node, usize)| {
            while crashes
                .next_if(|crash| crash.operations < *operations)
                .is_some()
            {}
            let mut crash = crashes.peek().expect("each sync has its crashes").clone();
            let bytes = crash.files.entry(node.to_string()).or_default();
            if let Some(bytes) = bytes.chunks_mut(PHYSICAL_SECTOR_BYTES).nth(*sector) {
                bytes.fill(0xa5);
            }
            crash.reached = format!("with the torn sector {sector} of file {node}");
            crash
        };
        self.written.iter().step_by(step).map(tear).collect()
    }

    /// Writes the files that a loss of power has left into `directory`.
    pub(super) fn lay_out(&self, left: &Files, directory: &Path) {
        self.lay_out_folder(ROOT, left, directory);
    }

    fn lay_out_folder(&self, folder: Node, left: &Files, path: &Path) {
        let mut names = self.base.get(&folder).cloned().unwrap_or_default();
        let log = left.get(&folder.to_string()).map_or(&[][..], Vec::as_slice);
        for sector in log.chunks(SECTOR_BYTES) {
            if let Some(event) = self.event(sector) {
                event.apply(&mut names);
            }
        }
        for (name, node) in names {
            let path = path.join(name);
            if self.current.contains_key(&node) {
                fs::create_dir(&path).expect("the folder is created");
                self.lay_out_folder(node, left, &path);
                continue;
            }
            let content = left.get(&node.to_string()).map_or(&[][..], Vec::as_slice);
            fs::write(&path, content).expect("the file is written");
        }
    }

    /// The change in a sector of a folder's file. `None` if the sector has not reached the medium.
    fn event(&self, sector: &[u8]) -> Option<&Event> {
        let number = u64::from_le_bytes(*sector.first_chunk::<8>()?);
        let at = usize::try_from(number).ok()?.checked_sub(1)?;
        self.events.get(at)
    }

    /// The files that were certainly durable when the child ended.
    pub(super) fn synced_files(&self) -> Files {
        self.medium.synced_files()
    }

    /// The child's last report at the latest moment at which this crash could have happened.
    pub(super) fn progress_at(&self, crash: &Crash) -> ChildProgress {
        let mut before = self.timeline.iter().rev();
        let found = before.find(|(operations, _)| *operations <= crash.operations);
        found.expect("it begins before every crash").1
    }
}

fn text(record: &Record) -> String {
    String::from_utf8_lossy(&record.bytes).into_owned()
}
