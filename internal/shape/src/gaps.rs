//! Completes a shape from real commands, where made-up values are not enough.
//!
//! Serde reaches a tuple's element only through a value of each earlier one. If a type rejects
//! every made-up sample, as a validated ID does, the rest of its tuple stays unknown: a *gap*. Any
//! real encoded value that reaches the gap contains a sample that the type accepts.

use super::form::{Form, TypeShape};

/// A shape that names the type before each of its gaps. It is never stored.
#[derive(Debug, Default)]
pub struct Gaps(pub(super) TypeShape);

impl Gaps {
    /// The name of a type before a gap. `None` if there is no gap.
    pub fn first(&self) -> Option<&str> {
        self.0.forms().find_map(|form| match form {
            Form::Gap(type_name) => Some(type_name.as_str()),
            _ => None,
        })
    }

    /// The name and the encoded value of the type before the first gap that `encoded` reaches.
    pub fn sample_in<'a>(&'a self, encoded: &'a [u8]) -> Option<(&'a str, &'a [u8])> {
        self.0.scan_to_gap(encoded)
    }
}

impl TypeShape {
    /// Whether a part of the type is opaque, and not the whole type. Only such a shape can have gaps.
    pub fn has_opaque_part(&self) -> bool {
        self.root != Form::Opaque && self.forms().any(|form| *form == Form::Opaque)
    }

    /// Every form that is stored by its position, at any depth.
    fn forms(&self) -> impl Iterator<Item = &Form> {
        let mut waiting = vec![&self.root];
        waiting.extend(
            (0..self.types.len())
                .filter(|index| !self.by_name.types.contains(index))
                .flat_map(|index| self.forms_in(index)),
        );

        std::iter::from_fn(move || {
            let form = waiting.pop()?;
            waiting.extend(form.parts());
            Some(form)
        })
    }
}
