//! The checkers. Each file checks one property, and has its name in the thesis (§3.2, figure 3.2).
//!
//! Each event costs little time, because no checker searches the history of the cluster.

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
pub(super) use step::{Moment, Step};
pub(super) use watched::Watched;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use raft_core::consensus::{InvalidMessage, Raft};
use raft_core::id::{ChainLink, FoundingId, Incarnation, LogId, LogIndex, NodeId, Term};
use raft_core::message::ReadId;
use raft_core::time::Timestamp;

use crate::node::SimNode;

/// Finds a node of the group.
pub(super) type Nodes<'a> = &'a dyn Fn(NodeId) -> Option<&'a SimNode>;

/// Finds the core of a node that runs, other than the one that makes the step.
pub(super) type Cores<'a> = &'a dyn Fn(NodeId) -> Option<&'a Raft>;

/// Facts about the whole run, with which single events are compared.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Checks {
    leaders: BTreeMap<Term, NodeId>,
    votes: BTreeMap<(NodeId, Term, Incarnation), NodeId>,
    records: BTreeMap<LogId, u32>,
    /// All committed entries and landings, in order. A group that begins with a backup lacks the first indexes.
    canon: Vec<ChainLink>,
    /// Every jump that was appended, with its landing.
    jumps: BTreeMap<LogId, ChainLink>,
    /// All memberships that were appended, and the committed ones.
    memberships: BTreeSet<LogId>,
    canon_memberships: Vec<LogId>,
    /// The founding whose entries are committed.
    founding: Option<FoundingId>,
    /// How much was committed at each recent time.
    progress: VecDeque<(Timestamp, LogIndex)>,
    /// How much the leader of each term has committed.
    committed_in: BTreeMap<Term, LogIndex>,
    /// The hash of the state machine after each applied index.
    states: BTreeMap<LogIndex, u32>,
    /// The entry that wrote each value.
    written: BTreeMap<u64, LogIndex>,
    /// The values that are in no log, as clients were told.
    refused: BTreeSet<u64>,
    /// The greatest index that any client was told.
    completed: LogIndex,
    /// In the model check: the last committed index when each read began, and when each request for one was first sent.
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
        self.canon.last().map_or(LogIndex::ZERO, |it| it.id.index)
    }

    /// Whether the group has ever had a leader.
    pub(super) fn has_begun(&self) -> bool {
        !self.leaders.is_empty()
    }

    /// Whether a correct node may have sent this: a leader whose founding has failed, if its message arrives late.
    pub(super) fn excuses(&self, invalid: &InvalidMessage) -> bool {
        matches!(invalid, InvalidMessage::OtherFounding { theirs, .. } if !self.is_founded_as(*theirs))
    }

    /// Whether the committed entries belong to this founding.
    pub(super) fn is_founded_as(&self, founding: FoundingId) -> bool {
        self.founding == Some(founding)
    }

    /// The committed entry at this index, or the landing of a committed jump.
    pub(super) fn canonical(&self, index: LogIndex) -> Option<ChainLink> {
        self.in_canon(index).or_else(|| self.landing_at(index))
    }

    fn in_canon(&self, index: LogIndex) -> Option<ChainLink> {
        let found = self.canon.binary_search_by_key(&index, |it| it.id.index);
        self.canon.get(found.ok()?).copied()
    }
}
