//! The entry point of `kv`: parses the command line, builds a runtime that suits the command, and
//! dispatches it.

mod change;
mod list;
mod options;
mod servers;

use std::process::ExitCode;

use clap::Parser as _;
use raft_admin::WithConfig;
use raft_admin::failure::{Failure, OrFail};
use raft_admin::terminal::say;
use raft_service::logging::Log;
use tokio::runtime::Builder;

use crate::demo;
use crate::kv::describe;
use crate::server::{ServeOptions, runtime, serve};
use options::KvCommand;

/// Carries out the command line of this process, and returns its exit code: 0 done, 1 not done (or no such key), 3 unknown.
pub fn main() -> ExitCode {
    let command = KvCommand::parse();
    let log = Log::start(command.log_format());
    let mut builder = match command {
        KvCommand::Serve { .. } => server_runtime(),
        _ => Builder::new_current_thread(),
    };
    let runtime = builder
        .enable_all()
        .build()
        .or_fail(|| "cannot start".into());
    let code = runtime.and_then(|runtime| {
        let code = runtime.block_on(carry_out(command));
        // A thread may still wait for the standard input.
        runtime.shutdown_background();
        code
    });
    log.finish("kv", code)
}

/// The runtime that serves HTTP. It leaves half of the cores to the node's own threads.
fn server_runtime() -> Builder {
    /// More threads would only wait for the node's event loop.
    const THREADS_MAX: usize = 8;
    let mut builder = Builder::new_multi_thread();
    // Tokio reads this variable itself.
    if std::env::var_os("TOKIO_WORKER_THREADS").is_some() {
        return builder;
    }
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let threads = (cores / 2).min(THREADS_MAX);
    if threads <= 1 {
        return Builder::new_current_thread();
    }
    builder.worker_threads(threads);
    builder
}

async fn carry_out(command: KvCommand) -> Result<ExitCode, Failure> {
    let done = match command {
        KvCommand::Serve {
            config,
            stop_with_parent,
            ..
        } => serve(&config, ServeOptions { stop_with_parent }).await,
        KvCommand::Put {
            key,
            value,
            servers,
        } => return change::put(&key, &value, &servers).await,
        KvCommand::Get { key, read, servers } => return change::get(&key, read, &servers).await,
        KvCommand::Del { key, servers } => return change::delete(&key, &servers).await,
        KvCommand::Status { json, servers } => servers.admin()?.json(json).status(),
        KvCommand::Found { servers } => servers.admin()?.bootstrap(),
        KvCommand::Transfer { node, servers } => servers.admin()?.transfer(node),
        KvCommand::Demo(options) => demo::run(options).await,
        KvCommand::Offline(WithConfig {
            command, config, ..
        }) => command.run_with_config(config.as_deref(), "kv", describe),
        KvCommand::Cas(cas) => return cas.run().await,
        KvCommand::List(list) => return list.run().await,
        KvCommand::Watch(watch) => return watch.run().await,
        KvCommand::Check { config } => {
            runtime().check(&config)?;
            say(format_args!("{} is valid", config.display()));
            Ok(())
        }
    };
    done.map(|()| ExitCode::SUCCESS)
}
