//! Describes an incompatible edit of a type, and advises a compatible edit in its place.

use std::fmt;

use super::form::{Definition, TypeShape, VariantId, Variants};

/// The result of [`TypeShape::compare`].
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Comparison {
    /// Empty if the program reads every stored value as it was meant. The outermost come first.
    pub mismatches: Vec<Mismatch>,
    /// The program's variants that stored values may contain.
    pub used: Variants,
    /// The same without those that only an opaque part of the stored shape may contain.
    pub matched: Variants,
    /// Further mismatches, unless one of the shapes was read without its names. Such a shape has bytes in
    /// the place of each `ByName`.
    pub doubtful: Vec<Mismatch>,
}

/// A difference between two shapes. Its text names the path, both forms and the safe edit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mismatch {
    pub(super) path: String,
    pub(super) edit: Edit,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Edit {
    MovedVariant {
        from: usize,
        to: usize,
    },
    MissingVariant {
        index: usize,
    },
    MovedField {
        from: usize,
        to: usize,
    },
    Changed {
        from: String,
        to: String,
        growth: Growth,
    },
    MissingName {
        name: String,
        /// That name, and those of its aliases that are missing too.
        spellings: Vec<String>,
        is_optional_field: bool,
    },
    /// One side has a `ByName`, and the other one has different bytes.
    Wrapper {
        is_added: bool,
    },
    RequiredField,
    Undecodable,
    Shifted,
}

/// The way in which a program can add a second type beside the one at some path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Growth {
    None,
    /// The path leads through the program's enum of this name.
    Variant(String),
    /// The path leads through a struct in `ByName`.
    Field,
}

/// A place within a type.
#[derive(Clone)]
pub(super) struct Path {
    text: String,
    /// The outermost one.
    growth: Growth,
}

impl Path {
    pub(super) fn root(text: String) -> Self {
        Self {
            text,
            growth: Growth::None,
        }
    }

    pub(super) fn join(&self, step: impl fmt::Display) -> Self {
        Self {
            text: format!("{}{step}", self.text),
            growth: self.growth.clone(),
        }
    }

    /// The same place, which has this struct in `ByName`, or this enum.
    pub(super) fn through(&self, definition: &Definition) -> Self {
        let growth = match (&self.growth, definition) {
            // These two are the standard library's enums that can contain a program's types.
            (Growth::None, Definition::Enum { name, .. })
                if name != "Result" && name != "Bound" =>
            {
                Growth::Variant(name.clone())
            }
            (Growth::None, Definition::Struct { .. }) => Growth::Field,
            (outer, _) => outer.clone(),
        };

        Self {
            text: self.text.clone(),
            growth,
        }
    }

    pub(super) fn has(&self, edit: Edit) -> Mismatch {
        Mismatch {
            path: self.text.clone(),
            edit,
        }
    }

    pub(super) fn has_changed(&self, from: String, to: String) -> Mismatch {
        let growth = self.growth.clone();
        self.has(Edit::Changed { from, to, growth })
    }
}

impl Mismatch {
    /// This variant of `shape` follows a skipped one.
    pub fn shifted(shape: &TypeShape, variant: VariantId) -> Self {
        Self {
            path: shape.name_of(variant),
            edit: Edit::Shifted,
        }
    }

    /// Whether the program lacks a variant at the end of an enum, or a name inside `ByName`. It fails to decode such a value, and never misreads it.
    pub fn is_missing_variant(&self) -> bool {
        matches!(
            self.edit,
            Edit::MissingVariant { .. } | Edit::MissingName { .. }
        )
    }

    /// Whether the program needs a field inside `ByName` that stored values lack.
    pub fn is_required_field(&self) -> bool {
        self.edit == Edit::RequiredField
    }

    /// The name of a field inside `ByName` that the program lacks, unless the stored program cannot do without it.
    pub fn missing_optional_field(&self) -> Option<&str> {
        match &self.edit {
            Edit::MissingName {
                name,
                is_optional_field: true,
                ..
            } => Some(name),
            _ => None,
        }
    }

    /// All names of that field that the program lacks. Empty for any other mismatch.
    pub fn missing_spellings(&self) -> &[String] {
        match &self.edit {
            Edit::MissingName {
                spellings,
                is_optional_field: true,
                ..
            } => spellings,
            _ => &[],
        }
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
            Edit::MissingName { name, .. } => write!(
                f,
                "{path} is missing now. It may have been used, so start the program that has it. In a new one, keep it, or \
                 give its successor #[serde(rename = {name:?})]. In protobuf, a successor can take a one-word \
                 name as its json_name, and any other name must stay"
            ),
            Edit::Wrapper { is_added: true } => write!(
                f,
                "{path} was plain bytes, and is in `ByName` now. Keep the former type, or restore a backup into a new cluster"
            ),
            Edit::Wrapper { is_added: false } => write!(
                f,
                "{path} was stored with its names, and is plain bytes now. Keep the former type, or restore a backup into a new cluster"
            ),
            Edit::RequiredField => write!(
                f,
                "{path} is required now. Stored values lack it, so give it #[serde(default)], or make it an Option"
            ),
            Edit::Shifted => write!(
                f,
                "{path} does not decode as itself now. Move each variant that has serde's `skip` or `skip_deserializing` to \
                 the end of its enum"
            ),
            Edit::Undecodable => write!(
                f,
                "{path} needs a self-describing format now. Remove serde's `tag` or `untagged`, or add a variant that has \
                 the new type in `ByName`"
            ),
            Edit::MovedField { from, to } => write!(
                f,
                "{path} was value {from}, and is value {to} now. Put the fields back in their order"
            ),
            Edit::Changed { from, to, growth } => {
                write!(f, "{path} was {from}, and is {to} now. {growth}")
            }
        }
    }
}

impl fmt::Display for Growth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Variant(name) => write!(
                f,
                "Keep the former type, and add a variant with the new one at the end of `{name}`"
            ),
            Self::Field => f.write_str("Keep the former type, and add a field with the new one and a default"),
            Self::None => f.write_str(
                "Only an enum of your own can grow, so keep the former type here, as a copy if your state needs the new one. To \
                 change it, run `raftctl backup` with the former program, start this one as a new cluster on empty data \
                 directories, and run `raftctl restore` there",
            ),
        }
    }
}
