//! Makes all members begin with the same state when their state machine is a user's existing
//! database.
//!
//! Such a database may have rows that are in no log, so replaying the log does not make the members
//! equal. A new replica therefore votes and stores entries, but applies none until it has restored
//! its leader's snapshot. Its callers wait, as they do while a snapshot loads.
//!
//! In a new group no member has a state yet, and the databases are compared. To *measure* a
//! database is to compute its snapshot's size and checksum, and its digest.
//!
//! 1. The leader answers each request for a snapshot with `NoSnapshot`.
//! 2. Each member measures its database, and offers it with its next request.
//! 3. When every voter has made an offer in this term, the leader chooses a database, unless the offers conflict.
//! 4. Each voter with that database adopts it. The other members get a snapshot, after a leader without a state has handed over.
//!
//! A member that has a state makes no offer, so no second state is ever chosen.

use crate::consensus::{Event, Integrity};
use crate::entry::first_state::BOOTSTRAP;
use crate::id::{LogIndex, NodeId};
use crate::replica::Replica;
use crate::replica::output::Output;
use crate::replica::verification::first_state::{Choice, Database, FirstState, Offer, Undecided};
use crate::replica::verification::message::{Need, RemedyMessage};
use crate::replica::workers::jobs::Job;

impl Replica {
    /// Whether this replica waits for its first state.
    #[inline]
    pub(super) fn is_new(&self) -> bool {
        self.raft.integrity() == Integrity::New
    }

    /// Does the next thing that is due: a follower requests a snapshot, and a leader tries to
    /// choose a database. Returns whether it did anything.
    pub(super) fn seek_first_state(&mut self) -> bool {
        let leadership = self.raft.leadership();
        // Catch up on the log before the first request. A snapshot beyond this log would replace
        // entries that a subscriber may want.
        let has_log = self.first_state().asked_in.is_some() || self.raft.has_heard_entries();
        let may_ask = has_log && self.raft.last_index() >= BOOTSTRAP && self.restores == 0;
        let Some(leader) = leadership.leader.filter(|_| may_ask) else {
            self.remedies().asks_at = None;
            return false;
        };
        if self.leads() {
            self.remedies().asks_at = None;
            return self.choose_first_state();
        }

        let now = self.now;
        let is_new_term = self.first_state().asked_in != Some(leadership.term);
        if !is_new_term && self.remedies().asks_at.is_some_and(|due| due > now) {
            return false;
        }
        self.first_state().asked_in = Some(leadership.term);
        self.remedies().asks_at = Some(now + self.raft.config().election_timeout);

        let offer = Offer::new(leadership.term, self.first_state().database);
        let base = self.committed_foreign_end();
        self.tell_remedy(
            leader,
            RemedyMessage::Needs(Need::Snapshot, base, Some(offer)),
        );
        true
    }

    /// On a leader: chooses the group's first state and announces it, if the voters' offers allow
    /// that. Returns whether it has chosen.
    fn choose_first_state(&mut self) -> bool {
        let own = self.identity.node;
        let membership = self.raft.membership_in_force().1;
        let members = membership.members().keys().copied();
        let others: Vec<NodeId> = members
            .filter(|id| *id != own && membership.is_voter(*id))
            .collect();
        if others.is_empty() {
            self.adopt_database();
            return true;
        }

        let choice = match self.compare_offers(&others) {
            Ok(choice) => choice,
            Err(undecided) => {
                self.report_undecided(undecided);
                return false;
            }
        };

        self.first_state().chooses_since = None;
        for member in others {
            self.remedies().requests.remove(&member);
            self.tell_remedy(member, RemedyMessage::Chosen(choice));
        }
        self.hear_choice(choice);
        true
    }

    fn compare_offers(&mut self, others: &[NodeId]) -> Result<Choice, Undecided> {
        let term = self.raft.leadership().term;
        let mut offers = Vec::new();
        let mut awaited = Vec::new();
        for voter in others.iter().copied() {
            match self.remedies().offer_of(voter, term) {
                Some(database) => offers.push((voter, database)),
                None => awaited.push(voter),
            }
        }
        if !awaited.is_empty() {
            return Err(Undecided::Awaits(awaited));
        }

        let (own, is_tenant) = (self.identity.node, self.is_hosted);
        let first_state = self.first_state();
        match first_state.database {
            Some(database) => first_state.choose(term, (own, database), offers, is_tenant),
            None => Err(Undecided::Awaits(vec![own])),
        }
    }

