//! The description of a type. It is stored and sent as JSON, so the names in this file are part of a format.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// The meaning of each position in the encoding of one type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypeShape {
    pub(super) root: Form,
    /// Each struct and enum once, so that a type can contain itself.
    pub(super) types: Vec<Definition>,
}

/// One variant of one enum in a [`TypeShape`]. It has no meaning in a different shape.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct VariantId {
    pub(super) of_type: usize,
    pub(super) index: usize,
}

/// Some variants of a [`TypeShape`].
pub type Variants = BTreeSet<VariantId>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Form {
    /// Nothing is known, not even the size.
    #[default]
    Opaque,
    Bool,
    /// An unsigned integer with this number of bits.
    Unsigned(u8),
    Signed(u8),
    Float(u8),
    Char,
    Text,
    Bytes,
    /// Bytes that the type validates, such as a UUID. Unlike other bytes, they cannot take the place of a text.
    CheckedBytes,
    Option(Box<Form>),
    /// A sequence or a set. A map is a list of pairs.
    List(Box<Form>),
    Tuple(Vec<Form>),
    /// An index into [`TypeShape::types`].
    Type(usize),
    /// Opaque for lack of a sample of the type with this name, which comes before it in a tuple. Only in [`Gaps`](super::Gaps).
    #[serde(skip)]
    Gap(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Definition {
    Opaque,
    Struct {
        name: String,
        fields: Vec<Field>,
    },
    Enum {
        name: String,
        variants: Vec<Variant>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Field {
    /// The name and its aliases, which serde does not tell apart. Empty in a tuple.
    pub(super) names: Vec<String>,
    pub(super) form: Form,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Variant {
    /// The name and its aliases.
    pub(super) names: Vec<String>,
    pub(super) fields: Vec<Field>,
}

/// The deepest nesting that is followed, in a type or in a value.
pub(super) const DEPTH_MAX: usize = 128;

impl TypeShape {
    /// All variants of all enums in the type.
    pub fn variants(&self) -> Variants {
        (0..self.types.len())
            .flat_map(|of_type| {
                (0..self.variants_of(of_type).len()).map(move |index| VariantId { of_type, index })
            })
            .collect()
    }

    /// The name of a variant for people, such as `Command::Split`.
    pub fn name_of(&self, id: VariantId) -> String {
        let variant = self.variants_of(id.of_type).get(id.index);
        let name = variant.map(Variant::name).unwrap_or_default();
        format!("{}::{name}", self.describe(&Form::Type(id.of_type)))
    }

    /// A shape may come from a file or a peer, so an index without a definition is opaque.
    pub(super) fn definition(&self, index: usize) -> &Definition {
        self.types.get(index).unwrap_or(&Definition::Opaque)
    }

    /// Empty unless the type is an enum.
    pub(super) fn variants_of(&self, index: usize) -> &[Variant] {
        match self.definition(index) {
            Definition::Enum { variants, .. } => variants,
            Definition::Opaque | Definition::Struct { .. } => &[],
        }
    }

    /// The form in a notation like Rust's, for people.
    pub(super) fn describe(&self, form: &Form) -> String {
        match form {
            Form::Opaque | Form::Gap(_) => "_".into(),
            Form::Bool => "bool".into(),
            Form::Unsigned(bits) => format!("u{bits}"),
            Form::Signed(bits) => format!("i{bits}"),
            Form::Float(bits) => format!("f{bits}"),
            Form::Char => "char".into(),
            Form::Text => "String".into(),
            Form::Bytes => "bytes".into(),
            Form::CheckedBytes => "bytes of a fixed format".into(),
            Form::Option(inner) => format!("Option<{}>", self.describe(inner)),
            Form::List(element) => format!("[{}]", self.describe(element)),
            Form::Tuple(elements) => {
                let elements: Vec<_> = elements.iter().map(|it| self.describe(it)).collect();
                format!("({})", elements.join(", "))
            }
            Form::Type(index) => match self.definition(*index) {
                Definition::Opaque => "_".into(),
                Definition::Struct { name, .. } | Definition::Enum { name, .. } => name.clone(),
            },
        }
    }
}

impl Field {
    pub(super) fn unnamed(form: Form) -> Self {
        Self {
            names: Vec::new(),
            form,
        }
    }
}

impl Variant {
    pub(super) fn name(&self) -> String {
        self.names.join("|")
    }

    pub(super) fn shares_name_with(&self, other: &Self) -> bool {
        self.names.iter().any(|name| other.names.contains(name))
    }
}
