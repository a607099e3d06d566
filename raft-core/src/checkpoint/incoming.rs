//! Receives a checkpoint without transferring the files that this node already has. They are
//! collected in the directory `incoming`.
//!
//! There, a file is named by its hash and size. So whatever arrived in an earlier attempt can be
//! reused for any later checkpoint that has the same file, even from a different leader or after a
//! restart. Every file is verified against its hash.
//!
//! The sender sees the checkpoint as one *stream*: a head (such as the session table), the
//! manifest, and then the bytes of each file.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;

use super::directory::StateDirectory;
use super::files::{
    Digester, at, joined, link_or_copy, names, remove_file, remove_needless, sync_file,
};
use super::manifest::{Listed, Manifest, invalid};
use super::reader::Hold;
use crate::id::LogIndex;
use crate::snapshot::ContentDigest;
use crate::store::support::paced_file::PacedFile;

/// The name of the file that records the log index of the snapshot that was received last.
const INDEX: &str = "index";

/// The transfer of one checkpoint. Once a later transfer has begun, every call on this one fails.
pub(super) struct Incoming {
    home: StateDirectory,
    /// This transfer's serial number, to detect that a later one has begun.
    number: u64,
    manifest: Manifest,
    /// The number of complete files.
    done: usize,
    /// The digest of the stream up to the end of the complete files.
    before: ContentDigest,
    /// The file that is being received. `None` after the last one.
    next: Option<Arriving>,
}

/// One file that is being received.
struct Arriving {
    listed: Listed,
    path: PathBuf,
    /// The digest of the bytes of this file that are on the disk already.
    held: Digester,
    /// The stream's position within this file. It is behind `held` while the sender repeats bytes
    /// that are on the disk already.
    passed: u64,
    /// Opened only when the first new byte arrives, so that a hard link to a file of the database
    /// is never opened for writing.
    file: Option<PacedFile>,
}

impl Incoming {
    /// Begins with the first file. `head` are the bytes before the manifest.
    pub(super) fn begin(
        home: &StateDirectory,
        index: LogIndex,
        head: &[u8],
        manifest: Manifest,
    ) -> io::Result<Self> {
        let mut latest = home.receiver();
        *latest += 1;

        let directory = home.incoming();
        fs::create_dir_all(&directory).map_err(at(&directory))?;

        let wanted: BTreeSet<String> = manifest.files.iter().map(name_of).collect();
        for name in names(&directory)? {
            if !wanted.contains(&name) {
                remove_file(&directory.join(name))?;
            }
        }
        fs::write(directory.join(INDEX), index.get().to_string()).map_err(at(&directory))?;

        let mut incoming = Self {
            home: home.clone(),
            number: *latest,
            before: manifest.digest_before_files(head),
            manifest,
            done: 0,
            next: None,
        };
        incoming.enter()?;
        incoming.settle()?;
        Ok(incoming)
    }

