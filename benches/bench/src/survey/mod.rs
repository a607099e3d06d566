//! Many kinds of work, each beside a reference, to find the slowest part of the product.

mod cost;
mod features;
mod kind;
mod layers;
mod nodes;
mod raftctl;
mod ratios;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::PossibleValuesParser;
use clap::{Args, value_parser};
use raft_admin::failure::{Failure, OrFail as _};
use raft_admin::terminal::{complain, say, thousands};
use tokio::runtime::Runtime;
use tokio::time::timeout;

use self::kind::{Kind, Outcome, Pair, Trial, Unmeasured};
use self::ratios::{Omission, Ratios};

/// Measures many kinds of work, each beside a reference, and prints the ratios of their costs, worst first.
#[derive(Clone, Debug, Args)]
pub struct SurveyOptions {
    /// The kinds of work to measure. Default: all.
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = PossibleValuesParser::new(kinds().map(|kind| kind.name)))]
    only: Vec<String>,
    /// How many runs each figure has.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u16).range(1..=100))]
    runs: u16,
    /// Multiply the size of every input by this factor, from 0.001 to 100.
    #[arg(long, value_name = "FACTOR", default_value_t = 1.0, value_parser = parse_scale)]
    scale: f64,
    /// Only check that every kind runs, with a tenth of its small input. The figures mean nothing.
    #[arg(long)]
    quick: bool,
    /// The directory with the other programs, such as `kv`. Default: that of this program.
    #[arg(long, value_name = "DIRECTORY")]
    programs: Option<PathBuf>,
    /// Print JSON, for programs.
    #[arg(long)]
    json: bool,
}

/// Keeps a kind that hangs from hanging the survey.
const TRIAL_WITHIN: Duration = Duration::from_secs(600);
/// The time for the blocking tasks that a trial has left.
const SHUTDOWN_WITHIN: Duration = Duration::from_secs(10);
const QUICK_SCALE: f64 = 0.1;

impl SurveyOptions {
    /// Prints the ratios. Fails if a kind has failed.
    pub(super) fn survey(&self) -> Result<(), Failure> {
        let programs = self.programs()?;
        let is_wanted =
            |kind: &&Kind| self.only.is_empty() || self.only.iter().any(|name| name == kind.name);
        let wanted = Vec::from_iter(kinds().filter(is_wanted));

        let mut ratios = Ratios::begin(self.quick);
        for (number, kind) in (1..).zip(&wanted) {
            let progress = format!("{number} of {}: {}", wanted.len(), kind.name);
            self.measure(kind, &programs, &progress, &mut ratios);
        }

        let text = match self.json {
            true => serde_json::to_string_pretty(&ratios).or_fail(|| "cannot write JSON".into())?,
            false => ratios.to_string(),
        };
        say(format_args!("{text}"));
        match ratios.failures.len() {
            0 => Ok(()),
            failed => Err(Failure::new(format!("{failed} measurements failed"))),
        }
    }

    fn measure(&self, kind: &Kind, programs: &Path, progress: &str, ratios: &mut Ratios) {
        let omission = |reason| {
            complain(format_args!("{}: {reason}", kind.name));
            Omission {
                kind: kind.name,
                reason,
            }
        };

        for size in self.sizes(kind) {
            let input = format!("{} {}", thousands(size), kind.unit);
            complain(format_args!("{progress}, {input} ..."));
            let runs = (0..self.runs).map(|_| self.run(kind, size, programs));
            match runs.collect::<Result<Vec<Pair>, _>>() {
                Ok(runs) => ratios.add(kind, size, &runs),
                Err(Unmeasured::Skipped(reason)) => return ratios.skipped.push(omission(reason)),
                Err(Unmeasured::Failed(failure)) => {
                    let reason = format!("with {input}: {failure}");
                    ratios.failures.push(omission(reason));
                }
            }
        }
    }

    /// Makes one trial, in a runtime of its own, so that no task of it burdens the next.
    fn run(&self, kind: &Kind, size: u64, programs: &Path) -> Outcome {
        let directory = tempfile::tempdir().or_fail(|| "no temporary directory".into())?;
        let trial = Trial {
            size,
            cost: kind.cost,
            is_quick: self.quick,
            directory: directory.path().to_owned(),
            programs: programs.to_owned(),
        };

        let runtime = Runtime::new().or_fail(|| "cannot start a runtime".into())?;
        let in_time = async { timeout(TRIAL_WITHIN, (kind.measure)(&trial)).await };
        let ended = catch_unwind(AssertUnwindSafe(|| runtime.block_on(in_time)));
        runtime.shutdown_timeout(SHUTDOWN_WITHIN);

        let pair = ended
            .map_err(|_| Failure::new("the measurement panicked"))?
            .or_fail(|| format!("no result within {TRIAL_WITHIN:?}"))??;
        if pair.ratio().is_finite() {
            Ok(pair)
        } else if self.quick {
            // The clock of a different process is too coarse for so little work.
            Ok(Pair {
                reference: 1.0,
                ..pair
            })
        } else {
            let advice = "the reference's cost is too small to measure: raise --scale";
            Err(Failure::new(advice).into())
        }
    }

    fn sizes(&self, kind: &Kind) -> Vec<u64> {
        let [small, _] = kind.sizes;
        let mut sizes = match self.quick {
            true => vec![scaled(small, self.scale * QUICK_SCALE)],
            false => Vec::from(kind.sizes.map(|size| scaled(size, self.scale))),
        };
        sizes.dedup();
        sizes
    }

    fn programs(&self) -> Result<PathBuf, Failure> {
        if let Some(directory) = &self.programs {
            return Ok(directory.clone());
        }
        let mut program = std::env::current_exe().or_fail(|| "cannot find this program".into())?;
        program.pop();
        Ok(program)
    }
}

fn kinds() -> impl Iterator<Item = &'static Kind> {
    layers::KINDS.iter().chain(features::kinds())
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the product is rounded, and positive"
)]
fn scaled(size: u64, factor: f64) -> u64 {
    (size as f64 * factor).round().max(1.0) as u64
}

fn parse_scale(text: &str) -> Result<f64, &'static str> {
    let factor = text.parse().ok();
    let factor = factor.filter(|factor| (0.001..=100.0).contains(factor));
    factor.ok_or("expected a number from 0.001 to 100")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_kind_has_a_name_of_its_own_and_two_sizes() {
        let mut names = BTreeSet::new();
        for kind in kinds() {
            assert!(names.insert(kind.name), "{} occurs twice", kind.name);
            assert!(kind.sizes[0] < kind.sizes[1], "{}", kind.name);
        }
    }
}
