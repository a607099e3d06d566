//! The results, as text and as JSON.

use std::fmt;

use raft_admin::failure::Failure;
use raft_admin::terminal::{Table, complain, thousands};
use serde::Serialize;

use super::figures::StepFigures;
use super::go_clients::Peak;
use super::go_table;
use super::run::Run;
use super::schedule::DEADLINE;
use super::subject::Subject;
use crate::figures::short;
use crate::machine::{Machine, load_average};
use crate::report::{DATA_IN_MEMORY, NOT_OPTIMISED, command};

/// The results so far.
#[derive(Debug, Serialize)]
pub(super) struct Report {
    pub(super) command: String,
    machine: Machine,
    load_average_before: String,
    optimised: bool,
    seconds_a_step: u32,
    deadline_seconds: u64,
    pub(super) subjects: Vec<Run>,
    /// Empty unless both were measured.
    kv_against_etcd: Vec<Comparison>,
    /// Empty without `--go-clients`.
    pub(super) go_peaks: Vec<Peak>,
    /// The subjects whose measurement has failed, with the reasons.
    pub(super) failures: Vec<String>,
}

/// The writes in time of `kv` and of etcd in the same step.
#[derive(Debug, Serialize)]
struct Comparison {
    multiple: f64,
    due_a_second: u64,
    kv_a_second: f64,
    etcd_a_second: f64,
    /// `None` if etcd has none.
    ratio: Option<f64>,
    /// Whether the load generator could not offer the rate to one of them.
    generator_is_limit: bool,
}

/// The cells of a table, whose first row has the headings.
pub(super) type Rows = Vec<Vec<String>>;

pub(super) const COMPARISON: &str = "writes in time of kv against etcd, at the same rates";
pub(super) const COLUMNS: &str = "The columns from `due` to `failed` are writes per second, without the first 2 s of \
each step. `share` is `in time` divided by the capacity, and the p99 is of those writes. `MiB` is the peak memory of \
the largest server. Where the load generator is the limit, the servers got only the `offered` rate.";

impl Report {
    pub(super) fn begin(seconds_a_step: u32) -> Self {
        Self {
            command: command(),
            machine: Machine::look(),
            load_average_before: load_average(),
            optimised: !cfg!(debug_assertions),
            seconds_a_step,
            deadline_seconds: DEADLINE.as_secs(),
            subjects: Vec::new(),
            kv_against_etcd: Vec::new(),
            go_peaks: Vec::new(),
            failures: Vec::new(),
        }
    }

    pub(super) fn add(&mut self, run: Run) {
        self.subjects.push(run);

        if let (Some(kv), Some(etcd)) = (self.of(Subject::Kv), self.of(Subject::Etcd)) {
            let steps = kv.steps.iter().zip(&etcd.steps);
            self.kv_against_etcd = steps.map(|(kv, etcd)| Comparison::of(kv, etcd)).collect();
        }
    }

    /// Notes the failure of a measurement. The others go on.
    pub(super) fn note(&mut self, about: &str, failure: &Failure) {
        complain(format_args!("{about}: {failure}"));
        self.failures.push(format!("{about}: {failure}"));
    }

    pub(super) fn of(&self, subject: Subject) -> Option<&Run> {
        self.subjects.iter().find(|run| run.subject == subject)
    }

    /// The circumstances of all subjects.
    pub(super) fn about(&self) -> String {
        format!(
            "{}; load average {} before; steps of {} s; clients give up after {} s",
            self.machine, self.load_average_before, self.seconds_a_step, self.deadline_seconds
        )
    }

    /// Circumstances that make figures meaningless.
    pub(super) fn warnings(&self) -> Vec<&'static str> {
        let mut warnings = Vec::new();
        if !self.optimised {
            warnings.push(NOT_OPTIMISED);
        }
        if u64::from(self.seconds_a_step) < 2 * self.deadline_seconds {
            warnings.push("SMOKE TEST: for meaningful figures, set --seconds to 4 or more.");
        }
        if self.machine.temporary_files_in_memory {
            warnings.push(DATA_IN_MEMORY);
        }
        warnings
    }

    /// `None` unless both `kv` and etcd were measured.
    pub(super) fn comparison(&self) -> Option<Rows> {
        if self.kv_against_etcd.is_empty() {
            return None;
        }

        let headings = ["multiple", "due", "kv", "etcd", "ratio", "limit"];
        let mut rows = vec![headings.map(String::from).to_vec()];
        for step in &self.kv_against_etcd {
            rows.push(vec![
                step.multiple.to_string(),
                thousands(step.due_a_second),
                short(step.kv_a_second),
                short(step.etcd_a_second),
                step.ratio.map_or("-".into(), short),
                limit(step.generator_is_limit),
            ]);
        }
        Some(rows)
    }
}

