//! Functions of a `VecDeque`. Rust has `pop_front_if` and `pop_back_if` since 1.93, and this crate builds with 1.90.

use std::collections::VecDeque;

/// Takes the first element if `is_due` says so.
pub(crate) fn pop_front_if<T>(
    queue: &mut VecDeque<T>,
    is_due: impl FnOnce(&T) -> bool,
) -> Option<T> {
    queue
        .front()
        .is_some_and(is_due)
        .then(|| queue.pop_front())?
}

/// Takes the last element if `is_due` says so.
pub(crate) fn pop_back_if<T>(
    queue: &mut VecDeque<T>,
    is_due: impl FnOnce(&T) -> bool,
) -> Option<T> {
    queue.back().is_some_and(is_due).then(|| queue.pop_back())?
}

/// Frees the memory of a queue that has no elements.
pub(crate) fn free_if_empty<T>(queue: &mut VecDeque<T>) {
    if queue.is_empty() {
        *queue = VecDeque::new();
    }
}
