//! The results, as text and as JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use indexmap::IndexMap;
use raft_admin::failure::{Failure, OrFail};
use raft_admin::terminal::{Table, complain, thousands};
use serde::Serialize;

use super::figures::{Figure, Spread, short};
use super::load::{Load, Measured};
use super::machine::{Machine, load_average};
use super::options::BenchOptions;
use super::setting::Setting;

/// The results so far.
#[derive(Debug, Serialize)]
pub(super) struct Report {
    /// The command that prints them again.
    pub(super) command: String,
    pub(super) machine: Machine,
    pub(super) load_average_before: String,
    pub(super) load_average_after: String,
    pub(super) seconds_a_run: u64,
    pub(super) optimised: bool,
    pub(super) lines: Vec<Line>,
    pub(super) facts: Vec<Fact>,
    /// Measurements without a result, with the reasons.
    pub(super) failures: Vec<String>,
    not_measured: &'static str,
}

/// The circumstances of a measurement.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct Subject {
    /// The calls, such as `writes` or `reads`.
    pub(super) calls: &'static str,
    /// Their kind, for example the mode of a read. Empty if there is only one.
    pub(super) kind: String,
    pub(super) setting: Setting,
    pub(super) nodes: u16,
    pub(super) payload: usize,
    /// Whether each node has a process of its own.
    pub(super) processes: bool,
    pub(super) load: Load,
}

/// The measurements of one contender under the same circumstances.
#[derive(Debug, Serialize)]
pub(super) struct Line {
    #[serde(flatten)]
    pub(super) subject: Subject,
    /// The Raft library.
    pub(super) library: &'static str,
    #[serde(skip)]
    runs: Vec<Measured>,
    figures: BTreeMap<&'static str, Spread>,
}

/// A single figure, such as the duration of a restart.
#[derive(Debug, Serialize)]
pub(super) struct Fact {
    pub(super) about: String,
    pub(super) setting: Setting,
    pub(super) what: &'static str,
    pub(super) unit: &'static str,
    #[serde(flatten)]
    pub(super) spread: Spread,
}

/// The name of this library in a comparison.
pub(super) const OURS: &str = "raft-core";
/// The name in JSON of the replicator without Raft, with which durable writes are compared.
pub(super) const FLOOR: &str = "floor";

impl Report {
    pub(super) fn begin(options: &BenchOptions) -> Self {
        Self {
            command: command(),
            machine: Machine::look(),
            load_average_before: load_average(),
            load_average_after: load_average(),
            seconds_a_run: options.seconds,
            optimised: !cfg!(debug_assertions),
            lines: Vec::new(),
            facts: Vec::new(),
            failures: Vec::new(),
            not_measured: NOT_MEASURED,
        }
    }

    /// Adds one run.
    pub(super) fn add(&mut self, subject: &Subject, library: &'static str, mut measured: Measured) {
        if !subject.setting.is_durable() {
            // These nodes write nothing, so other programs did.
            measured.usage.disk_bytes = 0;
        }
        self.load_average_after = load_average();
        let same = |line: &Line| line.subject == *subject && line.library == library;
        if let Some(line) = self.lines.iter_mut().find(|line| same(line)) {
            return line.add(measured);
        }
        let mut line = Line {
            subject: subject.clone(),
            library,
            runs: Vec::new(),
            figures: BTreeMap::new(),
        };
        line.add(measured);
        self.lines.push(line);
    }

    /// Adds a single figure, with its value in each run.
    pub(super) fn add_fact(
        &mut self,
        about: &str,
        setting: Setting,
        (what, unit): (&'static str, &'static str),
        values: impl IntoIterator<Item = f64>,
    ) {
        self.load_average_after = load_average();
        self.facts.push(Fact {
            about: about.to_owned(),
            setting,
            what,
            unit,
            spread: Spread::of(values),
        });
    }

    /// Adds a fact for each name and unit in `figures`. Each of `runs` has their values in the same order.
    pub(super) fn add_facts<const N: usize>(
        &mut self,
        about: &str,
        setting: Setting,
        figures: [(&'static str, &'static str); N],
        runs: &[[f64; N]],
    ) {
        for (at, figure) in figures.into_iter().enumerate() {
            let values = runs.iter().filter_map(|run| run.get(at).copied());
            self.add_fact(about, setting, figure, values);
        }
    }

