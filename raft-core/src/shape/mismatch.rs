//! An edit after which a program misreads stored values, and the safe edit in its place.

use std::fmt;

/// A difference between two shapes. Its text names the path, both forms and the safe edit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mismatch {
    pub(super) path: String,
    pub(super) edit: Edit,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Edit {
    MovedVariant { from: usize, to: usize },
    MissingVariant { index: usize },
    MovedField { from: usize, to: usize },
    Changed { from: String, to: String },
}

impl Mismatch {
    /// Whether the program lacks a variant at the end of an enum. It fails to decode such a value, and never misreads it.
    pub fn is_missing_variant(&self) -> bool {
        matches!(self.edit, Edit::MissingVariant { .. })
    }
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = &self.path;
        match &self.edit {
            Edit::MovedVariant { from, to } => write!(
                f,
                "{path} was variant {from}, and is variant {to} now. Put the variants back in their order, and add new \
                 ones at the end"
            ),
            Edit::MissingVariant { index } => write!(
                f,
                "{path} was variant {index}, and is missing now. It may have been used, so keep the variant, or start the \
                 newer program that has it"
            ),
            Edit::MovedField { from, to } => write!(
                f,
                "{path} was value {from}, and is value {to} now. Put the fields back in their order"
            ),
            Edit::Changed { from, to } => write!(
                f,
                "{path} was {from}, and is {to} now. Keep the former type, and add a variant with the new one at the end \
                 of the enum"
            ),
        }
    }
}
