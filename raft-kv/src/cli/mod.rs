//! The command line of `kv`.

mod change;
mod list;
mod options;
mod servers;

pub use options::{KvCommand, KvOptions};
pub use raft_service::logging::LogFormat;
pub use servers::ServersOptions;

use std::process::ExitCode;

use clap::Parser as _;
use raft_admin::WithConfig;
use raft_admin::failure::{Failure, OrFail};
use raft_admin::online::{AdminClient, OnlineCommand};
use raft_admin::terminal::say;
use raft_service::logging::Log;
use tokio::runtime::Builder;

use crate::demo;
use crate::kv::describe;
use crate::server::{ServeOptions, runtime, serve};
use options::AnyCommand;

/// Carries out the command line of this process, and returns its exit code.
pub fn main() -> ExitCode {
    run_any(AnyCommand::parse())
}

/// Carries out the command, and returns its exit code: 0 done, 1 not done (or no such key), 3 unknown.
pub fn run(options: KvOptions) -> ExitCode {
    run_any(AnyCommand::Public(options.command.into()))
}

fn run_any(command: AnyCommand) -> ExitCode {
    let log = Log::start(command.log_format());
    let mut builder = match command {
        AnyCommand::Public(WithConfig {
            command: KvCommand::Serve { .. },
            ..
        }) => server_runtime(),
        _ => Builder::new_current_thread(),
    };
    let runtime = builder
        .enable_all()
        .build()
        .or_fail(|| "cannot start".into());
    let code = runtime.and_then(|runtime| {
        let code = runtime.block_on(carry_out_any(command));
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

async fn carry_out_any(command: AnyCommand) -> Result<ExitCode, Failure> {
    match command {
        AnyCommand::Public(command) => return carry_out(command).await,
        AnyCommand::Cas(cas) => return cas.run().await,
        AnyCommand::List(list) => return list.run().await,
        AnyCommand::Watch(watch) => return watch.run().await,
        AnyCommand::Check { config } => {
            runtime().check(&config)?;
            say(format_args!("{} is valid", config.display()));
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn carry_out(given: WithConfig<KvCommand>) -> Result<ExitCode, Failure> {
    let done = match given.command {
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
        KvCommand::Status { json, servers } => online(&servers, |client| OnlineCommand::Status {
            client: client.json(json),
        }),
        KvCommand::Found { servers } => online(&servers, |client| OnlineCommand::Found { client }),
        KvCommand::Transfer { node, servers } => online(&servers, |client| {
            OnlineCommand::Transfer { to: node, client }
        }),
        KvCommand::Demo(options) => demo::run(options).await,
        KvCommand::Offline(command) => {
            command.run_with_config(given.config.as_deref(), "kv", describe)
        }
    };
    done.map(|()| ExitCode::SUCCESS)
}

/// Carries out a command of `raftctl` on these servers.
fn online(
    servers: &ServersOptions,
    command: impl FnOnce(AdminClient) -> OnlineCommand,
) -> Result<(), Failure> {
    command(servers.admin()?).run()
}
