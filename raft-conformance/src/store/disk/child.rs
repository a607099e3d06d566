//! Runs a store in a child process under the shim, and checks what the child leaves behind.
//!
//! The shim must be preloaded, so the calls cannot run in the test's own process. The parent
//! chooses a system call to fail, reads the child's reports and the shim's trace, and reopens the
//! store. The child's side is [`work`].

use std::env;
use std::fmt;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{panic, thread};

use raft_core::store::{StableKey, StoreError, Stores};

use super::Open;
use super::image::Disk;
use super::script::{ChildProgress, Script};
use super::shim::Shim;
use super::trace::{Record, parse};
use crate::contract::engine;
use crate::environment::unsuitable;
use crate::store::entries_after;
use crate::store::history::{Call, History, StoreContents};
use crate::store::kill::ChildTask;
use crate::store::medium::{Crash, Files};

/// Starts child processes of one test, with the shim preloaded.
pub(super) struct ChildRunner {
    test: String,
    pub(super) base: PathBuf,
    shim: Arc<Shim>,
    pub(super) script: Arc<Script>,
}

/// Which system calls the shim fails, and how.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fault {
    /// The number of the first call that fails, counted from one.
    pub(super) call: u64,
    pub(super) errno: Errno,
    pub(super) mode: FaultMode,
}

/// The error that the call returns. The value is its number on Linux.
#[derive(Clone, Copy, Debug)]
pub(super) enum Errno {
    InputOutput = 5,
    NoMemory = 12,
    NoSpace = 28,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum FaultMode {
    Once,
    /// Every later call fails, too.
    Lasting,
    /// A write stores half of its bytes, and the next write to the file fails.
    Short,
    /// Every read fails between the child's first two reports. No other call fails.
    Reads,
}

/// The result of a child.
#[derive(Default)]
pub(super) struct ChildRun {
    /// The reason why the child failed. `None` if it succeeded.
    pub(super) died: Option<String>,
    pub(super) disk: Disk,
    pub(super) told: ChildProgress,
    pub(super) failure: Option<Failure>,
    /// The number of calls that could have failed.
    pub(super) calls: u64,
    /// How many of those calls were made while opening the store.
    pub(super) opening_calls: u64,
    /// The calls that the shim has failed, by name and path.
    pub(super) faults: Vec<String>,
}

/// An error that the store returned in the child.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) is_io: bool,
    /// Whether the stores accepted nothing after the error. This is also true if they could not be opened.
    pub(super) is_final: bool,
    pub(super) place: String,
    pub(super) operation: String,
    pub(super) text: String,
}

impl ChildRunner {
    /// Compiles the shim. The stores will be below `base`.
    pub(super) fn new(test: &str, base: &Path) -> Self {
        let base = fs::canonicalize(base).expect("the directory is there");
        let shim = Arc::new(Shim::compile(&base));
        Self {
            test: test.to_owned(),
            base,
            shim,
            script: Arc::new(Script::new(SEED, STEPS)),
        }
    }

    /// Calls `work` for each item on several threads, because an engine may wait for a while after
    /// a failure.
    pub(super) fn in_lanes<T: Sync, R: Send>(
        &self,
        items: &[T],
        work: &(dyn Fn(&Self, &T) -> R + Sync),
    ) -> Vec<R> {
        let lane = |number: usize| {
            let runner = self.lane(number);
            let mine = items.iter().skip(number).step_by(LANES);
            mine.map(|item| work(&runner, item)).collect::<Vec<R>>()
        };
        thread::scope(|scope| {
            let start = |number| scope.spawn(move || lane(number));
            let lanes: Vec<_> = (0..LANES).map(start).collect();
            let done = lanes.into_iter().flat_map(|lane| match lane.join() {
                Ok(results) => results,
                Err(panicked) => panic::resume_unwind(panicked),
            });
            done.collect()
        })
    }

    /// A copy for one thread, with its own directories.
    fn lane(&self, number: usize) -> Self {
        let base = self.directory(&format!("lane-{number}"));
        Self {
            test: self.test.clone(),
            base,
            shim: Arc::clone(&self.shim),
            script: Arc::clone(&self.script),
        }
    }

