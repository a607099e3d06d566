//! Turns the input from the transport and the workers into events of the core.

use std::sync::Arc;

use crate::consensus::Event;
use crate::id::{LogId, LogIndex, NodeId, Term};
use crate::message::{Body, Message};
use crate::replica::Replica;
use crate::replica::api::error::{SnapshotError, StopReason};
use crate::replica::api::events::NodeEvent;
use crate::replica::deferred::FollowUp;
use crate::replica::peer_request::PeerRequest;
use crate::replica::workers::completion::Completion;
use crate::replica::workers::jobs::Progress;
use crate::transport::Inbound;

impl Replica {
    /// Handles input from the transport.
    pub fn receive(&mut self, inbound: Inbound) {
        match inbound {
            Inbound::Message(message, _share) => self.on_message(message),
            Inbound::Unreachable(peer) => {
                tracing::debug!(%peer, "peer unreachable");
                self.publish(NodeEvent::PeerUnreachable(peer));
                if self.raft.leadership().leader == Some(peer) {
                    self.pending.forwarding.forget_unclaimed();
                }
                self.push_event(Event::Unreachable(peer));
            }
            Inbound::TimedOut(peer) => self.raft.note_timeout(peer, self.now),
            Inbound::AddressStated { node, address } => self.stated_addresses.state(node, address),
            Inbound::DuplicateNode {
                node,
                address,
                duplicate,
            } => self.on_duplicate(node, address, duplicate),
            Inbound::LaterEpoch(epoch) => self.on_later_epoch(epoch),
            Inbound::SnapshotReceived { from, term, meta } => {
                log!(self, info, %from, %meta, "snapshot received");
                self.snapshotting.stored(&meta);
                self.retention.snapshot_stored(meta.id().index, meta.size);
                let received = meta.clone();
                self.publish(NodeEvent::SnapshotReceived { from, meta });
                let meta = received;
                self.push_event(Event::SnapshotReceived { from, term, meta });
            }
            Inbound::SnapshotRejected { term, meta } => self.on_snapshot_rejected(term, &meta),
            Inbound::SnapshotProgressed {
                to,
                term,
                confirmed,
            } => {
                self.push_event(Event::SnapshotProgressed {
                    to,
                    term,
                    confirmed,
                });
            }
            Inbound::SnapshotSent {
                to,
                term,
                last,
                outcome,
            } => self.on_snapshot_sent(to, term, last, outcome),
            // Only a host takes these.
            Inbound::Envelope { .. }
            | Inbound::HostMessage { .. }
            | Inbound::LoneNode(_)
            | Inbound::OfGroup { .. } => {}
        }
    }

    pub(super) fn on_snapshot_sent(
        &mut self,
        to: NodeId,
        term: Term,
        last: LogId,
        outcome: Result<(), String>,
    ) {
        self.note_delivery_end(to);
        if let Err(detail) = outcome {
            log!(self, warn, %to, detail, "snapshot not sent");
            self.publish(NodeEvent::SnapshotNotSent { to, detail });
            self.push_event(Event::SnapshotNotSent { to, term, last });
        } else {
            log!(self, info, %to, %last, "snapshot sent");
            self.publish(NodeEvent::SnapshotSent { to, last });
            self.push_event(Event::SnapshotSent { to, term, last });
        }
    }

    fn on_message(&mut self, message: Message) {
        // Drop a message from a leader of an earlier recovery epoch. It may have waited in the
        // inbox while this node joined the later one.
        let is_from_leader = matches!(message.body, Body::Append { .. } | Body::Heartbeat { .. });
        if is_from_leader && message.term < self.identity.epoch.first_term() {
            return;
        }

        let from = message.from;
        if let Body::HeartbeatReply { round, .. } = message.body {
            self.latency.heartbeat_answered(from, round, self.now);
            if self.silence.heartbeat_answered(from) {
                self.publish(NodeEvent::PeerResumed(from));
            }
        }

        if let Body::Responses { responses } = &message.body
            && let Some(request) = PeerRequest::decode(responses)
        {
            return self.receive_peer_request(message, request);
        }
        if self.verifying.is_some() && self.intercept_diverged(&message) {
            return;
        }

        if let Body::Propose { .. } = message.body {
            self.update_last_versions();
        }
        if self.builds.is_some()
            && let Body::Append { previous, .. } = message.body
            && previous.index > self.raft.last_index()
        {
            self.announce_new_log(from);
        }

        if self.history_end.is_none() {
            self.history_end = match message.body {
                Body::Append { commit, .. } => Some(commit),
                Body::Heartbeat { commit, .. } => Some(commit.id.index),
                _ => None,
            };
        }
        self.push_event(Event::Received(message));
    }

