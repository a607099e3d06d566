//! The metrics of a node in the text format of Prometheus, version 0.0.4.

use std::fmt::Write as _;

use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use raft_core::node::Histogram;

use super::catalog::{Metric, Value, measure};
use crate::api::Problem;
use crate::server::state::Api;

pub(crate) async fn metrics(State(api): State<Api>) -> Result<impl IntoResponse, Problem> {
    let identity = api.node.identity();
    let labels = format!("node=\"{}\",group=\"{}\"", identity.node, identity.group);
    let text = text(&measure(&api).await?, &labels);
    Ok(([(CONTENT_TYPE, "text/plain; version=0.0.4")], text))
}

/// All samples. Each has these labels.
fn text(metrics: &[Metric], labels: &str) -> String {
    let mut text = String::new();
    for Metric {
        name,
        help,
        samples,
    } in metrics
    {
        let Some(first) = samples.first() else {
            continue;
        };
        let kind = match first.value {
            Value::Gauge(_) => "gauge",
            Value::Counter(_) => "counter",
            Value::Histogram(_) => "histogram",
        };
        // Writing to a string cannot fail.
        let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} {kind}");
        for sample in samples {
            let mut labels = labels.to_owned();
            for (name, value) in &sample.labels {
                let _ = write!(labels, ",{name}=\"{}\"", escaped(value));
            }
            let _ = match &sample.value {
                Value::Gauge(value) => writeln!(text, "{name}{{{labels}}} {value}"),
                Value::Counter(count) => writeln!(text, "{name}{{{labels}}} {count}"),
                Value::Histogram(histogram) => {
                    text += &buckets(name, &labels, histogram);
                    Ok(())
                }
            };
        }
    }
    text
}

fn escaped(label: &str) -> String {
    let label = label.replace('\\', r"\\").replace('"', r#"\""#);
    label.replace('\n', r"\n")
}

fn buckets(name: &str, labels: &str, histogram: &Histogram) -> String {
    let mut text = String::new();
    for (end, count) in histogram.buckets() {
        let end = end.map_or("+Inf".to_owned(), |end| end.as_secs_f64().to_string());
        let _ = writeln!(text, "{name}_bucket{{{labels},le=\"{end}\"}} {count}");
    }
    let (sum, count) = (histogram.sum().as_secs_f64(), histogram.count());
    let _ = writeln!(
        text,
        "{name}_sum{{{labels}}} {sum}\n{name}_count{{{labels}}} {count}"
    );
    text
}
