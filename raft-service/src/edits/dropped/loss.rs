//! What the searches for dropped values ask, and what they find.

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

pub(crate) type Judge<'a> = dyn Fn(&Occurrence<'_>) -> Loss + 'a;

/// One occurrence of a field or a variant that is not written again.
pub(crate) struct Occurrence<'a> {
    /// The keys that lead to its struct. One that is not a string is `*`.
    pub(super) parents: &'a [&'a str],
    pub(crate) name: &'a str,
    pub(crate) value: &'a [u8],
    /// The encoded defaults of the fields that only the program has at this path.
    pub(super) unstored: &'a [&'a [u8]],
    /// Whether the value is zero, is not known to be in an `Option`, and the program has filled no field of that struct with anything else.
    pub(crate) is_blank: bool,
}

/// The result if the program skips an [`Occurrence`].
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Loss {
    Harmless,
    Allowed,
    Forbidden,
}

/// Each level of a search reads its part of the bytes again.
pub(super) const DEPTH_MAX: usize = 128;
