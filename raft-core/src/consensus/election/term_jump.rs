//! Limits how far one message can raise the term of its receiver.
//!
//! Each election raises the term by one, so a message with a term far ahead is corrupt or forged.
//! If nodes accepted every such term, one message could use up all terms. On the other hand, a node
//! that was down while the others accepted such a term must be able to follow them. So one message
//! raises the term of its receiver by at most [`TERM_JUMP_MAX`]:
//!
//! | the message has a term that is | the receiver |
//! |---|---|
//! | at most one jump ahead | accepts the message |
//! | farther ahead, and the message names an entry of about that term | raises its term by one jump, and drops the message. The sender repeats it |
//! | at most [`MISSED_JUMPS_MAX`] jumps ahead, without such an entry | does the same |
//! | farther ahead, without such an entry | drops the message, because nodes of one group are never so far apart |

use crate::consensus::Raft;
use crate::consensus::effect::Effects;
use crate::entry::Entry;
use crate::id::{NodeId, Term};
use crate::message::{Body, Message};
use crate::report::{InvalidMessage, LeadershipReason};

/// The largest number of terms by which one message can raise the term of its receiver. Between two
/// messages there are never this many elections.
const TERM_JUMP_MAX: u64 = 1 << 32;
/// The largest number of such jumps that a node may have missed while it was down.
const MISSED_JUMPS_MAX: u64 = 16;

impl Raft {
    /// Returns whether the term of a message is accepted. If not, this node's term may have been
    /// raised towards it.
    pub(crate) fn accept_term(&mut self, message: &Message, out: &mut Effects) -> bool {
        // A follower that hears a leader ignores a candidate, and so also the candidate's term.
        let is_ignored = match &message.body {
            Body::PreVote { .. }
            | Body::Vote {
                transfer: false, ..
            } => self.hears_a_leader_other_than(message.from),
            _ => false,
        };
        let backing = (!is_ignored).then(|| latest_named(&message.body));
        self.accept_backed_term(message.from, message.term, backing, out)
    }

    /// As [`Raft::accept_term`], for a message in `term`. `backing` is the latest term of any entry
    /// that the message names. If it is close to `term`, it shows that a leader was really elected
    /// in about that term. If `backing` is `None`, this node's term is not raised.
    pub(crate) fn accept_backed_term(
        &mut self,
        from: NodeId,
        term: Term,
        backing: Option<Term>,
        out: &mut Effects,
    ) -> bool {
        let own = self.state.term();
        let ahead = distance(own, term);
        if ahead <= TERM_JUMP_MAX {
            return true;
        }
        let is_backed = |backing| backing <= term && distance(backing, term) <= TERM_JUMP_MAX;
        let is_possible = backing
            .is_some_and(|backing| is_backed(backing) || ahead <= MISSED_JUMPS_MAX * TERM_JUMP_MAX);
        if is_possible {
            self.note_leader_lost(LeadershipReason::HigherTerm(from));
            self.observe_term(Term::new(own.get() + TERM_JUMP_MAX), out);
        }
        let invalid_message = InvalidMessage::TermTooFar { from, term };
        self.state.drop_invalid(invalid_message, out);
        false
    }
}

fn distance(from: Term, to: Term) -> u64 {
    to.get().saturating_sub(from.get())
}

/// The greatest term of the entries that a message names.
fn latest_named(body: &Body) -> Term {
    match body {
        Body::PreVote { last, .. } | Body::Vote { last, .. } => last.term,
        Body::Append {
            previous, entries, ..
        } => entries.last().map_or(previous.term, Entry::term),
        Body::Heartbeat { commit, .. } => commit.id.term,
        _ => Term::ZERO,
    }
}
