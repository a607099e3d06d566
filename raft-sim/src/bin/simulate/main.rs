//! Simulates whole clusters, replays single seeds, and runs the model check: `cargo run --release -p raft-sim -- --help`.

mod example;
mod model;
mod options;
mod page;
mod replay;
mod report;
mod runs;
mod terminal;

use std::process::ExitCode;

use clap::Parser;

use options::{SimulateCommand, SimulateOptions};
use terminal::complain;

/// Carries out the command. Fails if Raft's guarantees are violated.
fn main() -> ExitCode {
    let done = match SimulateOptions::parse().command {
        SimulateCommand::Run(options) => runs::run(&options),
        SimulateCommand::Replay(options) => replay::run(&options),
        SimulateCommand::Example(options) => example::run(&options),
        SimulateCommand::Model(options) => model::run(&options),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            complain(format_args!("simulate: {failure}"));
            ExitCode::FAILURE
        }
    }
}