impl Comparison {
    fn of(kv: &StepFigures, etcd: &StepFigures) -> Self {
        let kv_a_second = kv.writes.in_time_a_second;
        let etcd_a_second = etcd.writes.in_time_a_second;

        Self {
            multiple: kv.multiple,
            due_a_second: kv.writes.due_a_second,
            kv_a_second,
            etcd_a_second,
            ratio: (etcd_a_second > 0.0).then(|| kv_a_second / etcd_a_second),
            generator_is_limit: kv.generator_is_limit || etcd.generator_is_limit,
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}\n{}", self.command, self.about())?;
        for warning in self.warnings() {
            writeln!(f, "{warning}")?;
        }

        for run in &self.subjects {
            writeln!(f, "\n{}\n{}", title(run), table(steps(run)))?;
            writeln!(f, "{}", summary(run))?;
        }
        if let Some(rows) = self.comparison() {
            writeln!(f, "\n{COMPARISON}\n{}", table(rows))?;
        }

        let mut columns = COLUMNS;
        if !self.go_peaks.is_empty() {
            let peaks = table(go_table::rows(&self.go_peaks));
            writeln!(f, "\n{}\n{peaks}", go_table::TITLE)?;
            columns = go_table::COLUMNS;
        }

        for failure in &self.failures {
            writeln!(f, "\nFAILED: {failure}")?;
        }
        write!(f, "\n{columns}")
    }
}

pub(super) fn title(run: &Run) -> String {
    let ports = if run.one_port {
        "one port"
    } else {
        "two ports"
    };
    let title = format!(
        "{} ({}, {ports}): a capacity of {} writes per second",
        run.subject.name(),
        run.protocol,
        short(run.capacity_a_second)
    );

    if run.base_rate_a_second.is_none() {
        return title;
    }
    format!("{title}; the multiples are of kv's capacity")
}

pub(super) fn steps(run: &Run) -> Rows {
    let headings = [
        "multiple",
        "due",
        "offered",
        "in time",
        "rejected",
        "timed out",
        "failed",
        "share",
        "p99 ms",
        "elections",
        "MiB",
        "limit",
    ];

    let mut rows = vec![headings.map(String::from).to_vec()];
    for step in &run.steps {
        let writes = &step.writes;
        rows.push(vec![
            step.multiple.to_string(),
            thousands(writes.due_a_second),
            short(writes.offered_a_second),
            short(writes.in_time_a_second),
            short(writes.rejected_a_second),
            short(writes.timed_out_a_second),
            short(writes.failed_a_second),
            short(step.share_of_capacity),
            writes.p99_millis.map_or("-".into(), short),
            step.elections.map_or("unknown".into(), thousands),
            short(step.peak_memory_mib),
            limit(step.generator_is_limit),
        ]);
    }
    rows
}

/// The recovery, and the elections of the whole run.
pub(super) fn summary(run: &Run) -> String {
    let recovery = match (run.recovery.normal_millis, run.recovery.recovery_seconds) {
        (None, _) => "No write of the first step has succeeded, so no latency is normal.".into(),
        (Some(normal), None) => format!(
            "NOT RECOVERED: the latency was not normal (up to {} ms) again within the last step.",
            short(normal)
        ),
        (Some(normal), Some(seconds)) => format!(
            "The latency was normal (up to {} ms) again {seconds} s after the peak.",
            short(normal)
        ),
    };

    let elections = run
        .elections
        .map_or("unknown, because no server answers".into(), thousands);
    format!("{recovery} Elections in the whole run: {elections}.")
}

fn limit(is_generator: bool) -> String {
    if is_generator {
        "load generator".into()
    } else {
        String::new()
    }
}

fn table(rows: Rows) -> Table {
    let mut table = Table::plain();
    for row in rows {
        table.row(row);
    }
    table
}
