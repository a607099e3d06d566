//! Decides whether a replica is deleted, and what becomes of its data.

/// The fate of a deleted replica's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disposal {
    /// The group has every entry elsewhere, or was destroyed through its log.
    Erase,
    /// The group has a quorum and every entry elsewhere. A copy helps to find the cause, but must not hold up the repair.
    SetAsideIfPossible,
    /// The data may be the last copy. Nothing is erased until it is set aside.
    SetAside,
}
