//! The offline recovery of all groups of a host, by the command that operators use.

use std::path::Path;
use std::time::Duration;

use clap::Parser;
use raft_admin::OfflineCommand;
use raft_admin::failure::Failure;
use tokio::time::Instant;

#[derive(Parser)]
struct CommandLine {
    #[command(subcommand)]
    command: OfflineCommand,
}

/// Recovers the stopped host 1 after the loss of the others, and returns the time. Blocks, and prints the command's summary.
pub(super) fn recover_all(directory: &Path) -> Result<Duration, Failure> {
    let words = ["raftctl", "recover", "--lost", "2,3", "--yes"].map(Path::new);
    let line = CommandLine::parse_from(words.into_iter().chain([directory]));
    let began = Instant::now();
    line.command.run(|_| None)?;
    Ok(began.elapsed())
}
