//! `raftctl`: operates the nodes of any service that is built on raft-core.

use std::io::stdout;
use std::process::ExitCode;

use clap::{CommandFactory as _, Parser, Subcommand};
use clap_complete::{Shell, generate};
use raft_admin::OfflineCommand;
use raft_admin::online::{CanStop, DebugBundle, HostCommand, OnlineCommand, Verify, Wait};
use raft_admin::terminal::complain;

/// Tools for the nodes of a service that is built on raft-core.
///
/// Exit codes: 0 done; 1 not done, or the group is not available; 2 wrong command line.
#[derive(Debug, Parser)]
#[command(name = "raftctl", version, after_help = EXAMPLES)]
struct Options {
    #[command(subcommand)]
    command: Command,
}

const EXAMPLES: &str = "\
Commands for running nodes ask the admin API of any of them, and find the leader by themselves:

  export RAFT_NODES=https://10.0.0.1:8001/raft,https://10.0.0.2:8001/raft
  export RAFT_CA=authority.pem RAFT_CERT=ann.pem RAFT_KEY=ann.key     (or RAFT_TOKEN)
  raftctl status                      the group's health, and how to fix it
  raftctl replace 2 4 10.0.0.4:7001   replace node 2 with node 4
  raftctl drain 3                     before you stop the machine of node 3
  raftctl can-stop 3                  succeeds if the group keeps its quorum without node 3
  raftctl wait --within 5m            succeeds as soon as the group is healthy
  raftctl verify                      succeeds if all members have the same state
  raftctl debug bundle.json           everything for a bug report, without secrets
  raftctl events --follow             elections, changes and faults, as they happen

On hosts with many groups, these commands apply to whole hosts and all their groups:

  raftctl groups --state leaderless   list groups
  raftctl status --group 7            any command for one group
  raftctl replace 2 4                 move all replicas of host 2 to host 4
  raftctl hosts add 7                 wait until a new host has its share
  raftctl hosts remove 2 --dry-run    show where the replicas of host 2 would go
  raftctl backup monday               all groups and a manifest, in a folder
  raftctl restore monday --yes        the same groups, on any number of hosts
  raftctl verify --groups 'name=a*'   a selection of groups

Commands for a stopped node take its directory:

  raftctl inspect /var/lib/kv --verify
  raftctl recover data --lost 2,3     all groups that have lost their quorum with these hosts
  raftctl inspect orders.backup       describe and verify a backup";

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
    /// Print a script that completes these commands in a shell. For bash: source <(raftctl completions bash)
    Completions {
        /// The shell.
        shell: Shell,
    },
}

fn main() -> ExitCode {
    let done = match Options::parse().command {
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
