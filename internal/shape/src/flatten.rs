//! Lists the values of a struct or a variant in the order of their encoding. Structs, tuples and
//! newtypes add no bytes of their own, so regrouping fields is compatible, and only these flat
//! lists are compared.

use std::ops::Range;

use super::form::{DEPTH_MAX, Definition, Field, Form, TypeShape};

/// Consecutive values, without the structs and tuples around them.
pub(super) struct Flat<'a> {
    shape: &'a TypeShape,
    pub(super) values: Vec<Value<'a>>,
    /// Each name of each field that has a value, at any level.
    labels: Vec<Label<'a>>,
    forms_left: usize,
}

pub(super) struct Value<'a> {
    /// Such as `.address.city`.
    pub(super) path: String,
    /// Neither a struct nor a tuple.
    pub(super) form: &'a Form,
    /// Set if the value is a `ByName`.
    pub(super) content: Option<&'a Form>,
    pub(super) is_undecodable: bool,
}

pub(super) struct Label<'a> {
    name: &'a str,
    pub(super) path: String,
    pub(super) values: Range<usize>,
}

const FORMS_MAX: usize = 4096;
/// The number of values that a message shows.
const DESCRIBED_MAX: usize = 24;

impl<'a> Flat<'a> {
    pub(super) fn of_form(shape: &'a TypeShape, form: &'a Form) -> Self {
        let mut flat = Self::of_fields(shape, &[]);
        flat.add(form, String::new(), 0);
        flat
    }

    pub(super) fn of_fields(shape: &'a TypeShape, fields: &'a [Field]) -> Self {
        let mut flat = Self {
            shape,
            values: Vec::new(),
            labels: Vec::new(),
            forms_left: FORMS_MAX,
        };
        flat.add_fields(fields, "", 0);
        flat
    }

    pub(super) fn opaque_positions(&self) -> Vec<usize> {
        self.values
            .iter()
            .enumerate()
            .filter(|(_, value)| *value.form == Form::Opaque)
            .map(|(position, _)| position)
            .collect()
    }

    /// A field whose name has left one position and appears at a different one in `later`, with that position.
    pub(super) fn moved_field(&self, later: &Self) -> Option<(&Label<'a>, usize)> {
        self.labels
            .iter()
            .filter(|label| !later.has(label))
            .find_map(|label| {
                let moved = later
                    .labels
                    .iter()
                    .find(|other| other.name == label.name && !self.has(other))?;
                Some((label, moved.values.start))
            })
    }

    /// The values for messages, such as `{ id: u64, address.city: String }`.
    pub(super) fn describe(&self) -> String {
        let mut parts: Vec<_> = self
            .values
            .iter()
            .take(DESCRIBED_MAX)
            .map(|value| match value.path.strip_prefix('.') {
                Some(path) => format!("{path}: {}", self.shape.describe(value.form)),
                None => self.shape.describe(value.form),
            })
            .collect();
        if self.values.len() > DESCRIBED_MAX {
            parts.push(format!("and {} more", self.values.len() - DESCRIBED_MAX));
        }

        if parts.is_empty() {
            "empty".into()
        } else {
            format!("{{ {} }}", parts.join(", "))
        }
    }

    /// An overlap is enough, because a field keeps its name when it becomes a struct that includes its neighbours.
    fn has(&self, label: &Label<'_>) -> bool {
        self.labels.iter().any(|own| {
            own.name == label.name
                && own.values.start < label.values.end
                && label.values.start < own.values.end
        })
    }

    fn add(&mut self, form: &'a Form, path: String, depth: usize) {
        self.forms_left = self.forms_left.saturating_sub(1);
        if self.forms_left == 0 || depth > DEPTH_MAX {
            return self.values.push(Value::new(path, &Form::Opaque));
        }

        match form {
            Form::Tuple(elements) => {
                for (position, element) in elements.iter().enumerate() {
                    self.add(element, format!("{path}.{position}"), depth + 1);
                }
            }
            Form::Type(index) => match self.shape.definition(*index) {
                Definition::Opaque => self.values.push(Value {
                    is_undecodable: self.shape.undecodable.contains(index),
                    ..Value::new(path, &Form::Opaque)
                }),
                Definition::Struct { .. } if self.shape.by_name.wrappers.contains_key(index) => {
                    self.values.push(Value {
                        content: self.shape.by_name.wrappers.get(index),
                        ..Value::new(path, &Form::CheckedBytes)
                    });
                }
                Definition::Struct { fields, .. } => self.add_fields(fields, &path, depth + 1),
                Definition::Enum { .. } => self.values.push(Value::new(path, form)),
            },
            _ => self.values.push(Value::new(path, form)),
        }
    }

    fn add_fields(&mut self, fields: &'a [Field], parent: &str, depth: usize) {
        for (position, field) in fields.iter().enumerate() {
            let path = match (field.names.as_slice(), fields.len()) {
                ([], 1) => parent.to_owned(),
                ([], _) => format!("{parent}.{position}"),
                (names, _) => format!("{parent}.{}", names.join("|")),
            };

            let start = self.values.len();
            self.add(&field.form, path.clone(), depth);
            let values = start..self.values.len();

            if !values.is_empty() {
                self.labels.extend(field.names.iter().map(|name| Label {
                    name,
                    path: path.clone(),
                    values: values.clone(),
                }));
            }
        }
    }
}

impl<'a> Value<'a> {
    fn new(path: String, form: &'a Form) -> Self {
        Self {
            path,
            form,
            content: None,
            is_undecodable: false,
        }
    }
}
