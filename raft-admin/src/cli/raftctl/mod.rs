//! The parser of `raftctl`, which joins all commands into one program.

mod help;

use std::io::stdout;
use std::process::ExitCode;

use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use clap_complete::{Shell, generate};

use crate::cli::failure::Failure;
use crate::cli::offline::backups::Backups;
use crate::cli::offline::{OfflineCommand, WithConfig};
use crate::cli::online::{
    CanStop, DebugBundle, Dismiss, HostCommand, OnlineCommand, Token, Verify, Wait,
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
    Dismiss(Dismiss),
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

    /// Parses this process's command line and runs it, as the program `name`. The offline commands
    /// can open every store that the process has registered. It blocks, so do not call it in an
    /// async task.
    ///
    /// Exits the process after `--help`, and with the exit code 2 for an invalid command line.
    pub fn main(name: &'static str) -> ExitCode {
        let mut parser = Self::parser(name);
        let options = Self::from_arg_matches(&parser.get_matches_mut())
            .unwrap_or_else(|error| error.format(&mut parser).exit());

        match options.run(name) {
            Ok(()) => ExitCode::SUCCESS,
            Err(failure) => {
                complain(format_args!("{name}: {failure}"));
                failure.exit_code()
            }
        }
    }

    /// Runs a command that [`Parser`] has parsed, as the program `name`. It blocks.
    ///
    /// # Errors
    /// [`Failure`] says what was not done, and how to fix that.
    pub fn run(self, name: &str) -> Result<(), Failure> {
        match self.command {
            Command::Online(command) => command.run(),
            Command::Host(command) => command.run(),
            Command::CanStop(command) => command.run(),
            Command::Wait(command) => command.run(),
            Command::Verify(command) => command.run(),
            Command::Dismiss(command) => command.run(),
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
        help::with_headings(Self::command().name(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
        let parsed = |name| format!("{:?}", Raftctl::try_parse_from(line(name)).unwrap());

        assert_eq!(parsed("bootstrap"), parsed("found"));
    }

    #[test]
    fn each_command_takes_only_its_own_options_in_their_valid_combinations() {
        Raftctl::command().debug_assert();

        for (words, is_valid) in [
            (
                "verify --groups a --groups b --concurrency 4 --dry-run",
                true,
            ),
            ("verify --groups a --group b", false),
            ("events --groups a --group b", false),
            ("debug - --dry-run", false),
            ("status --groups a", false),
            ("hosts --group a", false),
            ("replace 1 2", true),
            ("demote 1 --accept-loss", true),
            ("promote 1 --accept-loss", false),
            ("restore", false),
            ("restore --cancel --groups a", true),
            ("restore file --cancel", false),
            ("restore --cancel --group a", false),
            ("restore file --raw --above 7", true),
            ("restore file --above 7", false),
            ("restore file --raw --at latest", false),
            ("restore file --yes --dry-run", false),
            ("discard-group a", false),
            ("discard-group --host 1", false),
            ("discard-group --host 1 --rivals", true),
            ("discard-group a --host 1 --rivals", false),
            ("discard-group --host 1 --conflicts --erase", false),
            ("destroy-group", false),
            ("destroy-group --superseded", true),
            ("destroy-group --superseded --host 1", false),
            ("bring-back --host 1 --leaderless --dry-run", true),
            ("bring-back --host 1 --leaderless --copy 2", false),
            ("bring-back a --host 1 --dry-run", false),
            ("drop-copy --host 1", false),
            ("pin", false),
            ("pin --groups a --dry-run", true),
        ] {
            let line = format!("raftctl {words} --nodes http://127.0.0.1:8001/raft");
            let parsed = Raftctl::try_parse_from(line.split(' '));
            assert_eq!(parsed.is_ok(), is_valid, "{words}: {parsed:?}");
        }
    }
}
