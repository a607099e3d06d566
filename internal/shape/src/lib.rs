//! Detects that a new program would misread the commands that an old one has stored.
//!
//! The [`codec`] stores positions, and no names. A program whose types have changed may therefore
//! decode an old command without an error, as a different one. A *shape* describes what each
//! position in a type's encoding means. A service records the shapes of its commands and responses,
//! and compares them at each start.
//!
//! | module | job |
//! |---|---|
//! | `form` | the description of a type, with `named` for the parts that are stored with their names |
//! | `trace` | reads it from `Deserialize`, with `probe` and `sample` |
//! | `compare` | decides whether one program reads what a different one wrote, with `compare_names`, `flatten` and `mismatch` |
//! | `scan` | finds the variants in an encoded value |
//! | `gaps` | finds the real values that `trace` needs to get past a validated type |
//! | `shifted` | finds the variants that are not read as they are written |
//! | `panics` | hides the panics at made-up values from the program's hook |
//!
//! A part of a type whose shape cannot be determined is *opaque*, and is compatible with
//! everything: a false alarm would keep a correct program from starting.

pub mod codec;

mod compare;
mod compare_names;
mod flatten;
mod form;
mod gaps;
mod mismatch;
mod named;
mod panics;
mod probe;
mod sample;
mod scan;
mod shifted;
#[cfg(test)]
mod tests;
mod trace;

pub use form::{TypeShape, VariantId, Variants};
pub use gaps::Gaps;
pub use mismatch::{Comparison, Mismatch};
pub use named::NamedPart;
pub use panics::{filter_panic_hook, try_made_up};
pub use sample::RealSamples;
pub use trace::TypeReader;
