//! Measures replication lag as a time: for how long a member has lacked an entry (rules 417 to
//! 419).
//!
//! The obvious measures mislead. Heartbeats travel on their own lane of the transport, so contact
//! with a member does not show that entries arrive. And the number of missing entries does not show
//! how long they will take. So this time decides the health verdict, the admission of proposals,
//! and whether a leader that cannot deliver its entries steps down. In this file, entries
//! are *lost* if the network drops them.

use std::ops::Range;
use std::time::Duration;

use crate::consensus::Raft;
use crate::consensus::health::verdict::{BEHIND_MILLIS, MemberLag};
use crate::consensus::state::progress::{Losses, Progress, Replication};
use crate::consensus::state::role::{Leader, Role};
use crate::consensus::state::{NodeState, PlacedForward, SentForward, UnansweredForwards, quorum};
use crate::id::{LogIndex, NodeId};
use crate::message::ForwardId;
use crate::time::Timestamp;

/// A leader that stepped down because its entries did not arrive has the longest log, and would win
/// the next election. So it does not campaign for this many election timeouts. It campaigns after
/// that, because it may be the only node that can lead.
const ABSTINENCE_TIMEOUTS: u32 = 10;
/// Such a node also declines leadership transfers for this many election timeouts.
const UNWILLING_TIMEOUTS: u32 = 200;
/// Forwarded commands without an answer count as on their way for this long, because a transport
/// may lose them silently.
const UNANSWERED_MAX: Duration = Duration::from_secs(5);

impl Leader {
    /// Records the time of an append. Called just before the entries are added to the log.
    #[inline]
    pub(super) fn time_append(&mut self, state: &NodeState) {
        let stored_by_all = || stored_by_all(self.peers.values(), state);
        let last = state.log.last().id.index;
        self.append_times.0.note(last, state.now, stored_by_all);
    }

    pub(crate) fn forget_append_times(&mut self, state: &NodeState) {
        let stored_by_all = stored_by_all(self.peers.values(), state);
        self.append_times.0.forget_through(stored_by_all);
    }

    /// The age of the entry after `index`. Zero if there is none.
    #[inline]
    fn age_after(&self, state: &NodeState, index: LogIndex) -> Duration {
        match index < state.log.last().id.index {
            true => state.now.since(self.append_times.0.after(index)),
            false => Duration::ZERO,
        }
    }

    /// Whether this member lags so much that a commit that needs it would be delayed.
    #[inline]
    pub(crate) fn is_behind(&self, state: &NodeState, progress: &Progress) -> bool {
        // A new leader does not know the age of the entries that were committed before its
        // election.
        let lacks_old_entries = progress.matched < self.committed_at_election.0
            && !matches!(progress.state, Replication::Probe { .. });
        lacks_old_entries
            || self.age_after(state, progress.matched) >= Duration::from_millis(BEHIND_MILLIS)
    }

    /// Entries for `peer` have not arrived, or their connection broke, at the time `at`.
    pub(super) fn note_loss_at(&mut self, state: &NodeState, peer: NodeId, at: Timestamp) {
        self.note_lost_entries(state, peer, at..at);
    }

    /// Records that the connection to `peer` timed out at the time `at`. A stream delivers nothing
    /// after a lost packet. So entries count as lost since the oldest uncommitted entry that the
    /// peer lacks was appended, or since entries last arrived, whichever is later.
    fn note_timeout(&mut self, state: &NodeState, peer: NodeId, at: Timestamp) {
        let Some(progress) = self.peers.get(&peer) else {
            return;
        };

        let awaited = progress.matched.max(state.committed);
        let since = match awaited < state.log.last().id.index {
            true => self.append_times.0.after(awaited),
            false => at,
        };
        let since = since.max(progress.last_progress).min(at);
        self.note_lost_entries(state, peer, since..at);
    }

