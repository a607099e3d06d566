//! After every step, compares the node's commits, the states of its machine, and its answers with the
//! history of all nodes.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use raft_core::consensus::{Effect, Event};
use raft_core::entry::Proposal;
use raft_core::id::{Incarnation, LogId, LogIndex, NodeId, Term};
use raft_core::membership::Membership;
use raft_core::message::{ForwardId, ReadId};

use super::checks::{Commit, OwnedDisk};
use super::cluster::Cluster;
use super::disk::Image;
use super::member::Member;
use super::print;

/// The requests that a node has not answered since its start.
#[derive(Debug, Default)]
pub(crate) struct Questions {
    /// Reads, each with the index that its answer must reach.
    reads: BTreeMap<ReadId, LogIndex>,
    /// Proposals that the node has forwarded to its leader.
    forwards: BTreeMap<ForwardId, Vec<Bytes>>,
}

/// The contents of a disk when it was lost.
#[derive(Debug)]
pub(crate) struct LostDisk {
    pub(crate) owner: (NodeId, Incarnation),
    pub(crate) durable: Image,
}

impl Questions {
    /// Describes the callers that are still waiting. `None` if there are none.
    pub(crate) fn waiting(&self) -> Option<String> {
        let (reads, forwards) = (self.reads.len(), self.forwards.len());
        let is_any = reads + forwards > 0;
        is_any.then(|| format!("{reads} reads and {forwards} forwarded batches"))
    }
}

impl Cluster {
    /// Records the requests in `event`. Returns the proposals in it, which the same step answers.
    pub(crate) fn note_questions(&mut self, node: NodeId, event: &Event) -> VecDeque<Bytes> {
        let now = self.now;
        let checks = self.checks_of(node);
        let (reads, reach) = match event {
            Event::Proposed(_, commands) => {
                return commands.iter().map(Proposal::shared_bytes).collect();
            }
            Event::ReadsRequested(reads)
            | Event::LeaseReadsRequested(reads)
            | Event::TimedReadsRequested(reads, _) => (reads, checks.committed_before(None)),
            Event::BoundedReadsRequested(reads, lag) => {
                (reads, checks.committed_before(Some(now.before(*lag))))
            }
            Event::AppliedAwaited(reads, index) => (reads, *index),
            _ => return VecDeque::new(),
        };
        let asked = reads.iter().map(|read| (*read, reach));
        self.member(node).questions.reads.extend(asked);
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

    fn check_places(&mut self, node: NodeId, commands: &[Bytes], term: Term, first: LogIndex) {
        if self.has_faulty_peers {
            return;
        }
        let checks = self.checks_of(node);
        for (command, at) in commands.iter().zip(first.get()..) {
            checks.became(command, LogId::new(term, LogIndex::new(at)));
        }
    }

    /// A step may commit entries by one membership and then append the next.
    pub(crate) fn check_commit(&mut self, node: NodeId, before: &Membership) {
        let Some(raft) = self.raft(node) else {
            return;
        };
        let status = raft.status();
        let member = self.member(node);
        assert!(
            status.committed >= member.committed,
            "the commit index of {node} fell from {} to {}",
            member.committed,
            status.committed
        );
        let is_news = status.committed > member.committed;
        member.committed = status.committed;
        let states = std::mem::take(&mut member.states);
        let epoch = member.epoch;
        if self.has_faulty_peers {
            return;
        }
        for state in &states {
            self.checks.entry(epoch).or_default().state_is(node, state);
        }
        if !is_news {
            return;
        }
        let log = self.member(node).disk.with_queue();
        let commit = Commit {
            node,
            term: status.hard_state.term,
            committed: status.committed,
            log: &log,
            at: self.now,
        };
        let in_force = [before, &status.membership];
        let Self {
            members,
            lost_disks,
            checks,
            ..
        } = self;
        let present = members.values().filter(|member| member.epoch == epoch);
        let present = present.map(|member| OwnedDisk {
            owner: (member.id, member.incarnation()),
            durable: &member.disk.durable,
        });
        let lost = lost_disks.iter().map(|disk| OwnedDisk {
            owner: disk.owner,
            durable: &disk.durable,
        });
        let disks: Vec<OwnedDisk<'_>> = present.chain(lost).collect();
        let checks = checks.entry(epoch).or_default();
        checks.commits(commit, in_force, &disks);
    }

    /// Adds a node to the group. It replaces the one with the same id that has lost its disk.
    pub(crate) fn put(&mut self, member: Member) {
        if let Some(lost) = self.members.insert(member.id, member) {
            self.lost_disks.push(LostDisk {
                owner: (lost.id, lost.incarnation()),
                durable: lost.disk.durable,
            });
        }
    }
}
