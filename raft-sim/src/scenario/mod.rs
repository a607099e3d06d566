//! Scenario tests: exact sequences of events, written as text, such as the figures of the thesis. A
//! random run reaches such a situation only by luck, and does not document it.
//!
//! The cluster is that of a simulated run, and executes the effects of its nodes. A script takes the place of its
//! timeline: it decides when a message arrives, a write becomes durable, or time passes.
//!
//! A scenario is a text file below `raft-core/tests/testdata`. Each scene has a comment, one command on each line,
//! `----`, the output, and a blank line. `commands.rs` explains every command.
//! `REGENERATE=1 cargo test -p raft-sim --lib scenario::recorded` replaces the output; read the
//! difference before you commit it.

mod calm;
mod clients;
mod command;
mod commands;
mod consequences;
mod failure;
mod format;
mod history;
mod incarnations;
mod inject;
mod machine;
mod member;
mod print;
mod random;
mod recorded;
mod restoring;
mod script;
mod streams;
mod survivors;
mod watch;
