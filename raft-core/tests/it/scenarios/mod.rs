//! Stories: several cores, controlled by commands, in the situations that the thesis and the rules
//! describe.
//!
//! A story is a text file below `tests/testdata`. Each part has a comment, one command on each line,
//! `----`, the output, and a blank line. `REGENERATE=1 cargo test -p raft-core --test it scenarios::` replaces
//! the output; read the difference before you commit it. `commands.rs` explains every command.

#[cfg(test)]
mod calm;
#[cfg(test)]
mod checks;
#[cfg(test)]
mod clients;
#[cfg(test)]
mod cluster;
#[cfg(test)]
mod command;
#[cfg(test)]
mod commands;
#[cfg(test)]
mod disk;
mod incarnations;
#[cfg(test)]
mod inject;
#[cfg(test)]
mod late;
#[cfg(test)]
mod machine;
#[cfg(test)]
mod member;
#[cfg(test)]
mod print;
#[cfg(test)]
mod random;
#[cfg(test)]
mod restoring;
#[cfg(test)]
mod snapshots;
#[cfg(test)]
mod stories;
#[cfg(test)]
mod story;
#[cfg(test)]
mod streams;
#[cfg(test)]
mod survivors;
#[cfg(test)]
mod watch;
