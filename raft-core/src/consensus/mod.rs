//! The protocol as a pure function: state, time and event in, state and effects out.
//!
//! It uses no clock, thread, IO, async code, hash order or random numbers without a seed. The node, the
//! stories, the simulator and the model check all call [`Raft::step`], and the same inputs always give the
//! same outputs.
//!
//! # The files
//!
//! Read the first three groups in this order. After them, each of the others can be read alone. No two files
//! import each other.
//!
//! | group | files |
//! |---|---|
//! | inputs, outputs and data | `event` and `effect`; `state`: the data of a node in every role; `role`: the data of a single role |
//! | one step | `step`: the function for each event and message; `transitions`: the changes of role; `pending`: the messages that wait for the disk |
//! | figure 2 of the Raft paper | `all_roles`, `election`, `follower`, `leader`; `quorum`: what a majority has reached |
//! | replication | `replication`: what to send to a follower next; `progress`: what a leader knows of a follower; `log_view`: the log in memory; `apply`: from the log to the state machine |
//! | snapshots | `compaction`: when to take one; `snapshot_attempts`, `unreadable_snapshot`: sending one |
//! | membership | `reconfigure`: the steps of a change; `memberships`: the one in force; `removal`: how a removed node learns of it |
//! | disks | `full_disk`: a group without room for commands; `incarnations`: whose votes and acknowledgements count; `founding`: the first election of a group; `repair`: how a rebuilt node gets its vote back; `lost_entries`: a disk that is an old copy |
//! | reads | `read`, `read_quorum`, `lease`; `group_time`: the time in the log |
//! | proposals | `forward`: from a follower to its leader; `dedup`; `command_versions`; `restore`: a backup in the log |
//! | the choice of a leader | `transfer`, `priority`; `lost_leader`, `leadership`, `obstacle`: the reasons that people are told |
//! | start, time and checks | `recovery`: the contents of the disk; `config_change`: settings that change while the node runs; `timer`; `term_jump`: terms that no election has reached; `invariants`: the conditions that hold in every state and across every step; `status`, `checker_view` |
//!
//! # The decisions
//!
//! | decision | function |
//! |---|---|
//! | an entry is committed | `Leader::advance_commit` in `leader`, and on a follower `Follower::commit_verified` in `follower` |
//! | a node grants its vote | `Raft::on_vote` in `election`, with `NodeState::is_up_to_date` in `all_roles` |
//! | a candidate has won | `VoteTally::outcome` in `election` |
//! | an entry is removed | `Follower::on_append` in `follower` |
//! | a membership may change | `Leader::may_step` and `Leader::check_quorum` in `reconfigure` |
//! | a read may be served | `Leader::await_round` in `leader`, and `NodeState::release_reads` in `read` |
//!
//! # How to read the code
//!
//! - "Rule 12" in a comment is a number in the manual's [list of rules](crate::manual::rules), which also
//!   names the tests of each rule. "The thesis" is Diego Ongaro's *Consensus: Bridging Theory and Practice*.
//! - [`Raft`] has two parts, `NodeState` and `Role`. So a function of a role gets the other part as an
//!   argument, `state`. All functions add their effects to `out`.
//! - Functions are named `on_` if they handle an event or a message, and `note_` if they record something.

mod all_roles;
mod apply;
pub(crate) mod checker_view;
mod command_versions;
mod compaction;
mod config_change;
mod dedup;
mod effect;
mod election;
mod event;
mod follower;
mod forward;
mod founding;
mod full_disk;
mod group_time;
mod incarnations;
mod invariants;
mod leader;
mod leadership;
mod lease;
mod log_view;
mod lost_entries;
mod lost_leader;
mod memberships;
mod obstacle;
mod pending;
mod priority;
mod progress;
mod quorum;
mod read;
mod read_quorum;
mod reconfigure;
mod recovery;
mod removal;
mod repair;
mod replication;
mod restore;
mod role;
mod snapshot_attempts;
mod state;
mod status;
mod step;
mod term_jump;
mod timer;
mod transfer;
mod transitions;
mod unreadable_snapshot;

