//! The report as an HTML page, with charts over time.

use super::figures::Second;
use super::report::{COLUMNS, COMPARISON, Report, Rows, steps, summary, title};
use super::run::Run;
use super::schedule::DEADLINE;
use crate::chart::{Series, chart, escape};
use crate::figures::Spread;
use crate::html::document;

/// The name of a line in a chart, and its value in a second.
type Line = (&'static str, fn(&Second) -> f64);

const WRITES: [Line; 4] = [
    ("in time", |it| it.writes.in_time_a_second),
    ("offered", |it| it.writes.offered_a_second),
    ("rejected", |it| it.writes.rejected_a_second),
    ("timed out", |it| it.writes.timed_out_a_second),
];
const LATENCY: [Line; 1] = [("p99", |it| {
    it.writes.p99_millis.unwrap_or(DEADLINE.as_secs_f64() * 1e3)
})];
const MEMORY: [Line; 1] = [("largest server", |it| it.peak_memory_mib)];

/// A zero would stretch the logarithmic scale.
const VALUE_MIN: f64 = 1.0;

pub(super) fn page(report: &Report) -> String {
    let mut parts = vec![format!(
        "<h1>raft-core under overload</h1><p class=\"about\">{}<br><code>{}</code></p>",
        escape(&report.about()),
        escape(&report.command)
    )];

    let warnings = report.warnings().into_iter().map(String::from);
    let failures = report.failures.iter().map(|it| format!("Failed: {it}"));
    for warning in warnings.chain(failures) {
        parts.push(format!("<p class=\"warning\">{}</p>", escape(&warning)));
    }

    parts.extend(report.subjects.iter().map(section));
    if let Some(rows) = report.comparison() {
        parts.push(format!(
            "<section><h2>The {COMPARISON}</h2>{}</section>",
            table(&rows)
        ));
    }

    parts.push(format!(
        "<section><h2>How to read this</h2><p>{}</p></section>",
        escape(COLUMNS).replace('`', "")
    ));
    document(&parts.concat())
}

fn section(run: &Run) -> String {
    let charts = [
        over_time(run, "Writes in each second; 0 is drawn as 1", &WRITES),
        over_time(
            run,
            "Latency in ms; the deadline if no write is in time",
            &LATENCY,
        ),
        over_time(run, "Memory, MiB", &MEMORY),
    ];

    format!(
        "<section><h2>Subject {}</h2><p>{}</p>{}<div class=\"charts\">{}</div></section>",
        escape(&title(run)),
        escape(&summary(run)),
        table(&steps(run)),
        charts.concat()
    )
}

fn over_time(run: &Run, title: &str, lines: &[Line]) -> String {
    let mut series = Series::new();
    for (name, value) in lines {
        let point = |second: &Second| (second.second, Spread::of([value(second).max(VALUE_MIN)]));
        series.insert(name, run.timeline.iter().map(point).collect());
    }
    chart(title, &series).unwrap_or_default()
}

fn table(rows: &Rows) -> String {
    let mut html = Vec::new();
    for (number, row) in rows.iter().enumerate() {
        let tag = if number == 0 { "th" } else { "td" };
        let cells = row
            .iter()
            .map(|cell| format!("<{tag}>{}</{tag}>", escape(cell)));
        html.push(format!("<tr>{}</tr>", Vec::from_iter(cells).concat()));
    }
    format!("<div class=\"wide\"><table>{}</table></div>", html.concat())
}
