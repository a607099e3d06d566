//! The description of a type. It is stored and sent as JSON, so the names in this file are part of a format.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The meaning of each position in the encoding of one type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypeShape {
    pub(super) root: Form,
    /// Each struct and enum once, so that a type can contain itself.
    pub(super) types: Vec<Definition>,
    #[serde(default, skip_serializing_if = "NamedTypes::is_empty")]
    pub(super) by_name: NamedTypes,
    /// The opaque types that need a self-describing format, and are not in a wrapper. No value of them decodes.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) undecodable: BTreeSet<usize>,
}

/// The [parts in `ByName`](super::named). Without them, each wrapper is a newtype around bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NamedTypes {
    /// The content of each wrapper, by the wrapper's index among the types.
    pub(super) wrappers: BTreeMap<usize, Form>,
    /// The types inside wrappers.
    pub(super) types: BTreeSet<usize>,
    /// The fields that are known to have no default.
    pub(super) required: Variants,
}

/// One variant of one enum in a [`TypeShape`], or one field inside `ByName`. It has no meaning in a different shape.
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
    /// All variants of all enums in the type, and all fields inside `ByName`.
    pub fn variants(&self) -> Variants {
        self.variants_within(&self.root)
    }

    pub(super) fn variants_within(&self, form: &Form) -> Variants {
        let mut variants = Variants::new();
        let mut waiting = vec![form];
        let mut seen = BTreeSet::new();

        while let Some(form) = waiting.pop() {
            waiting.extend(form.parts());
            let of_type = match form {
                Form::Type(index) if seen.insert(*index) => *index,
                _ => continue,
            };

            let count = self.variants_of(of_type).len() + self.named_fields_of(of_type).len();
            variants.extend((0..count).map(|index| VariantId { of_type, index }));
            waiting.extend(self.forms_in(of_type));
            waiting.extend(self.by_name.wrappers.get(&of_type));
        }
        variants
    }

    /// The forms of the fields of a struct, or of all variants of an enum.
    pub(super) fn forms_in(&self, index: usize) -> impl Iterator<Item = &Form> {
        let of_struct: &[Field] = match self.definition(index) {
            Definition::Struct { fields, .. } => fields,
            Definition::Opaque | Definition::Enum { .. } => &[],
        };

        self.variants_of(index)
            .iter()
            .flat_map(|variant| &variant.fields)
            .chain(of_struct)
            .map(|field| &field.form)
    }

    /// Whether the type is known to contain a `ByName`.
    pub fn has_named_part(&self) -> bool {
        !self.by_name.is_empty()
    }

    /// The name of a field inside `ByName`. `None` for a variant, and for a field that is known to have no default.
    pub fn optional_field(&self, id: VariantId) -> Option<&str> {
        let field = self.named_fields_of(id.of_type).get(id.index)?;
        let name = field.names.first()?;
        (!self.by_name.required.contains(&id)).then_some(name)
    }

    /// Empty unless the type is a struct with named fields inside a wrapper.
    pub(super) fn named_fields_of(&self, index: usize) -> &[Field] {
        match self.definition(index) {
            Definition::Struct { fields, .. }
                if self.by_name.types.contains(&index)
                    && fields.first().is_some_and(|field| !field.names.is_empty()) =>
            {
                fields
            }
            Definition::Struct { .. } | Definition::Enum { .. } | Definition::Opaque => &[],
        }
    }

    /// The name of a variant for messages, such as `Command::Split` or `Booking.note`.
    pub fn name_of(&self, id: VariantId) -> String {
        let owner = self.describe(&Form::Type(id.of_type));
        let field = self.named_fields_of(id.of_type).get(id.index);
        if let Some(name) = field.and_then(|field| field.names.first()) {
            return format!("{owner}.{name}");
        }

        let variant = self.variants_of(id.of_type).get(id.index);
        let name = variant.map(Variant::name).unwrap_or_default();
        format!("{owner}::{name}")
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

    /// The form in a notation like Rust's, for messages.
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
                let elements: Vec<_> = elements.iter().map(|form| self.describe(form)).collect();
                format!("({})", elements.join(", "))
            }
            Form::Type(index) => match self.definition(*index) {
                Definition::Opaque => "_".into(),
                Definition::Struct { name, .. } | Definition::Enum { name, .. } => name.clone(),
            },
        }
    }
}

impl NamedTypes {
    fn is_empty(&self) -> bool {
        self.wrappers.is_empty()
    }
}

impl Form {
    /// The content of an option or a list, or the elements of a tuple.
    pub(super) fn parts(&self) -> &[Self] {
        match self {
            Self::Option(inner) | Self::List(inner) => std::slice::from_ref(inner),
            Self::Tuple(elements) => elements,
            _ => &[],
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
