//! Turns the input from the transport and the threads into events of the core.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::EventLoop;
use crate::consensus::{Event, RoleName};
use crate::id::LogId;
use crate::message::{Body, Message};
use crate::node::error::{SnapshotError, StopReason};
use crate::node::events::NodeEvent;
use crate::node::requests::pending_snapshots::SnapshotResult;
use crate::node::workers::completion::Completion;
use crate::node::workers::jobs::{Frozen, Job, Progress, Replaced};
use crate::node::workers::snapshot_worker::SnapshotJob;
use crate::snapshot::SnapshotMeta;
use crate::transport::Inbound;

impl EventLoop {
    /// Handles input from the transport. A message's share of the inbox is given back after the step.
    pub(super) fn on_inbound(&mut self, inbound: Inbound) {
        match inbound {
            Inbound::Message(message, _share) => self.on_message(message),
            Inbound::Unreachable(peer) => {
                tracing::debug!(%peer, "peer unreachable");
                self.publish(NodeEvent::PeerUnreachable(peer));
                self.step(Event::Unreachable(peer));
            }
            Inbound::AddressStated { node, address } => self.stated_addresses.state(node, address),
            Inbound::DuplicateNode {
                node,
                address,
                duplicate,
            } => self.on_duplicate(node, address, duplicate),
            Inbound::LaterEpoch(epoch) => self.on_later_epoch(epoch),
            Inbound::SnapshotReceived { from, term, meta } => {
                tracing::info!(%from, %meta, "snapshot received");
                self.snapshotting.stored(&meta);
                self.retention.snapshot_stored(meta.id().index, meta.size);
                let received = meta.clone();
                self.publish(NodeEvent::SnapshotReceived { from, meta });
                let meta = received;
                self.step(Event::SnapshotReceived { from, term, meta });
            }
            Inbound::SnapshotProgressed {
                to,
                term,
                confirmed,
            } => {
                self.step(Event::SnapshotProgressed {
                    to,
                    term,
                    confirmed,
                });
            }
            Inbound::SnapshotSent {
                to,
                term,
                last,
                outcome: Ok(()),
            } => {
                tracing::info!(%to, %last, "snapshot sent");
                self.publish(NodeEvent::SnapshotSent { to, last });
                self.step(Event::SnapshotSent { to, term, last });
            }
            Inbound::SnapshotSent {
                to,
                term,
                last,
                outcome: Err(detail),
            } => {
                tracing::warn!(%to, detail, "snapshot not sent");
                self.publish(NodeEvent::SnapshotNotSent { to, detail });
                self.step(Event::SnapshotNotSent { to, term, last });
            }
        }
    }

    fn on_message(&mut self, message: Message) {
        let (from, term) = (message.from, message.term);
        if let Body::HeartbeatReply { round, .. } = message.body {
            self.latency.heartbeat_answered(from, round, self.now);
            if self.silence.heartbeat_answered(from) {
                self.publish(NodeEvent::PeerResumed(from));
            }
        }
        let is_of_a_leader = matches!(message.body, Body::Append { .. } | Body::Heartbeat { .. });
        self.step(Event::Received(message));
        if is_of_a_leader {
            let now = self.raft.leadership();
            if (now.leader, now.term) == (Some(from), term) {
                let heard = self.now.as_nanos().saturating_add(1);
                self.shared.leader_heard.store(heard, Ordering::Relaxed);
            }
        }
    }

    /// Handles the completion of work, by a thread or in place.
    pub(super) fn on_completion(&mut self, completion: Completion) {
        match completion {
            Completion::Persisted(persisted, took) => {
                self.counters.log_syncs += persisted.log_syncs;
                let log_sync = &mut self.latency.measured.log_sync;
                log_sync.record(took, persisted.log_syncs);
                self.step(Event::Persisted(persisted.through));
                if let Some(reply) = self.bootstrapping.take() {
                    // Fails if the caller has gone.
                    let _ = reply.send(Ok(()));
                }
            }
            Completion::Fetched {
                reader,
                from,
                entries,
            } => self.step(Event::Fetched {
                reader,
                from,
                entries,
            }),
            Completion::FetchPurged { reader } => self.step(Event::FetchPurged { reader }),
            // Another leader has removed the entries since they were requested.
            Completion::FetchMissing {
                reader, removals, ..
            } if removals < self.removals => self.step(Event::FetchPurged { reader }),
            Completion::FetchMissing { error, .. } => {
                self.stop_for(StopReason::Store(Arc::new(error)));
            }
            Completion::Applied(progress) => self.on_progress(progress),
            Completion::Performed(applier, progress) => {
                self.workers.applier.give_back(applier);
                self.on_progress(progress);
            }
            Completion::SnapshotWritten(result) => {
                self.on_snapshot_ended(&result.map_err(SnapshotError::Failed));
            }
            Completion::StateWanted(delivery) => {
                if self.snapshotting.member_needs(delivery) {
                    self.begin_snapshot(Job::TakeSnapshot);
                }
            }
            Completion::SnapshotUnreadable { to, term, detail } => {
                tracing::error!(%to, detail, "failed to read the snapshot to send");
                self.publish(NodeEvent::SnapshotUnreadable { to, detail });
                self.step(Event::SnapshotUnreadable { to, term });
            }
            Completion::DiskSpaceChanged { is_full, free } => self.on_disk_space(is_full, free),
            Completion::Failed(reason) => self.stop_for(reason),
        }
    }

