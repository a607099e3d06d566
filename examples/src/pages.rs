//! Compiles and runs the Rust examples of the README and of the pages in `docs`.

#[doc = include_str!("../../docs/build/backends.md")]
mod backends {}

#[doc = include_str!("../../docs/build/changing-commands.md")]
mod changing_commands {}

#[doc = include_str!("../../docs/build/core-api.md")]
mod core_api {}

#[doc = include_str!("../../docs/build/embedding.md")]
mod embedding {}

#[doc = include_str!("../../docs/start/getting-started.md")]
mod getting_started {}

#[doc = include_str!("../../docs/build/handle.md")]
mod handle {}

#[doc = include_str!("../../docs/reference/other-libraries.md")]
mod other_libraries {}

#[doc = include_str!("../../README.md")]
mod readme {}

#[cfg(feature = "sqlite")]
#[doc = include_str!("../../docs/build/sqlite.md")]
mod sqlite {}

#[doc = include_str!("../../docs/build/testing.md")]
mod testing {}
