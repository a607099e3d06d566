//! The option `--dry-run`: a command shows what it would do, changes nothing, and succeeds unless
//! it finds an obstacle.
//!
//! Some commands are a dry run unless they get `--yes`. They accept the option too, but need not
//! read its value.

pub(super) const HELP: &str = "Show what the command would do, and change nothing";
