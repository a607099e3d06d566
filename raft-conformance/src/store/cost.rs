//! Measures how many bytes a store writes for each byte of entries, and how much memory it needs.
//!
//! The test starts its own binary again as a child process in which nothing else writes. The figures are
//! those that Linux keeps for that process.
//!
//! ```no_run
//! use raft_conformance::cost::{Load, work};
//! use raft_core::memory::MemoryStores;
//!
//! #[test]
//! fn a_log_is_written_about_once() {
//!     let load = Load {
//!         entry_bytes: 1 << 10,
//!         commit_entries: 64,
//!         kept_bytes: 256 << 10,
//!         bytes: 32 << 20,
//!     };
//!     let cost = load.cost("child", 4 << 20);
//!     assert!(cost.written_per_hundred < 150, "{cost}");
//! }
//!
//! #[test]
//! #[ignore = "the child of the other test, which starts it"]
//! fn child() {
//!     work(|_memory| MemoryStores::new().open());
//! }
//! # fn main() {}
//! ```

use std::env;
use std::fmt;
use std::fs;
use std::io::{self, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use raft_core::entry::Entry;
use raft_core::id::ChainLink;
use raft_core::store::{StableKey, Stores, WatermarkRecord};

use super::make::sized;

/// The number of commits that new `stores` need for a vote with an entry, according to their watermark in the file
/// `watermark`. A store that has [`set_with_log`](raft_core::store::StableStore::set_with_log) needs one.
#[doc(hidden)]
pub fn commits_of_a_vote_with_an_entry(mut stores: Stores, watermark: &Path) -> u64 {
    let commits = || WatermarkRecord::read(watermark).expect("read").commits;
    let before = commits();
    let set = stores.stable.set_with_log(StableKey::HardState, b"vote");
    set.expect("set");
    let entry = sized(ChainLink::ORIGIN, 1, 10);
    stores.log.append(&[entry]).expect("append");
    stores.log.sync().expect("sync");
    commits() - before
}

/// A load like a node's: entries are appended at the end of the log and purged at its beginning.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// The size of the payload of each entry, in bytes.
    pub entry_bytes: usize,
    /// The number of entries for each sync.
    pub commit_entries: usize,
    /// The size to which the log is purged whenever it has grown to twice that, in bytes.
    pub kept_bytes: usize,
    /// The total size of the appended entries, in bytes.
    pub bytes: usize,
}

/// The measured cost of a load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cost {
    /// The number of bytes that the process wrote for a hundred bytes of entries.
    pub written_per_hundred: usize,
    /// The greatest amount of memory that the process used beyond what it used before the stores were
    /// opened, in bytes, without the program's code.
    pub memory: usize,
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            written_per_hundred,
            memory,
        } = self;
        write!(
            f,
            "{written_per_hundred} bytes written for 100, {memory} bytes of memory taken"
        )
    }
}

/// Runs the load in the child that [`Load::cost`] has started. `open` gets the number of bytes of memory
/// that the stores may use. The directory of the stores must exist until this returns.
///
/// # Panics
/// If a store fails, or if the process was not started by [`Load::cost`].
pub fn work(open: impl FnOnce(usize) -> Stores) {
    let words = env::var(ORDER).expect("the parent has set it");
    let [entry_bytes, commit_entries, kept_bytes, bytes, memory] = numbers_of(&words);
    let load = Load {
        entry_bytes,
        commit_entries,
        kept_bytes,
        bytes,
    };
    let (written, resident) = (of_process("io", "wchar"), of_process("status", "VmRSS"));
    let code = of_process("status", "RssFile");
    let mut stores = open(memory);
    let appended = load.run(&mut stores);
    drop(stores);
    let written = of_process("io", "wchar") - written;
    // The stores are closed, so the files that are still mapped are the program. How much of it is resident depends
    // on the build and on the page cache.
    let code = of_process("status", "RssFile").saturating_sub(code);
    let memory = of_process("status", "VmHWM").saturating_sub(resident + code);
    // Written directly, because the test harness keeps what tests print.
    writeln!(io::stdout(), "\n{MARK} {written} {appended} {memory}").expect("the parent listens");
}

impl Load {
    /// Returns the size of the appended entries, in bytes.
    fn run(&self, stores: &mut Stores) -> usize {
        let (mut last, mut held, mut appended) = (ChainLink::ORIGIN, Vec::new(), 0);
        let mut record = Vec::new();
        while appended < self.bytes {
            let entries: Vec<Entry> = (0..self.commit_entries)
                .map(|_| {
                    let entry = sized(last, 1, self.entry_bytes);
                    last = entry.link();
                    entry
                })
                .collect();
            for entry in &entries {
                record.clear();
                entry.encode_into(&mut record);
                appended += record.len();
                held.push(entry.link());
            }
            stores.log.append(&entries).expect("append");
            stores.log.sync().expect("sync");
            let kept = self.kept_bytes / self.entry_bytes;
            if held.len() > 2 * kept {
                let purged = held.drain(..held.len() - kept).next_back();
                let through = purged.expect("more are held than are kept");
                stores.log.purge_prefix(through).expect("purge");
                stores.log.sync().expect("sync");
            }
        }
        appended
    }

    /// Measures the cost of this load for the stores that the test `child` opens with [`work`]. The stores
    /// may use `memory` bytes of memory. Also prints the cost to the standard error.
    ///
    /// # Panics
    /// If the child cannot be started, or fails.
    pub fn cost(&self, child: &str, memory: usize) -> Cost {
        let Self {
            entry_bytes,
            commit_entries,
            kept_bytes,
            bytes,
        } = self;

        let program = env::current_exe().expect("this program");
        let output = Command::new(program)
            .args([child, "--exact", "--ignored", "--nocapture"])
            .env(
                ORDER,
                format!("{entry_bytes} {commit_entries} {kept_bytes} {bytes} {memory}"),
            )
            .stdin(Stdio::null())
            .output()
            .expect("the child is started");
        assert!(output.status.success(), "{output:?}");

        let text = String::from_utf8(output.stdout).expect("text");
        let said = text.lines().find_map(|line| line.strip_prefix(MARK));
        let [written, appended, taken] = numbers_of(said.expect("the child says what it did"));
        let cost = Cost {
            written_per_hundred: written * 100 / appended,
            memory: taken,
        };

        let told = writeln!(
            io::stderr(),
            "{commit_entries} entries of {entry_bytes} bytes a commit, {kept_bytes} bytes kept, {memory} of \
             memory: {cost}"
        );
        told.expect("somebody may read it");
        cost
    }
}

fn numbers_of<const COUNT: usize>(words: &str) -> [usize; COUNT] {
    let words = words.split_whitespace();
    let numbers: Vec<usize> = words.map(|word| word.parse().expect("a number")).collect();
    numbers.try_into().expect("so many numbers")
}

/// A figure that Linux keeps for this process, in bytes.
fn of_process(file: &str, name: &str) -> usize {
    let text = fs::read_to_string(format!("/proc/self/{file}")).expect("Linux tells");
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    let words = line.expect("it is there").trim_start_matches(':');
    let number: usize = words
        .trim_end_matches("kB")
        .trim()
        .parse()
        .expect("a number");
    if words.ends_with("kB") {
        number << 10
    } else {
        number
    }
}

const ORDER: &str = "RAFT_COST_ORDER";
/// The beginning of the child's line. The test harness prints other lines.
const MARK: &str = "raft-cost";
