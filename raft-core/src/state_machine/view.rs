//! [`SnapshotView`] splits a snapshot in two: the machine captures its state quickly, and a
//! different thread does the slow writing.

use std::fmt;
use std::io::Write;
use std::path::Path;

use bytes::Bytes;

use super::fuse::Fuse;
use crate::checkpoint::stub::Spooled;
use crate::checkpoint::{Checkpoint, ScratchDirectory};
use crate::machine_error::StateMachineError;
use crate::snapshot::{ContentDigest, Digesting};

/// A point-in-time view of a machine's state. The node writes it out once, on any thread, while the
/// machine applies further commands.
#[doc(alias("FSMSnapshot", "RaftSnapshotBuilder"))]
pub struct SnapshotView {
    /// The writers of the bytes before the machine's own, in order.
    head: Vec<WriteOnce>,
    body: Body,
    /// The expected size of the scratch file through which the body is written. Zero without one.
    scratch_bytes: u64,
}

/// The machine's own part of a view.
pub(crate) enum Body {
    Stream(WriteOnce),
    Checkpoint(Checkpoint),
    Placeholder(Option<Spooled>),
    Declined(String),
}

type WriteOnce = Box<dyn FnOnce(&mut dyn Write) -> Result<(), StateMachineError> + Send>;

impl SnapshotView {
    /// Creates a view from a function that writes the state. If the writer fails, the view fails,
    /// even if `write` ignores the error.
    pub fn new<F>(write: F) -> Self
    where
        F: FnOnce(&mut dyn Write) -> Result<(), StateMachineError> + Send + 'static,
    {
        Self::of(Body::Stream(Box::new(write)))
    }

    /// A view of bytes that exist already.
    pub fn of_bytes(bytes: impl Into<Bytes>) -> Self {
        let bytes = bytes.into();
        Self::new(move |out| Ok(out.write_all(&bytes)?))
    }

    /// A view for a database that can only export to a file. `export` runs on the thread that
    /// writes the view, and creates the file at the given path from a state that is frozen already.
    /// The library streams the file, and removes it.
    ///
    /// `bytes` is the file's expected size. If the file and the snapshot together would leave less
    /// free space than `disk_reserve`, the snapshot fails before `export` is called.
    pub fn through_file<F>(directory: &ScratchDirectory, bytes: u64, export: F) -> Self
    where
        F: FnOnce(&Path) -> Result<(), StateMachineError> + Send + 'static,
    {
        let directory = directory.clone();
        let mut view = Self::new(move |out| {
            let file = directory.new_file()?;
            export(file.path())?;
            Ok(file.write_to(out)?)
        });
        view.scratch_bytes = bytes;
        view
    }

    /// Declines to take a snapshot now, for instance during a bulk load.
    ///
    /// The node continues, and treats it as a snapshot that could not be written: it reports
    /// `reason`, keeps its log, and [asks again](crate::node::Status::snapshot_failure) later. A
    /// backup that waits for this snapshot fails.
    pub fn declined(reason: impl fmt::Display) -> Self {
        Self::of(Body::Declined(reason.to_string()))
    }

    /// Lets the node purge its log without copying the state. The node stores only the machine's
    /// position, as a *placeholder* for a snapshot.
    ///
    /// Return it from [`snapshot_for_purge`](super::StateMachine::snapshot_for_purge), and only if
    /// the machine's state **survives a power loss** up to its [last applied
    /// entry](super::StateMachine::last_applied).
    ///
    /// That entry must be the one that [`advance_to`](super::StateMachine::advance_to) has just
    /// named. Otherwise the node takes a whole snapshot. If the machine later starts with a state
    /// so old that the log lacks the entries after it, the node reports corruption.
    ///
    /// The node calls `snapshot` only for a member that needs purged entries, for a backup, and for
    /// `Node::snapshot`. So **the database is the node's only copy of the state**, which has these
    /// consequences:
    ///
    /// - If the database is lost, a service with `self_repair` keeps its log and its vote, and gets
    ///   the leader's state. Otherwise repair it like a node with a corrupt log. A sole voter needs
    ///   a backup.
    /// - No member can be sent a snapshot during a restore, so a restore begins only when every
    ///   voter has caught up.
    /// - `raftctl recover --from` uses only the node's own placeholders and checkpoints. Recover on
    ///   a node whose database is intact.
    /// - `raftctl migrate` copies the machine's files if they are inside the data directory, so the
    ///   new one needs room for them.
    ///
    /// `docs/internals/snapshots.md` in the repository describes how such a state is sent and
    /// restored.
    pub fn placeholder() -> Self {
        Self::of(Body::Placeholder(None))
    }

