//! Finds the stored fields and variants that a program silently drops when it decodes a state or a `ByName` value.
//!
//! Serde skips an unknown field, so a renamed one would lose its data without an error. To notice that, the *stored*
//! bytes are decoded and encoded again, and compared with the *rewritten* ones. Where that leaves a doubt, a *trial*
//! decodes the stored bytes with one change. MessagePack writes a struct as a map, so a *real map* here is one that is
//! not a struct.
//!
//! | module | job |
//! |---|---|
//! | `fields` | the comparison, which finds skipped fields |
//! | `variants` | finds the variants that `#[serde(other)]` swallows |
//! | `options`, `unwritten` | find two losses that look harmless: `Some(0)`, and a field that is read but never written |
//! | `trials` | asks the program's `Deserialize` about a field |
//! | `level`, `keys` | match the maps and keys of both encodings |
//! | `loss`, `policy` | the findings, and the rule for which of them a state may suffer |

mod fields;
mod keys;
mod level;
mod loss;
mod options;
mod policy;
mod trials;
mod unwritten;
#[cfg(test)]
mod variant_tests;
mod variants;

pub(crate) use fields::dropped_fields;
pub(crate) use loss::{DroppedField, Loss, Lost, Occurrence};
pub(crate) use policy::{Author, LossPolicy};
pub(crate) use trials::Decoder;
