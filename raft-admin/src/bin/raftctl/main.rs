//! `raftctl`: operates the nodes of any service that is built on raft-core.

mod help;
#[cfg(test)]
#[cfg(feature = "certs")]
mod manual;
#[cfg(test)]
#[cfg(feature = "certs")]
mod reference;

use std::io::stdout;
use std::process::ExitCode;

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use clap_complete::{Shell, generate};
use raft_admin::OfflineCommand;
use raft_admin::online::{CanStop, DebugBundle, HostCommand, OnlineCommand, Verify, Wait};
use raft_admin::terminal::complain;

/// Tools for the nodes of a service that is built on raft-core.
///
/// Exit codes: 0 done; 1 not done, or the group is not available; 2 wrong command line.
#[derive(Debug, Parser)]
#[command(name = "raftctl", version)]
struct Options {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    #[command(flatten)]
    Online(OnlineCommand),
    #[command(flatten)]
    Host(HostCommand),
    CanStop(CanStop),
    Wait(Wait),
    Verify(Verify),
    Debug(DebugBundle),
    #[command(flatten)]
    Offline(OfflineCommand),
    /// Print a script that completes these commands in a shell.
    ///
    /// For bash: `source <(raftctl completions bash)`
    Completions {
        /// The shell.
        shell: Shell,
    },
}

fn main() -> ExitCode {
    let mut parser = help::with_headings(Options::command());
    let options = Options::from_arg_matches(&parser.get_matches_mut())
        .unwrap_or_else(|error| error.format(&mut parser).exit());

    let done = match options.command {
        Command::Online(command) => command.run(),
        Command::Host(command) => command.run(),
        Command::CanStop(command) => command.run(),
        Command::Wait(command) => command.run(),
        Command::Verify(command) => command.run(),
        Command::Debug(command) => command.run(),
        Command::Offline(command) => command.run(|_| None),
        Command::Completions { shell } => {
            generate(shell, &mut Options::command(), "raftctl", &mut stdout());
            Ok(())
        }
    };

    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            complain(format_args!("raftctl: {failure}"));
            failure.exit_code()
        }
    }
}