pub use crate::deprecated::consensus::*;
pub use effect::{
    ChangeRefusal, Effect, Effects, Fault, InvalidMessage, Leadership, Refusal, RoleName,
    TransferError, Write,
};
pub use event::{Conditions, Event, IndexRange, Reader, Sequence, TransferTarget};
pub use leadership::LeadershipReason;
pub use obstacle::Obstacle;
pub use recovery::{Recovery, RecoveryError};
pub use restore::{Backup, Gathered, Gathering};
pub use status::{PeerStatus, RaftStatus};

use std::collections::BTreeMap;

use pending::Pending;
use role::{Follower, Role};
use state::{
    ApplyQueue, Compaction, Forwards, LostLeader, NodeState, PriorityBackoff, Reads, Repair,
};
use timer::Timers;

use crate::config::Config;
use crate::id::{GroupId, Incarnation, LogId, LogIndex, NodeId};
use crate::message::ReadId;
use crate::time::Timestamp;

/// One node's part in the protocol.
#[derive(Clone, Debug, Hash)]
pub struct Raft {
    /// The data that a node has in every role.
    state: NodeState,
    /// The present role, with the data that the node drops when it leaves the role.
    role: Role,
}

/// The identity and the settings of a [`Raft`].
#[derive(Clone, Debug)]
pub struct Setup {
    /// The node.
    pub id: NodeId,
    /// The incarnation of the node. A node whose disk was wiped has another one.
    pub incarnation: Incarnation,
    /// The group.
    pub group: GroupId,
    /// The settings. They must be [valid](Config::validate).
    pub config: Config,
    /// The latest version of commands that the node's state machine knows
    /// ([`CommandVersions::latest`](crate::state_machine::CommandVersions::latest)).
    pub command_version: u16,
    /// The seed of random numbers. It must differ between nodes, because otherwise they campaign at the same
    /// time in every election. It must also differ between two starts of one node, because the core numbers
    /// its requests from a random start: a late reply to a request from before a restart must not fit a new
    /// one.
    pub seed: u64,
}

impl Raft {
    /// A follower with the contents of its disk. `applied` is the index through which the state machine has
    /// applied the log: the end of its snapshot, or what it has stored itself.
    pub fn new(setup: Setup, recovery: Recovery, applied: LogIndex, now: Timestamp) -> Self {
        let Setup {
            id,
            incarnation,
            group,
            config,
            command_version,
            seed,
        } = setup;
        // Everything that the state machine contains is committed (rule 45).
        let committed = recovery.committed().max(applied);
        let Recovery {
            hard_state,
            snapshot,
            mut log,
            memberships,
            committed: _,
            former,
            epoch,
        } = recovery;
        // A log can have entries of a later term than the stored one: those of the founding, and those that
        // a received snapshot covers.
        let hard_state = hard_state.at_least(log.last().id.term);
        log.set_durable(log.last().id.index);
        let mut timers = Timers::new(seed);
        let first_request = timers.random_number();
        let mut state = NodeState {
            id,
            incarnation,
            superseded_by: None,
            repair: former.and_then(Repair::after),
            epoch,
            group,
            config,
            command_version,
            hard_state,
            log,
            memberships,
            pending: Pending::default(),
            timers,
            committed,
            relied_on: LogId::ORIGIN,
            removed: None,
            lost_leader: LostLeader::at_start(now),
            group_heard: None,
            has_listened: false,
            greeting: (ReadId(first_request.wrapping_sub(1)), Vec::new()),
            may_found_alone: false,
            obstacle: None,
            apply: ApplyQueue::new(applied),
            compaction: Compaction::after(snapshot.as_ref()),
            reads: Reads::new(first_request),
            forwards: Forwards::new(first_request),
            now,
            disk_is_full: false,
            dropped: 0,
            transfer: None,
            promise: None,
            former_promise: Timestamp::ZERO,
            backoff: PriorityBackoff::default(),
            failures: BTreeMap::new(),
            halted: false,
        };
        state.await_first_leader();
        state.begin_compaction();
        Self {
            state,
            role: Role::Follower(Follower::default()),
        }
    }

    /// The time at which [`Event::TimePassed`] is needed next.
    pub fn deadline(&self) -> Option<Timestamp> {
        if self.state.halted {
            None
        } else {
            self.state.timers.next()
        }
    }
}
