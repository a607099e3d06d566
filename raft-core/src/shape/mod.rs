//! Describes what the bytes of a typed command or response mean.
//!
//! The [codec](crate::codec) stores positions, and no names. A program whose types have changed may therefore decode an old
//! command without an error, as a different one. A service records the shapes of its types, and compares them at each start.
//!
//! | module | job |
//! |---|---|
//! | `form` | the description of a type |
//! | `trace` | reads it from `Deserialize`, with `probe` and `sample` |
//! | `compare` | decides whether one program reads what a different one wrote, with `flatten` and `mismatch` |
//! | `scan` | finds the variants in an encoded value |
//! | `gaps` | finds the real values that `trace` needs to get past a validated type |
//!
//! A part that cannot be read is opaque, and agrees with everything: a false alarm would keep a correct program from starting.

mod compare;
mod flatten;
mod form;
mod gaps;
mod mismatch;
mod probe;
mod sample;
mod scan;
#[cfg(test)]
mod tests;
mod trace;

pub use compare::Comparison;
pub use form::{TypeShape, VariantId, Variants};
pub use gaps::Gaps;
pub use mismatch::Mismatch;
pub use sample::RealSamples;
pub use trace::TypeReader;
