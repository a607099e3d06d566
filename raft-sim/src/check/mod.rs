//! The safety checkers, which run after every step of a simulated node. Each file checks one
//! property. Those of the thesis (§3.2, figure 3.2) have its names.
//!
//! [`Checks`] holds what is known about a whole group, such as its leaders and committed entries.
//! `ProcessHistory` holds the history of one process, and `Step` the event at hand. `judge.rs` calls the
//! checkers. They update their records step by step and never search the whole history, so a step
//! is cheap.

mod at_most_once;
mod belief;
mod bounds;
mod candidacy;
mod commit_rule;
mod configuration_safety;
mod disruption;
mod durability;
mod duties;
mod election_safety;
mod every_future_resolves;
mod exactly_once;
mod fresh_reads;
mod group_time;
mod healing;
mod history;
mod incarnations;
mod judge;
mod jumps;
mod leader_append_only;
mod leader_completeness;
mod lease;
mod linearizability;
mod log_matching;
mod past;
mod published_reads;
mod rounds;
mod send_gate;
mod sends_once;
mod stability;
mod state_machine_safety;
mod step;
mod step_down;
mod tally;
mod transfer;
mod wait;
mod watched;

pub(super) use every_future_resolves::{Asked, Futures};
pub(super) use exactly_once::ExactlyOnce;
pub(super) use group_time::{Clocks, GroupTime};
pub(super) use healing::{Healings, SERVED, has_reported_copy, is_in_service};
pub(super) use jumps::compare_logs;
pub(super) use sends_once::SentOnce;
pub(super) use step::{BeforeStep, Step};
pub(super) use watched::ProcessHistory;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use raft_core::consensus::Raft;
use raft_core::id::{ChainLink, FoundingId, Incarnation, LogId, LogIndex, NodeId, Term};
use raft_core::message::ReadId;
use raft_core::node::InvalidMessage;
use raft_core::time::Timestamp;

use crate::node::SimNode;

/// Finds a node of the group.
pub(super) type Nodes<'a> = &'a dyn Fn(NodeId) -> Option<&'a SimNode>;

/// Finds the core of a running node, except for the node that makes the step.
pub(super) type Cores<'a> = &'a dyn Fn(NodeId) -> Option<&'a Raft>;

/// The checkers' record of one group over the whole run, against which each event is checked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Checks {
    leaders: BTreeMap<Term, NodeId>,
    /// The candidate for which each incarnation of a node has voted in each term.
    votes: BTreeMap<(NodeId, Term, Incarnation), NodeId>,
    /// The checksum of every entry that any node has appended.
    records: BTreeMap<LogId, u32>,
    /// The committed history: all committed entries and the landings of jumps, in order. A group
    /// that was created from a backup lacks the first indexes.
    committed_log: Vec<ChainLink>,
    /// Every jump entry that was appended, with its landing: the position at which the log
    /// continues after the skipped indexes (see `jumps.rs`).
    jumps: BTreeMap<LogId, ChainLink>,
    /// All memberships that were appended, and the committed ones.
    memberships: BTreeSet<LogId>,
    committed_memberships: Vec<LogId>,
    /// The bootstrap whose entries are committed.
    founding: Option<FoundingId>,
    /// The group's recent commit indexes, each with the time at which it was reached.
    progress: VecDeque<(Timestamp, LogIndex)>,
    /// How much the leader of each term has committed.
    committed_in: BTreeMap<Term, LogIndex>,
    /// The hash of the state machine after each applied index.
    states: BTreeMap<LogIndex, u32>,
    /// The entry that wrote each value.
    written: BTreeMap<u64, LogIndex>,
    /// The values of writes that were rejected, and so must be in no log.
    rejected: BTreeSet<u64>,
    /// The greatest index that any client was told.
    completed: LogIndex,
    /// In the model check: the commit index when each read began, or when its `ReadIndex` request
    /// was first sent. The read must reflect at least that index.
    read_floors: BTreeMap<(NodeId, ReadId), LogIndex>,
}

/// A property that was violated.
#[derive(Clone, Debug)]
pub(super) struct Broken {
    pub(super) property: &'static str,
    pub(super) detail: String,
}

/// The result of a check.
pub(super) type CheckResult = Result<(), Broken>;

pub(super) fn broken(property: &'static str, detail: String) -> CheckResult {
    Err(Broken { property, detail })
}

/// The message of a panic.
pub(super) fn panic_text(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().cloned();
    let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
    text.unwrap_or_else(|| "a panic without a message".to_owned())
}

impl Checks {
    /// The last committed index.
    pub(super) fn committed(&self) -> LogIndex {
        self.committed_log
            .last()
            .map_or(LogIndex::ZERO, |link| link.id.index)
    }

    /// Whether the group has ever had a leader.
    pub(super) fn has_begun(&self) -> bool {
        !self.leaders.is_empty()
    }

    /// Whether a correct node may have sent this invalid message: it is a late message from the
    /// leader of a failed bootstrap.
    pub(super) fn excuses(&self, invalid: &InvalidMessage) -> bool {
        matches!(invalid, InvalidMessage::OtherFounding { theirs, .. } if !self.is_bootstrapped_as(*theirs))
    }

    /// Whether the committed entries belong to this bootstrap.
    pub(super) fn is_bootstrapped_as(&self, founding: FoundingId) -> bool {
        self.founding == Some(founding)
    }

    /// The committed entry at this index, or the landing of a committed jump.
    pub(super) fn committed_entry(&self, index: LogIndex) -> Option<ChainLink> {
        self.in_committed_log(index)
            .or_else(|| self.landing_at(index))
    }

    fn in_committed_log(&self, index: LogIndex) -> Option<ChainLink> {
        let found = self
            .committed_log
            .binary_search_by_key(&index, |link| link.id.index);
        self.committed_log.get(found.ok()?).copied()
    }
}
