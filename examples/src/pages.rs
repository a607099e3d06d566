//! Compiles and runs the Rust examples of the README and of the pages in `docs`.

#[doc = include_str!("../../docs/around-the-log.md")]
mod around_the_log {}

#[doc = include_str!("../../docs/backends.md")]
mod backends {}

#[doc = include_str!("../../docs/comparison.md")]
mod comparison {}

#[doc = include_str!("../../docs/getting-started.md")]
mod getting_started {}

#[doc = include_str!("../../docs/handle.md")]
mod handle {}

#[doc = include_str!("../../docs/many-groups.md")]
mod many_groups {}

#[doc = include_str!("../../README.md")]
mod readme {}

#[doc = include_str!("../../docs/simulation.md")]
mod simulation {}

#[doc = include_str!("../../docs/snapshots.md")]
mod snapshots {}

#[cfg(feature = "sqlite")]
#[doc = include_str!("../../docs/sqlite.md")]
mod sqlite {}

#[doc = include_str!("../../docs/state-machines.md")]
mod state_machines {}

#[doc = include_str!("../../docs/upgrading.md")]
mod upgrading {}
