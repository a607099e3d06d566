//! Decides when a group's scheduled backup is due, writes and verifies it, and deletes old ones.
//!
//! Time is divided into intervals, and a backup is due while the destination has no intact one from
//! the current interval. The destination is the only record, so a new leader or a restarted node
//! needs no state of its own.
//!
//! Other groups and people may use the destination too. A file is counted or deleted only if it
//! provably belongs to this group, and no foreign file prevents a backup.

mod author;
mod last;
mod retention;
#[cfg(test)]
mod tests;
mod unchanged;

use std::io::{self, ErrorKind, Read};

use futures_util::TryStreamExt as _;
use raft_core::host::Host;
use raft_core::internal::cluster::create_last_backup;
use raft_core::node::{Node, SnapshotError};

pub(crate) use self::author::Author;
use super::config::BackupConfig;
use super::destination::Destination;
use super::file::{Header, Hosted, Verifier};
use super::name::Name;
use super::stream::BackupStream;

/// The scheduled backups of one group in one destination, as one node sees them.
pub(crate) struct Archive {
    destination: Box<dyn Destination>,
    author: Author,
    /// The beginning of every file name.
    prefix: String,
    /// The interval between backups, in seconds.
    every: u64,
    keep: usize,
    /// A backup that this node has written but failed to read back. A retry reads it again instead
    /// of writing another.
    unread: Option<Name>,
    /// The last backup that this node has read to its end and found intact.
    verified: Option<Name>,
    /// The verified backup for which retention has already run.
    pruned: Option<Name>,
    /// The time of the newest known backup, in seconds since 1970.
    newest: Option<u64>,
    /// The log index of the group's last restore. An earlier backup has a state that was replaced,
    /// so it never counts for the current interval.
    pub(crate) restored_at: u64,
}

/// A state to be backed up.
pub(crate) struct StateToSave {
    pub(crate) header: Header,
    /// `None` on a lone node.
    pub(crate) hosted: Option<Hosted>,
    pub(crate) state: Box<dyn Read + Send>,
    /// The space that must stay free on a local disk, in bytes.
    pub(crate) reserve: u64,
}

impl StateToSave {
    /// Takes a snapshot of the node's state, and opens it.
    pub(crate) async fn of(
        node: &Node,
        host: Option<&Host>,
        cluster_name: Option<String>,
    ) -> Result<Self, SnapshotError> {
        Self::open(node, host, cluster_name, false).await
    }

    /// As [`Self::of`]. With `precedes_destruction`, the backup may use most of `disk_reserve`,
    /// because the destruction will free space.
    pub(crate) async fn open(
        node: &Node,
        host: Option<&Host>,
        cluster_name: Option<String>,
        precedes_destruction: bool,
    ) -> Result<Self, SnapshotError> {
        let summary = match host {
            Some(host) => host.group(node.identity().group).await,
            None => Ok(None),
        };
        let hosted = summary.map_err(SnapshotError::Stopped)?.map(|it| Hosted {
            group: it.info.id.get(),
            label: it.info.label.to_string(),
        });

        let reserve = node.config().disk_reserve;
        let ((mut backup, state), reserve) = match precedes_destruction {
            true => (create_last_backup(node).await?, reserve / 8),
            false => (node.create_backup().await?, reserve),
        };
        backup.cluster_name = cluster_name;
        let header = Header {
            backup,
            recovery_epoch: Some(node.identity().epoch.get()),
            scheduled_as: None,
        };
        Ok(Self {
            header,
            hosted,
            state,
            reserve,
        })
    }
}

impl Archive {
    pub(crate) fn new(
        destination: Box<dyn Destination>,
        config: &BackupConfig,
        author: Author,
    ) -> Self {
        Self {
            destination,
            prefix: author.prefix(),
            author,
            every: config.every.0.as_secs().max(1),
            keep: config.keep,
            unread: None,
            verified: None,
            pruned: None,
            newest: None,
            restored_at: 0,
        }
    }

    /// Whether the archive was made for this author. A recovered or recreated group needs a new one.
    pub(crate) fn is_of(&self, author: &Author) -> bool {
        self.author == *author
    }

    /// The time of the newest backup that the last round has seen, in seconds since 1970.
    pub(crate) fn newest(&self) -> Option<u64> {
        self.newest
    }

    /// Makes sure that the interval of `now` has a verified backup. Awaits `source` only if a
    /// backup is due, and then returns the location of the new file.
    pub(crate) async fn back_up(
        &mut self,
        now: u64,
        source: impl Future<Output = io::Result<StateToSave>>,
    ) -> io::Result<Option<String>> {
        let every = self.every;
        let restored_at = self.restored_at;
        let is_current =
            |name: &Name| name.time / every == now / every && name.index >= restored_at;
        if self.verified.as_ref().is_some_and(is_current) {
            return Ok(None);
        }
        if let Some(name) = self.unread.filter(is_current) {
            return self.read_back(name).await.map(Some);
        }

        // A failed listing must not prevent the backup. Retention lists the files too, and reports
        // the error.
        let files = self.list().await.unwrap_or_default();
        let names = self.usable(&files, now);
        for name in names.iter().copied().filter(is_current) {
            // Its writer may have stopped before it had verified the file.
            if self.is_own(name).await && self.is_intact(name).await {
                return Ok(None);
            }
        }

        self.delete_incomplete(&files, now).await;
        let written = match source.await {
            Ok(source) => self.write(now, source, &files).await,
            Err(error) => Err(error),
        };

        for name in names.into_iter().filter(|name| !is_current(name)) {
            // The alerts need the age of the last backup even after a failure, and another leader
            // may have written it.
            if self.newest < Some(name.time) && self.is_own(name).await {
                self.newest = Some(name.time);
            }
        }
        written.map(Some)
    }

