//! The parts of a shape that only a real value can open.
//!
//! Serde reaches an element of a tuple only through a value of each earlier one. If a type rejects every made-up sample, as a
//! validated ID does, the rest of its tuple is a gap. Any encoded value that gets there contains a sample that the type accepts.

use super::form::{Definition, Form, TypeShape};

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

    /// Every form in the shape, at any depth.
    fn forms(&self) -> impl Iterator<Item = &Form> {
        let mut waiting = vec![&self.root];
        for (index, definition) in self.types.iter().enumerate() {
            if let Definition::Struct { fields, .. } = definition {
                waiting.extend(fields.iter().map(|field| &field.form));
            }
            for variant in self.variants_of(index) {
                waiting.extend(variant.fields.iter().map(|field| &field.form));
            }
        }

        std::iter::from_fn(move || {
            let form = waiting.pop()?;
            match form {
                Form::Option(inner) | Form::List(inner) => waiting.push(inner),
                Form::Tuple(elements) => waiting.extend(elements),
                _ => {}
            }
            Some(form)
        })
    }
}
