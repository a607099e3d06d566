//! Executes the core's effects. Each becomes an output for the driver, an answer to a caller, or an
//! event for the listeners.

use std::sync::Arc;
use std::time::Duration;

use crate::consensus::{Effect, Write};
use crate::entry::{Entries, Entry};
use crate::id::{Incarnation, LogId, LogIndex, NodeId, Term};
use crate::membership::Membership;
use crate::message::{Body, Message};
use crate::remedy::ON_A_HOST;
use crate::replica::Replica;
use crate::replica::api::error::StopReason;
use crate::replica::api::events::NodeEvent;
use crate::replica::output::Output;
use crate::replica::peers::peers_of;
use crate::replica::requests::retention::Removal;
use crate::replica::workers::jobs::{Delivery, Job};
use crate::replica::workers::log_reader::Fetch;
use crate::report::{InvalidMessage, Leadership, LeadershipReason, Obstacle, RoleName};

impl Replica {
    /// Executes one effect, or turns it into outputs. Never passes an event to the core itself.
    pub fn execute(&mut self, effect: Effect) {
        self.pending.hear(&effect, self.now);

        match effect {
            Effect::Persist(write) => self.persist(write),
            Effect::Send(message) => self.send(message),
            Effect::MemberMoved { node, address } => self.stated_addresses.hear(node, address),
            Effect::Connect(to) => self.output(Output::Connect(to)),
            Effect::SendSnapshot { to, term, reaches } => self.send_snapshot(to, term, reaches),
            Effect::Fetch {
                reader,
                range,
                bytes_max,
            } => self.output(Output::Fetch(Fetch {
                reader,
                range,
                bytes_max,
                removals: self.removals,
            })),
            Effect::Apply(entries) => self.give_to_machine(entries),
            Effect::Restore(meta) => {
                // If this snapshot replaces a diverged state, keep the findings: the member then
                // asks for the comparison that clears it.
                let is_healed = self.is_healing();
                if !is_healed {
                    self.raft.forget_findings();
                }
                // The snapshot may contain commands whose results were never compared, so schedule
                // a comparison. A new replica's first snapshot needs none.
                if !self.is_new() {
                    self.schedule.note_change(meta.id().index, self.now);
                }
                self.withdraw_feed();
                // The snapshot has not always replaced the log: a replica that only lacks its state
                // keeps its log.
                if self.raft.status().purged >= meta.id().index {
                    self.installed = meta.id().index;
                }
                // A replica that waits for an upgrade leaves the snapshot for the upgraded program
                // to load.
                if self.unknown_entry().is_none() {
                    self.restores += 1;
                    self.output(Output::Apply(Job::Restore(meta)));
                    if is_healed {
                        self.output(Output::Apply(Job::DigestSnapshot));
                    }
                }
            }
            Effect::TakeSnapshot => self.core_asks_for_snapshot(),
            Effect::Accepted { indexes, .. } => {
                let count = indexes.end.distance_from(indexes.start);
                self.counters.proposals_accepted += count;
                let last = indexes.end.previous();
                self.note_own_entry(last);
                self.latency.appended(last, count, self.now);
            }
            Effect::TakenFrom { indexes, .. } => {
                let count = indexes.end.distance_from(indexes.start);
                let last = indexes.end.previous();
                self.latency.appended(last, count, self.now);
            }
            Effect::Refused { count, .. } => self.counters.proposals_refused += count as u64,
            Effect::Forwarded { forward, count } => {
                self.counters.proposals_forwarded += count as u64;
                self.group_clock.forwarded(forward, self.now);
            }
            Effect::ForwardAnswered {
                forward,
                term,
                indexes,
                ..
            } if !indexes.is_empty() => {
                let first = LogId::new(term, indexes.start);
                self.group_clock.appended(forward, first);
                self.note_own_entry(indexes.start);
            }
            Effect::ForwardResponded { responses } => self.on_responses_accepted(&responses),
            // These need only an answer to their callers.
            Effect::ForwardAnswered { .. }
            | Effect::ForwardLost { .. }
            | Effect::ReadReady { .. }
            | Effect::ReadFailed { .. }
            | Effect::ChangeAnswered(_)
            | Effect::MembershipSettled { .. } => {}
            Effect::LeadershipLost { .. } => self.leadership_lost(),
            Effect::TransferEnded(outcome) => self.transfer_ended(outcome),
            Effect::StatusChanged(leadership) => self.leadership_changed(leadership),
            Effect::Leaderless { lasts, reason } => self.leaderless(lasts, reason),
            Effect::MembershipChanged { at, membership } => {
                self.membership_changed(at, membership);
            }
            Effect::IncarnationSuperseded { by } => self.superseded(by),
            Effect::Removed { at } => self.removed(at),
            Effect::Rebuilding { reason } => self.rebuilding(reason),
            Effect::Rebuilt => self.repaired(),
            Effect::LossFound { acknowledged, last } => self.loss_found(acknowledged, last),
            Effect::PeerLostEntries {
                node,
                acknowledged,
                last,
            } => self.peer_lost_entries(node, acknowledged, last),
            Effect::Obstructed(obstacle) => self.obstructed(obstacle),
            Effect::Dropped(invalid_message) => self.dropped(invalid_message),
            Effect::Halt(fault) => self.stop_for(StopReason::Fault(fault)),
        }
    }

