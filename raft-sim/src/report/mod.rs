//! What a simulated run returns: a [`Report`] with its statistics, or a [`Violation`].

pub(crate) mod coverage;
pub(crate) mod trace;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use self::coverage::Situations;

/// The statistics of a run without a violation. Use them to see whether the run has exercised
/// enough.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The simulated time.
    pub time: Duration,
    /// The part of the time with faults. The rest is recovery, stable operation, and runs without faults.
    pub faulty_time: Duration,
    /// The number of voters.
    pub nodes: u64,
    /// The number of events that the nodes' consensus cores have handled.
    pub steps: u64,
    /// The number of committed entries.
    pub committed: u64,
    /// The number of writes that were acknowledged to clients.
    pub writes: u64,
    /// The number of answered reads of every kind.
    pub reads: u64,
    /// The number of elections that were won.
    pub elections: u64,
    /// The number of [faults](FAULTS) of each kind, and of each result of an operation.
    pub counts: BTreeMap<&'static str, u64>,
    /// The rare situations that occurred.
    pub situations: Situations,
}

/// The names of the faults in [`Report::counts`].
pub const FAULTS: &[&str] = &[
    "crashes",
    "aimed crashes",
    "disk stalls",
    "nearly full disks",
    "slow disks",
    "full disks",
    "writes without room",
    "failed writes",
    "failed syncs",
    "rotten records",
    "rotten votes",
    "rotten snapshots",
    "rotten descriptions",
    "lost disks",
    "disks rolled back",
    "disks restored from a copy",
    "disks swapped",
    "disks wiped",
    "disks stalled by aim",
    "leaders deposed by aim",
    "machines replaced",
    "clock jumps",
    "drifting clocks",
    "partitions",
    "one-way partitions",
    "flapping links",
    "lasting partitions",
    "pauses",
    "elections kicked",
    "messages lost",
    "messages repeated",
    "messages delayed",
    "messages reordered",
    "snapshots lost",
    "messages corrupted",
    "messages delayed past two elections",
    "messages delayed past a restart",
    "messages delayed past a new disk",
    "forced recoveries",
    "new groups from a backup",
    "single lost messages",
    "lasting full disks",
    "lasting slowness",
    "short timeouts",
];

/// A violation of a property, and the way to repeat it.
#[derive(Clone, Debug)]
pub struct Violation {
    /// The seed of the run.
    pub seed: u64,
    /// The simulated time of the violation.
    pub at: Duration,
    /// The name of the violated property, such as `election safety`.
    pub property: &'static str,
    /// What was observed, with the nodes and values.
    pub detail: String,
    /// The last steps before it.
    pub trace: Vec<String>,
    /// The call that repeats the run and records everything.
    pub again: String,
}

impl Report {
    /// The number of faults of all kinds.
    pub fn faults(&self) -> u64 {
        let counts = FAULTS.iter().filter_map(|fault| self.counts.get(fault));
        counts.sum()
    }

    /// Whether too little happened in the run to prove anything: there was no election, hardly any commit,
    /// or no fault.
    pub fn is_weak(&self) -> bool {
        self.elections == 0 || self.committed < COMMITTED_LEAST || self.faults() == 0
    }

    /// Adds the statistics of a different run to these.
    pub fn add(&mut self, other: &Self) {
        self.time += other.time;
        self.faulty_time += other.faulty_time;
        self.nodes = self.nodes.max(other.nodes);
        self.steps += other.steps;
        self.committed += other.committed;
        self.writes += other.writes;
        self.reads += other.reads;
        self.elections += other.elections;
        self.situations.add(&other.situations);
        for (name, count) in &other.counts {
            *self.counts.entry(name).or_default() += count;
        }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in &self.trace {
            writeln!(f, "{line}")?;
        }
        write!(
            f,
            "seed {} after {:?}: {}: {}\nreplay: {}",
            self.seed, self.at, self.property, self.detail, self.again
        )
    }
}

impl std::error::Error for Violation {}

/// A run with fewer commits counts as weak.
const COMMITTED_LEAST: u64 = 20;