    /// Notes the failure of a measurement. The others go on.
    pub(super) fn note(&mut self, about: &str, measured: Result<(), Failure>) {
        if let Err(failure) = measured {
            complain(format_args!("{about}: {failure}"));
            self.failures.push(format!("{about}: {failure}"));
        }
    }

    /// Circumstances that make figures meaningless.
    pub(super) fn warnings(&self) -> Vec<&'static str> {
        let lines = self.lines.iter().map(|line| line.subject.setting);
        let mut settings = lines.chain(self.facts.iter().map(|fact| fact.setting));
        let mut warnings = Vec::new();
        if !self.optimised {
            warnings.push(NOT_OPTIMISED);
        }
        if self.seconds_a_run == 0 {
            warnings.push("SMOKE TEST: for meaningful figures, set --seconds to 1 or more.");
        }
        if self.machine.temporary_files_in_memory && settings.any(Setting::is_durable) {
            warnings.push(DATA_IN_MEMORY);
        }
        warnings
    }

    pub(super) fn json(&self) -> Result<String, Failure> {
        serde_json::to_string_pretty(self).or_fail(|| "cannot write JSON".into())
    }

    /// The lines, grouped by everything but the load and the library, in the order in which they came.
    pub(super) fn groups(&self) -> IndexMap<String, Vec<&Line>> {
        let mut groups: IndexMap<_, Vec<_>> = IndexMap::new();
        for line in &self.lines {
            groups.entry(line.subject.title()).or_default().push(line);
        }
        groups
    }

    /// Whether another library was measured under the same circumstances.
    pub(super) fn has_peers(&self, line: &Line) -> bool {
        let mut others = self.lines.iter();
        others.any(|other| other.subject == line.subject && other.library != line.library)
    }

    /// How many times as many calls this library answers as the best peer under the same circumstances, or without
    /// a peer as the baseline. `None` at a fixed rate, at which all answer the same number.
    pub(super) fn advantage(&self, line: &Line) -> Option<f64> {
        if matches!(line.subject.load, Load::Rate(_)) {
            return None;
        }
        let others = self.lines.iter().filter(|other| {
            other.subject == line.subject && other.library != OURS && line.library == OURS
        });
        let has_peer = others.clone().any(Line::is_peer);
        let others = others.filter(|other| other.is_peer() == has_peer);
        let best = others.map(|other| other.spread(Figure::Rate).median);
        let best = best.max_by(f64::total_cmp)?;
        (best > 0.0).then(|| line.spread(Figure::Rate).median / best)
    }
}

impl Line {
    fn add(&mut self, measured: Measured) {
        self.runs.push(measured);
        let Subject { nodes, payload, .. } = self.subject;
        for figure in Figure::available() {
            let values = self.runs.iter();
            let values = values.map(|measured| figure.of(measured, nodes, payload));
            self.figures.insert(figure.names().0, Spread::of(values));
        }
    }

    /// The name of the library, for people.
    pub(super) fn name(&self) -> &'static str {
        match self.library {
            FLOOR => "baseline",
            library => library,
        }
    }

    /// Whether this is a different Raft library.
    fn is_peer(&self) -> bool {
        ![OURS, FLOOR].contains(&self.library)
    }

    pub(super) fn spread(&self, figure: Figure) -> Spread {
        self.figures
            .get(figure.names().0)
            .copied()
            .unwrap_or_default()
    }
}

impl Subject {
    /// Everything but the kind and the load.
    fn title(&self) -> String {
        let load = match self.load {
            Load::Callers(_) => "",
            Load::Rate(_) => " at a fixed rate",
        };
        let payload = match self.payload {
            0 => String::new(),
            bytes => format!(" of {} bytes", thousands(bytes as u64)),
        };
        let (calls, nodes, setting) = (self.calls, self.nodes, self.setting.title());
        let place = if self.processes { " as processes" } else { "" };
        format!("{calls}{payload}{load}, {nodes} nodes{place}; {setting}")
    }

