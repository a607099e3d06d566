//! Checks that a store keeps its acknowledged data when its process is killed.
//!
//! A test starts its own binary as a child process, and passes a seed and a directory in an
//! environment variable. The child opens the stores and runs steps that follow from the seed. It
//! reports each step on its standard output, when it begins the step and when the store has
//! acknowledged it. The parent reads these reports and kills the child at a moment of its choice
//! (with `SIGKILL` on Unix). Then it opens the stores itself and compares them with those steps:
//! they must contain everything that was acknowledged, and beyond that at most the beginning of the
//! next step. The next child continues with these stores.
//!
//! Bytes that the process had passed to the system survive a kill, synced or not. So this suite finds bytes
//! that a store keeps in its own memory, locks that are never released, and wrong repairs. Use
//! [`super::crash`] to test a power failure.

use std::env;
use std::fmt;
use std::hint;
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use raft_core::store::Stores;
use rand_core::SeedableRng;
use rand_pcg::Pcg64;

use super::history::{History, Step, StoreContents, below, run};

/// Generates a test that kills a child process while it writes to a log and to stable records. The
/// reopened store must have all acknowledged data, and beyond that at most the beginning of the
/// next step.
///
/// Data that the process has passed to the operating system survives a kill. So this finds data
/// that a store keeps in its own memory, locks that are never released, and faulty recovery, but
/// not a missing fsync.
///
/// `$directory` makes an empty directory that exists as long as the value does, such as
/// `tempfile::TempDir`. `$open` opens the stores below a `&Path`. `$cycles` is the number of children that
/// are killed. Call the macro in a test binary with the usual harness.
#[macro_export]
macro_rules! kill_conformance {
    ($directory:expr, $open:expr, $cycles:expr) => {
        $crate::kill_tests! { kill, $directory, $open, $cycles, [
            what_was_acknowledged_outlives_a_kill,
        ] }
    };
}

/// Like [`kill_conformance!`](crate::kill_conformance), for snapshots: every finished snapshot must
/// survive the kill, and no incomplete one may be listed.
#[macro_export]
macro_rules! snapshot_kill_conformance {
    ($directory:expr, $open:expr, $cycles:expr) => {
        $crate::kill_tests! { kill_snapshots, $directory, $open, $cycles, [
            finished_snapshots_outlive_a_kill,
        ] }
    };
}

/// Makes one `#[test]` for each property.
#[doc(hidden)]
#[macro_export]
macro_rules! kill_tests {
    ($suite:ident, $directory:expr, $open:expr, $cycles:expr, [$($property:ident,)*]) => {
        $(
            #[test]
            fn $property() -> impl ::std::process::Termination {
                let test = concat!(module_path!(), "::", stringify!($property));
                $crate::explained(stringify!($property), &mut || {
                    $crate::$suite::$property(test, || $directory, &$open, $cycles)
                })
            }
        )*
    };
}

/// Appends, truncates, purges and votes in one process after the other, on the same stores.
///
/// `test` is the path of the calling test, including the name of its crate.
pub fn what_was_acknowledged_outlives_a_kill<D: AsRef<Path>>(
    test: &str,
    directory: impl FnOnce() -> D,
    open: &dyn Fn(&Path) -> Stores,
    cycles: u64,
) {
    if let Some(task) = ChildTask::given() {
        return work(&task, open);
    }

    let directory = directory();
    let mut state = StoreContents::default();
    let mut acknowledged = 0;
    for cycle in 0..cycles {
        let task = ChildTask::new(cycle, directory.as_ref());
        let moment = KillPoint::random(cycle);
        let steps_done = task.give(test, moment);

        let mut history = History::of(state);
        let chance = &mut Pcg64::seed_from_u64(task.seed);
        for number in 1..=steps_done + 1 {
            let now = history.now();
            for call in Step::random(chance, &now, number).calls(&now) {
                history.begun(&call);
                if number <= steps_done {
                    history.returned(&call);
                }
            }
        }

        let stores = open(directory.as_ref());
        state = StoreContents::read(&stores).expect("everything is readable after the kill");
        history.check(&state, &format!("cycle {cycle}, killed {moment}"));
        acknowledged += steps_done;
    }

    assert!(
        acknowledged >= cycles,
        "{acknowledged} steps in {cycles} cycles"
    );
}

/// The work of the child. The parent derives the same steps from the seed.
fn work(task: &ChildTask, open: &dyn Fn(&Path) -> Stores) {
    let mut stores = open(&task.directory);
    let mut history = History::of(StoreContents::read(&stores).expect("everything is readable"));
    let chance = &mut Pcg64::seed_from_u64(task.seed);
    for number in 1..=STEPS_MAX {
        let step = Step::random(chance, &history.now(), number);
        report(Report::Begun, number);
        run(&mut stores, &mut history, &[step]);
        report(Report::Done, number);
    }
}

