//! The snapshot worker of a replica. It does the snapshot work that may block: writing, sending and
//! removing snapshots, computing digests, and checking backups.

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::sync::Arc;

use super::mailbox::{Context, Worker};
use super::pipe::pipe;
use crate::checkpoint::store::NodeSnapshots;
use crate::host::work::Report;
use crate::id::LogIndex;
use crate::node::{NodeEvent, StopReason};
use crate::replica::verification::digesting::DigestJob;
use crate::replica::workers::applier::copying::CopyOrder;
use crate::replica::workers::completion::Completion;
use crate::replica::workers::jobs::{Delivery, Frozen, UnstoredState};
use crate::replica::workers::replay_start::ReplayStart;
use crate::replica::workers::snapshot_worker::SnapshotKeeper;
use crate::replica::workers::trial::Trial;
use crate::snapshot::ContentDigest;
use crate::store::{SnapshotRead, SnapshotStore as _};
use crate::transport::{Envelope, OutboundSnapshot, Transport};

/// The disk space that must stay free if the state machine writes a scratch file in order to send
/// its data without a stored snapshot.
const SCRATCH_MARGIN_BYTES: u64 = 8 << 20;

pub(super) enum SnapshotJob {
    /// Store a point-in-time view of the state machine as a snapshot, unless the store has an
    /// intact snapshot at the same entry. Leave `free_min` bytes of the disk free.
    Write { frozen: Box<Frozen>, free_min: u64 },
    /// Check that a fully received backup can be restored, without changing the state machine.
    TryBackup(Box<Trial>),
    /// Compute the digest of a point-in-time view of the state machine.
    Digest(Box<DigestJob>),
    /// Save a copy of diverged data before it is replaced.
    KeepCopy(Box<CopyJob>),
    /// Open the newest snapshot and give it to the transport.
    Send(Delivery),
    /// Stream the state machine's data to the transport, without storing a snapshot.
    SendState(Box<UnstoredState>),
    /// Of the snapshots that end at or before `through`, keep `count` and remove the rest. The
    /// newest ones are kept, and the one that ends at `spared`.
    Retain {
        count: usize,
        through: LogIndex,
        spared: Option<LogIndex>,
    },
    /// Load the session table for a subscription.
    StartReplay(ReplayStart),
}

/// Saves a copy of a state machine's diverged data before a healing replaces that data.
pub(super) struct CopyJob {
    pub(super) order: CopyOrder,
    /// The disk space that must stay free, in bytes.
    pub(super) free_min: u64,
    /// The host's data directory. The copy goes there, because a replica's own directory is deleted
    /// with the replica. `None` for a lone node.
    pub(super) directory: Option<PathBuf>,
}

pub(super) struct SnapshotWorker {
    pub(super) transport: Arc<dyn Transport>,
    pub(super) snapshots: Arc<NodeSnapshots>,
}

impl Worker for SnapshotWorker {
    type Job = SnapshotJob;
    const PLACE: &'static str = "snapshots";

    fn perform(&mut self, jobs: Vec<SnapshotJob>, context: &Context) -> Result<(), StopReason> {
        let shared = &context.shared;
        let snapshots = &self.snapshots;

        for job in jobs {
            match job {
                SnapshotJob::Write { frozen, free_min } => {
                    context.complete(self.take(*frozen, free_min, context));
                }
                SnapshotJob::Digest(job) => {
                    context.complete(Completion::Digested(job.perform(&shared.is_closed)));
                }
                SnapshotJob::KeepCopy(job) => context.complete(self.keep_copy(*job, context)),
                SnapshotJob::TryBackup(trial) => context.complete(Completion::Tried(trial.run())),
                SnapshotJob::Send(delivery) => self.send(delivery, context),
                SnapshotJob::SendState(state) => self.send_state(*state, context),
                SnapshotJob::Retain {
                    count,
                    through,
                    spared,
                } => {
                    if let Err(error) = snapshots.retain_sparing(count, through, spared) {
                        let group = shared.identity.group;
                        tracing::warn!(%group, %error, "failed to remove old snapshots");
                    }
                }
                SnapshotJob::StartReplay(start) => start.perform(snapshots, &shared.is_closed),
            }
        }
        Ok(())
    }
}

impl SnapshotWorker {
    /// The helper that reads and writes snapshots. It aborts a long write when the replica stops,
    /// because no caller waits for the write then.
    fn keeper<'a>(&'a self, context: &'a Context) -> SnapshotKeeper<'a> {
        SnapshotKeeper::new(&self.snapshots, &context.shared.is_closed)
    }

