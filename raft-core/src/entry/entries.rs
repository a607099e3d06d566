//! [`Entries`], which lets all users of a batch of entries share one allocation.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::slice;
use std::sync::Arc;

use super::Entry;

/// Consecutive entries of a log, usually those that were appended together.
///
/// A clone shares the memory, and so does a slice of it. So the same entries serve the log in
/// memory, the log store, the messages to all followers, and the state machine. The memory is free
/// when the last of them is dropped.
#[derive(Clone, Default)]
pub struct Entries {
    /// `None` by default. An empty `Arc` would not do, because all threads would contend for the
    /// reference count of the one shared instance.
    shared: Option<Arc<[Entry]>>,
    /// The position of the first entry in `shared`, and the position after the last.
    start: usize,
    end: usize,
}

impl Entries {
    /// Removes the first `count` entries from this view.
    pub fn advance(&mut self, count: usize) {
        self.start = self.start.saturating_add(count).min(self.end);
    }

    /// Keeps only the first `count` entries in this view.
    pub fn truncate(&mut self, count: usize) {
        self.end = self.end.min(self.start.saturating_add(count));
    }

    /// Copies these entries, followed by `next`, into a new allocation.
    #[must_use]
    #[doc(hidden)]
    pub fn followed_by(&self, next: &[Entry]) -> Self {
        self.iter().chain(next).cloned().collect()
    }
}

impl Deref for Entries {
    type Target = [Entry];

    fn deref(&self) -> &[Entry] {
        let shared = self.shared.as_deref().unwrap_or_default();
        shared.get(self.start..self.end).unwrap_or_default()
    }
}

impl From<Arc<[Entry]>> for Entries {
    fn from(shared: Arc<[Entry]>) -> Self {
        Self {
            start: 0,
            end: shared.len(),
            shared: Some(shared),
        }
    }
}

impl From<Vec<Entry>> for Entries {
    fn from(entries: Vec<Entry>) -> Self {
        Self::from(Arc::from(entries))
    }
}

impl<const N: usize> From<[Entry; N]> for Entries {
    fn from(entries: [Entry; N]) -> Self {
        Self::from(Arc::from(entries))
    }
}

impl FromIterator<Entry> for Entries {
    fn from_iter<I: IntoIterator<Item = Entry>>(entries: I) -> Self {
        Self::from(Arc::from_iter(entries))
    }
}

impl<'a> IntoIterator for &'a Entries {
    type Item = &'a Entry;
    type IntoIter = slice::Iter<'a, Entry>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl PartialEq for Entries {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for Entries {}

impl Hash for Entries {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (**self).hash(state);
    }
}

impl fmt::Debug for Entries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self).finish()
    }
}