    /// Takes the next bytes of the stream, and returns how many. Bytes that are here already are
    /// ignored.
    pub(super) fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.in_turn(|incoming| {
            let Some(next) = &mut incoming.next else {
                return Err(invalid("it has more bytes than its files"));
            };
            let count = next.take(bytes).map_err(at(&next.path))?;
            incoming.settle().map(|()| count)
        })
    }

    /// Skips the bytes of the current file that are on the disk already. Returns the digest of the
    /// stream up to the new position, or `None` if there is nothing to skip.
    pub(super) fn skip(&mut self) -> io::Result<Option<ContentDigest>> {
        self.in_turn(|incoming| {
            let next = incoming.next.as_mut();
            let Some(next) = next.filter(|next| next.passed < next.held.content.size) else {
                return Ok(None);
            };
            next.passed = next.held.content.size;
            let through = joined(incoming.before, next.held.content);
            incoming.settle().map(|()| Some(through))
        })
    }

    /// Makes a durable checkpoint of the files.
    pub(super) fn finish(mut self) -> io::Result<Hold> {
        self.in_turn(|incoming| {
            if let Some(Arriving { listed, .. }) = &incoming.next {
                return Err(invalid(format!("it ends within file {:?}", listed.name)));
            }
            let checkpoint = incoming.home.begin_checkpoint()?;
            let (from, to) = (incoming.home.incoming(), checkpoint.files());
            fs::create_dir(&to).map_err(at(&to))?;
            for file in &incoming.manifest.files {
                link_or_copy(&from.join(name_of(file)), &to.join(&file.name))?;
            }
            let hold = checkpoint.seal(&incoming.manifest)?;
            remove_needless(&from);
            Ok(hold)
        })
    }

    pub(super) fn discard(self) {
        if *self.home.receiver() == self.number {
            remove_needless(&self.home.incoming());
        }
    }

    /// Removes the partly received files if their snapshot is obsolete, because the node has
    /// applied the log through `applied`.
    pub(super) fn remove_if_overtaken(home: &StateDirectory, applied: LogIndex) {
        let (mut latest, directory) = (home.receiver(), home.incoming());
        let index = fs::read_to_string(directory.join(INDEX)).ok();
        if index.and_then(|index| index.parse().ok()) <= Some(applied.get()) {
            *latest += 1;
            remove_needless(&directory);
        }
    }

    /// Runs `work` with the directory `incoming` locked. Fails if a later transfer has begun.
    fn in_turn<T>(&mut self, work: impl FnOnce(&mut Self) -> io::Result<T>) -> io::Result<T> {
        let home = self.home.clone();
        let latest = home.receiver();
        match *latest == self.number {
            true => work(self),
            false => Err(io::Error::other("a newer snapshot has replaced this one")),
        }
    }

    /// If the current file is complete, verifies it and moves on to the next file that is not
    /// empty.
    fn settle(&mut self) -> io::Result<()> {
        while let Some(next) = &self.next
            && next.passed == next.listed.digest.content.size
        {
            if next.held.digest() != next.listed.digest {
                remove_file(&next.path)?;
                let name = &next.listed.name;
                return Err(invalid(format!("file {name:?} has a wrong checksum")));
            }
            if next.file.is_some() {
                sync_file(&next.path)?;
            }
            self.before = joined(self.before, next.held.content);
            self.done += 1;
            self.enter()?;
        }
        Ok(())
    }

    /// Makes the first incomplete file of the manifest the current one.
    fn enter(&mut self) -> io::Result<()> {
        let listed = self.manifest.files.get(self.done);
        let next = listed.map(|listed| Arriving::find(&self.home, listed));
        self.next = next.transpose()?;
        Ok(())
    }
}

impl Arriving {
    /// Looks for the file among those of earlier attempts, and in the database.
    fn find(home: &StateDirectory, listed: &Listed) -> io::Result<Self> {
        let (path, size) = (
            home.incoming().join(name_of(listed)),
            listed.digest.content.size,
        );
        let is_whole = |held: &Digester| held.digest() == listed.digest;
        let mut held = Digester::of_file(&path).ok();

        if !held.as_ref().is_some_and(is_whole) && home.is_immutable(&listed.name) {
            // Link the file before hashing it, because the database may remove it at any time.
            let (own, link) = (
                home.current().join(&listed.name),
                path.with_extension("own"),
            );
            let is_linked = fs::metadata(&own).is_ok_and(|own| own.len() == size)
                && link_or_copy(&own, &link).is_ok();
            let linked = is_linked.then(|| Digester::of_file(&link).ok()).flatten();
            if let Some(linked) = linked.filter(is_whole) {
                fs::rename(&link, &path).map_err(at(&path))?;
                held = Some(linked);
            }
            remove_file(&link)?;
        }

        // Keep a partial file: its hash can be checked only once it is complete.
        let held = match held.filter(|held| held.content.size < size || is_whole(held)) {
            Some(held) => held,
            None => {
                remove_file(&path)?;
                File::create_new(&path).map_err(at(&path))?;
                Digester::default()
            }
        };

        Ok(Self {
            listed: listed.clone(),
            path,
            held,
            passed: 0,
            file: None,
        })
    }

    fn take(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let held = self.held.content.size;
        let is_new = self.passed == held;
        let end = match is_new {
            true => self.listed.digest.content.size,
            false => held,
        };
        let most = usize::try_from(end - self.passed).unwrap_or(usize::MAX);
        let bytes = bytes.get(..most).unwrap_or(bytes);
        if is_new {
            let mut file = match self.file.take() {
                Some(file) => file,
                None => PacedFile::new(File::options().append(true).open(&self.path)?),
            };
            file.write_all(bytes)?;
            self.held.add(bytes);
            self.file = Some(file);
        }
        self.passed += bytes.len() as u64;
        Ok(bytes.len())
    }
}

/// The name of a file in `incoming`. It includes the size, so that a link to a file of the database
/// is never mistaken for the beginning of a longer file.
fn name_of(file: &Listed) -> String {
    format!("{:032x}-{}", file.digest.hash, file.digest.content.size)
}