    fn on_disk_space(&mut self, is_full: bool, free: u64) {
        if is_full {
            tracing::warn!(
                free_mib = free >> 20,
                "the disk is nearly full: free some space. Writes fail when no quorum has more than disk_reserve"
            );
            self.publish(NodeEvent::DiskFull { free });
        } else {
            tracing::info!(free_mib = free >> 20, "the disk has room again");
            self.publish(NodeEvent::DiskHasRoom { free });
        }
        self.retention.disk_is_full = is_full;
        self.step(Event::DiskSpaceChanged { is_full });
    }

    /// Notes the disk space that an unfinished restore still needs. A leader checks its own before the end. If it
    /// counted as full, it would give up the leadership, and the caller would not learn the reason. While the end is
    /// applied, the space is really taken.
    pub(super) fn claim_space(&self, bytes: u64) {
        if bytes == 0 && self.shared.restore_needs.load(Ordering::Relaxed) == 0 {
            return;
        }
        self.shared.restore_needs.store(bytes, Ordering::Relaxed);
        if let Some(disk) = &self.workers.disk {
            let leads = self.raft.leadership().role == RoleName::Leader;
            disk.claim(if leads || self.applied < self.restore_end {
                0
            } else {
                bytes
            });
        }
    }

    /// A view of the state was frozen, or there is no state yet.
    pub(super) fn on_frozen(&mut self, frozen: Option<Frozen>) {
        match frozen {
            Some(frozen) => self.give_snapshot_job(SnapshotJob::Write(frozen)),
            None => self.on_snapshot_ended(&Err(SnapshotError::NothingApplied)),
        }
    }

    fn on_snapshot_ended(&mut self, result: &SnapshotResult) {
        let ended = self.snapshotting.ended(result);
        self.latency.snapshot_ended(result.is_ok(), self.now);
        for delivery in ended.deliveries {
            match result {
                Ok(_) => self.give_snapshot_job(SnapshotJob::Send(delivery)),
                Err(error) => self.on_inbound(Inbound::SnapshotSent {
                    to: delivery.to.id,
                    term: delivery.term,
                    last: self
                        .snapshotting
                        .newest()
                        .map_or(LogId::ORIGIN, SnapshotMeta::id),
                    outcome: Err(error.to_string()),
                }),
            }
        }
        match result {
            Ok(meta) => self.on_snapshot_taken(meta.clone()),
            Err(error) => {
                self.counters.snapshots_failed += 1;
                let detail = error.to_string();
                tracing::warn!(detail, "failed to take a snapshot");
                self.publish(NodeEvent::SnapshotFailed { detail });
                if ended.for_core {
                    self.step(Event::SnapshotNotTaken);
                }
            }
        }
        if ended.again {
            self.begin_snapshot(Job::TakeSnapshot);
        }
    }

    /// A backup has become the state, and a snapshot.
    pub(super) fn on_replaced(&mut self, replaced: Replaced) {
        let Replaced { meta, ends_delay } = replaced;
        tracing::info!(%meta, "a backup has replaced the state");
        self.publish(NodeEvent::BackupRestored { at: meta.id() });
        if ends_delay {
            self.on_snapshot_ended(&Ok(meta));
        } else {
            self.snapshotting.stored(&meta);
            self.on_snapshot_taken(meta);
        }
    }

    fn on_snapshot_taken(&mut self, meta: SnapshotMeta) {
        tracing::info!(%meta, "snapshot taken");
        self.retention.snapshot_stored(meta.id().index, meta.size);
        self.retain_snapshots();
        self.publish(NodeEvent::SnapshotTaken(meta.clone()));
        self.step(Event::SnapshotTaken(meta));
    }

    /// Handles the progress of the state machine: first answers callers, then tells the core, which may
    /// release reads.
    pub(super) fn on_progress(&mut self, mut progress: Progress) {
        if let Some(through) = progress.through {
            // A caller that has its response may read at once.
            (self.applied, self.pending.time) = (through.index, progress.time);
            self.publish_reads();
        }
        self.claim_space(progress.restore_needs);
        self.pending.progressed(&mut progress);
        for (to, responses) in self.pending.owed.take_ready() {
            self.step(Event::Responded { to, responses });
        }
        if let Some(through) = progress.through {
            self.latency.applied(through.index, self.now);
            self.step(Event::Applied(through.index));
        }
        if progress.restored > 0 {
            self.restores = self.restores.saturating_sub(progress.restored);
            self.retain_snapshots();
        }
        if progress.is_delayed {
            self.snapshotting.delayed();
        }
        for replaced in progress.replaced {
            self.on_replaced(replaced);
        }
        for frozen in progress.frozen {
            self.on_frozen(frozen);
        }
    }
}
