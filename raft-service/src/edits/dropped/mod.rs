//! Finds the stored values that a program drops when it decodes them.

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
