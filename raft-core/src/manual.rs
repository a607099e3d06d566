//! Pointers to the manual, which is the folder `docs` of the repository. Begin with `docs/start/getting-started.md`.
//!
//! "The thesis" is always Diego Ongaro's *Consensus: Bridging Theory and Practice* (2014).

/// The write-ahead log: its files, the state after each crash, and its assumptions: see `docs/internals/wal.md`.
pub mod append_only_log {}

/// The differences from the Raft thesis, with their reasons: see `docs/internals/divergences.md`.
pub mod divergences {}

/// The terms of this library: see `docs/concepts/glossary.md`.
pub mod glossary {}

/// Disaster recovery after the loss of a quorum: see `docs/operate/recover.md`.
pub mod lost_majority {}

/// The model check: what it searches, and its limits: see `docs/internals/model-check.md`.
pub mod model {}

/// A comparison with other Raft libraries, and their names for the same things: see `docs/concepts/comparison.md`.
pub mod names_elsewhere {}

/// Measured figures, the benchmark, and tuning: see `docs/reference/performance.md`.
pub mod performance {}

/// Mutation tests: how to run them, and how to add one: see `docs/internals/mutation-tests.md`.
pub mod planted_faults {}

/// The rules that must hold, and the tests of each: see `tests/tidy/rules.md`.
pub mod rules {}

/// How snapshots are taken, kept, sent and restored: see `docs/internals/snapshots.md`.
pub mod snapshots {}

/// How to read and write scenario tests of the protocol: see `docs/internals/scenario-tests.md`.
pub mod stories {}

/// The code and a test for each section of the Raft thesis: see `docs/internals/thesis-map.md`.
pub mod thesis_map {}

/// How to upgrade a group, and how to add commands to a state machine: see `docs/operate/upgrade.md`.
pub mod upgrades {}

/// How to build and run a replicated service: see `docs/start/getting-started.md`.
pub mod your_first_service {}

/// How to choose, write and test a store or a transport: see `docs/build/backends.md`.
pub mod your_own_backend {}

// In its errors, rustc calls a trait by the alphabetically first name that no other item has. That would be the former
// name `typed::Machine` for `TypedStateMachine`, so a second item gets it here, where no glob import meets it.
// `scripts/check-diagnostics.sh` checks the effect.
#[doc(hidden)]
pub use self::upgrades as Machine;
