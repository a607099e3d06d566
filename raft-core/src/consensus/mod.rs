//! The protocol as a pure function: state, time and event in, state and effects out.
//!
//! It uses no clock, thread, IO, async code, hash order or unseeded random numbers. The node, the
//! scenario tests, the simulator and the model check all call [`Raft::step`], and the same inputs
//! always give the same outputs. Applications use [`Node`](crate::node::Node) instead.
//!
//! # Source layout
//!
//! Begin with `step.rs`, which dispatches each `event` and returns the `effect`s. `state/` has the
//! data, and `all_roles.rs` and `transitions.rs` what every role does with it. Each other folder
//! can be read alone.
//!
//! | decision | file | function |
//! |---|---|---|
//! | an entry is committed | `replication/commit.rs` | `advance_commit`, `commit_verified` |
//! | a node grants its vote | `election/vote.rs` | `on_vote`, `is_up_to_date` |
//! | a candidate has won | `election/mod.rs` | `outcome` |
//! | an entry is truncated | `replication/follower.rs` | `on_append` |
//! | a membership may change | `membership/mod.rs` | `may_step`, `check_quorum` |
//! | a read may be served | `read/mod.rs` | `await_round`, `on_read_index`, `release_reads` |
//! | the log is purged | `snapshot/mod.rs` | `purge_unneeded` |
//! | the log skips ahead | `snapshot/jump.rs` | `close_jump` |
//! | a leader in a host sends no heartbeats | `replication/idle.rs` | `needs_round`, `is_idle` |
//!
//! # Conventions
//!
//! - "Rule 12" in a comment is a number in `tests/tidy/rules.md`, which also names the tests of
//!   each rule. "The thesis" is Diego Ongaro's *Consensus: Bridging Theory and Practice*.
//! - [`Raft`] has two parts, `NodeState` and `Role`. So a function of a role gets the other part as
//!   an argument, `state`. All functions add their effects to `out`.
//! - Functions are named `on_` if they handle an event or a message, and `note_` if they record
//!   something.

mod all_roles;
pub(crate) mod checker_view;
mod config_change;
mod effect;
mod election;
mod event;
pub(crate) mod health;
pub(crate) mod hosted;
mod invariants;
mod membership;
mod read;
mod replication;
mod snapshot;
mod state;
mod status;
mod step;
mod stored_state;
mod transitions;

pub use crate::report::{
    ChangeRefusal, Fault, InvalidMessage, Leadership, LeadershipReason, Obstacle, PeerStatus,
    RaftStatus, RecoveryError, RoleName, TransferError, TransferTarget,
};
pub use effect::{Effect, Effects, Refusal, Write};
pub use event::{Conditions, Event, IndexRange, Reader, Sequence};
#[doc(hidden)]
pub use snapshot::restore::{Backup, Gathered, Gathering};
pub(crate) use state::Integrity;
pub(crate) use state::quorum::has_majority;
pub(crate) use status::LogEnd;
pub use stored_state::Recovery;

use std::collections::BTreeMap;
use std::sync::Arc;

use self::state::pending::Pending;
use self::state::role::{Follower, Role};
use self::state::timer::Timers;
use self::state::{
    ApplyQueue, Compaction, Forwards, LostLeader, NodeState, PriorityBackoff, Reads, Repair,
};
use crate::config::Config;
use crate::id::{GroupId, Incarnation, LogId, LogIndex, NodeId};
use crate::message::ReadId;
use crate::time::Timestamp;

/// One node's part in the protocol.
#[derive(Clone, Debug, Hash)]
#[doc(alias = "RawNode")]
pub struct Raft {
    /// The data that a node has in every role.
    state: NodeState,
    /// The current role, with the data that the node drops when it leaves the role.
    role: Role,
}

/// The identity and the settings of a [`Raft`].
#[derive(Clone, Debug)]
pub struct Setup {
    /// The node.
    pub id: NodeId,
    /// The incarnation of the node. A node whose disk was wiped has a different one.
    pub incarnation: Incarnation,
    /// The group.
    pub group: GroupId,
    /// The settings. They must be [valid](Config::validate).
    pub config: Config,
    /// The latest command version that the node's state machine knows
    /// ([`CommandVersions::latest`](crate::state_machine::CommandVersions::latest)).
    pub command_version: u16,
    /// The seed of random numbers. It must differ between nodes, because otherwise they campaign at
    /// the same time in every election. It must also differ between two starts of one node, because
    /// the core numbers its requests from a random start: a late reply to a request from before a
    /// restart must not fit a new one.
    pub seed: u64,
}

