//! The rules of the schedule: when a backup is due, and which old ones may be deleted.
//!
//! Time is divided into intervals, and a backup is due while the destination has no intact one of the current
//! interval. The destination is the only record, so a new leader or a restarted node needs no state of its own.

#[cfg(test)]
mod tests;
mod unchanged;

use std::io::{self, ErrorKind, Read};

use futures_util::TryStreamExt as _;
use raft_core::Identity;
use raft_core::host::Host;
use raft_core::id::ClusterId;
use raft_core::node::{Node, SnapshotError};

use super::config::BackupConfig;
use super::destination::{Destination, INCOMPLETE};
use super::file::{Header, Hosted, Verifier};
use super::name::Name;
use super::stream::BackupStream;

/// The scheduled backups of one group in one destination, as one node sees them.
pub(crate) struct Archive {
    destination: Box<dyn Destination>,
    author: Author,
    /// The beginning of every file name.
    prefix: String,
    /// In seconds.
    every: u64,
    keep: usize,
    /// The last backup that this node has read to its end and found intact.
    verified: Option<Name>,
    /// The verified backup for which the old ones have been deleted.
    pruned: Option<Name>,
    /// The time of the newest known backup, in seconds since 1970.
    newest: Option<u64>,
}

/// The node that writes backups.
#[derive(Clone, Debug)]
pub(crate) struct Author {
    pub(crate) cluster: ClusterId,
    pub(crate) cluster_name: Option<String>,
    pub(crate) group: u64,
    pub(crate) node: u64,
    pub(crate) epoch: u64,
}

/// A state to be backed up.
pub(crate) struct Source {
    pub(crate) header: Header,
    /// `None` on a lone node.
    pub(crate) hosted: Option<Hosted>,
    pub(crate) state: Box<dyn Read + Send>,
    /// The space that must stay free on a local disk, in bytes.
    pub(crate) reserve: u64,
}

impl Author {
    pub(crate) fn of(identity: Identity, cluster_name: Option<String>) -> Self {
        Self {
            cluster: identity.cluster,
            cluster_name,
            group: identity.group.get(),
            node: identity.node.get(),
            epoch: identity.epoch.get(),
        }
    }
}

impl Source {
    /// Takes a snapshot of the node's state, and opens it.
    pub(crate) async fn of(
        node: &Node,
        host: Option<&Host>,
        cluster_name: Option<String>,
    ) -> Result<Self, SnapshotError> {
        let summary = match host {
            Some(host) => host.group(node.identity().group).await,
            None => Ok(None),
        };
        let hosted = summary.map_err(SnapshotError::Stopped)?.map(|it| Hosted {
            group: it.info.id.get(),
            label: it.info.label.to_string(),
        });
        let (mut backup, state) = node.create_backup().await?;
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
            reserve: node.config().disk_reserve,
        })
    }
}

impl Archive {
    pub(crate) fn new(
        destination: Box<dyn Destination>,
        config: &BackupConfig,
        author: Author,
    ) -> Self {
        let is_portable = |name: &String| {
            (1..=64).contains(&name.len())
                && (name.bytes()).all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
        };
        let cluster = author.cluster_name.clone().filter(is_portable);
        let cluster = cluster.unwrap_or_else(|| author.cluster.to_string());
        Self {
            destination,
            prefix: format!("{cluster}_g{}", author.group),
            author,
            every: config.every.0.as_secs().max(1),
            keep: config.keep,
            verified: None,
            pruned: None,
            newest: None,
        }
    }

    /// The time of the newest backup that the last round has seen, in seconds since 1970.
    pub(crate) fn newest(&self) -> Option<u64> {
        self.newest
    }

    /// Makes sure that the interval of `now` has a verified backup. Awaits `source` only if one is due, and then
    /// returns the location of the new file.
    pub(crate) async fn back_up(
        &mut self,
        now: u64,
        source: impl Future<Output = io::Result<Source>>,
    ) -> io::Result<Option<String>> {
        let every = self.every;
        let is_current = |name: &Name| name.time / every == now / every;
        if self.verified.as_ref().is_some_and(is_current) {
            return Ok(None);
        }
        let files = self.list().await?;
        // A wrong clock may have dated a backup in the future. The group that a recovery has given up may still write.
        let mut names = self.names(&files);
        names.retain(|name| name.time / every <= now / every && name.epoch == self.author.epoch);
        for name in names {
            if !self.is_own(name).await? {
                continue;
            }
            if !is_current(&name) {
                self.newest = Some(name.time);
                break;
            }
            // Its writer may have stopped before it had verified the file.
            if self.verify(name).await?.is_ok() {
                return Ok(None);
            }
        }
        self.delete_incomplete(&files, now).await?;
        self.write(now, source.await?, &files).await.map(Some)
    }

