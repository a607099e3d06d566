//! The simulated clients. Each has at most one write or read in progress, and chooses random
//! options for it, such as a read mode or a deadline. What the clients were told is recorded,
//! because later reads must reflect it.

pub(crate) mod sessions;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use raft_core::entry::Proposal;
use raft_core::id::{LogIndex, NodeId, Term};
use raft_core::time::Timestamp;

use crate::node::calls::SentProposal;
use crate::node::machine::{Command, RELAXED_KEY};
use crate::rng::{Chance, Stream};

/// All clients, and the operations that they wait for.
#[derive(Clone, Debug)]
pub(crate) struct Clients {
    pub(crate) chance: Chance,
    modes: Chance,
    /// The random numbers for write options, in the runs that have them.
    write_options: Option<Chance>,
    /// The last value that was written. Each write takes the next one.
    values: u64,
    /// The number of writes that leaders were asked for, without those that require a later term.
    pub(crate) asked: u64,
    /// The number of writes whose callers have got their response.
    pub(crate) answered: u64,
    /// The greatest index that any client was told, with the time of each change.
    told: Vec<(Timestamp, LogIndex)>,
    /// The greatest index that each client was told.
    seen: BTreeMap<u64, LogIndex>,
    /// The operations in progress.
    pub(crate) waiting: BTreeMap<u64, Operation>,
}

/// An operation in progress.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Operation {
    /// The node that was asked.
    pub(crate) node: NodeId,
    /// The index that the answer must at least reflect.
    pub(crate) floor: LogIndex,
    pub(crate) since: Timestamp,
    /// The newest term of any leader when the operation began.
    pub(crate) term: Term,
    pub(crate) kind: Kind,
    /// The entry for which a read waits, because its node had not applied it yet.
    pub(crate) awaits: Option<LogIndex>,
    /// Whether the read returns the group's time.
    pub(crate) is_timed: bool,
}

impl Operation {
    pub(crate) fn is_write(&self) -> bool {
        self.kind == Kind::Write
    }
}

/// The consistency of a read.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Mode {
    Linearizable,
    Lease,
    Bounded(Duration),
    /// The answer reflects at least this entry.
    AtLeast(LogIndex),
    /// The answer reflects everything that the node has applied.
    Local,
}

/// Whether the clients of this run give their writes options.
fn has_write_options(seed: u64) -> bool {
    matches!(seed % 17, 2 | 15)
}

/// More entries than any run has.
const NEVER: u64 = 1_000_000;
const LAG: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(300));

/// The options of a client's write.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WriteOptions {
    /// The longest time that it waits.
    pub(crate) deadline: Option<Duration>,
    /// The number of other writes that are proposed together with it.
    pub(crate) beside: u64,
    /// The term in which it must be proposed: its node's current term plus this number.
    pub(crate) term: Option<u64>,
}

/// The kind of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Write,
    Read,
}

/// How an operation has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OperationEnd {
    /// A write was applied.
    Write,
    /// A read was answered.
    Read,
    /// A write was rejected.
    Rejected,
    /// A different entry has replaced the write.
    Overwritten,
    /// The leader was deposed. The write may have been applied.
    Unknown,
    /// The client has stopped waiting.
    GivenUp,
    /// The node has stopped.
    Abandoned,
    /// A read cannot be answered.
    ReadFailed,
}

impl OperationEnd {
    /// The outcome's key in the report's counts.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Write => "writes",
            Self::Read => "reads",
            Self::Rejected => "writes refused",
            Self::Overwritten => "writes overwritten",
            Self::Unknown => "writes unknown",
            Self::GivenUp => "writes given up",
            Self::Abandoned => "abandoned by a crash",
            Self::ReadFailed => "reads failed",
        }
    }
}

impl Clients {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            chance: Chance::new(seed, Stream::Workload),
            modes: Chance::new(seed, Stream::WorkloadModes),
            write_options: has_write_options(seed)
                .then(|| Chance::new(seed, Stream::WorkloadWishes)),
            values: 0,

