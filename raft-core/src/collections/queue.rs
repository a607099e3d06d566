//! Helpers for queues: [`ShortQueue`], which seldom allocates, and the `pop_front_if` and
//! `pop_back_if` that `VecDeque` has only since Rust 1.93. This crate builds with 1.90.

use std::collections::VecDeque;
use std::hash::{Hash, Hasher};

/// A queue that stores its first element inline, and allocates only for more.
///
/// On a host with many groups, each group has about one write in flight, which passes through a
/// dozen queues. A heap buffer for each queue would cost a CPU cache miss while the group is busy,
/// and an allocation whenever it has been idle.
#[derive(Clone, Debug)]
pub(crate) struct ShortQueue<T> {
    /// `None` only if the queue is empty.
    first: Option<T>,
    #[expect(
        clippy::box_collection,
        reason = "an idle replica has many empty queues"
    )]
    rest: Option<Box<VecDeque<T>>>,
    /// The number of elements. It is stored here so that `rest` need not be dereferenced to find
    /// out.
    len: usize,
}

impl<T> ShortQueue<T> {
    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn front(&self) -> Option<&T> {
        self.first.as_ref()
    }

    pub(crate) fn front_mut(&mut self) -> Option<&mut T> {
        self.first.as_mut()
    }

    pub(crate) fn back(&self) -> Option<&T> {
        self.get(self.len.checked_sub(1)?)
    }

    pub(crate) fn back_mut(&mut self) -> Option<&mut T> {
        self.get_mut(self.len.checked_sub(1)?)
    }

    pub(crate) fn get(&self, position: usize) -> Option<&T> {
        match position.checked_sub(1) {
            None => self.front(),
            Some(position) => self.rest.as_ref()?.get(position),
        }
    }

    pub(crate) fn get_mut(&mut self, position: usize) -> Option<&mut T> {
        match position.checked_sub(1) {
            None => self.front_mut(),
            Some(position) => self.rest.as_mut()?.get_mut(position),
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> + Clone {
        self.iter_from(0)
    }

    pub(crate) fn iter_from(&self, position: usize) -> impl Iterator<Item = &T> + Clone {
        (position..self.len()).filter_map(|position| self.get(position))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.first
            .iter_mut()
            .chain(self.rest.as_deref_mut().into_iter().flatten())
    }

    /// As [`VecDeque::partition_point`].
    pub(crate) fn partition_point(&self, is_before: impl Fn(&T) -> bool) -> usize {
        if !self.front().is_some_and(&is_before) {
            return 0;
        }
        1 + self
            .rest
            .as_ref()
            .map_or(0, |rest| rest.partition_point(is_before))
    }

    #[inline]
    pub(crate) fn push_back(&mut self, element: T) {
        if self.is_empty() {
            self.first = Some(element);
        } else {
            self.rest.get_or_insert_default().push_back(element);
        }
        self.len += 1;
    }

    #[inline]
    pub(crate) fn pop_front(&mut self) -> Option<T> {
        let first = self.first.take()?;
        self.len -= 1;
        if self.len > 0 {
            self.first = self.rest.as_deref_mut().and_then(VecDeque::pop_front);
        }
        Some(first)
    }

    /// Takes the first element if `is_due` says so.
    #[inline]
    pub(crate) fn pop_front_if(&mut self, is_due: impl FnOnce(&T) -> bool) -> Option<T> {
        self.front().is_some_and(is_due).then(|| self.pop_front())?
    }

    /// Takes the elements from the front, as far as the iterator is advanced.
    pub(crate) fn pop_each(&mut self) -> impl Iterator<Item = T> {
        std::iter::from_fn(|| self.pop_front())
    }

    /// Takes the element at `position` and all later ones.
    pub(crate) fn split_off(&mut self, position: usize) -> Self {
        let Some(kept) = position.checked_sub(1) else {
            return std::mem::take(self);
        };

        let mut later = Self::default();
        if let Some(rest) = self.rest.as_mut().filter(|rest| kept < rest.len()) {
            for element in rest.drain(kept..) {
                later.push_back(element);
            }
        }
        self.len -= later.len;
        later
    }

    /// Frees the buffer if it has no elements.
    pub(crate) fn shrink(&mut self) {
        if self.len <= 1 {
            self.rest = None;
        }
    }
}

impl<T> Default for ShortQueue<T> {
    fn default() -> Self {
        Self {
            first: None,
            rest: None,
            len: 0,
        }
    }
}

/// The same elements have the same hash, with or without a buffer. The model check relies on this.
impl<T: Hash> Hash for ShortQueue<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.len().hash(state);
        for element in self.iter() {
            element.hash(state);
        }
    }
}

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

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher, RandomState};

    use super::*;

    /// Compares the queues after each sequence of up to `depth` further calls.
    fn compare(mut short: ShortQueue<u8>, mut long: VecDeque<u8>, depth: u8) {
        assert!(short.iter().eq(&long));
        assert!(short.iter_mut().eq(&mut long));
        assert_eq!(short.len(), long.len());
        assert_eq!(short.back(), long.back());
        assert_eq!(short.back_mut(), long.back_mut());
        assert_eq!(short.get_mut(1), long.get_mut(1));
        assert_eq!(
            short.partition_point(|it| *it > 3),
            long.partition_point(|it| *it > 3)
        );

        let hasher = RandomState::new();
        assert_eq!(hasher.hash_one(&short), hasher.hash_one(&long));

        let Some(depth) = depth.checked_sub(1) else {
            return;
        };
        for call in 0..6 {
            let mut short = short.clone();
            let mut long = long.clone();
            match call {
                0..3 => {
                    let later = long.split_off(call.min(long.len()));
                    assert!(short.split_off(call).pop_each().eq(later));
                }
                3 => assert_eq!(short.pop_front(), long.pop_front()),
                4 => short.shrink(),
                _ => {
                    short.push_back(depth);
                    long.push_back(depth);
                }
            }
            compare(short, long, depth);
        }
    }

    #[test]
    fn a_short_queue_behaves_like_a_deque() {
        compare(ShortQueue::default(), VecDeque::new(), 6);
    }
}
