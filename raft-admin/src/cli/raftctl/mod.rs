//! The whole command line of `raftctl`.

mod help;

use std::io::stdout;
use std::process::ExitCode;

use clap::{ArgMatches, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use clap_complete::{Shell, generate};

use crate::cli::failure::Failure;
use crate::cli::offline::backups::Backups;
use crate::cli::offline::{OfflineCommand, WithConfig};
use crate::cli::online::{
    AdminClient, CanStop, DebugBundle, HostCommand, OnlineCommand, Token, Verify, Wait,
};
use crate::cli::terminal::complain;

/// Tools for the nodes of a service that is built on raft-core.
///
/// Exit codes: 0 done; 1 not done, or the group is not available; 2 wrong command line.
#[derive(Debug, Parser)]
#[command(name = "raftctl", version)]
pub struct Raftctl {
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
    Token(Token),
    Backups(Backups),
    #[command(flatten)]
    Offline(WithConfig<OfflineCommand>),
    /// Print a script that completes these commands in a shell.
    ///
    /// For bash: `source <(raftctl completions bash)`
    Completions {
        /// The shell.
        shell: Shell,
    },
}

impl Raftctl {
    /// The commands by task, for the generator of the manual's reference.
    #[doc(hidden)]
    pub const SECTIONS: [(&str, &[&str]); help::SECTIONS.len()] = help::SECTIONS;

    /// Carries out the command line of this process, as the program `name`. The offline commands open every store that the
    /// process has registered. Blocks, so do not call it in an async task.
    ///
    /// Ends the process after `--help`, and with the exit code 2 for an invalid command line.
    pub fn main(name: &'static str) -> ExitCode {
        let mut parser = Self::parser(name);
        let options = Self::from_parsed(&parser.get_matches_mut())
            .unwrap_or_else(|error| error.format(&mut parser).exit());

        match options.run(name) {
            Ok(()) => ExitCode::SUCCESS,
            Err(failure) => {
                complain(format_args!("{name}: {failure}"));
                failure.exit_code()
            }
        }
    }

    /// Carries out a command that [`Parser`] has read, as the program `name`. Blocks.
    ///
    /// # Errors
    /// [`Failure`] says what was not done, and gives the remedy.
    pub fn run(self, name: &str) -> Result<(), Failure> {
        match self.command {
            Command::Online(command) => command.run(),
            Command::Host(command) => command.run(),
            Command::CanStop(command) => command.run(),
            Command::Wait(command) => command.run(),
            Command::Verify(command) => command.run(),
            Command::Debug(command) => command.run(),
            Command::Token(command) => command.run(),
            Command::Backups(command) => command.run(),
            Command::Offline(WithConfig {
                command,
                config: Some(file),
                is_shared: true,
            }) => command.run_with_shared_config(&file, name),
            Command::Offline(WithConfig {
                command, config, ..
            }) => command.run_with_config(config.as_deref(), name, |_| None),
            Command::Completions { shell } => {
                generate(shell, &mut Self::command(), name, &mut stdout());
                Ok(())
            }
        }
    }

    /// The parser of [`Self::main`].
    fn parser(name: &'static str) -> clap::Command {
        help::with_headings(help::with_bootstrap(Self::command().name(name)))
    }

    /// Reads the matches of [`Self::parser`].
    fn from_parsed(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let Some((help::BOOTSTRAP, options)) = matches.subcommand() else {
            return Self::from_arg_matches(matches);
        };

        let client = AdminClient::from_arg_matches(options)?;
        let command = Command::Online(OnlineCommand::Found { client });
        Ok(Self { command })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMES: [&str; 2] = ["bootstrap", "found"];

    fn line(name: &str) -> [&str; 6] {
        let nodes = "http://127.0.0.1:8001/raft";
        ["raftctl", name, "--nodes", nodes, "--group", "7"]
    }

    #[test]
    fn the_help_lists_bootstrap_with_the_alias_found() {
        let help = Raftctl::parser("raftctl").render_help().to_string();
        let entry = help.lines().find(|line| line.starts_with("  bootstrap "));

        assert!(entry.unwrap().ends_with(" [alias: found]"), "{help}");
    }

    #[test]
    fn bootstrap_and_found_are_one_command() {
        let expected = Raftctl::try_parse_from(line("found")).unwrap();

        for name in NAMES {
            let matches = Raftctl::parser("raftctl").try_get_matches_from(line(name));
            let parsed = Raftctl::from_parsed(&matches.unwrap()).unwrap();
            assert_eq!(format!("{parsed:?}"), format!("{expected:?}"), "{name}");
        }
    }

    #[test]
    fn a_program_that_embeds_the_commands_still_sees_the_name_found() {
        for name in NAMES {
            let matches = Raftctl::command().try_get_matches_from(line(name));
            assert_eq!(matches.unwrap().subcommand_name(), Some("found"), "{name}");
        }
    }
}
