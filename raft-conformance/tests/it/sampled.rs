//! The switch between a fixed sample of a long test and all of it. The tests of other crates use this file, too.

/// `full` if the variable `RAFT_LONG` is set, as in `scripts/long.sh`, and otherwise `quick`.
pub(crate) fn sampled<T>(quick: T, full: T) -> T {
    match std::env::var_os("RAFT_LONG") {
        Some(_) => full,
        None => quick,
    }
}