    /// Entries for `peer` were lost throughout the time `during`.
    fn note_lost_entries(&mut self, state: &NodeState, peer: NodeId, during: Range<Timestamp>) {
        let Some(progress) = self.peers.get_mut(&peer) else {
            return;
        };

        // Do not count losses to a peer that lacks nothing, or that is not heard at all: the
        // connection to a node that is down fails too.
        if !state.has_heard(progress) || progress.matched >= state.log.last().id.index {
            progress.losses.0 = Losses::default();
        } else if self.append_times.0.after(progress.matched) <= during.end {
            let losses = &mut progress.losses.0;
            let first = *losses.first_at.get_or_insert(during.start);
            let timeout = state.config.stall_timeout() + state.overload_allowance();
            losses.are_lasting |= during.end.since(first.min(during.start)) >= timeout;
        }
    }

    /// Whether this leader must step down, because it commits nothing while its entries keep
    /// getting lost. A slow link loses nothing, so its leader stays however long an entry takes.
    ///
    /// A voter that this leader does not hear may still reach the others, for example if its
    /// handshake with this node needs a large packet. So the leader stays only if no quorum can do
    /// without it.
    pub(super) fn cannot_deliver(&self, state: &NodeState) -> bool {
        let heard = |voter| {
            let progress = self.counted_progress(state, voter);
            progress.filter(|progress| state.has_heard(progress))
        };
        let loses = |voter| heard(voter).map(|peer| peer.losses.0.are_lasting);
        let gets_entries = |voter| voter == state.id || loses(voter) == Some(false);

        let membership = state.membership();
        let mut voters = membership.voters().union(membership.outgoing());
        state.committed < state.log.last().id.index
            && voters.any(|voter| loses(*voter) == Some(true))
            && !quorum::has_majority(membership, gets_entries)
            && quorum::has_majority(membership, |voter| voter != state.id)
    }
}

fn stored_by_all<'a>(peers: impl Iterator<Item = &'a Progress>, state: &NodeState) -> LogIndex {
    peers.fold(state.committed, |index, peer| index.min(peer.matched))
}

impl NodeState {
    /// Whether this node leaves the election to others, because it could not deliver its entries.
    pub(crate) fn abstains_for_lost_entries(&self) -> bool {
        self.has_lost_entries_within(ABSTINENCE_TIMEOUTS)
    }

    /// Whether no leader should hand over to this node, for the same reason.
    pub(super) fn declines_for_lost_entries(&self) -> bool {
        self.has_lost_entries_within(UNWILLING_TIMEOUTS)
    }

    fn has_lost_entries_within(&self, timeouts: u32) -> bool {
        let is_recent = |at| self.now.since(at) < timeouts * self.config.election_timeout;
        self.undelivered_at.0.is_some_and(is_recent)
    }

    /// This node has stopped waiting for the answer to forwarded commands.
    pub(super) fn note_unanswered(&mut self, forward: ForwardId, sent: &SentForward) {
        if sent.term != self.term() {
            return;
        }

        let earlier = self.unanswered();
        self.forwards.unanswered.0 = Some(Box::new(UnansweredForwards {
            term: sent.term,
            first: earlier.map_or(forward, |earlier| earlier.first),
            last: forward,
            since: earlier.map_or(sent.since, |earlier| earlier.since),
        }));
    }

    /// An answer has come, in time or not. So the messages before it are no longer on their way.
    pub(super) fn note_answered(&mut self, forward: ForwardId) {
        let is_awaited = self.forwards.waiting.contains_key(&forward);
        let unanswered = &mut self.forwards.unanswered.0;
        unanswered.take_if(|given_up| is_awaited || given_up.last == forward);
    }

    fn unanswered(&self) -> Option<UnansweredForwards> {
        let unanswered = self.forwards.unanswered.0.as_deref().copied();
        unanswered.filter(|given_up| {
            given_up.term == self.term() && self.now.since(given_up.since) < UNANSWERED_MAX
        })
    }

    /// Records that the leader has appended forwarded commands, which now wait for their commit.
    pub(super) fn note_placed(&mut self, forward: PlacedForward) {
        self.forget_placed();
        self.forwards.placed.0.push_back(forward);
    }

    /// Forgets the forwarded commands that are committed, or whose leader is gone.
    pub(crate) fn forget_placed(&mut self) {
        let (term, commit) = (self.term(), self.heard_commit());
        let is_over = |placed: &PlacedForward| placed.term != term || placed.last <= commit;
        while let Some(placed) = self.forwards.placed.0.pop_front_if(is_over) {
            if placed.term == term {
                self.note_delivered(placed.bytes);
            }
        }
    }

