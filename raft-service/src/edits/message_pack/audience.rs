//! Some types have two forms, such as an `IpAddr`.

/// Whose forms the types choose, as by serde's `is_human_readable`.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Audience {
    People,
    Programs,
}
