//! Replaces the state of a running group by a backup. All members must switch at the same entry,
//! and a backup that does not load must change nothing.
//!
//! So the backup is written to the log:
//!
//! 1. The leader moves its log beyond the backup's index (`replica/restore/gap.rs`), and proposes
//!    the backup in chunks (`replica/restore/attempt.rs`). A thread reads them on demand
//!    (`reading.rs`).
//! 2. The backup is then *staged* in each member's log. The leader asks the members
//!    (`replica/restore/poll.rs`) to check that it loads and fits (`replica/workers/trial.rs`).
//! 3. The leader proposes the end. A member that applies it turns the chunks into a snapshot, and
//!    restores the state machine from that (`replica/workers/replacing.rs`).
//! 4. If the restore fails before that, or its caller leaves, an entry aborts it.
//!
//! The backup could also be sent as a snapshot, with one small entry that a member acknowledges
//! only when it has the snapshot. But a member acknowledges entries in order, so every later write
//! would wait until a majority has the whole backup. In chunks, it travels between the writes. The
//! price is that the log holds the backup until the next snapshot, unless the state machine can
//! take it out earlier (`replica/workers/spooling.rs`).
//!
//! The initial state of a new group passes the same check as a staged backup
//! (`replica/restore/initial_state.rs`).

mod import;
mod reading;

use std::io::{self, Read};
use std::thread;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use self::reading::BackupReader;
use super::handle::Node;
use crate::id::NodeId;
use crate::replica::api::backup::{BackupDescription, BackupRejection, check_space};
use crate::replica::api::error::{Outcome, RestoreError};
use crate::replica::requests::loss_hook::{LOSS_HOOK_WITHIN, StateLoss};
use crate::replica::requests::request::Request;
use crate::replica::requests::restore_order::{RestoreOrder, RestoreResult, Restored};
use crate::store::SnapshotStore;
use crate::time::Timestamp;

/// A caller's wait for its restore. Dropping it cancels the restore.
struct CancelOnDrop<'a> {
    node: &'a Node,
    answer: oneshot::Receiver<RestoreResult>,
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        self.answer.close();
        self.node.send(Request::Turn);
    }
}

/// # Restoring a backup
impl Node {
    /// Replaces the state of the state machine, on every member, by a backup from [`Node::create_backup`].
    /// The backup may come from a different group of the cluster. Only a leader restores.
    ///
    /// Before the state changes, the node checks:
    ///
    /// - the backup's cluster, unless it is [for any](BackupDescription::for_any_cluster);
    /// - its [kind](crate::state_machine::StateMachine::backup_kind), unless it is [for
    ///   any](BackupDescription::for_any_kind);
    /// - that every member knows its command version;
    /// - the [free space](Node::check_restore_space) on this node's disk;
    /// - with placeholders, that [every voter](super::BackupRejection::VoterBehind) has the log;
    /// - its size and checksum.
    ///
    /// Then each member checks its own disk space, reads its copy back, and passes it to the machine's
    /// [check](crate::state_machine::StateMachine::restore_check), if there is one. If one of them objects, the old state
    /// stays. The leader does not wait for a member that gives no answer for two election timeouts.
    /// [`Status::restore`](super::Status::restore) shows the progress.
    ///
    /// If the node's admin API has a backup schedule, that first backs up the old state, or else keeps it on this node's disk.
    /// If both fail, the backup is [rejected](BackupRejection::StateNotSaved).
    ///
    /// The backup is written to the log like a command. So it is ordered with all commands, and takes
    /// effect at one entry, on every member or on none. Commands before that entry change the old state,
    /// and are lost with it. Everything in the state is replaced, also the table of
    /// [sessions](crate::sessions); a backup of a different group ends all of them. The group keeps its members
    /// and term. Its time never goes back, and continues from the backup's if that is later.
    ///
    /// No log index repeats, so identifiers that were derived from indexes stay unique. If the
    /// backup ends more than 16,384 indexes after the log, the log *jumps* beyond it, by at least
    /// 2³². Proposals then fail as [overloaded](super::ProposeError::Overloaded) while the leader
    /// loads the backup. A smaller gap is filled with empty entries. So is a larger one while a
    /// running member has not confirmed that it can jump: that takes time in proportion to the gap,
    /// and a repeated call continues where the failed one stopped.
    ///
    /// `data` is read on a thread, in chunks, and verified against the size and the checksum in
    /// `backup` before the restore completes. Until the restore ends or is cancelled, no member
    /// takes a full snapshot. The log keeps the chunks, unless they are those of a
    /// [checkpoint](crate::checkpoint).
    ///
    /// A change of the leader cancels the restore. Dropping the future cancels it at once, unless
    /// its last entry is in the log already. Either way, it never replaces a command that is
    /// proposed afterwards. The same holds after every error.
    ///
    /// # Errors
    /// [`RestoreError`]. Its [outcome](RestoreError::outcome) says whether the backup may still become the
    /// state.
    pub async fn restore_backup(
        &self,
        backup: BackupDescription,
        data: impl Read + Send + 'static,
    ) -> Result<Restored, RestoreError> {
        self.restore_until(backup, Box::new(data), None).await
    }

