//! Selects between the two encodings that some types have. For example, an `IpAddr` is a text for people, and bytes for
//! programs.

/// The answer to serde's `is_human_readable`.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Audience {
    People,
    Programs,
}
