//! Gives a new replica of a user's database its first state (rule 407).
//!
//! The database may have rows that no log has. So the replica votes and stores entries, but applies none until it has restored its
//! leader's snapshot. Its callers wait, as for a machine that loads.
//!
//! In a new group no member has a state yet, and the databases are compared:
//!
//! 1. The leader answers each request for a snapshot with `NoSnapshot`.
//! 2. Each member measures its database, and offers it with its next request.
//! 3. When every voter has made an offer in this term, the leader chooses the largest.
//! 4. Each voter with that database adopts it. The other members get a snapshot, after a leader without a state has handed over.
//!
//! A member that has a state makes no offer, so no second state is ever chosen. That includes the members of release 0.1.6.

use super::Replica;
use super::output::Output;
use crate::consensus::{Event, Integrity};
use crate::id::{LogIndex, NodeId};
use crate::node::verification::first_state::{Choice, Database, FirstState, Offer};
use crate::node::verification::message::{Need, RemedyMessage};
use crate::node::workers::first_state::BOOTSTRAP;
use crate::node::workers::jobs::Job;
use crate::snapshot::ContentDigest;

impl Replica {
    /// Whether this replica waits for its first state.
    #[inline]
    pub(super) fn is_new(&self) -> bool {
        self.raft.integrity() == Integrity::New
    }

    /// Takes the next step that is due. Returns whether there was one.
    pub(super) fn seek_first_state(&mut self) -> bool {
        let leadership = self.raft.leadership();
        let may_ask = self.raft.last_index() >= BOOTSTRAP && self.restores == 0;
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

        let offer = Offer {
            term: leadership.term,
            database: self.first_state().database.measured(),
        };
        let base = self.committed_foreign_end();
        self.tell_remedy(
            leader,
            RemedyMessage::Needs(Need::Snapshot, base, Some(offer)),
        );
        true
    }

    /// On a leader. Returns whether it has chosen.
    fn choose_first_state(&mut self) -> bool {
        let own = self.identity.node;
        let term = self.raft.leadership().term;
        let membership = self.raft.membership_in_force().1;
        let members = membership.members().keys().copied();
        let others: Vec<NodeId> = members
            .filter(|id| *id != own && membership.is_voter(*id))
            .collect();
        if others.is_empty() {
            self.adopt_database();
            return true;
        }

        let offers = others.iter().map(|id| self.remedies().offer_of(*id, term));
        let Some(mut databases) = offers.collect::<Option<Vec<ContentDigest>>>() else {
            return false;
        };
        let Some(database) = self.first_state().database.measured() else {
            return false;
        };
        databases.push(database);

        let choice = self.first_state().choose(term, &databases);
        for member in others {
            self.remedies().requests.remove(&member);
            self.tell_remedy(member, RemedyMessage::Chosen(choice));
        }
        self.hear_choice(choice);
        true
    }

    /// The leader has no state to send, so this replica's database may be needed.
    pub(super) fn measure_database(&mut self) {
        if self.is_new() && self.first_state().database == Database::Unknown {
            self.first_state().database = Database::Measuring;
            let founding = self.raft.membership_in_force().1.founding();
            self.output(Output::Apply(Job::Measure(founding)));
        }
    }

    pub(super) fn on_database_measured(&mut self, measured: Result<ContentDigest, String>) {
        match measured {
            Ok(database) => {
                self.first_state().database = Database::Measured(database);
                self.remedies().asks_at = None;
            }
            Err(reason) => {
                self.first_state().database = Database::Unknown;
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
        // This member may have made an offer to a later leader, who chooses again.
        if !self.is_new() || self.restores > 0 || choice.term != self.raft.leadership().term {
            return;
        }

        if self.first_state().database.measured() == Some(choice.database) {
            self.first_state().is_only_copy = !choice.is_shared;
            self.adopt_database();
        } else {
            log!(
                self,
                info,
                "the initial members' databases differ, and the largest one becomes the state of the group"
            );
            // A leader that was chosen has a snapshot now.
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

    /// Whether this node's proposals wait before the log. The loss of one node must not lose the state that an acknowledged command
    /// builds on, so they wait in a new group until two members have that state.
    #[inline]
    pub(super) fn awaits_second_copy(&self) -> bool {
        let Some(verifying) = &self.verifying else {
            return false;
        };

        let is_unshared = self.is_new() || verifying.remedies.first_state.is_only_copy;
        let (at, membership) = self.raft.membership_in_force();
        is_unshared
            && at.index <= BOOTSTRAP
            && membership.voters().len() > 1
            && self.raft.leadership().leader.is_some()
    }

    fn first_state(&mut self) -> &mut FirstState {
        &mut self.remedies().first_state
    }
}