    /// As [`Node::restore_backup`], but waits at most for `deadline`. A call of `data` that does not return
    /// keeps its thread and a handle to the node, and delays neither the result nor the next restore.
    ///
    /// # Errors
    /// As [`Node::restore_backup`], and [`RestoreError::TimedOut`].
    pub async fn restore_backup_within(
        &self,
        backup: BackupDescription,
        data: impl Read + Send + 'static,
        deadline: Duration,
    ) -> Result<Restored, RestoreError> {
        let deadline = self.shared.clock.now() + deadline;
        self.restore_until(backup, Box::new(data), Some(deadline))
            .await
    }

    /// Checks that `member` has the disk space to restore the backup and then accept writes, given
    /// its `free` bytes and its [`disk_reserve`](crate::config::Config::disk_reserve).
    ///
    /// It needs the backup's size twice: in the log and as a snapshot. Once is enough if this
    /// node's state machine has a
    /// [state directory](crate::state_machine::StateMachine::state_directory) and
    /// [may block](crate::state_machine::StateMachine::may_block). A state machine on disk also
    /// needs room for its new state, which each member checks when it has the backup.
    ///
    /// # Errors
    /// [`BackupRejection::NoSpace`].
    pub fn check_restore_space(
        &self,
        backup: &BackupDescription,
        member: NodeId,
        free: u64,
        disk_reserve: u64,
    ) -> Result<(), BackupRejection> {
        let copies = if self.shared.spools_backups { 1 } else { 2 };
        let needed = backup.snapshot.size.saturating_mul(copies);
        check_space(member, free, needed.saturating_add(disk_reserve))
    }

    fn check_own_space(&self, backup: &BackupDescription) -> Result<(), BackupRejection> {
        let Ok(Some(free)) = self.shared.loan.with_snapshots(SnapshotStore::free_bytes) else {
            return Ok(());
        };
        self.check_restore_space(backup, self.id(), free, self.config().disk_reserve)
    }

    /// Makes the checks that [`Node::restore_backup`] makes before it writes to the log.
    ///
    /// # Errors
    /// Those that the restore would have.
    #[doc(hidden)]
    pub async fn check_restore(&self, backup: BackupDescription) -> Result<(), RestoreError> {
        self.check_backup(&backup).await?;

        match self.order_restore(backup, None, None).await {
            Ok(_) | Err(RestoreError::Cancelled) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Lets the backup schedule save the state that the restore will replace. That may take half of
    /// the time until `deadline`.
    async fn save_replaced_state(
        &self,
        backup: &BackupDescription,
        deadline: Option<Timestamp>,
    ) -> Result<(), RestoreError> {
        let hook = &self.shared.host.loss_hook;
        let leads = self.watch().borrow().leader == Some(self.id());
        if !leads || self.shared.is_internal || hook.get().is_none() {
            return Ok(());
        }

        // Check the space first. The saved state may stay on this disk, so each rejected restore
        // would leave less room for the next.
        self.check_own_space(backup)?;

        let now = self.shared.clock.now();
        let within = deadline.map_or(LOSS_HOOK_WITHIN, |deadline| deadline.since(now) / 2);
        hook.before(self.identity().group, StateLoss::Restore, within)
            .await
            .map_err(|reason| BackupRejection::StateNotSaved { reason }.into())
    }

    async fn restore_until(
        &self,
        backup: BackupDescription,
        data: Box<dyn Read + Send>,
        deadline: Option<Timestamp>,
    ) -> Result<Restored, RestoreError> {
        self.check_backup(&backup).await?;
        self.save_replaced_state(&backup, deadline).await?;
        self.order_restore(backup, Some(data), deadline).await
    }

    /// Sends the restore to the replica, and starts the thread that reads `data`. Without `data`,
    /// it is a dry run.
    async fn order_restore(
        &self,
        backup: BackupDescription,
        data: Option<Box<dyn Read + Send>>,
        deadline: Option<Timestamp>,
    ) -> Result<Restored, RestoreError> {
        let is_check = data.is_none();
        let (source, demands) = mpsc::unbounded_channel();
        let (reply, answer) = oneshot::channel();
        let order = RestoreOrder {
            is_check,
            ..RestoreOrder::new(backup.snapshot.clone(), deadline, source, reply)
        };

        let reader = BackupReader {
            node: self.clone(),
            backup,
            data: data.unwrap_or_else(|| Box::new(io::empty())),
            is_check,
        };
        thread::Builder::new()
            .name(format!("raft-{}-restore", self.id()))
            .spawn(move || reader.serve(demands))
            .map_err(|error| {
                RestoreError::Data(format!("failed to start a thread to read it: {error}"))
            })?;

        let mut call = CancelOnDrop { node: self, answer };
        self.send(Request::Restore(Box::new(order)));
        match (&mut call.answer).await {
            Ok(result) => result,
            Err(_) => Err(RestoreError::Stopped {
                reason: self.stopped().await,
                outcome: Outcome::Unknown,
            }),
        }
    }

    /// Checks cluster, kind and command version, before anything is written to the log. The core checks the
    /// version again with the last entry, also for members that have not told theirs yet.
    async fn check_backup(&self, backup: &BackupDescription) -> Result<(), RestoreError> {
        backup.meta().check(self.identity().cluster)?;
        let machine = &self.shared.command_versions;
        backup.check_machine(machine.kind(), machine.latest())?;
        let status = self.status().await.map_err(|reason| {
            let outcome = Outcome::NeverApplied;
            RestoreError::Stopped { reason, outcome }
        })?;
        for peer in &status.raft.peers {
            if let Some(known) = peer.command_version {
                backup.check_version(Some(peer.id), known)?;
            }
        }
        Ok(())
    }
}