    /// Creates an empty directory for stores. Removes what was there before.
    pub(super) fn directory(&self, name: &str) -> PathBuf {
        let directory = self.base.join(name);
        if directory.exists() {
            fs::remove_dir_all(&directory).expect("the directory is removed");
        }
        fs::create_dir(&directory).expect("the directory is created");
        directory
    }

    /// Runs a child that works through the script on the stores in `directory`, which is new.
    pub(super) fn run(&self, directory: &Path, fault: Option<Fault>) -> ChildRun {
        self.start(directory, STEPS, fault)
    }

    /// Creates a directory with the files that a loss of power has left of `disk`.
    pub(super) fn lay_out(&self, name: &str, disk: &Disk, left: &Files) -> PathBuf {
        let directory = self.directory(name);
        disk.lay_out(left, &directory);
        directory
    }

    /// Runs a child that only opens the stores that `crash` has left of `disk`. Returns the disk of that child.
    pub(super) fn run_opening(&self, disk: &Disk, crash: &Crash) -> Disk {
        let opening = self.start(&self.lay_out("stores", disk, &crash.files), 0, None);
        assert!(opening.died.is_none(), "{crash}");
        opening.disk
    }

    fn start(&self, directory: &Path, steps: u64, fault: Option<Fault>) -> ChildRun {
        let [told, trace] = ["told", "trace"].map(|name| self.base.join(name));
        for left in [&told, &trace] {
            if left.exists() {
                fs::remove_file(left).expect("the file is removed");
            }
        }

        let mut disk = Disk::holding(directory);
        let mut command = ChildTask::new(SEED, directory).command(&self.test);
        command
            .env("LD_PRELOAD", self.shim.path())
            .env("RAFT_DISK_WATCHED", directory)
            .env("RAFT_DISK_TRACE", &trace)
            .env(TOLD, &told)
            .env(STEPS_OF_CHILD, steps.to_string());
        if let Some(Fault { call, errno, mode }) = fault {
            let task = format!("{call} {} {}", errno as i32, mode.word());
            command.env("RAFT_DISK_FAULT", task);
        }

        let output = command.output().expect("the child is started");
        engine::look_in(directory);

        let mut run = ChildRun::default();
        if !output.status.success() {
            let [said, errors] =
                [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
            run.died = Some(format!("{}\n{said}\n{errors}", output.status));
        }

        let records = fs::read(&trace).unwrap_or_else(|error| {
            unsuitable(&format!(
                "LD_PRELOAD has not loaded {} into the test's program ({}: {error}). Link the tests dynamically, and set \
                 TMPDIR to a directory from which programs may run. The child said: {}",
                self.shim.path().display(),
                trace.display(),
                String::from_utf8_lossy(&output.stderr)
            ))
        });
        for record in parse(&records) {
            run.take(&mut disk, &record);
        }
        run.disk = disk;
        run
    }

    /// Opens what is left in `directory`, compares it with what was acknowledged, and then continues to use
    /// it.
    #[track_caller]
    pub(super) fn judge(
        &self,
        directory: &Path,
        open: Open<'_>,
        history: &History,
        moment: &dyn fmt::Display,
    ) {
        let judged = self.judge_if_whole(directory, open, history, moment);
        judged.unwrap_or_else(|error| unreachable!("{moment}: {error}"));
    }

    /// Like [`ChildRunner::judge`], but returns the error if the store reports corruption.
    #[track_caller]
    pub(super) fn judge_if_whole(
        &self,
        directory: &Path,
        open: Open<'_>,
        history: &History,
        moment: &dyn fmt::Display,
    ) -> Result<(), StoreError> {
        let read = |step: &str| {
            let stores = open(directory)?;
            let found = StoreContents::read(&stores);
            Ok(found.unwrap_or_else(|error| unreachable!("{moment}{step}: {error}")))
        };
        let found: Result<StoreContents, StoreError> = read("");
        let found = match found {
            Err(error) if !error.is_damage() => unreachable!("{moment}: {error}"),
            found => found?,
        };
        history.check(&found, moment);
        let mut history = History::of(found);
        let made = open(directory).and_then(|mut stores| {
            let mut calls = more(&history.now()).into_iter();
            calls.try_for_each(|call| history.make(&call, &mut stores))
        });
        made.unwrap_or_else(|error| unreachable!("{moment}, and then more: {error}"));
        let found = read(", and then more");
        let found = found.unwrap_or_else(|error| unreachable!("{moment}, and then more: {error}"));
        assert_eq!(found, history.now(), "{moment}, and then more");
        Ok(())
    }
}

impl ChildRun {
    fn take(&mut self, disk: &mut Disk, record: &Record) {
        match record.kind {
            b'T' => {
                if self.told.begun == 0 {
                    self.opening_calls = record.number;
                }
                let text = String::from_utf8_lossy(&record.bytes);
                for line in text.lines() {
                    self.hear(line);
                }
                disk.at_this_moment(self.told);
            }
            b'F' => self
                .faults
                .push(String::from_utf8_lossy(&record.bytes).into_owned()),
            b'E' => self.calls = record.number,
            _ => disk.take(record),
        }
    }

