//! Measures other Raft libraries, as `bench` measures this one: the same load, the same
//! number of runtime threads, in memory and without a network. `bench --peers` builds and runs this program,
//! once for each measurement, and reads the JSON that it prints.

mod group;
mod log;
mod openraft_0_10;
mod openraft_0_9;
mod shared;

use std::io::Write as _;
use std::process::ExitCode;
use std::time::Duration;

use bytes::Bytes;
use clap::{Parser, ValueEnum};

use self::group::NODES_MAX;
use self::shared::load::{Load, Measured, measure};
use self::shared::thread::RuntimeThread;

/// Measures one peer, and prints the measurement as JSON.
#[derive(Debug, Parser)]
struct Options {
    /// The library.
    #[arg(long, value_enum)]
    peer: Peer,
    /// Run the writers on another thread than the nodes.
    #[arg(long)]
    two_threads: bool,
    /// How many nodes the group has.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=NODES_MAX as u64))]
    nodes: u64,
    /// The bytes of each write.
    #[arg(long, default_value_t = 256)]
    payload: usize,
    /// The load, as JSON.
    #[arg(long, value_parser = load)]
    load: Load,
    /// How long to measure, after half as long to warm up.
    #[arg(long, default_value_t = 1000)]
    millis: u64,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Peer {
    #[value(name = "openraft-0.9")]
    Openraft09,
    #[value(name = "openraft-0.10")]
    Openraft010,
}

fn main() -> ExitCode {
    let measured = run(&Options::parse());
    let text = measured.and_then(|it| serde_json::to_string(&it).map_err(|e| e.to_string()));
    match text {
        Ok(text) => match std::io::stdout().write_all(text.as_bytes()) {
            Ok(()) => ExitCode::SUCCESS,
            Err(_) => ExitCode::FAILURE, // The parent is gone.
        },
        Err(error) => {
            // Nobody else could be told of a failure.
            let _ = writeln!(std::io::stderr(), "{error}");
            ExitCode::FAILURE
        }
    }
}

fn run(options: &Options) -> Result<Measured, String> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.map_err(|error| error.to_string())?;
    let time = Duration::from_millis(options.millis);
    let payload = Bytes::from(vec![0x5a; options.payload]);
    let thread = options.two_threads.then(|| RuntimeThread::start("nodes"));
    let thread = thread.transpose().map_err(|error| error.to_string())?;
    let measured = runtime.block_on(async {
        match options.peer {
            Peer::Openraft09 => {
                let start = openraft_0_9::start(options.nodes, payload);
                measure(spawned(thread.as_ref(), start).await?, options.load, time).await
            }
            Peer::Openraft010 => {
                let start = openraft_0_10::start(options.nodes, payload);
                measure(spawned(thread.as_ref(), start).await?, options.load, time).await
            }
        }
    });
    if let Some(thread) = thread {
        thread.stop();
    }
    measured
}

/// Starts the nodes on `thread`, or else on this one: the library's tasks run where they are spawned.
async fn spawned<T: Send + 'static>(
    thread: Option<&RuntimeThread>,
    start: impl Future<Output = Result<T, String>> + Send + 'static,
) -> Result<T, String> {
    match thread {
        None => start.await,
        Some(thread) => {
            let started = thread.handle().spawn(start).await;
            started.map_err(|error| error.to_string())?
        }
    }
}

fn load(text: &str) -> Result<Load, String> {
    serde_json::from_str(text).map_err(|error| error.to_string())
}
