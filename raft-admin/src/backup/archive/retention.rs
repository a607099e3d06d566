//! Deletes old backups, and the leftovers of interrupted ones.
//!
//! An error with one file does not stop the work on the others.

use std::io::{self, ErrorKind};

use super::Archive;
use crate::backup::destination::INCOMPLETE;
use crate::backup::name::Name;

impl Archive {
    /// Deletes the group's own backups that are older than the verified one, so that `keep` remain.
    /// It never deletes a backup with a higher index, or one of a different epoch: a drill may have
    /// recovered a copy of a group that still runs.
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
            *it < verified && it.index <= verified.index && it.epoch == verified.epoch
        });
        let superseded = self.own_among(names).await;
        let mut outcome = Ok(());
        // The oldest first, so that an interruption leaves the most recent ones.
        for name in superseded.iter().skip(self.keep.saturating_sub(1)).rev() {
            let deleted = self.delete(&name.with(&self.prefix)).await;
            outcome = outcome.and(deleted);
        }
        outcome?;
        self.pruned = Some(verified);
        Ok(())
    }

    /// Those of `names` that this group's schedule wrote. An unreadable file is skipped with a
    /// warning, because a lifecycle rule may have archived it.
    async fn own_among(&self, names: Vec<Name>) -> Vec<Name> {
        let mut own = Vec::new();
        let mut errors = Vec::new();
        for name in names {
            match self.own_header(name).await {
                Ok(Some(_)) => own.push(name),
                Ok(None) => {}
                Err(error) => errors.push(error),
            }
        }
        if let Some(error) = errors.first() {
            tracing::warn!(files = errors.len(), %error, "old backups cannot be read, so they are neither counted nor deleted");
        }
        own
    }

    /// Deletes the incomplete files that crashes have left, because the next backup may need the
    /// space. Spares another node's file of the current interval, which a former leader may still
    /// be writing.
    pub(super) async fn delete_incomplete(&self, files: &[String], now: u64) {
        for file in files {
            if let Some(intended) = file.strip_suffix(INCOMPLETE)
                && let Some(name) = Name::parse(intended, &self.prefix)
                && (name.node == self.author.node || name.time / self.every < now / self.every)
                && let Ok(header) = self.header(file).await
                && header.is_none_or(|header| self.author.owns(intended, &header))
                && let Err(error) = self.delete(file).await
            {
                tracing::warn!(%error, "failed to delete an incomplete backup");
            }
        }
    }
}