            asked: 0,
            answered: 0,
            told: Vec::new(),
            seen: BTreeMap::new(),
            waiting: BTreeMap::new(),
        }
    }

    /// A write with a value that was never written before.
    pub(crate) fn command(&mut self) -> Command {
        self.values += 1;
        let key = u8::try_from(self.chance.below(8)).unwrap_or(0);
        Command {
            key,
            value: self.values,
        }
    }

    /// Records that some client knows everything through `index` from now on.
    pub(crate) fn tell(&mut self, now: Timestamp, index: LogIndex) {
        self.told.push((now, index));
    }

    /// The greatest index that any client knew at that time.
    pub(crate) fn known_at(&self, time: Timestamp) -> LogIndex {
        let later = self.told.partition_point(|(told, _)| *told <= time);
        let last = later.checked_sub(1).and_then(|at| self.told.get(at));
        last.map_or(LogIndex::ZERO, |(_, index)| *index)
    }

    /// Forgets the entries after `index`, which a disaster has lost, so that no client expects
    /// them.
    pub(crate) fn forget_after(&mut self, index: LogIndex) {
        let told = self.told.iter_mut().map(|(_, told)| told);
        for known in told.chain(self.seen.values_mut()) {
            *known = index.min(*known);
        }
    }

    /// Records that this client was told everything through `index`.
    pub(crate) fn sees(&mut self, client: u64, index: LogIndex) {
        let seen = self.seen.entry(client).or_default();
        *seen = index.max(*seen);
    }

    /// Chooses a read mode that needs no other node, for a quarter of all reads. `None` for the
    /// others. `known` is the greatest index that any client was told. During faults, some reads
    /// wait for a later entry, which may never come.
    pub(crate) fn own_mode(
        &mut self,
        client: u64,
        known: LogIndex,
        faults_go_on: bool,
    ) -> Option<Mode> {
        let seen = self.seen.get(&client).copied().unwrap_or_default();
        let more = self.modes.between(1, 20);
        Some(match self.modes.below(32) {
            0..=3 => Mode::Local,
            4 | 5 => Mode::AtLeast(seen),
            6 if faults_go_on => Mode::AtLeast(known.plus(more)),
            7 if faults_go_on && more == 1 => Mode::AtLeast(known.plus(NEVER)),
            6 | 7 => Mode::AtLeast(known),
            _ => return None,
        })
    }

    /// Chooses the options of a write. Some deadlines pass before anything can be done.
    pub(crate) fn write_options(&mut self) -> WriteOptions {
        let Some(chance) = &mut self.write_options else {
            return WriteOptions::default();
        };
        let deadline = chance.duration(Duration::from_millis(1), Duration::from_millis(400));
        WriteOptions {
            deadline: chance.coin().then_some(deadline),
            beside: chance.below(4),
            term: (chance.below(4) == 0).then(|| chance.below(2)),
        }
    }

    /// Chooses the consistency of a read.
    pub(crate) fn mode(&mut self) -> Mode {
        match self.chance.below(3) {
            0 => Mode::Linearizable,
            1 => Mode::Lease,
            _ => Mode::Bounded(self.chance.duration(LAG.0, LAG.1)),
        }
    }
}

/// A write of a client.
#[derive(Clone, Debug)]
pub(crate) struct Write {
    command: Bytes,
    /// The value, if it is a command of the simulator's own machine.
    value: Option<u64>,
    /// The version of the command.
    pub(crate) version: u16,
}

impl Write {
    pub(crate) fn of(command: Command, padding: usize) -> Self {
        Self {
            command: command.encode(padding),
            value: Some(command.value),
            version: 0,
        }
    }

    /// A command of a user's machine.
    pub(crate) fn of_bytes(command: Bytes) -> Self {
        Self {
            command,
            value: None,
            version: 0,
        }
    }

    /// Gives a command of the simulator's own machine a key that only the newer program of a
    /// rolling upgrade can decode (see `operator/upgrades.rs`).
    pub(crate) fn use_relaxed_key(&mut self) {
        let mut command = self.command.to_vec();
        if let Some(key) = command.first_mut().filter(|_| self.value.is_some()) {
            *key |= RELAXED_KEY;
            self.command = command.into();
        }
    }

    pub(crate) fn proposed_by(self, client: Option<u64>) -> SentProposal {
        SentProposal {
            client,
            value: self.value,
            sealed: Proposal::command(self.command).needing(self.version),
        }
    }
}