    fn take(&self, frozen: Frozen, free_min: u64, context: &Context) -> Completion {
        let keeper = self.keeper(context).leaving(free_min);
        let taken = keeper.take(frozen, |detail| {
            let (group, to) = (context.shared.identity.group, context.shared.identity.node);
            tracing::error!(
                %group,
                detail,
                "the newest snapshot is corrupt, and is replaced by a new one; check this node's disk"
            );
            (context.shared.signals).publish(NodeEvent::SnapshotUnreadable { to, detail });
        });

        match taken {
            Err(error) if keeper.has_lacked_room() => {
                Completion::SnapshotTooLarge(error.to_string())
            }
            taken => Completion::of_snapshot(taken),
        }
    }

    fn keep_copy(&self, job: CopyJob, context: &Context) -> Completion {
        let directory = job.directory.or_else(|| self.snapshots.data_directory());
        let keeper = self.keeper(context).leaving(job.free_min);

        let group = context.shared.identity.group;
        let kept = job.order.keep(&keeper, directory.as_deref(), group);
        Completion::Copied(kept.map_err(|error| error.to_string()))
    }

    /// Streams the state machine's data to a follower, and blocks until the transport has read it.
    /// It uses two views of the same data: the first to compute size and checksum, the second to
    /// send. If they differ, the receiver's CRC check fails.
    fn send_state(&self, state: UnstoredState, context: &Context) {
        let UnstoredState { delivery, views } = state;
        let fail = |detail| context.complete(Completion::StateNotSent(delivery.clone(), detail));
        let Some((measured, sent)) = views else {
            return fail("a backup is being restored".into());
        };
        let meta = match self
            .keeper(context)
            .leaving(SCRATCH_MARGIN_BYTES)
            .measure(measured)
        {
            Ok(meta) => meta,
            Err(error) => return fail(error.to_string()),
        };

        let (mut writer, reader) = pipe(meta.size, &context.shared.is_closed);
        let snapshot = OutboundSnapshot {
            term: delivery.term,
            meta,
            data: Box::new(reader),
        };
        self.transmit(&delivery, snapshot, context);

        // The transport reports the end of the transfer.
        if let Err(error) = sent.write(&mut writer).and_then(|()| Ok(writer.flush()?)) {
            let group = context.shared.identity.group;
            tracing::warn!(%group, to = %delivery.to.id, %error, "failed to send the state");
        }
    }

    fn send(&self, delivery: Delivery, context: &Context) {
        let (to, term, key) = (delivery.to.id, delivery.term, context.shared.key);
        let reports = context.reports.clone();
        let unreadable = move |detail| {
            let completion = Completion::SnapshotUnreadable { to, term, detail };
            // Fails if the event loop has ended.
            let _ = reports.send(Report::Completed(key, completion));
        };
        let (meta, data) = match self.keeper(context).newest(delivery.reaches) {
            Ok(Some(opened)) => opened,
            Ok(None) => return context.complete(Completion::StateWanted(delivery)),
            Err(detail) => return unreadable(detail),
        };
        let data = Box::new(Watched {
            data,
            unreadable,
            resumes: false,
        });
        self.transmit(&delivery, OutboundSnapshot { term, meta, data }, context);
    }

    fn transmit(&self, delivery: &Delivery, snapshot: OutboundSnapshot, context: &Context) {
        let identity = context.shared.identity;
        let to = delivery.to.id;
        let Some(inbox) = &context.hosted_inbox else {
            tracing::info!(%to, meta = %snapshot.meta, "sending a snapshot");
            return self.transport.send_snapshot(&delivery.to, snapshot);
        };
        tracing::debug!(group = %identity.group, %to, meta = %snapshot.meta, "sending a snapshot");
        let envelope = Envelope::Snapshot {
            identity,
            inbox: inbox.clone(),
            snapshot: Box::new(snapshot),
        };
        self.transport.send_envelope(&delivery.to, envelope);
    }
}

/// Wraps a snapshot that the transport reads, and tells the node if reading fails, because a
/// transport cannot distinguish a corrupt file from a broken connection.
struct Watched<F> {
    data: Box<dyn SnapshotRead>,
    /// Called with the error text if the snapshot cannot be read.
    unreadable: F,
    /// Whether the transfer resumes after bytes that the receiver already has. A checksum error may
    /// then come from the receiver's part, so it is not reported as local corruption, and the
    /// snapshot is read again.
    resumes: bool,
}

impl<F: Fn(String)> io::Read for Watched<F> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.data.read(bytes).inspect_err(|error| {
            let may_be_theirs = self.resumes && error.kind() == io::ErrorKind::InvalidData;
            if error.kind() != io::ErrorKind::Interrupted && !may_be_theirs {
                (self.unreadable)(error.to_string());
            }
        })
    }
}

impl<F: Fn(String) + Send> SnapshotRead for Watched<F> {
    fn start_after(&mut self, kept: ContentDigest) -> io::Result<bool> {
        let moved = self.data.start_after(kept)?;
        if moved {
            self.resumes = kept.size > 0;
        }
        Ok(moved)
    }

    fn skip_to(&mut self, offset: u64) -> io::Result<bool> {
        self.data.skip_to(offset)
    }
}