    /// Handles the completion of an output.
    pub fn complete(&mut self, completion: Completion) {
        match completion {
            Completion::Persisted(persisted, took) => {
                self.counters.log_syncs += persisted.log_syncs;
                // On a host many replicas share one fsync, and the host records its latency once.
                if !self.is_hosted {
                    let log_sync = &mut self.latency.measured.lock().log_sync;
                    log_sync.record(took, persisted.log_syncs);
                }
                self.push_event(Event::Persisted(persisted.through));
                if let Some(reply) = self.bootstrapping.take() {
                    // Fails if the caller has gone.
                    let _ = reply.send(Ok(()));
                }
            }
            Completion::Fetched(reader, from, entries) => self.push_event(Event::Fetched {
                reader,
                from,
                entries,
            }),
            Completion::FetchPurged(reader) => self.push_event(Event::FetchPurged { reader }),
            // Another leader has removed the entries since they were requested.
            Completion::FetchMissing(reader, removals, _) if removals < self.removals => {
                self.push_event(Event::FetchPurged { reader });
            }
            Completion::FetchMissing(.., error) => {
                self.stop_for(StopReason::Store(Arc::new(error)));
            }
            Completion::Applied(progress) => self.on_progress(progress),
            Completion::SnapshotWritten(result) => {
                self.on_snapshot_ended(&result.map_err(SnapshotError::Failed));
            }
            Completion::SnapshotTooLarge(detail) => self.on_snapshot_too_large(detail),
            Completion::SnapshotUnloadable(detail) => self.on_snapshot_unloadable(detail),
            Completion::StateNotSent(delivery, detail) => {
                self.fail_delivery(&delivery, &SnapshotError::Failed(detail));
            }
            Completion::CheckFailed(error) => self.on_check_failed(error),
            Completion::Digested(digested) => self.on_digested(digested),
            Completion::Copied(result) => self.on_copied(result),
            Completion::Tried(tried) => self.on_tried(tried),
            Completion::StateWanted(delivery) => self.member_needs_state(delivery),
            Completion::SnapshotUnreadable { to, term, detail } => {
                tracing::error!(group = %self.identity.group, %to, detail, "failed to read the snapshot to send");
                self.note_delivery_end(to);
                self.publish(NodeEvent::SnapshotUnreadable { to, detail });
                self.push_event(Event::SnapshotUnreadable { to, term });
            }
            Completion::DiskSpaceChanged { is_full, free } => {
                self.shortage.of_disk = is_full;
                if is_full {
                    self.retain_snapshots();
                }
                if !self.shortage.for_restore {
                    self.on_disk_space(is_full, free);
                }
            }
            Completion::RestoreSpaceChanged { is_lacking, free } => {
                self.on_restore_space(is_lacking, free);
            }
            Completion::Failed(reason) => self.stop_for(reason),
        }
    }

    fn on_restore_space(&mut self, is_lacking: bool, free: u64) {
        if is_lacking {
            let group = self.identity.group;
            tracing::warn!(%group, free, "the disk has no room for the backup that is being restored: free some space");
        }
        self.shortage.for_restore = is_lacking;
        if !self.shortage.of_disk {
            self.on_disk_space(is_lacking, free);
        }
    }

    fn on_disk_space(&mut self, is_full: bool, free: u64) {
        self.publish(match is_full {
            true => NodeEvent::DiskFull { free },
            false => NodeEvent::DiskHasRoom { free },
        });
        self.retention.disk_is_full = is_full;
        self.push_event(Event::DiskSpaceChanged { is_full });
    }

    /// Handles the progress of the state machine: first answers callers, then tells the core, which may
    /// release reads.
    fn on_progress(&mut self, mut progress: Progress) {
        // Handle the findings first, so that no read sees a state after the entry that declares it
        // diverged.
        if let Some(applied) = progress.verification.take() {
            self.on_verification_applied(*applied);
        }

        if let Some(through) = progress.through {
            // A caller that has its response may read at once.
            (self.applied, self.pending.time) = (through.index, progress.time);
            self.publish_reads();
        }

        if let Some(commands) = &progress.commands {
            self.note_commands(*commands.end());
        }

        if progress.open_restore.is_some() || self.restoring.is_some() {
            self.on_restore_progress(&mut progress);
        }
        self.measure_pace(&progress);
        self.pending.progressed(&mut progress);
        if let Some(through) = progress.through {
            self.latency.applied(through.index, self.now);
            self.replay
                .advance(self.identity.group, through.index, self.now);
            self.push_event(Event::Applied(through.index));
        }
        for (to, responses) in self.pending.owed.take_ready() {
            self.push_event(Event::Responded { to, responses });
        }

        if let Some(measured) = progress.measured {
            self.on_database_measured(*measured);
        }
        if progress.restored > 0 {
            self.queues()
                .follow_ups
                .push_back(FollowUp::Restored(progress.restored));
        }
        if progress.is_delayed {
            self.queues().follow_ups.push_back(FollowUp::Delayed);
        }
        for replaced in progress.replaced {
            if let Some(after) = replaced.jumps_after {
                self.on_jump(after, replaced.meta.id());
            }
            self.queues()
                .follow_ups
                .push_back(FollowUp::Replaced(Box::new(replaced)));
        }

        for state in progress.unstored {
            self.deliver_unstored(state);
        }
        for frozen in progress.frozen {
            self.queues()
                .follow_ups
                .push_back(FollowUp::Frozen(frozen.map(Box::new)));
        }
    }

    /// The state machine has applied commands, the last of them at this index.
    #[inline]
    fn note_commands(&mut self, last: LogIndex) {
        self.schedule.note_change(last, self.now);
        if let Some(tracker) = &mut self.builds {
            tracker.note_applied(last);
        }
        if let Some(verifying) = &mut self.verifying {
            verifying.remedies.changed_at = last;
        }
    }

    pub(in crate::replica) fn follow_up(&mut self, follow_up: FollowUp) {
        match follow_up {
            FollowUp::TransferBegun => self.pending.administration.transfer_begun(),
            FollowUp::Restored(count) => {
                self.restores = self.restores.saturating_sub(count);
                self.note_new_state();
                self.forget_time();
                self.retain_snapshots();
            }
            FollowUp::Delayed => self.snapshotting.delayed(),
            FollowUp::Addresses => self.record_address_changes(),
            FollowUp::Outdated => self.pending.abandon_proposals(),
            FollowUp::Replaced(replaced) => self.on_replaced(*replaced),
            FollowUp::Frozen(frozen) => self.on_frozen(frozen),
        }
    }
}