    fn hear(&mut self, line: &str) {
        let words: Vec<&str> = line.split('\t').collect();
        match words.as_slice() {
            ["begun"] => self.told.begun += 1,
            ["returned"] => self.told.returned += 1,
            ["failed", kind, place, operation, text] => {
                self.failure = Some(Failure {
                    is_io: *kind == "io",
                    is_final: true,
                    place: (*place).to_owned(),
                    operation: (*operation).to_owned(),
                    text: (*text).to_owned(),
                });
            }
            ["accepted"] => {
                if let Some(failure) = &mut self.failure {
                    failure.is_final = false;
                }
            }
            _ => unreachable!("unknown report `{line}`"),
        }
    }
}

impl FaultMode {
    fn word(self) -> &'static str {
        match self {
            Self::Once => "once",
            Self::Lasting => "lasting",
            Self::Short => "short",
            Self::Reads => "reads",
        }
    }
}

/// The work of the child: the whole script, or the part before the disk fails.
pub(super) fn work(task: &ChildTask, open: Open<'_>) {
    let mut tell = reporter();
    let mut stores = match open(&task.directory) {
        Ok(stores) => stores,
        Err(error) => return tell(&in_words(&error)),
    };
    let steps = variable(STEPS_OF_CHILD).parse().expect("a number");
    for call in Script::new(task.seed, steps).calls {
        tell("begun");
        if let Err(error) = call.make(&mut stores) {
            tell(&in_words(&error));
            if !rejects(&mut stores, &call) {
                tell("accepted");
            }
            return;
        }
        tell("returned");
    }
}

/// In a child: the function that reports a line to the parent.
pub(super) fn reporter() -> impl FnMut(&str) {
    let mut told = File::create(variable(TOLD)).expect("the parent listens");
    move |line| {
        let line = format!("{line}\n");
        told.write_all(line.as_bytes()).expect("the parent listens");
    }
}

fn variable(name: &str) -> String {
    env::var(name).expect("the parent has set it")
}

/// Whether stores in which a call has failed reject both a repetition of that call and any other.
fn rejects(stores: &mut Stores, failed: &Call) -> bool {
    let again = [failed, failed].map(|call| call.make(stores).is_err());
    let vote = stores
        .stable
        .set(StableKey::HardState, b"after the failure");
    let synced = stores.log.bounds().and_then(|bounds| {
        let entries = entries_after(bounds.last, bounds.last.id.term.get() + 1, 1);
        stores.log.append(&entries)?;
        stores.log.sync()
    });
    again == [true, true] && vote.is_err() && synced.is_err()
}

pub(super) fn in_words(error: &StoreError) -> String {
    let text = error.to_string().replace(['\n', '\t'], " ");
    match error {
        StoreError::Io {
            place, operation, ..
        } => format!("failed\tio\t{place}\t{operation}\t{text}"),
        _ => format!("failed\tother\t\t\t{text}"),
    }
}

/// A few further calls that are valid in any state, to check that a recovered store still works.
fn more(state: &StoreContents) -> [Call; 3] {
    let last = state.log.last();
    let entries = entries_after(last, last.id.term.get() + 1, 3);
    let vote = Call::Set(StableKey::HardState, b"after the restart".to_vec());
    [vote, Call::Append(entries), Call::Sync]
}

/// The number of children that work at the same time.
const LANES: usize = 6;
const SEED: u64 = 3;
/// Enough steps for a log that is appended to, replaced and purged several times.
const STEPS: u64 = 60;
const TOLD: &str = "RAFT_DISK_TOLD";
const STEPS_OF_CHILD: &str = "RAFT_DISK_STEPS";