    /// Adds proposals that are no longer in flight to the counter of `take_delivered_bytes`.
    pub(crate) fn note_delivered(&mut self, bytes: usize) {
        self.delivered_bytes.0 = self.delivered_bytes.0.saturating_add(bytes);
    }

    /// The send time and the size of each forwarded message whose commands the current leader has
    /// not committed.
    fn uncommitted_forwards(&self) -> impl Iterator<Item = (Timestamp, usize)> {
        let (term, commit) = (self.term(), self.heard_commit());
        let placed = self.forwards.placed.0.iter();
        let placed = placed.filter(move |placed| placed.term == term && placed.last > commit);
        let sent = self.forwards.waiting.values();
        let sent = sent.filter(move |sent| sent.term == term);

        // A single unanswered message is an ordinary loss, and does not indicate a slow link.
        let unanswered = self
            .unanswered()
            .filter(|given_up| given_up.first != given_up.last);

        placed
            .map(|placed| (placed.since, placed.bytes))
            .chain(unanswered.map(|given_up| (given_up.since, 0)))
            .chain(sent.map(|sent| (sent.since, sent.bytes)))
    }
}

impl Raft {
    /// On a leader: the members that are behind.
    #[doc(hidden)]
    pub fn lagging_members(&self) -> Vec<MemberLag> {
        let Some(leader) = self.role.as_leader() else {
            return Vec::new();
        };

        let state = &self.state;
        let peers = leader.peers.iter();
        peers
            .filter(|(_, progress)| leader.is_behind(state, progress))
            .map(|(node, progress)| MemberLag {
                node: *node,
                lasts: leader.age_after(state, progress.matched),
            })
            .collect()
    }

    /// A connection between this host and that of `peer` broke at the time `at`. Idempotent.
    pub(crate) fn note_broken_connection(&mut self, peer: NodeId, at: Timestamp) {
        if let Role::Leader(leader) = &mut self.role {
            leader.note_loss_at(&self.state, peer, at);
        } else if self.leadership().leader == Some(peer) {
            let unanswered = &mut self.state.forwards.unanswered.0;
            unanswered.take_if(|given_up| given_up.since <= at);
        }
    }

    /// The connection that carries entries to `peer` timed out at the time `at`. Idempotent.
    pub(crate) fn note_timeout(&mut self, peer: NodeId, at: Timestamp) {
        if let Role::Leader(leader) = &mut self.role {
            leader.note_timeout(&self.state, peer, at);
        }
    }

    /// How long the oldest uncommitted proposal has waited at the time `now`. A leader considers
    /// all proposals, and any other node those that it has forwarded.
    #[inline]
    pub(crate) fn commit_wait(&self, now: Timestamp) -> Duration {
        let state = &self.state;
        let since = match self.role.as_leader() {
            Some(_) if state.committed == state.log.last().id.index => None,
            Some(leader) => Some(leader.append_times.0.after(state.committed)),
            None => state.uncommitted_forwards().next().map(|(since, _)| since),
        };
        since.map_or(Duration::ZERO, |since| now.since(since))
    }

    /// The size of the proposals that wait for their commit, in bytes. On a leader it includes
    /// those that wait for its state machine.
    pub(crate) fn bytes_under_way(&self) -> usize {
        let forwarded = self.state.uncommitted_forwards().map(|(_, bytes)| bytes);
        self.unapplied_bytes() + forwarded.sum::<usize>()
    }

    /// Whether this node has given up waiting for forwarded commands that may still be on their
    /// way.
    pub(crate) fn has_unanswered_forwards(&self) -> bool {
        self.state.unanswered().is_some()
    }

    /// Returns and resets the size, in bytes, of the proposals that have left `bytes_under_way`
    /// because they were committed (on a leader: applied).
    pub(crate) fn take_delivered_bytes(&mut self) -> usize {
        self.state.forget_placed();
        std::mem::take(&mut self.state.delivered_bytes.0)
    }
}
