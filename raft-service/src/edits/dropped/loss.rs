//! The types that the searches for dropped values share.
//!
//! A search shows each suspicious [`Occurrence`] to a [`Judge`], which rates the [`Loss`]. Those that are not harmless
//! are returned as [`DroppedField`]s.

/// A stored field or variant that the program drops, and whose loss is not harmless.
#[derive(Debug)]
pub(crate) struct DroppedField {
    /// The keys that lead to its first occurrence, such as `orders.*.note`. Unless it is allowed, each key of a real map is `*`.
    pub(crate) path: String,
    pub(crate) name: String,
    pub(crate) is_allowed: bool,
    pub(crate) lost: Lost,
}

/// The kind of a [`DroppedField`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Lost {
    SkippedField,
    /// The program reads the field, and only does not write it.
    UnwrittenField,
    /// `#[serde(other)]` takes its place.
    Variant,
}

/// Rates the loss of one occurrence. States, restores and commands each have their own rule.
pub(crate) type Judge<'a> = dyn Fn(&Occurrence<'_>) -> Loss + 'a;

/// One occurrence of a stored field or variant that the rewritten value lacks.
pub(crate) struct Occurrence<'a> {
    /// The keys that lead to its struct. One that is not a string is `*`.
    pub(super) parents: &'a [&'a str],
    pub(crate) name: &'a str,
    pub(crate) value: &'a [u8],
    /// The encoded defaults of the fields that only the program has at this path.
    pub(super) unstored: &'a [&'a [u8]],
    /// Whether the value seems never to have been set: it is zero, is not known to be in an `Option`, and the program
    /// has filled no new field of that struct with a nonzero default.
    pub(crate) is_blank: bool,
}

/// The result if the program skips an [`Occurrence`].
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Loss {
    Harmless,
    Allowed,
    Forbidden,
}

/// The deepest level that is searched. Each level reads its part of the bytes again.
pub(super) const DEPTH_MAX: usize = 128;
