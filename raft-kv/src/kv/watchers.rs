//! Finds the watchers that a command concerns, so that a write costs nothing for the others.
//!
//! A watcher whose keys do not change must still tell its client how far it has read,
//! in a *progress line*. Otherwise the client's position would fall out of the bounded history.

use std::collections::BTreeMap;
use std::ops::{Bound, RangeInclusive};
use std::sync::Arc;

use tokio::sync::Notify;

use super::command::Command;

/// The watchers of a history, indexed by prefix.
#[derive(Debug, Default)]
pub(super) struct Watchers {
    prefixes: BTreeMap<Vec<u8>, Prefix>,
    last_id: u64,
    /// The commands since progress lines were last due.
    passed: Passed,
    /// The watchers to wake once the history is unlocked.
    to_wake: Vec<Arc<Notify>>,
}

/// Names one watcher.
#[derive(Debug)]
pub(super) struct WatcherId {
    prefix: Vec<u8>,
    number: u64,
}

/// What one watcher has not read yet.
#[derive(Debug, Default)]
pub(super) struct Inbox {
    /// The range of entries that contains all its unread changes. `None` if there are none.
    pub(super) unread: Option<RangeInclusive<u64>>,
    pub(super) is_progress_due: bool,
    wake: Arc<Notify>,
}

/// Counts commands and their bytes, to decide when a progress line is due.
#[derive(Debug, Default)]
pub(crate) struct Passed {
    commands: usize,
    bytes: usize,
}

/// The watchers of one prefix.
#[derive(Debug, Default)]
struct Prefix {
    inboxes: BTreeMap<u64, Inbox>,
    /// The last entry that has changed a key with this prefix. It keeps an entry with several such
    /// keys from being noted more than once.
    last_match: Option<u64>,
}

/// A progress line is due after this many commands, or this many bytes of them. Both are a small
/// part of the history, so that the client can continue at a different node however busy the
/// cluster is.
pub(crate) const PASSED_COMMANDS_MAX: usize = 1000;
pub(crate) const PASSED_BYTES_MAX: usize = 1 << 20;

impl Watchers {
    /// Adds a watcher, and returns its ID and the signal that wakes it.
    pub(super) fn add(
        &mut self,
        prefix: &str,
        unread: Option<RangeInclusive<u64>>,
    ) -> (WatcherId, Arc<Notify>) {
        self.last_id += 1;
        let id = WatcherId {
            prefix: prefix.into(),
            number: self.last_id,
        };
        let inbox = Inbox {
            unread,
            ..Inbox::default()
        };
        let wake = Arc::clone(&inbox.wake);

        let prefix = self.prefixes.entry(id.prefix.clone()).or_default();
        prefix.inboxes.insert(id.number, inbox);
        (id, wake)
    }

    pub(super) fn remove(&mut self, id: &WatcherId) {
        if let Some(prefix) = self.prefixes.get_mut(&id.prefix) {
            prefix.inboxes.remove(&id.number);
            if prefix.inboxes.is_empty() {
                self.prefixes.remove(&id.prefix);
            }
        }
    }

    pub(super) fn inbox(&mut self, id: &WatcherId) -> &mut Inbox {
        let prefix = self.prefixes.get_mut(&id.prefix);
        let inbox = prefix.and_then(|prefix| prefix.inboxes.get_mut(&id.number));
        inbox.expect("a watcher is removed only when it is dropped")
    }

    /// Tells the watchers of the keys that a new command changes. Wakes all watchers if progress
    /// lines are due.
    pub(super) fn note_command(&mut self, index: u64, command: &[u8]) {
        if self.prefixes.is_empty() {
            return;
        }

        let changes = Command::decode(command).map_or_else(|_| Vec::new(), |Command(all)| all);
        for change in changes {
            self.note_key(index, change.key.as_bytes());
        }

        if self.passed.makes_progress_due(command) {
            for inbox in self.prefixes.values_mut().flat_map(Prefix::inboxes) {
                inbox.is_progress_due = true;
                self.to_wake.push(Arc::clone(&inbox.wake));
            }
        }
    }

    /// Tells all watchers that a snapshot has replaced these entries, which may have changed any
    /// key.
    pub(super) fn note_gap(&mut self, entries: &RangeInclusive<u64>) {
        for prefix in self.prefixes.values_mut() {
            prefix.last_match = None;
            prefix.note(entries, &mut self.to_wake);
        }
    }

    /// The signals of the watchers that must be woken, collected since the last call.
    pub(super) fn take_woken(&mut self) -> Vec<Arc<Notify>> {
        std::mem::take(&mut self.to_wake)
    }

    /// Notes the entry `index` for each watched prefix of `key`, from the longest to the shortest.
    ///
    /// Each step finds the greatest watched prefix within the bound `end`. Either that is a prefix
    /// of the key, or the part that it shares with the key bounds every remaining match.
    fn note_key(&mut self, index: u64, key: &[u8]) {
        let mut end = Bound::Included(key);
        while let Some((name, prefix)) = self
            .prefixes
            .range_mut::<[u8], _>((Bound::Unbounded, end))
            .next_back()
        {
            let common = name.iter().zip(key).take_while(|(a, b)| a == b).count();
            let (shared, _) = key.split_at(common);
            if common < name.len() {
                end = Bound::Included(shared);
                continue;
            }

            if prefix.last_match.replace(index) != Some(index) {
                prefix.note(&(index..=index), &mut self.to_wake);
            }
            end = Bound::Excluded(shared);
        }
    }
}

impl Prefix {
    fn inboxes(&mut self) -> impl Iterator<Item = &mut Inbox> {
        self.inboxes.values_mut()
    }

    fn note(&mut self, entries: &RangeInclusive<u64>, to_wake: &mut Vec<Arc<Notify>>) {
        for inbox in self.inboxes() {
            if inbox.unread.is_none() {
                to_wake.push(Arc::clone(&inbox.wake));
            }
            let first = inbox.unread.as_ref().unwrap_or(entries).start();
            inbox.unread = Some(*first..=*entries.end());
        }
    }
}

impl Passed {
    /// Counts a command, and returns whether a progress line is due. If so, the count restarts.
    pub(crate) fn makes_progress_due(&mut self, command: &[u8]) -> bool {
        self.commands += 1;
        self.bytes += command.len();

        let is_due = self.commands >= PASSED_COMMANDS_MAX || self.bytes >= PASSED_BYTES_MAX;
        if is_due {
            *self = Self::default();
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::Change;

    #[test]
    fn a_key_concerns_exactly_the_watchers_of_its_prefixes() {
        let words = ["", "a", "aa", "ab", "aba", "abb", "abä", "abö", "b", "ba"];
        for chosen in 0..1_u32 << words.len() {
            let prefixes = (0..).zip(words).filter(|(bit, _)| chosen >> bit & 1 == 1);
            let mut watchers = Watchers::default();
            let add = |(_, prefix): (u32, _)| (prefix, watchers.add(prefix, None).0);
            let ids: Vec<_> = prefixes.map(add).collect();

            for (index, key) in (1..).zip(&words[1..]) {
                let command = Command(vec![Change::delete(*key)]).encode().unwrap();
                watchers.note_command(index, &command);
                for (prefix, id) in &ids {
                    let expected = key.starts_with(*prefix).then_some(index..=index);
                    assert_eq!(watchers.inbox(id).unread.take(), expected, "{prefix} {key}");
                }
            }

            for (_, id) in &ids {
                watchers.remove(id);
            }
            assert!(watchers.prefixes.is_empty());
        }
    }
}