    async fn write(
        &mut self,
        now: u64,
        source: StateToSave,
        files: &[String],
    ) -> io::Result<String> {
        let mut header = source.header;
        let name = Name {
            time: now,
            epoch: self.author.epoch,
            index: header.backup.snapshot.id().index.get(),
            node: self.author.node,
        };
        let file = name.with(&self.prefix);
        if files.contains(&file) {
            return Err(self.failed("write", &file, &ErrorKind::AlreadyExists.into()));
        }
        header.scheduled_as = Some(file.clone());
        let stream = BackupStream::new(&header, source.hosted.as_ref(), source.state)?;
        let written = self.destination.write(&file, stream, source.reserve).await;
        written.map_err(|error| self.failed("write", &file, &error))?;
        self.read_back(name).await
    }

    /// Verifies the backup that this node has written, and returns its location.
    async fn read_back(&mut self, name: Name) -> io::Result<String> {
        let file = name.with(&self.prefix);
        self.unread = Some(name);
        let verified = self.verify(name).await?;
        self.unread = None;
        verified.map_err(|error| self.failed("verify", &file, &error))?;
        Ok(self.location(&file))
    }

    /// Reads a backup of this schedule to its end. The outer error is the destination's, and the
    /// inner one says why the backup is unusable. A corrupt file is deleted, so that it never
    /// displaces a good one among those that are retained.
    async fn verify(&mut self, name: Name) -> io::Result<io::Result<()>> {
        let file = name.with(&self.prefix);
        let read = match self.read(&file, |_| false).await {
            Ok(read) => read,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Err(error)),
            Err(error) => return Err(self.failed("read", &file, &error)),
        };
        Ok(match read.and_then(Verifier::finish) {
            Ok(header) if self.author.owns(&file, &header) => {
                self.verified = Some(name);
                self.newest = Some(name.time);
                Ok(())
            }
            Ok(_) => Err(io::Error::other(
                "a different cluster of the same name has replaced the file: give each cluster its own destination",
            )),
            Err(corruption) => {
                if let Err(error) = self.delete(&file).await {
                    tracing::warn!(%error, "failed to delete a corrupt backup");
                }
                Err(corruption)
            }
        })
    }

    /// Whether the file can be read, and passes [`Self::verify`].
    async fn is_intact(&mut self, name: Name) -> bool {
        matches!(self.verify(name).await, Ok(Ok(())))
    }

    /// Whether the file can be read, and this group's schedule wrote it.
    async fn is_own(&self, name: Name) -> bool {
        matches!(self.own_header(name).await, Ok(Some(_)))
    }

    /// The first line of a file. `None` unless this group's schedule wrote it.
    async fn own_header(&self, name: Name) -> io::Result<Option<Header>> {
        let file = name.with(&self.prefix);
        let header = self.header(&file).await?;
        Ok(header.filter(|header| self.author.owns(&file, header)))
    }

    /// The first line of a file. `None` if the file is gone, or does not begin like a backup.
    async fn header(&self, file: &str) -> io::Result<Option<Header>> {
        match self.read(file, |it| it.header().is_some()).await {
            Ok(verifier) => Ok(verifier.ok().and_then(|it| it.header().cloned())),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(self.failed("read", file, &error)),
        }
    }

    /// Reads a file until it ends or `is_enough`. The outer error is the destination's, the inner one the content's.
    async fn read(
        &self,
        file: &str,
        is_enough: fn(&Verifier) -> bool,
    ) -> io::Result<io::Result<Verifier>> {
        let mut pieces = self.destination.read(file).await?;
        let mut verifier = Verifier::default();
        while let Some(piece) = pieces.try_next().await? {
            let added = verifier.add(&piece);
            if is_enough(&verifier) {
                break;
            }
            if let Err(error) = added {
                return Ok(Err(error));
            }
        }
        Ok(Ok(verifier))
    }

    /// The files that could count as a recent backup, newest first. Omits those that a wrong clock
    /// has dated in the future, and those of other recovery epochs, because replicas that a
    /// recovery has left out may still write.
    fn usable(&self, files: &[String], now: u64) -> Vec<Name> {
        let mut names = self.names(files);
        names.retain(|name| {
            name.time / self.every <= now / self.every && name.epoch == self.author.epoch
        });
        names
    }

    /// The files that are named like backups of this group, the newest first.
    fn names(&self, files: &[String]) -> Vec<Name> {
        let names = files.iter().filter_map(|it| Name::parse(it, &self.prefix));
        let mut names: Vec<Name> = names.collect();
        names.sort_unstable_by(|one, other| other.cmp(one));
        names
    }

    async fn list(&self) -> io::Result<Vec<String>> {
        let listed = self.destination.list(&self.prefix).await;
        listed.map_err(|error| self.failed("list", "", &error))
    }

    async fn delete(&self, file: &str) -> io::Result<()> {
        let deleted = self.destination.delete(file).await;
        deleted.map_err(|error| self.failed("delete", file, &error))
    }

    fn location(&self, file: &str) -> String {
        let destination = self.destination.to_string();
        format!("{}/{file}", destination.trim_end_matches('/'))
    }

    fn failed(&self, action: &str, file: &str, error: &io::Error) -> io::Error {
        io::Error::other(format!("cannot {action} {}: {error}", self.location(file)))
    }
}
