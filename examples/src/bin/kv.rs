//! `kv`: a replicated key-value store, its client, and its demonstration.

fn main() -> std::process::ExitCode {
    raft_kv::cli::main()
}
