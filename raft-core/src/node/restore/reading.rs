//! Reads a backup for the replica that restores it. Reading may block, so this runs on a thread. It decides nothing.

use std::io::{self, Read};

use bytes::Bytes;
use tokio::sync::mpsc;

use crate::node::handle::Node;
use crate::replica::api::backup::BackupDescription;
use crate::replica::api::error::RestoreError;
use crate::replica::requests::request::Request;
use crate::replica::requests::restore_order::{Demand, OpenedBackup};
use crate::replica::restore::conversion::{convert, rewrite_import};
use crate::replica::restore::identifiers::{check_index, without_sessions};
use crate::replica::workers::checking::next_piece;
use crate::snapshot::ContentDigest;

/// The largest number of backup bytes between two chances to purge the log (see
/// `replica/workers/spooling.rs`).
const PURGE_STEP_BYTES_MAX: u64 = 16 << 20;

pub(super) struct BackupReader {
    pub(super) node: Node,
    pub(super) backup: BackupDescription,
    pub(super) data: Box<dyn Read + Send>,
    /// Whether this is a dry run, which ends before it needs any data.
    pub(super) is_check: bool,
}

impl BackupReader {
    /// Answers the replica's requests to open and read the backup, until the restore has ended.
    pub(super) fn serve(mut self, mut demands: mpsc::UnboundedReceiver<Demand>) {
        let mut read = ContentDigest::NOTHING;
        while let Some(demand) = demands.blocking_recv() {
            // An answer is lost only if the restore has ended.
            match demand {
                Demand::Open {
                    is_of_this_log,
                    reply,
                } => drop(reply.send(self.open(is_of_this_log))),
                Demand::Read { bytes_max, reply } => {
                    let meta = &self.backup.snapshot;
                    let piece = next_piece(self.data.as_mut(), meta, &mut read, bytes_max);
                    if piece.as_ref().is_ok_and(Bytes::is_empty) {
                        // Drop the reader now. It may be a rewritten copy of an import, whose disk
                        // space the check of the backup needs.
                        self.data = Box::new(io::empty());
                    }
                    drop(reply.send(piece.map_err(RestoreError::Data)));
                }
            }
            self.node.send(Request::Turn);
        }
    }

    fn open(&mut self, is_of_this_log: bool) -> Result<OpenedBackup, RestoreError> {
        let node = &self.node;
        let loan = &node.shared.loan;
        check_index(self.backup.snapshot.id().index).map_err(RestoreError::Data)?;
        node.check_own_space(&self.backup)?;
        let check = loan.restore_check().filter(|_| !self.is_check);
        if let Some(check) = check.as_ref().filter(|_| !is_of_this_log) {
            let rewritten = without_sessions(check, &mut self.backup.snapshot, &mut self.data);
            rewritten.map_err(|error| RestoreError::Unreadable(error.to_string()))?;
        }
        convert(check.as_ref(), &mut self.backup.snapshot, &mut self.data)
            .map_err(RestoreError::Data)?;
        rewrite_import(
            check.as_ref(),
            &mut self.backup.snapshot,
            &mut self.data,
            RestoreError::Data,
            RestoreError::Unreadable,
        )?;

        let uses_placeholders = loan.with_snapshots(|store| Ok(store.uses_placeholders()));
        let spools = node.shared.spools_backups;
        let purge_step = (node.config().snapshot_bytes / 4).clamp(1, PURGE_STEP_BYTES_MAX);
        Ok(OpenedBackup {
            backup: self.backup.snapshot.clone(),
            uses_placeholders: uses_placeholders.unwrap_or(false),
            purge_step_bytes: spools.then_some(purge_step),
        })
    }
}