    /// The kind and the load.
    pub(super) fn label(&self) -> String {
        match self.kind.as_str() {
            "" => self.load.to_string(),
            kind => format!("{kind}, {}", self.load),
        }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.title(), self.label())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.command)?;
        writeln!(f, "machine: {}", self.machine)?;
        let (before, after) = (&self.load_average_before, &self.load_average_after);
        writeln!(f, "load average: {before} before, {after} after")?;
        writeln!(f, "medians of runs of {} s", self.seconds_a_run)?;
        for warning in self.warnings() {
            writeln!(f, "{warning}")?;
        }
        for (title, lines) in self.groups() {
            writeln!(f, "\n{title}\n{}", self.table(&lines))?;
        }
        if !self.facts.is_empty() {
            writeln!(f, "\n{}", facts(&self.facts))?;
        }
        if self.lines.iter().any(Line::is_peer) {
            self.write_comparison(f)?;
        }
        if !self.lines.is_empty() {
            writeln!(f, "\n{COLUMNS}")?;
        }
        for failure in &self.failures {
            writeln!(f, "\nFAILED: {failure}")?;
        }
        write!(f, "\nNot measured: {}", self.not_measured)
    }
}

impl Report {
    /// Writes the closed-loop calls of all libraries as Markdown: a table for each call, payload and cluster size.
    fn write_comparison(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut tables: IndexMap<_, IndexMap<_, BTreeMap<u16, String>>> = IndexMap::new();
        for line in self.lines.iter().filter(|line| self.has_peers(line)) {
            let Subject {
                calls,
                load,
                setting,
                nodes,
                payload,
                processes,
                ..
            } = line.subject;
            if let Load::Callers(writers) = load {
                let median = |figure| line.spread(figure).median;
                let (rate, p99) = (median(Figure::Rate), median(Figure::P99) / 1e3);
                let rows = tables
                    .entry((calls, nodes, processes, payload))
                    .or_default();
                let row = (setting.name(), line.subject.kind.as_str(), line.name());
                let cells = rows.entry(row).or_default();
                cells.insert(writers, format!("{} ({})", short(rate), short(p99)));
            }
        }

        for ((calls, nodes, processes, payload), rows) in tables {
            let caller = if calls == "writes" {
                "writer"
            } else {
                "client"
            };
            let columns: BTreeSet<&u16> = rows.values().flat_map(BTreeMap::keys).collect();
            let place = if processes { " as processes" } else { "" };

            writeln!(
                f,
                "\nThe {calls} of {payload} bytes per second on {nodes} nodes{place} (p99 latency in ms):\n"
            )?;
            write!(f, "| setting | library |")?;
            for writers in &columns {
                let plural = if **writers == 1 { "" } else { "s" };
                write!(f, " {} {caller}{plural} |", thousands((**writers).into()))?;
            }
            writeln!(f, "\n|---|---|{}", "--:|".repeat(columns.len()))?;

            for ((setting, kind, library), cells) in &rows {
                let comma = if kind.is_empty() { "" } else { ", " };
                write!(f, "| `{setting}`{comma}{kind} | {library} |")?;
                for writers in &columns {
                    write!(f, " {} |", cells.get(*writers).map_or("", String::as_str))?;
                }
                writeln!(f)?;
            }
        }
        Ok(())
    }

    fn table(&self, lines: &[&Line]) -> Table {
        let has_peers = lines.iter().any(|line| line.library != OURS);
        let ratio = format!("times {}", baseline(lines));
        let mut headings = vec!["load", "runs"];
        if has_peers {
            headings.extend(["library", &ratio]);
        }
        headings.extend(Figure::available().map(|figure| figure.names().1));
        let mut table = Table::new(headings);
        for line in lines {
            let mut row = vec![line.subject.label(), line.runs.len().to_string()];
            if has_peers {
                let advantage = self.advantage(line);
                row.push(line.name().to_owned());
                row.push(advantage.map_or(String::new(), |times| format!("{times:.2}")));
            }
            row.extend(Figure::available().map(|figure| short(line.spread(figure).median)));
            table.row(row);
        }
        table
    }
}

/// The command that has started this process, as in the repository.
pub(super) fn command() -> String {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let command = format!(
        "cargo run --release -p raft-bench -- {}",
        arguments.join(" ")
    );
    command.trim_end_matches([' ', '-']).to_owned()
}

