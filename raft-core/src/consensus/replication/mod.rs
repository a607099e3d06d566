//! Log replication (thesis §3.5). This file decides what a leader sends to each follower next.

pub(super) mod admission;
mod apply;
pub(super) mod backlog;
mod commit;
mod follower;
mod forward;
mod idle;
mod lag;
mod leader;
mod replay_floor;

pub(super) use leader::heartbeat;

use super::effect::{Effect, Effects};
use super::event::Reader;
use super::state::NodeState;
use super::state::progress::{InFlight, Progress, Replication};
use super::state::role::Leader;
use crate::config::Config;
use crate::entry::{Entries, Entry};
use crate::id::{LogId, LogIndex, NodeId};
use crate::message::Body;

/// What a leader sends to a follower next.
enum Next {
    /// Nothing: the follower has everything, or its reply is awaited, or a snapshot is being sent.
    Nothing,
    /// These entries, after the entry with this id. A probe may have none.
    Append(LogId, Entries),
    /// Entries that must be read from disk first.
    Fetch,
    /// A snapshot, because the entries are purged.
    Snapshot,
}

impl Leader {
    pub(super) fn replicate_to_all(&mut self, state: &mut NodeState, out: &mut Effects) {
        let mut position = 0;
        while let Some((peer, _)) = self.peers.at(position) {
            self.replicate_to(peer, state, out);
            position += 1;
        }
    }

    /// Sends everything that the follower's window has room for.
    pub(super) fn replicate_to(&mut self, to: NodeId, state: &mut NodeState, out: &mut Effects) {
        let floor = self.replay_floor(state, to).unwrap_or_default();
        let Some(progress) = self.peers.get_mut(&to).filter(|_| !state.is_down(to)) else {
            return;
        };

        loop {
            match next_for(progress, floor, state) {
                Next::Nothing => return,
                Next::Append(previous, entries) => {
                    send_append(progress, state, to, previous, entries, out);
                }
                Next::Fetch => {
                    progress.fetching = true;
                    let range = progress.next..state.log.durable().next();
                    let bytes_max = state.config.append_bytes_max;
                    out.push(Effect::Fetch {
                        reader: Reader::Peer(to),
                        range,
                        bytes_max,
                    });
                    return;
                }
                Next::Snapshot => {
                    let through = state.snapshot_end();
                    progress.become_snapshot(through.max(floor));
                    self.snapshots.begin(to, through);
                    out.push(Effect::SendSnapshot {
                        to,
                        term: self.term,
                        reaches: state.log.base().id.index,
                    });
                    return;
                }
            }
        }
    }

    /// A follower has rejected an append, because it lacks the entry at `previous`. `hint` is the
    /// last entry at which the logs may agree. The message may be old, so it only lowers `next`,
    /// and never `matched` (rule 39).
    pub(super) fn on_rejected(
        &mut self,
        state: &mut NodeState,
        from: NodeId,
        previous: LogIndex,
        hint: LogId,
        out: &mut Effects,
    ) {
        let Some(progress) = self.peers.get_mut(&from) else {
            return;
        };
        progress.last_contact = state.now;

        let is_current = match &progress.state {
            // A follower that lacks an entry which it has acknowledged has lost data. Another probe
            // would be rejected too. The next heartbeat finds the loss (`lost_entries`).
            Replication::Probe {
                awaiting_reply: true,
                ..
            } => previous == progress.next.previous() && previous > progress.matched,
            Replication::Replicate(_) => previous > progress.matched,
            Replication::Probe {
                awaiting_reply: false,
                ..
            }
            | Replication::Snapshot { .. } => false,
        };
        if !is_current {
            return; // The rejection is repeated or late (rule 38).
        }

        // No entry after the hint can match, and none of a later term than the hint's. So the
        // search needs one probe for each term, and not one for each entry.
        let latest = hint.index.min(previous.previous());
        let agreed = if latest < state.log.base().id.index {
            latest // The entry is purged, so a snapshot is needed.
        } else {
            state.log.agreement_hint(latest, hint.term).index
        };
        progress.become_probe(agreed.next());
        self.note_loss_at(state, from, state.now);
        self.replicate_to(from, state, out);
    }

