//! The results of a survey, as a table and as JSON.

use std::fmt;

use raft_admin::terminal::{Table, thousands};
use serde::Serialize;

use super::cost::Cost;
use super::kind::{Kind, Pair};
use crate::figures::{Spread, short};
use crate::machine::Machine;
use crate::report::{DATA_IN_MEMORY, NOT_OPTIMISED, command};

/// The results so far.
#[derive(Debug, Serialize)]
pub(super) struct Ratios {
    command: String,
    machine: Machine,
    optimised: bool,
    quick: bool,
    /// The worst ratio comes first.
    rows: Vec<Row>,
    pub(super) skipped: Vec<Omission>,
    pub(super) failures: Vec<Omission>,
}

/// The runs of one kind with one input.
#[derive(Debug, Serialize)]
struct Row {
    kind: &'static str,
    size: u64,
    unit: &'static str,
    /// The reference.
    against: &'static str,
    cost: Cost,
    /// The median, in microseconds or bytes.
    ours: f64,
    /// The median, in microseconds or bytes.
    reference: f64,
    /// Of the two figures of each run, which have met the same noise.
    ratio: Spread,
}

/// A kind without figures.
#[derive(Debug, Serialize)]
pub(super) struct Omission {
    pub(super) kind: &'static str,
    pub(super) reason: String,
}

impl Ratios {
    pub(super) fn begin(quick: bool) -> Self {
        Self {
            command: command(),
            machine: Machine::look(),
            optimised: !cfg!(debug_assertions),
            quick,
            rows: Vec::new(),
            skipped: Vec::new(),
            failures: Vec::new(),
        }
    }

    pub(super) fn add(&mut self, kind: &Kind, size: u64, runs: &[Pair]) {
        let factor = match kind.cost {
            Cost::CpuTime | Cost::ElapsedTime => 1e6,
            Cost::BytesWritten => 1.0,
        };
        let row = Row {
            kind: kind.name,
            size,
            unit: kind.unit,
            against: kind.reference,
            cost: kind.cost,
            ours: Spread::of(runs.iter().map(|run| run.ours * factor)).median,
            reference: Spread::of(runs.iter().map(|run| run.reference * factor)).median,
            ratio: Spread::of(runs.iter().map(|run| run.ratio())),
        };

        let is_worse = |other: &Row| other.ratio.median >= row.ratio.median;
        self.rows.insert(self.rows.partition_point(is_worse), row);
    }

    fn table(&self) -> Table {
        let mut table = Table::new([
            "ratio",
            "min",
            "max",
            "kind",
            "input",
            "cost",
            "ours",
            "reference",
            "against",
        ]);
        for row in &self.rows {
            table.row([
                short(row.ratio.median),
                short(row.ratio.min),
                short(row.ratio.max),
                row.kind.to_owned(),
                format!("{} {}", thousands(row.size), row.unit),
                row.cost.title().to_owned(),
                with_unit(row.ours, row.cost),
                with_unit(row.reference, row.cost),
                row.against.to_owned(),
            ]);
        }
        table
    }
}

impl fmt::Display for Ratios {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.command)?;
        writeln!(f, "machine: {}", self.machine)?;
        if !self.optimised {
            writeln!(f, "{NOT_OPTIMISED}")?;
        }
        if self.quick {
            writeln!(f, "SMOKE TEST: for meaningful figures, leave out --quick.")?;
        }
        if self.machine.temporary_files_in_memory {
            writeln!(f, "{DATA_IN_MEMORY}")?;
        }

        if !self.rows.is_empty() {
            writeln!(f, "\n{}", self.table())?;
        }
        for Omission { kind, reason } in &self.skipped {
            writeln!(f, "\nSkipped: {kind}: {reason}")?;
        }
        for Omission { kind, reason } in &self.failures {
            writeln!(f, "\nFAILED: {kind}: {reason}")?;
        }
        write!(
            f,
            "\nA ratio is our cost divided by the reference's, so lower is better."
        )
    }
}

/// A figure in microseconds or bytes, in the largest unit that fits.
fn with_unit(figure: f64, cost: Cost) -> String {
    let [small, medium, large] = match cost {
        Cost::CpuTime | Cost::ElapsedTime => ["us", "ms", "s"],
        Cost::BytesWritten => ["bytes", "kB", "MB"],
    };
    match figure {
        ..1e3 => format!("{} {small}", short(figure)),
        ..1e6 => format!("{} {medium}", short(figure / 1e3)),
        _ => format!("{} {large}", short(figure / 1e6)),
    }
}

#[cfg(test)]
mod tests {
    use super::super::kind::Unmeasured;
    use super::*;

    #[test]
    fn the_worst_ratio_comes_first() {
        let mut ratios = Ratios::begin(false);
        for (name, ours) in [("level", 0.002), ("slow", 3.0), ("fast", 0.000_5)] {
            let kind = Kind {
                name,
                reference: "nothing",
                cost: Cost::CpuTime,
                unit: "bytes",
                sizes: [1, 2],
                measure: |_| Box::pin(async { Err(Unmeasured::without_feature("none")) }),
            };
            let reference = 0.002;
            ratios.add(&kind, 1, &[Pair { ours, reference }]);
        }

        let rows = ratios.rows.iter();
        let rows = Vec::from_iter(rows.map(|row| (row.kind, row.ratio.median)));
        assert_eq!(rows, [("slow", 1_500.0), ("level", 1.0), ("fast", 0.25)]);

        let text = ratios.to_string();
        for figure in ["3.00 s", "2.00 ms", "500 us"] {
            assert!(text.contains(figure), "{text}");
        }
    }
}