    fn report_undecided(&mut self, undecided: Undecided) {
        let (now, is_hosted) = (self.now, self.is_hosted);
        let term = self.raft.leadership().term;
        let timeout = self.raft.config().election_timeout;
        let first_state = self.first_state();
        let since = match first_state.chooses_since {
            Some((led_in, since)) if led_in == term => since,
            _ => {
                first_state.chooses_since = Some((term, now));
                first_state.undecided = None;
                now
            }
        };

        // Every new group waits a moment for its offers.
        let is_usual = matches!(undecided, Undecided::Awaits(_)) && now.since(since) < timeout;
        if !is_usual && first_state.undecided.as_ref() != Some(&undecided) {
            let reason = undecided.describe(is_hosted);
            first_state.undecided = Some(undecided);
            tracing::warn!(group = %self.identity.group, "{reason}");
        }
    }

    /// If this replica leads a group that cannot choose its first state: a message with the reason
    /// and the remedies.
    #[inline]
    pub(crate) fn start_obstacle(&self) -> Option<String> {
        let first_state = &self.verifying.as_ref()?.remedies.first_state;
        let (term, _) = first_state.chooses_since?;
        let is_current = self.is_new() && self.raft.leadership().leads_in(term);
        let undecided = first_state.undecided.as_ref().filter(|_| is_current)?;
        Some(undecided.describe(self.is_hosted))
    }

    /// Measures this replica's database if necessary. The leader has no state to send, so the
    /// database may be needed.
    pub(super) fn measure_database(&mut self) {
        // A machine that has declined its snapshot may give one now.
        let known = self.first_state().database;
        let is_measured = known.is_some_and(|database| database.snapshot.is_some());
        if self.is_new() && !is_measured && !self.first_state().is_measuring {
            self.first_state().is_measuring = true;
            let founding = self.raft.membership_in_force().1.founding();
            self.output(Output::Apply(Job::Measure(founding)));
        }
    }

    pub(super) fn on_database_measured(&mut self, measured: Result<Database, String>) {
        self.first_state().is_measuring = false;
        match measured {
            Ok(database) => {
                if self.first_state().database.replace(database) != Some(database) {
                    self.remedies().asks_at = None;
                }
            }
            Err(reason) => {
                if !std::mem::replace(&mut self.first_state().has_warned, true) {
                    tracing::warn!(
                        group = %self.identity.group,
                        "the leader has no state to send, and this replica cannot offer its database: {reason}"
                    );
                }
            }
        }
    }

    pub(super) fn hear_choice(&mut self, choice: Choice) {
        // Ignore the choice of an earlier term: this member may have made an offer to a later
        // leader, which chooses again.
        if !self.is_new() || self.restores > 0 || choice.term != self.raft.leadership().term {
            return;
        }

        let own = self.first_state().database;
        if let Some(own) = own.filter(|own| own.is_same_as(choice.database())) {
            if own.snapshot.is_none() && own.digest.is_none() {
                tracing::warn!(
                    group = %self.identity.group,
                    "the voters decline their snapshots and have no digest, so their databases were not compared. Each keeps its own: \
                     if they were not equal, the members have diverged"
                );
            }
            self.adopt_database();
        } else {
            self.first_state().has_heard_choice = true;
            log!(
                self,
                info,
                "the group begins with the database of a different member, whose snapshot this node awaits"
            );
            // If the leader's database was chosen, the leader has a snapshot now, so ask again at
            // once.
            if choice.is_of_leader {
                self.remedies().asks_at = None;
            }
        }
    }

    fn adopt_database(&mut self) {
        if self.raft.membership_in_force().0.index <= BOOTSTRAP {
            log!(
                self,
                info,
                "no member has a state, so the group begins with this node's database"
            );
        } else {
            log!(
                self,
                warn,
                "no voter has a state, so the group begins with this node's database. Rows that only a former member had \
                 before the group's first start are missing: restore a backup if there were any"
            );
        }

        self.remedies().asks_at = None;
        if self.snapshotting.begin_unasked() {
            self.latency.snapshot_begun(self.now);
        }
        self.output(Output::Apply(Job::Adopt));
        self.raft.adopt_database();
        self.push_event(Event::Applied(LogIndex::ZERO));
    }

    /// Whether this node's proposals are held outside the log, because its group may not have
    /// chosen a first state. They could otherwise stay in the log of a blocked group, and be
    /// applied much later, to a different database.
    #[inline]
    pub(super) fn awaits_choice(&self) -> bool {
        let Some(verifying) = &self.verifying else {
            return false;
        };

        self.is_new()
            && !verifying.remedies.first_state.has_heard_choice
            && self.raft.membership_in_force().0.index <= BOOTSTRAP
            && self.raft.leadership().leader.is_some()
    }

    fn first_state(&mut self) -> &mut FirstState {
        &mut self.remedies().first_state
    }
}
