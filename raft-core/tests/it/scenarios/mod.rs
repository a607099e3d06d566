//! Scenario tests: several cores, controlled by commands, in the situations that the thesis and the rules
//! describe.
//!
//! A scenario is a text file below `tests/testdata`. Each scene has a comment, one command on each line,
//! `----`, the output, and a blank line. `commands.rs` explains every command.
//! `REGENERATE=1 cargo test -p raft-core --test it scenarios::recorded` replaces the output; read the
//! difference before you commit it.

#![cfg(test)]

mod calm;
mod checks;
mod clients;
mod cluster;
mod command;
mod commands;
mod disk;
mod failure;
mod format;
mod incarnations;
mod inject;
mod machine;
mod member;
mod print;
mod random;
mod recorded;
mod restoring;
mod snapshots;
mod streams;
mod survivors;
mod watch;
