//! Counts the costs of calls that come one after the other.

use std::fs::{read_dir, read_to_string};

use parking_lot::{Mutex, MutexGuard};
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};

/// The costs of one call on all members together.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Costs {
    /// Only those on the thread of the test.
    pub(crate) allocations: f64,
    pub(crate) messages: f64,
    pub(crate) fsyncs: f64,
    /// By the threads of the logs.
    pub(crate) bytes_written: f64,
}

/// The counters of all members together.
#[derive(Default)]
pub(crate) struct Counters {
    pub(crate) messages: u64,
    pub(crate) fsyncs: u64,
}

/// A runtime on the thread of the test. Only one exists at a time, because the bytes of all logs in the process count.
pub(crate) struct Meter {
    pub(crate) runtime: Runtime,
    _turn: MutexGuard<'static, ()>,
}

/// The number of calls in a round.
pub(crate) const CALLS: u32 = 32;
pub(crate) const PAYLOAD_BYTES: usize = 256;
/// On each of three logs: a sector and the watermark. The zeros ahead of them come from a different thread.
pub(crate) const WRITE_BYTES: f64 = 12_460.0;
const ROUNDS_MAX: u32 = 100;
const TOLERANCE: f64 = 1.1;

impl Meter {
    pub(crate) fn new() -> Self {
        static TURN: Mutex<()> = Mutex::new(());
        Self {
            runtime: Builder::new_current_thread().enable_all().build().unwrap(),
            _turn: TURN.lock(),
        }
    }

    /// The mean costs of the [`CALLS`] that `calls` makes.
    pub(crate) fn round(&self, counters: impl AsyncFn() -> Counters, calls: impl Future) -> Costs {
        let before = self.runtime.block_on(counters());
        let bytes_before = bytes_written();
        let allocations = allocation_counter::measure(|| drop(self.runtime.block_on(calls)));
        let after = self.runtime.block_on(counters());
        let each = |count: u64| count as f64 / f64::from(CALLS);
        Costs {
            allocations: each(allocations.count_total),
            messages: each(after.messages - before.messages),
            fsyncs: each(after.fsyncs - before.fsyncs),
            bytes_written: each(bytes_written().saturating_sub(bytes_before)),
        }
    }
}

/// `TMPDIR` may be in memory, where a log is not preallocated and writes more than [`WRITE_BYTES`].
pub(crate) fn directory_on_disk() -> TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}

/// Fails if no round stays within the expected costs. Heartbeats and elections add to a round, the more the slower the
/// machine is, so one good round is enough.
pub(crate) fn assert_costs(what: &str, expected: Costs, round: impl Fn() -> Costs) {
    let mut found = Costs::default();
    for _ in 0..ROUNDS_MAX {
        found = round();
        let pairs = [
            (found.allocations, expected.allocations),
            (found.messages, expected.messages),
            (found.fsyncs, expected.fsyncs),
            (found.bytes_written, expected.bytes_written),
        ];
        if pairs
            .iter()
            .all(|(found, expected)| *found <= expected * TOLERANCE)
        {
            return;
        }
    }
    unreachable!("{what} has the {found:?}, and had the {expected:?}");
}

fn bytes_written() -> u64 {
    let mut written = Vec::new();
    for thread in read_dir("/proc/self/task").unwrap().flatten() {
        // A thread that has just ended has no files any more.
        let read = |name| read_to_string(thread.path().join(name)).unwrap_or_default();
        if read("comm").ends_with("-log\n") {
            let io = read("io");
            let bytes = io.lines().find_map(|line| line.strip_prefix("wchar: "));
            written.push(bytes.map_or(0, |bytes| bytes.parse().unwrap()));
        }
    }
    assert!(!written.is_empty(), "the threads of the logs were renamed");
    written.iter().sum()
}
