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
use tokio::runtime::{Builder, Handle};

use self::group::NODES_MAX;
use self::openraft_0_10::Batch;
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
    /// Write this many commands in each call.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    batch: Option<u16>,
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
    /// With the settings and the threads of its own benchmark.
    #[value(name = "openraft-0.10-own-setup")]
    Openraft010OwnSetup,
}

/// The threads of the nodes' runtime in openraft's own benchmark.
const OWN_SETUP_THREADS: usize = 16;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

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
    let writers = Builder::new_current_thread().enable_all().build();
    let writers = writers.map_err(|error| error.to_string())?;

    if matches!(options.peer, Peer::Openraft010OwnSetup) {
        let nodes = Builder::new_multi_thread()
            .worker_threads(OWN_SETUP_THREADS)
            .enable_all()
            .build();
        let nodes = nodes.map_err(|error| error.to_string())?;
        return writers.block_on(measure_on(nodes.handle(), options));
    }
    if !options.two_threads {
        return writers.block_on(measure_on(writers.handle(), options));
    }

    let thread = RuntimeThread::start("nodes").map_err(|error| error.to_string())?;
    let measured = writers.block_on(measure_on(&thread.handle(), options));
    thread.stop();
    measured
}

/// The writers run here, and the nodes on `runtime`.
async fn measure_on(runtime: &Handle, options: &Options) -> Result<Measured, String> {
    let time = Duration::from_millis(options.millis);
    let payload = Bytes::from(vec![0x5a; options.payload]);

    let config = match options.peer {
        Peer::Openraft09 if options.batch.is_some() => {
            return Err("openraft 0.9 cannot write in batches: leave out --batch".into());
        }
        Peer::Openraft09 => {
            let start = openraft_0_9::start(openraft_0_9::config(), options.nodes, payload);
            return measure(spawned(runtime, start).await?, options.load, time).await;
        }
        Peer::Openraft010 => openraft_0_10::config(),
        Peer::Openraft010OwnSetup => openraft_0_10::config_of_own_benchmark(),
    };

    let start = openraft_0_10::start(config, options.nodes, payload);
    let write = spawned(runtime, start).await?;
    match options.batch {
        Some(commands) => measure(Batch { write, commands }, options.load, time).await,
        None => measure(write, options.load, time).await,
    }
}

/// Starts the nodes on `runtime`: the library's tasks run where they are spawned.
async fn spawned<T: Send + 'static>(
    runtime: &Handle,
    start: impl Future<Output = Result<T, String>> + Send + 'static,
) -> Result<T, String> {
    let started = runtime.spawn(start).await;
    started.map_err(|error| error.to_string())?
}

fn load(text: &str) -> Result<Load, String> {
    serde_json::from_str(text).map_err(|error| error.to_string())
}
