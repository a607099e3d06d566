//! The log of a service, on the standard error.
//!
//! A thread of its own writes the log, so a reader that stalls cannot stall the node. Up to 1 MiB of lines wait for it;
//! further lines are dropped and counted. Of warnings and errors that differ only in numbers, five a minute are
//! written, and one more line counts the rest.

mod json;
mod queue;
mod repeats;

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{IsTerminal as _, stderr};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::ValueEnum;
use raft_admin::failure::Failure;
use raft_admin::terminal::{complain, escaped};
use tokio::time::Instant;
use tracing_subscriber::Layer as _;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use json::JsonLines;
use queue::Queue;
use repeats::Repeats;

/// The format of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Lines for people.
    #[default]
    Text,
    /// A JSON object on each line, for programs that collect logs.
    Json,
}

/// The running log. Dropping it waits up to 5 s for the queued lines, so keep it until the program ends.
#[derive(Debug)]
#[must_use = "the last lines are lost unless this is dropped when the program ends"]
pub struct Log {
    queue: Arc<Queue>,
    format: LogFormat,
}

impl Log {
    /// Logs to the standard error, unless the program has installed a `tracing` subscriber of its own.
    ///
    /// `RUST_LOG` chooses the events by module and level, such as `info,raft_core=debug`. By default these are the events
    /// for operators: changes of the leader with their reasons, and nodes that cannot be reached or are back.
    pub fn start(format: LogFormat) -> Self {
        let filter = std::env::var("RUST_LOG")
            .ok()
            .and_then(|levels| levels.parse::<Targets>().ok())
            .unwrap_or_else(|| Targets::new().with_default(LevelFilter::INFO));

        let queue = Arc::new(Queue::default());
        let repeats = Repeats::default();
        let log = match format {
            LogFormat::Text => tracing_subscriber::fmt::layer()
                .with_ansi(stderr().is_terminal())
                .with_writer(Arc::clone(&queue))
                .boxed(),
            LogFormat::Json => JsonLines(Arc::clone(&queue)).boxed(),
        };
        // Fails if the program has set up its own logging, which is then used.
        let _ = tracing_subscriber::registry()
            .with(filter)
            .with(repeats.clone())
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

        let written = Arc::clone(&queue);
        let writer = std::thread::Builder::new().name("stderr".into());
        if let Err(error) = writer.spawn(move || write(&written, &repeats)) {
            complain(format_args!(
                "cannot start the thread that writes the log: {error}"
            ));
        }

        Self { queue, format }
    }

    /// Reports the failure of `program`, if there is one, as the last line of the log. Returns the exit code.
    pub fn finish(self, program: &str, result: Result<ExitCode, Failure>) -> ExitCode {
        result.unwrap_or_else(|failure| {
            match self.format {
                LogFormat::Text => {
                    // The text may quote a file or a peer, which must not control the terminal.
                    let text = failure.to_string();
                    let lines: Vec<String> = text.split('\n').map(escaped).collect();
                    self.queue
                        .push(format!("{program}: {}\n", lines.join("\n")).into());
                }
                LogFormat::Json => tracing::error!("{failure}"),
            }
            failure.exit_code()
        })
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        self.queue.flush(FLUSHED_WITHIN);
    }
}

/// Writes the lines until the process ends.
fn write(queue: &Queue, repeats: &Repeats) {
    loop {
        let end = Instant::now() + PERIOD;
        while let Some(left) = end.checked_duration_since(Instant::now()) {
            let dropped = queue.write_to(&mut stderr(), left);
            if dropped > 0 {
                tracing::warn!(
                    "dropped {dropped} log lines, because the standard error was not read in time"
                );
            }
        }
        for (count, last) in repeats.next_period() {
            tracing::warn!("suppressed {count} more messages like this one: {last}");
        }
    }
}

const PERIOD: Duration = Duration::from_secs(60);
const FLUSHED_WITHIN: Duration = Duration::from_secs(5);
