//! Compiles and runs the Rust examples of the pages in `docs`.

#[doc = include_str!("../../docs/backends.md")]
mod backends {}

#[doc = include_str!("../../docs/getting-started.md")]
mod getting_started {}

#[doc = include_str!("../../docs/internals/model-check.md")]
mod model_check {}

#[doc = include_str!("../../docs/internals/mutation-tests.md")]
mod mutation_tests {}

#[doc = include_str!("../../docs/internals/scenario-tests.md")]
mod scenario_tests {}

#[doc = include_str!("../../docs/internals/wal.md")]
mod wal {}

#[doc = include_str!("../../docs/metrics.md")]
mod metrics {}

#[doc = include_str!("../../docs/operations.md")]
mod operations {}

#[doc = include_str!("../../docs/performance.md")]
mod performance {}

#[doc = include_str!("../../docs/simulation.md")]
mod simulation {}

#[doc = include_str!("../../docs/snapshots.md")]
mod snapshots {}

#[doc = include_str!("../../docs/upgrading.md")]
mod upgrading {}
