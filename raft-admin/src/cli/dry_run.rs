//! The option `--dry-run`: a command shows what it would do, changes nothing, and succeeds unless it finds an obstacle.
//!
//! A command that is a dry run already if `--yes` is left out declares the option, and need not read its value.

pub(super) const HELP: &str = "Show what the command would do, and change nothing";