    /// Asks a follower how many entries have arrived, if appends have been in flight for long. The
    /// entries are not sent again only because time has passed: on a slow link the copies would
    /// queue behind each other.
    ///
    /// The question is an append without entries, and travels behind those that were sent. So if
    /// the follower then lacks entries, they were lost, and `on_rejected` sends them again. If it
    /// has all of them, it repeats the acknowledgement that was lost. The question is sent even if
    /// the window is full, because otherwise a window that is full of lost messages would stay full
    /// permanently.
    ///
    /// `verified` is the index through which the follower has compared its log, according to its
    /// last reply.
    pub(super) fn ask_for_overdue(
        &mut self,
        state: &NodeState,
        from: NodeId,
        verified: LogIndex,
        out: &mut Effects,
    ) {
        let Some(progress) = self.peers.get_mut(&from) else {
            return;
        };

        if verified > progress.verified.max(progress.matched) {
            progress.verified = verified;
            progress.note_progress(state.now);
        }

        let timeout = 2 * state.config.heartbeat_interval;
        if !progress.is_overdue(state.now, timeout, state.config.election_timeout) {
            return;
        }
        progress.asked_at = Some(state.now);

        // If even the last entry in flight is purged by now, the follower is asked for the last
        // purged entry. If it lacks that one, it needs a snapshot.
        let sent = progress.next.previous();
        let previous = state.log.id_at(sent).unwrap_or(state.log.base().id);
        let body = Body::Append {
            previous,
            entries: Entries::default(),
            commit: state.committed,
        };
        state.send(from, body, out);
    }

    /// Entries for a follower were read from the disk.
    pub(super) fn on_fetched(
        &mut self,
        state: &mut NodeState,
        to: NodeId,
        entries: Vec<Entry>,
        out: &mut Effects,
    ) {
        let Some(progress) = self.peers.get_mut(&to) else {
            return;
        };
        progress.fetching = false;

        let is_next = entries
            .first()
            .is_some_and(|first| first.index() == progress.next);
        // This node may have requested the entries in an earlier leadership, and another leader may
        // have replaced them since. Equal checksums of the last entry mean that all of them are
        // still in this log.
        let is_ours = entries
            .last()
            .is_some_and(|last| state.log.link_at(last.index()) == Some(last.link()));
        // The follower's state may have changed meanwhile. Then the entries are not needed, or
        // there is no room for them.
        let has_room = match &progress.state {
            Replication::Replicate(in_flight) => !is_full(in_flight, &state.config),
            Replication::Probe { .. } | Replication::Snapshot { .. } => false,
        };

        if is_next
            && is_ours
            && has_room
            && let Some(previous) = state.log.id_at(progress.next.previous())
        {
            send_append(progress, state, to, previous, entries.into(), out);
        }
        self.replicate_to(to, state, out);
    }

    /// The follower has stored the snapshot, and is about to install it. The leader asks whether it
    /// has the last entry of the snapshot, and then continues with the entries after it.
    pub(super) fn on_snapshot_sent(
        &mut self,
        state: &mut NodeState,
        to: NodeId,
        last: LogId,
        out: &mut Effects,
    ) {
        self.snapshots.forget(to);
        let Some(progress) = self.peers.get_mut(&to) else {
            return;
        };
        progress.last_contact = state.now;
        if matches!(progress.state, Replication::Snapshot { .. }) {
            progress.snapshot_arrived();
            progress.follow_snapshot(last.index.min(state.log.last().id.index));
            self.replicate_to(to, state, out);
        }
    }

    /// The follower is alive, and has this many bytes of the snapshot.
    pub(super) fn on_snapshot_progressed(&mut self, state: &NodeState, to: NodeId, confirmed: u64) {
        if let Some(progress) = self.peers.get_mut(&to)
            && matches!(progress.state, Replication::Snapshot { .. })
        {
            progress.last_contact = state.now;
            progress.note_progress(state.now);
            progress.snapshot_progressed(confirmed);
        }
    }

