//! The checks that only scenario tests have. They compare the states of the scenario's state
//! machines, and match each answer of a node to its request: every proposal is answered, an
//! accepted one is at the reported index, and a read is fresh enough.

use bytes::Bytes;
use raft_core::consensus::{Effect, Event};
use raft_core::entry::Proposal;
use raft_core::id::{LogId, LogIndex, NodeId, Term};

use super::failure::require;
use super::print;
use super::script::Script;

impl Script {
    /// The state machine of `node` has done some jobs. Compares its states with those of the other nodes.
    pub(crate) fn check_state(&mut self, id: NodeId, has_applied: bool) {
        let (node, list) = (&self.cluster.group.nodes[&id], &self.members[&id].list);
        assert!(
            !node.holds_snapshots_up() || node.is_gathering(),
            "the log of {id} lost a backup"
        );
        if self.has_faulty_peers() || !has_applied {
            return;
        }
        let history = self.histories.entry(node.epoch).or_default();
        history.check_position(&node.machine);
        list.note_state(node.machine.applied());
        for (index, hash) in list.take_states() {
            // Skip indexes that a durable machine had applied before its restart. It does not apply
            // them again, so its state there is a later one.
            if list.kept.is_none_or(|kept| kept.index <= index) {
                require(history.checks.state_is(id, index, hash));
            }
        }
    }

    /// Records the requests in `event`.
    pub(crate) fn note_questions(&mut self, node: NodeId, event: &Event) {
        if self.cluster.raft(node).is_none() {
            return;
        }
        let (reads, reach) = match event {
            Event::Proposed(_, commands) => {
                return self
                    .proposed
                    .extend(commands.iter().map(Proposal::shared_bytes));
            }
            Event::ReadsRequested(reads)
            | Event::LeaseReadsRequested(reads)
            | Event::TimedReadsRequested(reads, _) => {
                (reads, self.history(node).checks.committed())
            }
            Event::BoundedReadsRequested(reads, lag) => {
                let then = self.cluster.now.before(*lag);
                (reads, self.history(node).committed_before(then))
            }
            Event::AppliedAwaited(reads, index) => (reads, *index),
            _ => return,
        };
        let asked = reads.iter().map(|read| (*read, reach));
        self.member(node).questions.reads.extend(asked);
    }

    /// Compares an answer of `node` with the request, and records the effects that commands ask about.
    pub(crate) fn check_answer(&mut self, node: NodeId, effect: &Effect) {
        match effect {
            Effect::Persist(write) if !self.has_faulty_peers() => {
                self.history(node).note_entries(&write.append);
            }
            Effect::Accepted { term, indexes } => {
                let count = indexes.end.distance_from(indexes.start);
                let commands =
                    self.answered(effect, usize::try_from(count).expect("it fits into memory"));
                self.check_places(node, &commands, *term, indexes.start);
                self.accepted = Some(LogId::new(*term, indexes.start));
            }
            Effect::Refused { count, .. } => {
                let refused = self.answered(effect, *count);
                self.refused.extend(refused);
            }
            Effect::Forwarded { forward, count } => {
                let commands = self.answered(effect, *count);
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
                let applied = self.node(node).machine.applied();
                assert!(
                    applied >= *index,
                    "a read at {index} after {applied} was applied"
                );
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
            Effect::Halt(_) => {
                self.halted.push(node);
                self.stop(node);
            }
            Effect::Dropped(invalid_message) => self
                .invalid_message
                .push(print::invalid_message(invalid_message)),
            _ => {}
        }
    }

    /// Takes the next `count` proposals of the current step.
    fn answered(&mut self, effect: &Effect, count: usize) -> Vec<Bytes> {
        assert!(count <= self.proposed.len(), "{effect:?} answers too much");
        self.proposed.drain(..count).collect()
    }

    /// Checks that the entries from `first` on contain the commands that were reported as accepted
    /// there.
    fn check_places(&mut self, node: NodeId, commands: &[Bytes], term: Term, first: LogIndex) {
        if self.has_faulty_peers() {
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
