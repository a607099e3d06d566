//! The command line of `kv`.

mod change;
mod json_log;
mod logging;
mod options;

pub use logging::LogFormat;
pub use options::{KvCommand, KvOptions, ServersOptions};

use std::process::ExitCode;

use raft_admin::failure::{Failure, OrFail};
use raft_admin::online::{AdminClient, OnlineCommand};
use raft_admin::terminal::complain;

use crate::demo;
use crate::kv::{Change, Command};
use crate::server::{ServeOptions, serve};
use logging::start_logging;

/// Carries out the command, and returns its exit code: 0 done, 1 not done (or no such key), 3 unknown.
pub fn run(options: KvOptions) -> ExitCode {
    start_logging(options.command.log_format());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .or_fail(|| "cannot start".into());
    let code = runtime.and_then(|runtime| {
        let code = runtime.block_on(carry_out(options.command));
        // A thread may still wait for the standard input.
        runtime.shutdown_background();
        code
    });
    code.unwrap_or_else(|failure| {
        complain(format_args!("kv: {failure}"));
        ExitCode::FAILURE
    })
}

async fn carry_out(command: KvCommand) -> Result<ExitCode, Failure> {
    let done = match command {
        KvCommand::Serve {
            config,
            log_format,
            stop_with_parent,
        } => {
            let served = serve(&config, ServeOptions { stop_with_parent }).await;
            if let (Err(failure), LogFormat::Json) = (&served, log_format) {
                tracing::error!("{failure}");
                return Ok(ExitCode::FAILURE);
            }
            served
        }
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
        KvCommand::Offline(command) => command.run(describe),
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

/// Describes a command of the key-value store in words.
fn describe(command: &[u8]) -> Option<String> {
    let Command(changes) = Command::decode(command).ok()?;
    let each = changes.iter().map(|Change { key, value, .. }| match value {
        Some(value) => format!("put {key:?}, {} bytes", value.len()),
        None => format!("delete {key:?}"),
    });
    Some(each.collect::<Vec<_>>().join("; "))
}
