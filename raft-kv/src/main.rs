//! `raft-kv`: the program `kv`, built without the examples and the benchmark.

fn main() -> std::process::ExitCode {
    raft_kv::cli::main()
}
