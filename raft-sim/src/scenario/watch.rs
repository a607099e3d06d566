//! Passes each step to the simulator's checkers, and compares the answers of a node with its requests.

use std::collections::VecDeque;

use bytes::Bytes;
use raft_core::consensus::{Effect, Event};
use raft_core::entry::Proposal;
use raft_core::id::{LogId, LogIndex, NodeId, Term};

use super::cluster::Cluster;
use super::print;
use crate::check::{Held, Nodes, Stepped};

impl Cluster {
    pub(crate) fn judge(&mut self, node: NodeId, stepped: &Stepped) -> Held {
        let member = &self.members[&node];
        let step = stepped.of(member).expect("it has made the step");
        let watched = self.watched.entry(node).or_default();
        step.keeps_its_promises(watched, member)?;
        if self.has_faulty_peers {
            return Ok(());
        }
        let nodes: Nodes<'_> = &|id| self.members.get(&id).map(|other| &other.node);
        let history = self.histories.entry(member.epoch).or_default();
        history.checks.is_safe(&step, nodes, self.now)?;
        history.note_commits(self.now);
        if self.has_heard_a_lie {
            return Ok(());
        }
        let peers: Nodes<'_> = &|id| {
            let other = self.members.get(&id)?;
            (other.epoch == member.epoch).then_some(&other.node)
        };
        history
            .checks
            .follows_the_protocol(&step, watched, peers, self.now)
    }

    /// Records the requests in `event`. Returns the proposals in it, which the same step answers.
    pub(crate) fn note_questions(&mut self, node: NodeId, event: &Event) -> VecDeque<Bytes> {
        let (reads, reach) = match event {
            Event::Proposed(_, commands) => {
                return commands.iter().map(Proposal::shared_bytes).collect();
            }
            Event::ReadsRequested(reads)
            | Event::LeaseReadsRequested(reads)
            | Event::TimedReadsRequested(reads, _) => {
                (reads, self.history(node).checks.committed())
            }
            Event::BoundedReadsRequested(reads, lag) => {
                let then = self.now.before(*lag);
                (reads, self.history(node).committed_before(then))
            }
            Event::AppliedAwaited(reads, index) => (reads, *index),
            _ => return VecDeque::new(),
        };
        let member = self.member(node);
        if member.raft.is_some() {
            let asked = reads.iter().map(|read| (*read, reach));
            member.questions.reads.extend(asked);
        }
        VecDeque::new()
    }

    /// Compares an answer of `node` with the request.
    pub(crate) fn check_answer(
        &mut self,
        node: NodeId,
        effect: &Effect,
        proposed: &mut VecDeque<Bytes>,
    ) {
        let mut take = |count: usize| -> Vec<Bytes> {
            assert!(count <= proposed.len(), "{effect:?} answers too much");
            proposed.drain(..count).collect()
        };
        match effect {
            Effect::Accepted { term, indexes } => {
                let count = indexes.end.distance_from(indexes.start);
                let commands = take(usize::try_from(count).expect("it fits into memory"));
                self.check_places(node, &commands, *term, indexes.start);
            }
            Effect::Refused { count, .. } => {
                let refused = take(*count);
                self.refused.extend(refused);
            }
            Effect::Forwarded { forward, count } => {
                let commands = take(*count);
                let questions = &mut self.member(node).questions;
                questions.forwards.insert(*forward, commands);
            }
            Effect::ForwardAnswered {
                forward,
                term,
                indexes,
                ..
            } => {
                let commands = self.member(node).questions.forwards.remove(forward);
                let mut commands = commands.expect("it was forwarded, and not answered yet");
                let count = indexes.end.distance_from(indexes.start);
                let refused = commands.split_off(usize::try_from(count).expect("they are few"));
                self.refused.extend(refused);
                self.check_places(node, &commands, *term, indexes.start);
            }
            Effect::ForwardLost { forward } => {
                self.member(node).questions.forwards.remove(forward);
            }
            Effect::ReadReady { reads, index } => {
                for read in reads {
                    let reach = self.member(node).questions.reads.remove(read);
                    let reach = reach.expect("it was asked for, and not answered yet");
                    assert!(
                        *index >= reach,
                        "read {} at node {node} is served at {index}, and must know of {reach}",
                        read.0
                    );
                }
            }
            Effect::ReadFailed { reads, .. } => {
                let waiting = &mut self.member(node).questions.reads;
                waiting.retain(|read, _| !reads.contains(read));
            }
            Effect::Halt(_) => self.halted.push(node),
            Effect::Dropped(invalid_message) => self
                .invalid_message
                .push(print::invalid_message(invalid_message)),
            _ => {}
        }
    }

    /// The entries that proposals have become contain their commands.
    fn check_places(&mut self, node: NodeId, commands: &[Bytes], term: Term, first: LogIndex) {
        if self.has_faulty_peers {
            return;
        }
        let entries = &self.history(node).entries;
        for (command, at) in commands.iter().zip(first.get()..) {
            let at = LogId::new(term, LogIndex::new(at));
            let carried = entries.get(&at).map(|entry| entry.payload().shared_bytes());
            assert_eq!(
                carried.as_ref(),
                Some(command),
                "a proposal is said to be {at}"
            );
        }
    }
}
