//! The command line of a service.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use raft_admin::Raftctl;
use raft_admin::terminal::say;
use raft_base::erased::spawn_blocking;
use serde::de::DeserializeOwned;

use super::dev::{DevOptions, dev};
use super::run::Runtime;
use crate::boxed::Boxed;
use crate::config::Members;
use crate::logging::{Log, LogFormat};
use crate::service::untyped::Application;
use crate::service::{Service, ServiceParts};

/// One node of a replicated service.
#[derive(Parser)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
struct Options {
    /// Short for `serve --config FILE`.
    #[arg(required = true)]
    file: Option<PathBuf>,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand)]
enum Command {
    /// Run a single node on 127.0.0.1 for development, without a configuration file.
    Dev(DevOptions),
    /// Run one node.
    Serve {
        /// The configuration file (TOML).
        #[arg(long)]
        config: PathBuf,
        /// The format of the log, which goes to the standard error.
        #[arg(long, value_enum, default_value_t)]
        log_format: LogFormat,
    },
    /// Validate a configuration file and its certificates, and that this program reads the stored commands and state. Writes nothing, and opens no port.
    Check {
        /// The configuration file (TOML).
        #[arg(long)]
        config: PathBuf,
    },
}

impl<A: DeserializeOwned> Service<A> {
    /// Starts the log, and carries out the command line of this process:
    ///
    /// ```text
    /// NAME dev [--port PORT] [--data DIRECTORY]       runs a single node on 127.0.0.1, and prints its URLs
    /// NAME serve --config FILE [--log-format json]    runs a node, and prints its URL when it is up
    /// NAME FILE                                       the same; the file need not name other nodes
    /// NAME check --config FILE                        validates the file
    /// NAME status, NAME inspect DIRECTORY, ...        every command of `raftctl`, with the stores of this program
    /// ```
    ///
    /// The exit code is 0 after a signal to stop, 1 after an error, and 2 for an invalid command line.
    pub async fn run(self) -> ExitCode {
        run(self.parts, Application::of(&self.open)).await
    }
}

fn run(mut parts: ServiceParts, application: Application<'_>) -> Boxed<'_, ExitCode> {
    Box::pin(async move {
        let name = parts.name;
        let arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
        if is_for_raftctl(&arguments) {
            return run_raftctl(name).await;
        }

        let (log, done) = match parse(&mut parts, &arguments) {
            Command::Dev(options) => {
                let log = Log::start(LogFormat::Text);
                (log, dev(parts, application, options).await)
            }
            Command::Serve { config, log_format } => {
                parts.prints_url = true;
                let log = Log::start(log_format);
                let runtime = Runtime {
                    parts: &parts,
                    application,
                };
                (log, runtime.serve(&config, None).await)
            }
            Command::Check { config } => {
                let log = Log::start(LogFormat::Text);
                let runtime = Runtime {
                    parts: &parts,
                    application,
                };
                let valid = |()| say(format_args!("{} is valid", config.display()));
                (log, runtime.check(&config).map(valid))
            }
        };
        log.finish(name, done.map(|()| ExitCode::SUCCESS))
    })
}

/// Ends the process if the command line is invalid, or asks for the help or the version.
fn parse(parts: &mut ServiceParts, arguments: &[OsString]) -> Command {
    let own = concat!("(raft-service ", env!("CARGO_PKG_VERSION"), ")");
    let parser = Options::command()
        .name(parts.name)
        .version(parts.version.unwrap_or(own))
        .after_help(raftctl_help(parts.name));
    let options = Options::from_arg_matches(&parser.get_matches());
    let Options {
        mut file,
        mut command,
    } = options.unwrap_or_else(|error| error.exit());

    // A node whose file has this name must not start with empty, temporary data.
    if arguments == ["dev"] && Path::new("dev").is_file() {
        file = Some("dev".into());
        command = None;
    }
    if !matches!(command, Some(Command::Serve { .. })) {
        // Only `serve --config` requires the file to name the members. `check` must accept every file that can run.
        parts.members = Members::Optional;
    }

    command.unwrap_or_else(|| Command::Serve {
        config: file.unwrap_or_default(),
        log_format: LogFormat::Text,
    })
}

fn is_for_raftctl(arguments: &[OsString]) -> bool {
    let command = match arguments {
        // `NAME FILE` runs a node, whatever the name of the file.
        [file] if Path::new(file).is_file() => return false,
        [help, command, ..] if help == "help" => command,
        [command, ..] => command,
        [] => return false,
    };
    Raftctl::command().find_subcommand(command).is_some()
}

/// The commands block, and those for running nodes start a runtime of their own.
async fn run_raftctl(name: &'static str) -> ExitCode {
    spawn_blocking(move || Raftctl::main(name))
        .await
        .unwrap_or(ExitCode::FAILURE)
}

fn raftctl_help(name: &str) -> String {
    let parser = Raftctl::command();
    let commands: Vec<&str> = Raftctl::SECTIONS
        .iter()
        .flat_map(|(_, names)| names.iter().copied())
        .filter(|name| parser.find_subcommand(name).is_some())
        .collect();
    let lines: Vec<String> = commands.chunks(6).map(|line| line.join(", ")).collect();

    format!(
        "The commands of raftctl, which `{name} help COMMAND` describes:\n  {}",
        lines.join(",\n  ")
    )
}