    /// A snapshot was not sent. Tries again a little later, unless another stream has replaced this
    /// one.
    pub(super) fn on_snapshot_not_sent(&mut self, state: &NodeState, to: NodeId, last: LogId) {
        if self.snapshots.end(to, last.index) {
            self.fail_snapshot(state, to);
        }
    }

    /// Sends no snapshot to the follower for a while, because the last one has failed.
    pub(super) fn fail_snapshot(&mut self, state: &NodeState, to: NodeId) {
        if let Some(progress) = self.peers.get_mut(&to)
            && matches!(progress.state, Replication::Snapshot { .. })
        {
            progress.snapshot_failed(state.now, state.config.heartbeat_interval);
        }
    }

    /// The connection to a follower broke, so entries in flight may be lost.
    pub(super) fn on_unreachable(&mut self, state: &NodeState, peer: NodeId) {
        if let Some(progress) = self.peers.get_mut(&peer) {
            progress.lose_connection();
        }
        self.note_loss_at(state, peer, state.now);
    }

    /// The index after which followers still need entries, because they are receiving a snapshot or
    /// are catching up after one (rule 106). If these entries were purged, such a follower would
    /// need another snapshot, and so on.
    pub(super) fn needed_after(&self, state: &NodeState) -> LogIndex {
        // The log is not kept for a follower that does not answer.
        let needed_after = |progress: &Progress| progress.needed_after(state.has_heard(progress));
        let needed = self.peers.values().filter_map(needed_after);
        // When the host's shared log is full, a purge keeps no trailing entries. So keep explicitly
        // the entries that a running follower lacks.
        let lagging = self.peers.values();
        let lagging = lagging.filter(|progress| state.is_crowded() && state.has_heard(progress));
        let needed = needed.chain(lagging.map(|progress| progress.matched));
        needed.min().unwrap_or(LogIndex::new(u64::MAX))
    }
}

/// Decides what to send to a follower next. The entries through `floor` count as purged, so that a
/// follower that lacks them gets a snapshot (`replay_floor`).
fn next_for(progress: &Progress, floor: LogIndex, state: &NodeState) -> Next {
    let config = &state.config;
    let last = state.log.last().id.index;

    let (is_probe, without_entries) = match &progress.state {
        Replication::Snapshot { .. }
        | Replication::Probe {
            awaiting_reply: true,
            ..
        } => {
            return Next::Nothing;
        }
        Replication::Probe {
            awaiting_reply: false,
            without_entries,
        } => (true, *without_entries),
        Replication::Replicate(in_flight) => {
            if progress.next > last || is_full(in_flight, config) || progress.fetching {
                return Next::Nothing;
            }
            (false, false)
        }
    };

    let Some(previous) = state
        .log
        .id_at(progress.next.previous())
        .filter(|previous| previous.index >= floor)
    else {
        // A snapshot is sent only to a follower that was heard recently.
        return if state.has_heard(progress) && progress.may_have_snapshot(state.now) {
            Next::Snapshot
        } else {
            Next::Nothing
        };
    };

    if without_entries {
        return Next::Append(previous, Entries::default());
    }
    if progress.next > last || state.log.is_cached(progress.next) {
        let entries = state
            .log
            .cached(&(progress.next..last.next()), config.append_bytes_max);
        return Next::Append(previous, entries);
    }

    // The entries are only on disk. They are not read for a probe, because the follower may reject
    // it.
    if is_probe {
        Next::Append(previous, Entries::default())
    } else {
        Next::Fetch
    }
}

fn send_append(
    progress: &mut Progress,
    state: &NodeState,
    to: NodeId,
    previous: LogId,
    entries: Entries,
    out: &mut Effects,
) {
    let last = entries.last().map_or(previous.index, Entry::index);
    let bytes = entries.iter().map(Entry::record_bytes).sum();
    progress.sent(last, bytes, state.now);
    let body = Body::Append {
        previous,
        entries,
        commit: state.committed,
    };
    state.send(to, body, out);
}

/// Whether another append has to wait.
fn is_full(in_flight: &InFlight, config: &Config) -> bool {
    in_flight.is_full(config.in_flight_messages_max, config.in_flight_bytes_max)
}