    fn persist(&mut self, mut write: Write) {
        self.counters.writes += 1;
        self.last_write = write.sequence;
        self.retention.appended(&write.append);
        // A purge may be deferred for a subscription, unless it installs a snapshot: one beyond the
        // applied entries, or the backup to which a restore makes the log skip.
        write.purge_through = write.purge_through.filter(|through| {
            through.id.index > self.applied
                || through.id.index == self.installed
                || self.retention.permits(Removal::Entries(*through))
        });
        if write.truncate_from.is_some() || write.purge_through.is_some() {
            self.removals += 1;
        }
        self.output(Output::Write(Box::new(write)));
    }

    fn send(&mut self, message: Message) {
        self.counters.messages_sent += 1;
        if let Body::Heartbeat { round, .. } = message.body {
            self.latency.heartbeat_sent(message.to, round, self.now);
            if self.silence.heartbeat_sent(message.to, self.now) {
                self.publish(NodeEvent::PeerSilent(message.to));
            }
        }
        self.output(Output::Send(message));
    }

    fn send_snapshot(&mut self, to: NodeId, term: Term, reaches: LogIndex) {
        let to = self.peers.with(to, Clone::clone);
        let delivery = Delivery { to, term, reaches };
        match self.raft.replay_floor(delivery.to.id) {
            Some(floor) => self.deliver_through(floor, delivery),
            None => self.deliver(delivery),
        }
    }

    fn give_to_machine(&mut self, entries: Entries) {
        let count = entries.len() as u64;
        self.counters.entries_applied += count;
        if entries.first().map(Entry::index) == Some(self.applied.next()) {
            self.pace.begin(self.now);
        }
        if let Some(last) = entries.last() {
            self.latency.given_to_machine(last.index(), count, self.now);
        }

        // While a member catches up, its commit index covers only the entries that it has. So also
        // use the leader's, to log the real end of the replay.
        let committed = self.raft.term_and_commit().1;
        let committed = committed.max(self.history_end.unwrap_or_default());
        self.replay.begin(committed, self.now);

        if let Some(feed) = self.published.feed.get() {
            feed.note_applying(&entries);
        }
        Job::apply(entries, |job| {
            if let Job::End(end) = &job {
                self.restore_end = end.index();
                self.claim_space(0);
            }
            self.output(Output::Apply(job));
        });
    }

    /// Logs each change of leadership in one line. The intermediate steps of an election are details.
    fn leadership_changed(&mut self, leadership: Leadership) {
        if leadership.role == RoleName::Leader {
            self.publish_leader_heard(0);
            self.history_end
                .get_or_insert(self.raft.term_and_commit().1);
            // While this node caught up, an old membership may have replaced its address, and no
            // other member may be left to report the current one.
            self.state_own_address();
        }

        self.has_new_lineage = true;
        self.schedule_verification(self.raft.config().verify_interval);
        self.schedule.note_leadership(self.now);
        let before = self.leadership.replace(leadership);

        let Leadership {
            role,
            term,
            leader,
            reason,
        } = leadership;
        let (node, role, term) = (&self.identity.node, role.as_str(), term.get());
        let gives_up = matches!(
            reason,
            LeadershipReason::DiskStalled(_)
                | LeadershipReason::QuorumLost
                | LeadershipReason::EntriesLost
        );
        if let Some(leader) = leader {
            let is_known = (before.term, before.leader) == (leadership.term, Some(leader));
            self.counters.leader_changes += u64::from(!is_known);
            log!(self, info, %node, %leader, term, %reason, "the group has a leader");
        } else if before.role == RoleName::Leader && gives_up {
            log!(self, warn, %node, term, %reason, "this node steps down as leader");
        } else {
            tracing::debug!(%node, role, term, %reason, "no leader yet");
        }

        self.publish(NodeEvent::LeadershipChanged(leadership));
    }