    /// Adds an integrity check: the view is stored only if `check` succeeds, so that a corrupt
    /// state reaches no backup and no other member. `check` runs first, on the thread that writes
    /// the view, and must not change the files of a checkpoint.
    ///
    /// Return [`StateMachineError::corrupt`] to have the node repaired. After any other error the
    /// node continues without this snapshot.
    #[must_use]
    pub fn checked<F>(self, check: F) -> Self
    where
        F: FnOnce() -> Result<(), StateMachineError> + Send + 'static,
    {
        self.after(|_| check())
    }

    /// Writes the state.
    ///
    /// # Errors
    /// [`StateMachineError`] of the machine or of `out`. A placeholder and a declined view have no
    /// state to write.
    pub fn write(self, out: &mut dyn Write) -> Result<(), StateMachineError> {
        Fuse::new(out).lend(|out| self.write_parts(out))
    }

    fn write_parts(self, out: &mut dyn Write) -> Result<(), StateMachineError> {
        self.head.into_iter().try_for_each(|write| write(out))?;
        match self.body {
            Body::Stream(write) => write(out),
            Body::Checkpoint(checkpoint) => Ok(checkpoint.write(out)?),
            Body::Placeholder(_) => Err(StateMachineError::new(
                "a placeholder has no state: return it only from snapshot_for_purge, and do not wrap it",
            )),
            Body::Declined(reason) => Err(StateMachineError::new(format!(
                "the state machine declines it for now: {reason}"
            ))),
        }
    }

    /// Prepends the bytes that `write` writes.
    pub(crate) fn after<F>(mut self, write: F) -> Self
    where
        F: FnOnce(&mut dyn Write) -> Result<(), StateMachineError> + Send + 'static,
    {
        self.head.insert(0, Box::new(write));
        self
    }

    /// Marks a placeholder as lying in the middle of a backup's restore. `spooled` describes the
    /// chunks of the backup that the node has saved outside the log so far.
    pub(crate) fn within(mut self, spooled: Spooled) -> Self {
        self.body = Body::Placeholder(Some(spooled));
        self
    }

    pub(crate) fn is_placeholder(&self) -> bool {
        matches!(self.body, Body::Placeholder(_))
    }

    /// The size and the CRC of the bytes that this view writes. May block.
    pub(crate) fn measure(self) -> Result<ContentDigest, StateMachineError> {
        let mut out = Digesting::new(std::io::sink());
        self.write(&mut out)?;
        Ok(out.digest)
    }

    pub(crate) fn scratch_bytes(&self) -> u64 {
        self.scratch_bytes
    }

    pub(crate) fn body(&self) -> &Body {
        &self.body
    }

    /// The bytes before the machine's own, and the machine's part.
    pub(crate) fn into_parts(self) -> Result<(Vec<u8>, Body), StateMachineError> {
        let (mut head, mut writers) = (Vec::new(), self.head.into_iter());
        writers.try_for_each(|write| write(&mut head))?;
        Ok((head, self.body))
    }

    fn of(body: Body) -> Self {
        let head = Vec::new();
        Self {
            head,
            body,
            scratch_bytes: 0,
        }
    }
}

impl From<Checkpoint> for SnapshotView {
    fn from(checkpoint: Checkpoint) -> Self {
        Self::of(Body::Checkpoint(checkpoint))
    }
}

impl fmt::Debug for SnapshotView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotView").finish_non_exhaustive()
    }
}