impl Raft {
    /// A follower with the contents of its disk. `applied` is the index through which the state
    /// machine has applied the log: the end of its snapshot, or what it has stored itself.
    pub fn new(setup: Setup, recovery: Recovery, applied: LogIndex, now: Timestamp) -> Self {
        // Everything that the state machine contains is committed (rule 45).
        let committed = recovery.committed().max(applied);
        let compaction = Compaction::after(&recovery);
        let mut log = recovery.log;
        // The log can have entries of a later term than the stored term: the initial entries of a
        // group, and those that a received snapshot covers.
        let hard_state = recovery.hard_state.at_least(log.last().id.term);
        log.set_durable(log.last().id.index);

        let mut timers = Timers::new(setup.seed);
        let first_request = timers.random_number();

        let mut state = NodeState {
            id: setup.id,
            incarnation: setup.incarnation,
            superseded_by: None,
            repair: recovery.former.and_then(Repair::after).map(Box::new),
            epoch: recovery.epoch,
            group: setup.group,
            config: Arc::new(setup.config),
            command_version: setup.command_version,
            last_versions: None,
            hard_state,
            log,
            memberships: recovery.memberships.of_node(setup.id),
            jump: recovery.jump.filter(|jump| jump.at > applied).map(Box::new),
            pending: Pending::default(),
            timers,
            committed,
            relied_on: LogId::ORIGIN,
            removed: None,
            lost_leader: LostLeader::at_start(now),
            group_heard: None,
            has_listened: false,
            greeting: ReadId(first_request.wrapping_sub(1)),
            greeted_by: Vec::new(),
            may_bootstrap_alone: false,
            first_state: recovery.first_state,
            obstacle: None,
            apply: ApplyQueue::new(applied, recovery.integrity),
            compaction,
            reads: Reads::new(first_request),
            forwards: Forwards::new(first_request),
            now,
            hosting: None,
            disk_is_full: false,
            findings: recovery.findings,
            dropped: 0,
            transfer: None,
            slow_history: state::disk_speed::SlowHistory::default(),
            promise: None,
            former_promise: Timestamp::ZERO,
            backoff: PriorityBackoff::default(),
            failures: BTreeMap::new(),
            undelivered_at: state::disk_speed::Unhashed(None),
            persisted_at: state::disk_speed::Unhashed(now),
            delivered_bytes: state::disk_speed::Unhashed(0),
            halted: false,
        };

        state.await_first_leader();
        state.begin_compaction();
        Self {
            state,
            role: Role::Follower(Follower::default()),
        }
    }

    /// The current settings.
    pub(crate) fn config(&self) -> &Arc<Config> {
        &self.state.config
    }

    /// Whether this node knows a command version that its log does not contain yet.
    pub(crate) fn knows_unused_version(&self) -> bool {
        self.state.command_version > self.state.log.command_version()
    }

    /// The latest version of the commands in the log.
    pub(crate) fn log_command_version(&self) -> u16 {
        self.state.log.command_version()
    }

    /// Sets the command version that each member last announced. As a leader, this node uses them
    /// for members that have not replied to it yet.
    pub(crate) fn set_last_versions(&mut self, versions: Arc<BTreeMap<NodeId, u16>>) {
        self.state.last_versions = Some(versions);
    }

    /// The setup of a core that replaces this one.
    pub(crate) fn setup(&self, seed: u64) -> Setup {
        let state = &self.state;
        Setup {
            id: state.id,
            incarnation: state.incarnation,
            group: state.group,
            config: Config::clone(&state.config),
            command_version: state.command_version,
            seed,
        }
    }

    /// The time at which [`Event::TimePassed`] is needed next.
    pub fn deadline(&self) -> Option<Timestamp> {
        self.state.timers.next().filter(|_| !self.state.halted)
    }
}