    fn leadership_lost(&mut self) {
        self.latency.leadership_lost();
        for node in self.silence.leadership_lost(self.now) {
            self.publish(NodeEvent::PeerSilent(node));
        }
    }

    fn leaderless(&mut self, lasts: Duration, reason: LeadershipReason) {
        let node = self.identity.node;
        // A sole voter that waits to be bootstrapped has already logged that more specific reason.
        if !self.raft.waits_to_be_founded() {
            log!(self, warn, %node, ?lasts, %reason, "no leader is known");
        }
        self.publish(NodeEvent::Leaderless { lasts, reason });
    }

    fn membership_changed(&mut self, at: LogId, membership: Arc<Membership>) {
        log!(self, info, %at, membership = %format_args!("{membership:#}"), "membership changed");
        let members = peers_of(&membership);
        self.peers.learn(&members);
        self.output(Output::Members(members));
        if !self.is_hosted {
            self.latency.learn(&membership);
        }
        self.silence.learn(&membership);
        self.stated_addresses.learn(self.now, at.index, &membership);
        self.publish(NodeEvent::MembershipChanged { at, membership });
    }

    fn superseded(&mut self, by: Incarnation) {
        let node = self.identity.node;
        tracing::warn!(
            %node,
            group = %self.identity.group,
            own = %self.identity.incarnation,
            voting = %by,
            "another incarnation of this node has its vote, so this one abstains and does not count towards a \
             quorum. If an old disk was put back, move its directory aside and start the node on an empty one. \
             {ON_A_HOST}. If the disk is not an old one, remove the node from the group \
             and add it again (MembershipChange::remove, then add_voter)"
        );
        self.publish(NodeEvent::IncarnationSuperseded { by });
    }

    fn removed(&mut self, at: LogId) {
        log!(self, warn,
            node = %self.identity.node,
            %at,
            "this node is no longer a member of the group, and campaigns only rarely from now on. If it was \
             removed, stop it and keep its data until the group is healthy; to take it back, add it to the group \
             (MembershipChange::add_voter)"
        );
        self.publish(NodeEvent::Removed { at });
    }

    fn rebuilding(&mut self, reason: String) {
        log!(self, warn,
            node = %self.identity.node,
            own = %self.identity.incarnation,
            reason,
            "this node's stores were empty, or corrupt and rebuilt: it gets the lost data from the leader, \
             abstains meanwhile, and becomes a voter again automatically"
        );
        self.publish(NodeEvent::Rebuilding { reason });
    }

    fn repaired(&mut self) {
        log!(self, info, node = %self.identity.node, "repaired: the group counts this node again");
        self.publish(NodeEvent::Rebuilt);
    }

    fn loss_found(&mut self, acknowledged: LogIndex, last: LogIndex) {
        tracing::error!(group = %self.identity.group,
            %acknowledged,
            %last,
            "this node's disk has lost entries that it had acknowledged: an old copy was put back, or the disk \
             does not honour fsync. The leader sends them again; check the disk"
        );
        self.publish(NodeEvent::LossFound { acknowledged, last });
    }

    fn peer_lost_entries(&mut self, node: NodeId, acknowledged: LogIndex, last: LogIndex) {
        tracing::error!(group = %self.identity.group,
            peer = %node,
            %acknowledged,
            %last,
            "a member's disk has lost entries that it had acknowledged: they are sent again, and count when \
             it has them"
        );
        self.publish(NodeEvent::PeerLostEntries {
            node,
            acknowledged,
            last,
        });
    }

    fn obstructed(&mut self, obstacle: Obstacle) {
        log!(self, warn, "no leader: {obstacle}");
        self.publish(NodeEvent::Obstructed(obstacle));
    }

    fn dropped(&mut self, invalid_message: InvalidMessage) {
        /// The number of peers from different groups that are reported. Further ones are not.
        const FOREIGN_MAX: usize = 64;

        if let InvalidMessage::OtherFounding { from, ours, theirs } = invalid_message {
            self.pending.administration.note_foreign(from);
            // Such a node goes on sending until an operator acts.
            if self.foreign.contains(&(from, theirs)) || self.foreign.len() >= FOREIGN_MAX {
                return;
            }

            self.foreign.push((from, theirs));
            tracing::warn!(
                group = %self.identity.group,
                peer = %from,
                %ours,
                %theirs,
                "ignoring a peer whose group was bootstrapped separately: keep the group whose data you need, and start the \
                 nodes of the other one without data and without a bootstrap of their own"
            );
        } else {
            tracing::warn!(group = %self.identity.group, ?invalid_message, "dropped an invalid message from a peer");
        }

        self.publish(NodeEvent::InvalidMessageDropped(invalid_message));
    }
}