    /// Deletes the backups that the verified one has superseded, except for the newest of them.
    ///
    /// A backup with a higher index or epoch is never superseded. So the empty cluster that is bootstrapped after a
    /// disaster leaves the backups alone that are waiting to be restored.
    pub(crate) async fn prune(&mut self) -> io::Result<()> {
        let Some(verified) = self.verified.filter(|name| self.pruned != Some(*name)) else {
            return Ok(());
        };
        let mut names = self.names(&self.list().await?);
        if !names.contains(&verified) {
            self.verified = None;
            let file = verified.with(&self.prefix);
            return Err(self.failed("find", &file, &ErrorKind::NotFound.into()));
        }
        names.retain(|it| {
            *it < verified && it.index <= verified.index && it.epoch <= verified.epoch
        });
        let mut kept = 1;
        for name in names {
            match self.is_own(name).await? {
                true if kept < self.keep => kept += 1,
                true => self.delete(&name.with(&self.prefix)).await?,
                false => {}
            }
        }
        self.pruned = Some(verified);
        Ok(())
    }

    async fn write(&mut self, now: u64, source: Source, files: &[String]) -> io::Result<String> {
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
        let verified = self.verify(name).await?;
        verified.map_err(|error| self.failed("verify", &file, &error))?;
        Ok(self.location(&file))
    }

    /// Reads a backup of this schedule to its end. The inner error says how it is corrupt. Such a file is deleted, so
    /// that it never takes the place of a good one among those that are retained.
    async fn verify(&mut self, name: Name) -> io::Result<io::Result<()>> {
        let file = name.with(&self.prefix);
        let read = self.read(&file, |_| false).await;
        let read = read.map_err(|error| self.failed("read", &file, &error))?;
        let verified = read.and_then(Verifier::finish).map(drop);
        match verified {
            Ok(()) => (self.verified, self.newest) = (Some(name), Some(name.time)),
            Err(_) => self.delete(&file).await?,
        }
        Ok(verified)
    }

    /// Whether this cluster's schedule wrote the file under this name. The name alone does not prove that.
    async fn is_own(&self, name: Name) -> io::Result<bool> {
        Ok(self.own_header(name).await?.is_some())
    }

    /// The first line of a file. `None` unless it [is this schedule's](Self::is_own).
    async fn own_header(&self, name: Name) -> io::Result<Option<Header>> {
        let file = name.with(&self.prefix);
        let verifier = match self.read(&file, |it| it.header().is_some()).await {
            Ok(verifier) => verifier.ok(),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return Err(self.failed("read", &file, &error)),
        };
        let header = verifier.as_ref().and_then(Verifier::header);
        Ok(header.cloned().filter(|header| {
            header.backup.cluster == Some(self.author.cluster) && header.scheduled_as == Some(file)
        }))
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

    /// Deletes what crashes have left. A former leader may still be writing its file of the current interval.
    async fn delete_incomplete(&self, files: &[String], now: u64) -> io::Result<()> {
        for file in files {
            let name = file.strip_suffix(INCOMPLETE);
            if let Some(name) = name.and_then(|name| Name::parse(name, &self.prefix))
                && (name.node == self.author.node || name.time / self.every < now / self.every)
            {
                self.delete(file).await?;
            }
        }
        Ok(())
    }

    /// The files that are named like backups of this group, the newest first.
    fn names(&self, files: &[String]) -> Vec<Name> {
        let names = files.iter().filter_map(|it| Name::parse(it, &self.prefix));
        let mut names: Vec<Name> = names.collect();
        names.sort_unstable_by(|one, other| other.cmp(one));
        names
    }

    async fn list(&self) -> io::Result<Vec<String>> {
        let listed = self.destination.list().await;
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
