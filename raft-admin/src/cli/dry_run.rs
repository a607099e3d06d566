//! The option `--dry-run`: a command shows what it would do, changes nothing, and succeeds unless it finds an obstacle.

use clap::{Arg, ArgAction};

pub(super) const HELP: &str = "Show what the command would do, and change nothing";

/// The option for a command that is a dry run already if `--yes` is left out. Nothing needs to read its value.
pub(super) fn instead_of_yes() -> Arg {
    Arg::new("dry_run")
        .long("dry-run")
        .action(ArgAction::SetTrue)
        .conflicts_with("yes")
        .help(HELP)
}
