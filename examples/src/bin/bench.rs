//! `bench`: measures the throughput, latency and cost of a cluster.

use std::process::ExitCode;

use clap::Parser;
use raft_bench::{BenchOptions, run};

fn main() -> ExitCode {
    run(&BenchOptions::parse())
}
