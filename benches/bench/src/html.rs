//! The report as one HTML page that needs nothing else.

use std::fmt::Write as _;

use super::chart::{Series, chart, escape};
use super::figures::{Figure, Spread, short};
use super::load::Load;
use super::report::{COLUMNS, Line, NOT_MEASURED, OURS, Report, Subject, baseline};

/// The whole page. Ratios come first, because absolute figures depend on the machine and its load.
pub(super) fn page(report: &Report) -> String {
    let mut body = String::new();
    // Writing to a string cannot fail.
    let _ = write!(
        body,
        "<h1>raft-core, measured</h1>{about}{advantages}{overview}",
        about = about(report),
        advantages = advantages(report),
        overview = overview(report),
    );

    body.push_str(&facts(report));
    for (title, lines) in report.groups() {
        let _ = write!(
            body,
            "<section><h2>{title}</h2>{charts}{table}</section>",
            title = escape(&title),
            charts = charts(&lines),
            table = table(report, &lines),
        );
    }

    let _ = write!(
        body,
        "<section><h2>How to read this</h2><p>{}</p><p>Not measured: {}</p></section>",
        escape(COLUMNS).replace('`', ""),
        escape(NOT_MEASURED)
    );

    document(&body)
}

/// A page with this body, and with the style.
pub(super) fn document(body: &str) -> String {
    format!(
        "<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">\
         <meta name=\"viewport\" content=\"width=device-width\"><title>raft-core, measured</title>\
         <style>{STYLE}</style></head><body><main>{body}</main></body></html>\n"
    )
}

/// The machine, its noise, and the command.
fn about(report: &Report) -> String {
    let noise = report
        .lines
        .iter()
        .map(|line| line.spread(Figure::Others).median);
    let noise = Spread::of(noise);
    let noise = match Figure::Others.is_available() {
        true => format!(
            "Other programs used {} cores while a typical line was measured, and {} in the worst case.",
            short(noise.median),
            short(noise.max)
        ),
        false => "This system does not report how many cores other programs used.".to_owned(),
    };

    let mut text = format!(
        "<p class=\"about\">{machine}. Load average {before} before, {after} after. {noise} Medians of runs of \
         {seconds} s; the vertical bars span the minimum to the maximum.<br><code>{command}</code></p>",
        machine = escape(&report.machine.to_string()),
        before = escape(&report.load_average_before),
        after = escape(&report.load_average_after),
        seconds = report.seconds_a_run,
        command = escape(&report.command),
    );

    let mut warn = |warning: &str| {
        let _ = write!(text, "<p class=\"warning\">{}</p>", escape(warning));
    };
    for warning in report.warnings() {
        warn(warning);
    }
    for failure in &report.failures {
        warn(&format!("Failed: {failure}"));
    }
    text
}

/// How many times as many calls this library answers as the best other one.
fn advantages(report: &Report) -> String {
    let mut rows = String::new();
    for (title, lines) in report.groups() {
        let cells: Vec<String> = lines
            .iter()
            .filter_map(|line| {
                let times = report.advantage(line)?;
                let class = if times >= 1.0 { "ahead" } else { "behind" };
                let load = escape(&line.subject.label());
                let times = short(times);
                Some(format!(
                    "<td class=\"{class}\"><b>{times}×</b><br>{load}</td>"
                ))
            })
            .collect();
        if !cells.is_empty() {
            let title = format!("Against {}: {}", baseline(&lines), escape(&title));
            let _ = write!(rows, "<tr><th>{title}</th>{}</tr>", cells.concat());
        }
    }
    match rows.is_empty() {
        true => rows,
        false => format!(
            "<section><h2>Relative throughput</h2><div class=\"wide\">\
             <table class=\"advantages\">{rows}</table></div></section>"
        ),
    }
}

/// Writes in every setting: charts over the number of writers, the size of a write, and the size of the group.
fn overview(report: &Report) -> String {
    let section = |axis: Axis| {
        let is_on_axis = |line: &&Line| line.library == OURS && axis.is_only_change(&line.subject);
        let lines: Vec<&Line> = report.lines.iter().filter(is_on_axis).collect();
        let of = |figure, title| {
            chart(
                title,
                &series(&lines, axis, figure, |it| it.subject.setting.name()),
            )
        };
        let first = of(Figure::Rate, "Writes per second")?;
        let second = of(Figure::Cpu, "CPU time of a write, us")?;
        Some(format!(
            "<section><h2>All settings, by {}</h2><div class=\"charts\">{first}{second}</div></section>",
            axis.title()
        ))
    };
    let axes = [Axis::Callers, Axis::Payload, Axis::Nodes];
    axes.into_iter().filter_map(section).collect()
}