/// The number of steps after which a child ends if it was not killed.
pub(super) const STEPS_MAX: u64 = 2_000;
const VARIABLE: &str = "RAFT_CONFORMANCE_CHILD";
/// The beginning of a report. The test harness prints other lines.
const MARK: &str = "raft-conformance";

/// What a child process is to do: the seed of its steps, and the directory of its store.
pub(crate) struct ChildTask {
    pub(crate) seed: u64,
    pub(crate) directory: PathBuf,
}

/// The moment at which a child is killed: at this report or shortly after it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KillPoint {
    report: Report,
    number: u64,
    /// The number of iterations of a busy loop before the kill.
    turns: usize,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Report {
    Begun,
    Done,
}

impl KillPoint {
    pub(crate) fn random(seed: u64) -> Self {
        let chance = &mut Pcg64::seed_from_u64(seed);
        let report = match below(chance, 2) {
            0 => Report::Begun,
            _ => Report::Done,
        };
        let number = 2 + below(chance, 14) as u64;
        // The delay varies widely, because a step takes microseconds on some stores and
        // milliseconds on others.
        let most = 1 << below(chance, 18);
        let turns = below(chance, most);
        Self {
            report,
            number,
            turns,
        }
    }
}

impl fmt::Display for KillPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            report,
            number,
            turns,
        } = self;
        let report = report.word();
        write!(
            f,
            "when step {number} was reported {report}, after {turns} turns"
        )
    }
}

impl Report {
    fn word(self) -> &'static str {
        match self {
            Self::Begun => "begun",
            Self::Done => "done",
        }
    }
}

impl ChildTask {
    pub(crate) fn new(seed: u64, directory: &Path) -> Self {
        Self {
            seed,
            directory: directory.to_path_buf(),
        }
    }

    /// The task that this process was started with. `None` if it is not a child.
    pub(crate) fn given() -> Option<Self> {
        let text = env::var(VARIABLE).ok()?;
        let (seed, directory) = text.split_once(' ')?;
        Some(Self {
            seed: seed.parse().expect("a seed"),
            directory: directory.into(),
        })
    }

    /// The command that runs `test` in a child process with this task.
    pub(super) fn command(&self, test: &str) -> Command {
        let test = test.split_once("::").map_or(test, |(_, test)| test);
        let directory = self
            .directory
            .to_str()
            .expect("a directory with a plain name");
        let mut command = Command::new(env::current_exe().expect("the path of this program"));
        command
            .args([test, "--exact", "--nocapture", "--test-threads=1"])
            .env(VARIABLE, format!("{} {directory}", self.seed))
            .stdin(Stdio::null());
        command
    }

    /// Starts a child, kills it at `moment`, and returns the number of steps that it reported as done.
    pub(crate) fn give(&self, test: &str, moment: KillPoint) -> u64 {
        let mut child = self
            .command(test)
            .stdout(Stdio::piped())
            .spawn()
            .expect("the child is started");
        let done = listen(&mut child, moment);
        let status = child.wait().expect("the child has ended");
        crate::contract::engine::look_in(&self.directory);
        done.unwrap_or_else(|| unreachable!("the child `{test}` ended by itself: {status}"))
    }
}

/// Reads reports until the pipe closes, and kills the child at `moment`. Returns the last finished
/// step, or `None` if that moment never came.
fn listen(child: &mut Child, moment: KillPoint) -> Option<u64> {
    let output = child.stdout.take().expect("the output is a pipe");
    let (mut is_killed, mut done) = (false, 0);
    for line in BufReader::new(output).lines() {
        let Some((report, number)) = parse(&line.expect("the output is text")) else {
            continue;
        };
        if report == Report::Done {
            done = number;
        }
        if !is_killed && (report, number) == (moment.report, moment.number) {
            for _ in 0..moment.turns {
                hint::spin_loop();
            }
            child.kill().expect("the child is killed");
            is_killed = true;
        }
    }
    is_killed.then_some(done)
}

fn parse(line: &str) -> Option<(Report, u64)> {
    let mut words = line.strip_prefix(MARK)?.split_whitespace();
    let word = words.next()?;
    let report = [Report::Begun, Report::Done]
        .into_iter()
        .find(|report| report.word() == word)?;
    Some((report, words.next()?.parse().ok()?))
}

/// Reports to the parent. Panics if the parent has gone, because there is no reason to continue.
pub(crate) fn report(report: Report, number: u64) {
    let line = format!("\n{MARK} {} {number}\n", report.word());
    let mut output = io::stdout().lock();
    output
        .write_all(line.as_bytes())
        .and_then(|()| output.flush())
        .expect("the parent listens");
}
