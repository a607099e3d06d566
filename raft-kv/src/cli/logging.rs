//! The log of `kv`.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::IsTerminal as _;

use clap::ValueEnum;
use tracing_subscriber::Layer as _;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use super::json_log::JsonLines;

/// The format of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Lines for people.
    #[default]
    Text,
    /// A JSON object on each line, for programs that collect logs.
    Json,
}

/// Logs to the standard error. `RUST_LOG` chooses the events by module and level, such as
/// `info,raft_core=debug`. By default these are the events for operators: changes of the leader with their
/// reasons, and nodes that cannot be reached or are back.
pub(super) fn start_logging(format: LogFormat) {
    let chosen = std::env::var("RUST_LOG").ok();
    let chosen = chosen.and_then(|levels| levels.parse::<Targets>().ok());
    let filter = chosen.unwrap_or_else(|| Targets::new().with_default(LevelFilter::INFO));
    let log = match format {
        LogFormat::Text => tracing_subscriber::fmt::layer()
            .with_ansi(std::io::stderr().is_terminal())
            .with_writer(std::io::stderr)
            .boxed(),
        LogFormat::Json => JsonLines.boxed(),
    };
    // Fails if the program has set up its own logging, which is then used.
    let _ = tracing_subscriber::registry()
        .with(filter)
        .with(log)
        .try_init();
    if format == LogFormat::Json {
        std::panic::set_hook(Box::new(|panic| {
            let backtrace = Backtrace::capture();
            let is_captured = backtrace.status() == BacktraceStatus::Captured;
            let backtrace = is_captured.then(|| backtrace.to_string());
            tracing::error!(backtrace, "{panic}");
        }));
    }
}