/// The circumstance that changes along the horizontal axis of a chart.
#[derive(Clone, Copy, PartialEq)]
enum Axis {
    Callers,
    Payload,
    Nodes,
}

impl Axis {
    fn title(self) -> &'static str {
        match self {
            Self::Callers => "the number of writers",
            Self::Payload => "the payload size, with 64 writers",
            Self::Nodes => "the number of nodes, with 64 writers",
        }
    }

    /// The place of a measurement on this axis. `None` for a fixed rate, and for reads of some mode.
    fn tick(self, subject: &Subject) -> Option<u64> {
        let Load::Callers(callers) = subject.load else {
            return None;
        };
        let tick = match self {
            Self::Callers => callers.into(),
            Self::Payload => subject.payload as u64,
            Self::Nodes => subject.nodes.into(),
        };
        subject.kind.is_empty().then_some(tick)
    }

    /// Whether the circumstances are the usual ones on all other axes.
    fn is_only_change(self, subject: &Subject) -> bool {
        let usual = [(Self::Callers, 64), (Self::Payload, 256), (Self::Nodes, 3)];
        let is_usual = |(axis, tick): (Self, u64)| axis == self || axis.tick(subject) == Some(tick);
        !subject.processes && usual.into_iter().all(is_usual)
    }
}

/// The charts of one group, with a line for each library. Empty if there is only one library.
fn charts(lines: &[&Line]) -> String {
    if lines.iter().all(|line| line.library == OURS) {
        return String::new();
    }
    let figures = [
        (Figure::Rate, "Calls per second"),
        (Figure::P50, "Median latency, us"),
        (Figure::P99, "p99 latency, us"),
        (Figure::Cpu, "CPU time of a call, us"),
    ];
    let charts = figures.into_iter().filter_map(|(figure, title)| {
        chart(title, &series(lines, Axis::Callers, figure, Line::name))
    });
    let charts: String = charts.collect();
    format!("<div class=\"charts\">{charts}</div>")
}

/// The values of `figure` over `axis`, with a series for each name.
fn series(lines: &[&Line], axis: Axis, figure: Figure, name: fn(&Line) -> &'static str) -> Series {
    let mut series = Series::new();
    for line in lines {
        if let Some(tick) = axis.tick(&line.subject) {
            let points = series.entry(name(line)).or_default();
            points.insert(tick, line.spread(figure));
        }
    }
    series
}

/// All figures of a group.
fn table(report: &Report, lines: &[&Line]) -> String {
    let headings = Figure::available().map(|figure| format!("<th>{}</th>", figure.names().1));
    let headings: Vec<String> = headings.collect();
    let mut table = format!(
        "<div class=\"wide\"><table><tr><th>load</th><th>library</th>{}</tr>",
        headings.concat()
    );
    for line in lines {
        let label = escape(&line.subject.label());
        let class = if report.has_peers(line) {
            line.library
        } else {
            ""
        };
        let library = escape(line.name());
        let _ = write!(
            table,
            "<tr class=\"{class}\"><td>{label}</td><td>{library}</td>"
        );
        for figure in Figure::available() {
            let Spread { min, median, max } = line.spread(figure);
            let (min, median, max) = (short(min), short(median), short(max));
            let _ = write!(table, "<td title=\"{min} to {max}\">{median}</td>");
        }
        table.push_str("</tr>");
    }
    table.push_str("</table></div>");
    table
}

/// The single figures.
fn facts(report: &Report) -> String {
    if report.facts.is_empty() {
        return String::new();
    }
    let mut rows = String::new();
    for fact in &report.facts {
        let Spread { min, median, max } = fact.spread;
        let _ = write!(
            rows,
            "<tr><td>{about}</td><td>{setting}</td><td>{what}</td><td><b>{median}</b> {unit}</td>\
             <td>{min} to {max}</td></tr>",
            about = escape(&fact.about),
            setting = fact.setting.name(),
            what = fact.what,
            median = short(median),
            unit = fact.unit,
            min = short(min),
            max = short(max),
        );
    }
    format!(
        "<section><h2>Other measurements</h2><div class=\"wide\"><table class=\"facts\">\
         <tr><th>work</th><th>setting</th><th>figure</th><th>median</th><th>spread</th></tr>{rows}\
         </table></div></section>"
    )
}

const STYLE: &str = include_str!("report.css");