/// The contender to which the ratios of these lines refer.
pub(super) fn baseline(lines: &[&Line]) -> &'static str {
    match lines.iter().any(|line| line.is_peer()) {
        true => "the best peer",
        false => "the baseline",
    }
}

fn facts(facts: &[Fact]) -> Table {
    let mut table = Table::new([
        "work",
        "store and transport",
        "figure",
        "median",
        "min",
        "max",
    ]);
    for fact in facts {
        let Spread { min, median, max } = fact.spread;
        table.row([
            fact.about.clone(),
            fact.setting.name().to_owned(),
            fact.what.to_owned(),
            format!("{} {}", short(median), fact.unit),
            short(min),
            short(max),
        ]);
    }
    table
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Callers(1) => write!(f, "1 caller"),
            Self::Callers(count) => write!(f, "{} callers", thousands((*count).into())),
            Self::Rate(rate) => write!(f, "{} per second", thousands((*rate).into())),
        }
    }
}

/// The meaning of the columns.
pub(super) const COLUMNS: &str = "The latencies are those of the callers. The columns from `CPU us` on are \
the costs of one call, for all nodes and callers together: CPU time; context switches; system calls that \
read or write, without send and recv; messages between nodes; fsyncs of the log, here for each node; bytes \
written to the disk, by any program, for each node and byte of payload. `noise` is the number of cores that other \
programs used meanwhile: figures with more than 0.1 are worth little. The `baseline` copies the same writes to \
the files of a majority, without Raft. Only raft-core counts its messages and fsyncs.";

pub(super) const NOT_OPTIMISED: &str = "NOT OPTIMISED: build it with --release.";
pub(super) const DATA_IN_MEMORY: &str =
    "The nodes' data is in memory, where fsync costs nothing: set TMPDIR to a directory on a disk.";

pub(super) const NOT_MEASURED: &str = "callers on another machine, real networks, and a disk of \
its own for each node: all nodes share one machine.";

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use clap::Parser as _;

    use super::*;

    /// A report on durable writes in which each library has answered this many calls in a second.
    fn report(runs: &[(&'static str, u16, u64)]) -> Report {
        let mut report = Report::begin(&BenchOptions::parse_from(["bench"]));
        for &(library, writers, calls) in runs {
            let subject = Subject {
                calls: "writes",
                kind: String::new(),
                setting: Setting::Wal,
                nodes: 3,
                payload: 256,
                processes: false,
                load: Load::Callers(writers),
            };
            let (took, p99) = (Duration::from_secs(1), Duration::from_micros(2_500));
            let measured = Measured {
                took,
                calls,
                p99,
                ..Measured::default()
            };
            report.add(&subject, library, measured);
        }
        report
    }

    #[test]
    fn the_ratio_refers_to_the_best_peer_and_only_without_peers_to_the_baseline() {
        let runs = [
            (OURS, 1, 600),
            (FLOOR, 1, 1_200),
            ("a", 1, 100),
            ("b", 1, 200),
        ];
        for (count, ratio) in [(2, 0.5), (4, 3.0)] {
            let report = report(&runs[..count]);
            assert_eq!(report.advantage(&report.lines[0]), Some(ratio));
        }
    }

    #[test]
    fn nodes_as_processes_are_compared_in_a_table_of_their_own() {
        let runs = [(OURS, 1, 600), ("a", 1, 700)];
        let mut both = report(&runs);
        for mut line in report(&runs).lines {
            line.subject.processes = true;
            both.lines.push(line);
        }

        let text = both.to_string();
        assert!(text.contains("on 3 nodes as processes (p99"), "{text}");
        assert_eq!(text.matches("| `wal` | a | 700").count(), 2, "{text}");
    }

    #[test]
    fn the_comparison_is_a_markdown_table_with_a_gap_for_a_missing_figure() {
        let text = report(&[
            (OURS, 1, 600),
            ("a", 1, 700),
            (OURS, 64, 9_000),
            ("b", 64, 800),
        ])
        .to_string();
        let table = "| setting | library | 1 writer | 64 writers |\n\
            |---|---|--:|--:|\n\
            | `wal` | raft-core | 600 (2.50) | 9,000 (2.50) |\n\
            | `wal` | a | 700 (2.50) |  |\n\
            | `wal` | b |  | 800 (2.50) |\n";
        assert!(text.contains(table), "{text}");
    }
}
