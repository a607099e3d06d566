//! This build beside a different one, such as the last release.
//!
//! Both programs print their reports as JSON, whose fields every release keeps. So the other build needs no support
//! for the comparison.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use clap::{Args, value_parser};
use indexmap::IndexMap;
use raft_admin::failure::{Failure, OrFail};
use raft_admin::terminal::{Table, complain, say};
use serde::Deserialize;

use super::figures::{Figure, Spread, short};
use super::load::Load;
use super::machine::Machine;
use super::report::OURS;

/// Runs a benchmark of this build and of a different one in turn, and prints the ratios of their figures.
#[derive(Clone, Debug, Args)]
pub struct CompareOptions {
    /// The directory with the other build's programs: `bench`, or for `service`, `kv` and `sqlite`.
    #[arg(long, value_name = "DIRECTORY")]
    with: PathBuf,
    /// How many runs each build makes.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u16).range(1..=100))]
    runs: u16,
    /// The benchmark and its options, without `--runs` and `--json`: `writes --only wal`.
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    benchmark: Vec<String>,
}

#[derive(Clone, Copy, Debug)]
enum Build {
    This,
    Other,
}

/// The compared parts of a report.
#[derive(Deserialize)]
struct Printed {
    optimised: bool,
    lines: Vec<Line>,
    facts: Vec<Fact>,
}

#[derive(Deserialize)]
struct Line {
    calls: String,
    kind: String,
    setting: String,
    nodes: u16,
    payload: usize,
    processes: bool,
    load: Load,
    library: String,
    figures: BTreeMap<String, Spread>,
}

#[derive(Deserialize)]
struct Fact {
    about: String,
    setting: String,
    what: String,
    unit: String,
    median: f64,
}

/// The values of each work and figure.
#[derive(Default)]
struct Comparison(IndexMap<(String, String), Runs>);

#[derive(Default)]
struct Runs {
    this: Vec<f64>,
    other: Vec<f64>,
}

const COMPARED: [Figure; 3] = [Figure::Rate, Figure::P99, Figure::Cpu];
/// With fewer runs, those of equal builds would often lie apart.
const JUDGED_RUNS_MIN: usize = 3;

impl CompareOptions {
    pub(super) fn compare(&self) -> Result<(), Failure> {
        let mut comparison = Comparison::default();
        let mut order = [Build::This, Build::Other];
        let mut is_optimised = true;
        for run in 1..=self.runs {
            complain(format_args!("both builds: run {run} of {} ...", self.runs));
            for build in order {
                let printed = self.run(build)?;
                is_optimised &= printed.optimised;
                comparison.add(build, printed);
            }
            // Neither build always gets the disk as the other has left it.
            order.reverse();
        }
        say(format_args!(
            "{}, against {}",
            self.benchmark.join(" "),
            self.with.display()
        ));
        say(format_args!("machine: {}", Machine::look()));
        if !is_optimised {
            say(format_args!("NOT OPTIMISED: build both with --release."));
        }
        say(format_args!("\n{}", comparison.table()));
        Ok(())
    }

    fn run(&self, build: Build) -> Result<Printed, Failure> {
        // The servers of both builds get the same clients.
        let is_service = self.benchmark.first().is_some_and(|work| work == "service");
        let program = match build {
            Build::Other if !is_service => self.with.join("bench"),
            _ => std::env::current_exe().or_fail(|| "cannot find this program".into())?,
        };
        let mut command = Command::new(&program);
        command
            .args(&self.benchmark)
            .args(["--runs", "1", "--json"]);
        if is_service && matches!(build, Build::Other) {
            command.arg("--programs").arg(&self.with);
        }
        let program = program.display();
        let output = command.stderr(Stdio::inherit()).output();
        let output = output.or_fail(|| format!("cannot run {program}"))?;
        if !output.status.success() {
            return Err(Failure::new(format!("{program} failed: {}", output.status)));
        }
        serde_json::from_slice(&output.stdout)
            .or_fail(|| format!("cannot parse the report of {program}"))
    }
}

impl Comparison {
    fn add(&mut self, build: Build, printed: Printed) {
        for line in printed.lines.iter().filter(|line| line.library == OURS) {
            for (name, heading) in COMPARED.map(Figure::names) {
                if let Some(spread) = line.figures.get(name) {
                    self.push(build, line.work(), heading.to_owned(), spread.median);
                }
            }
        }
        for fact in printed.facts {
            let work = format!("{}, {}", fact.about, fact.setting);
            let figure = match fact.unit.as_str() {
                "" => fact.what,
                unit => format!("{} ({unit})", fact.what),
            };
            self.push(build, work, figure, fact.median);
        }
    }

    fn push(&mut self, build: Build, work: String, figure: String, value: f64) {
        let runs = self.0.entry((work, figure)).or_default();
        match build {
            Build::This => runs.this.push(value),
            Build::Other => runs.other.push(value),
        }
    }

    fn table(&self) -> Table {
        let mut table = Table::new(["work", "figure", "this", "other", "ratio", "this build is"]);
        for ((work, figure), runs) in &self.0 {
            let this = median(&runs.this);
            let other = median(&runs.other);
            let ratio = this.zip(other).map(|(this, other)| this / other);
            let cell = |value: Option<f64>| {
                value
                    .filter(|it| it.is_finite())
                    .map(short)
                    .unwrap_or_default()
            };
            table.row([
                work.clone(),
                figure.clone(),
                cell(this),
                cell(other),
                cell(ratio),
                runs.verdict().to_owned(),
            ]);
        }
        table
    }
}

impl Line {
    fn work(&self) -> String {
        let members = if self.processes { "processes" } else { "nodes" };
        let mut parts = vec![
            self.calls.clone(),
            self.kind.clone(),
            self.setting.clone(),
            format!("{} {members}", self.nodes),
            format!("{} bytes", self.payload),
            self.load.to_string(),
        ];
        parts.retain(|part| !part.is_empty());
        parts.join(", ")
    }
}

impl Runs {
    /// A difference counts only if every run of one build is beyond every run of the other.
    fn verdict(&self) -> &'static str {
        let this = Spread::of(self.this.iter().copied());
        let other = Spread::of(self.other.iter().copied());
        if self.this.len().min(self.other.len()) < JUDGED_RUNS_MIN {
            "not judged"
        } else if this.min > other.max {
            "higher"
        } else if this.max < other.min {
            "lower"
        } else {
            "within the noise"
        }
    }
}

fn median(values: &[f64]) -> Option<f64> {
    (!values.is_empty()).then(|| Spread::of(values.iter().copied()).median)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_counts_only_if_enough_runs_do_not_overlap() {
        for (this, verdict) in [
            (vec![7.0, 8.0, 9.0], "higher"),
            (vec![1.0, 2.0, 3.0], "lower"),
            (vec![5.0, 8.0, 9.0], "within the noise"),
            (vec![8.0, 9.0], "not judged"),
        ] {
            let other = vec![4.0, 5.0, 6.0];
            assert_eq!(Runs { this, other }.verdict(), verdict);
        }
    }
}
