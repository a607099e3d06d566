//! A kind of work, and what one measurement of it gets and returns.

use std::path::{Path, PathBuf};

use futures_util::future::LocalBoxFuture;
use raft_admin::failure::Failure;

use super::cost::Cost;

/// Work that users do, with a reference that does the same job or a part of it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Kind {
    /// The name for `--only`.
    pub(super) name: &'static str,
    /// The reference, in a few words.
    pub(super) reference: &'static str,
    pub(super) cost: Cost,
    /// What the sizes count, such as `bytes` or `groups`.
    pub(super) unit: &'static str,
    /// The small and the large input.
    pub(super) sizes: [u64; 2],
    /// Measures both sides in turn, and checks that each has done its work. It has a multi-threaded runtime of its own.
    pub(super) measure: fn(&Trial) -> LocalBoxFuture<'_, Outcome>,
}

/// One measurement of a kind.
#[derive(Debug)]
pub(super) struct Trial {
    /// The size of the input, in the kind's unit. At least 1.
    pub(super) size: u64,
    /// The kind's cost.
    pub(super) cost: Cost,
    /// Whether the figures do not matter, because the survey only checks that the kind runs.
    pub(super) is_quick: bool,
    /// An empty directory, which is removed after the trial.
    pub(super) directory: PathBuf,
    /// The directory with the other programs.
    pub(super) programs: PathBuf,
}

/// The costs of the same amount of work on both sides, in seconds or bytes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Pair {
    pub(super) ours: f64,
    pub(super) reference: f64,
}

/// Why a trial has no figures.
#[derive(Debug)]
pub(super) enum Unmeasured {
    /// This build or system lacks something. The text says how to get it.
    Skipped(String),
    Failed(Failure),
}

pub(super) type Outcome = Result<Pair, Unmeasured>;

/// The most repetitions in the quick mode.
const QUICK_REPEATS: u64 = 4;

impl Trial {
    /// The size, for the length of a collection.
    pub(super) fn length(&self) -> usize {
        usize::try_from(self.size).unwrap_or(usize::MAX)
    }

    /// How often to repeat short work: `usual` times, but at least once, and only a few times in the quick mode.
    pub(super) fn repeats(&self, usual: u64) -> u64 {
        usual.clamp(
            1,
            if self.is_quick {
                QUICK_REPEATS
            } else {
                u64::MAX
            },
        )
    }

    /// A path in the trial's directory.
    pub(super) fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.directory.join(name)
    }

    /// The path of a program such as `kv`. Skips the kind if the program is missing.
    pub(super) fn program(&self, name: &str) -> Result<PathBuf, Unmeasured> {
        let suffix = std::env::consts::EXE_SUFFIX;
        let program = self.programs.join(format!("{name}{suffix}"));
        if !program.is_file() {
            return Err(Unmeasured::Skipped(format!(
                "{} is missing: build it, or name its directory with --programs",
                program.display()
            )));
        }
        Ok(program)
    }
}

impl Pair {
    /// The costs of one of `count` repetitions.
    pub(super) fn each_of(self, count: u64) -> Self {
        Self {
            ours: self.ours / count as f64,
            reference: self.reference / count as f64,
        }
    }

    pub(super) fn ratio(self) -> f64 {
        self.ours / self.reference
    }
}

impl Unmeasured {
    /// Skips a kind that needs this Cargo feature of the program.
    pub(super) fn without_feature(feature: &str) -> Self {
        Self::Skipped(format!("build this program with `--features {feature}`"))
    }

    /// Skips a kind that reads its costs from `/proc`, on other systems.
    pub(super) fn unless_linux() -> Result<(), Self> {
        if !cfg!(target_os = "linux") {
            return Err(Self::Skipped("only Linux counts this cost".to_owned()));
        }
        Ok(())
    }
}

impl From<Failure> for Unmeasured {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

/// Fails unless the work has left the `expected` value of `what`.
pub(super) fn check<T: PartialEq + std::fmt::Debug>(
    what: &str,
    found: &T,
    expected: &T,
) -> Result<(), Failure> {
    if found != expected {
        return Err(Failure::new(format!(
            "the work was not done: {what} is {found:?} instead of {expected:?}"
        )));
    }
    Ok(())
}
