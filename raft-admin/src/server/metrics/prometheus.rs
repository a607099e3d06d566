//! Serves `GET /metrics` in the Prometheus text format, version 0.0.4.

use std::fmt::{self, Write as _};

use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use raft_core::node::Histogram;

use super::catalog::{Metric, Value, measure};
use super::host;
use crate::api::Problem;
use crate::server::host_state::HostApi;
use crate::server::replica::ReplicaApi;

pub(crate) async fn metrics(api: ReplicaApi) -> Result<impl IntoResponse, Problem> {
    let identity = api.node.identity();
    let labels = format!("node=\"{}\",group=\"{}\"", identity.node, identity.group);
    let text = text(&measure(&api).await?, &labels);
    Ok(([(CONTENT_TYPE, FORMAT)], text))
}

pub(crate) async fn metrics_of_host(
    State(api): State<HostApi>,
) -> Result<impl IntoResponse, Problem> {
    let text = text(&host::measure(&api).await?, &format!("node=\"{}\"", api.id));
    Ok(([(CONTENT_TYPE, FORMAT)], text))
}

const FORMAT: &str = "text/plain; version=0.0.4";

/// Renders all samples, adding `labels` to each.
fn text(metrics: &[Metric], labels: &str) -> String {
    let mut text = String::new();
    for metric in metrics {
        let (name, help) = (metric.name, metric.help);
        let Some((_, first)) = metric.samples.first() else {
            continue;
        };
        let kind = match first {
            Value::Gauge(_) => "gauge",
            Value::Counter(_) => "counter",
            Value::Histogram(_) => "histogram",
        };
        // Writing to a string cannot fail.
        let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} {kind}");
        for (own, value) in &metric.samples {
            let mut labels = labels.to_owned();
            for (name, value) in own {
                let _ = write!(labels, ",{name}=\"{}\"", escaped(value));
            }
            let _ = match value {
                Value::Gauge(value) => writeln!(text, "{name}{{{labels}}} {value}"),
                Value::Counter(count) => writeln!(text, "{name}{{{labels}}} {count}"),
                Value::Histogram(all) => write_buckets(&mut text, name, &labels, all),
            };
        }
    }
    text
}

fn escaped(label: &str) -> String {
    let label = label.replace('\\', r"\\").replace('"', r#"\""#);
    label.replace('\n', r"\n")
}

fn write_buckets(text: &mut String, name: &str, labels: &str, all: &Histogram) -> fmt::Result {
    for (end, count) in all.buckets() {
        let end = end.map_or("+Inf".to_owned(), |end| end.as_secs_f64().to_string());
        writeln!(text, "{name}_bucket{{{labels},le=\"{end}\"}} {count}")?;
    }
    writeln!(text, "{name}_sum{{{labels}}} {}", all.sum().as_secs_f64())?;
    writeln!(text, "{name}_count{{{labels}}} {}", all.count())
}
