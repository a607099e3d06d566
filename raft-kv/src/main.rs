//! `raft-kv`: the program `kv`, built without the examples and the benchmark.

#[cfg(feature = "mimalloc")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    raft_kv::cli::main()
}
