//! A bounded history of recent writes, from which watchers read.
//!
//! A watcher may be slow, or resume at a different node. So it does not get its own queue, but
//! reads this history from its last entry. If it falls behind the history, it must list the keys
//! again.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::Notify;

use super::watchers::{WatcherId, Watchers};

/// The most recent commands, in log order, within [`COMMANDS_MAX`] and [`BYTES_MAX`].
#[derive(Debug, Default)]
pub(super) struct History {
    commands: VecDeque<(u64, Bytes)>,
    bytes: usize,
    /// Every change after the entry with this index is here.
    complete_after: u64,
    pub(super) watchers: Watchers,
}

/// What a watcher gets from one read of the history.
#[derive(Debug)]
pub(crate) struct News {
    /// The next commands that may concern the watcher, with their log indexes. Their guards (see
    /// `transaction`) are removed. Empty if there are none.
    pub(crate) commands: Vec<(u64, Bytes)>,
    /// Whether so many commands were applied that the watcher must tell its client its position,
    /// even if none concerned it.
    pub(crate) is_progress_due: bool,
}

/// The changes since an entry are no longer known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the changes after entry {asked} are not known any more: list the keys again, and watch from the index of that list"
)]
pub struct HistoryGone {
    asked: u64,
}

const COMMANDS_MAX: usize = 10_000;
const BYTES_MAX: usize = 16 << 20;
/// How much a watcher gets at once, in bytes. A larger command comes alone.
pub(crate) const PART_BYTES: usize = 16 << 10;

impl History {
    /// Adds a command. Its bytes are copied, because a slice would keep a whole received message in
    /// memory.
    pub(super) fn add(&mut self, index: u64, command: &[u8]) {
        self.watchers.note_command(index, command);
        self.bytes += command.len();
        self.commands
            .push_back((index, Bytes::copy_from_slice(command)));
        while (self.commands.len() > COMMANDS_MAX || self.bytes > BYTES_MAX)
            && let Some((index, oldest)) = self.commands.pop_front()
        {
            self.bytes -= oldest.len();
            self.complete_after = index;
        }
    }

    /// Empties the history, because a snapshot has replaced the state through the entry `index`.
    pub(super) fn restart(&mut self, index: u64) {
        self.watchers.note_gap(&(self.last() + 1..=index));
        *self = Self {
            complete_after: index,
            watchers: std::mem::take(&mut self.watchers),
            ..Self::default()
        };
    }

    /// Adds a watcher of the changes after an entry. Returns its ID, and the signal that wakes it.
    pub(super) fn watch(
        &mut self,
        after: u64,
        prefix: &str,
    ) -> Result<(WatcherId, Arc<Notify>), HistoryGone> {
        self.check_known(after)?;
        let unread = (after < self.last()).then(|| after + 1..=self.last());
        Ok(self.watchers.add(prefix, unread))
    }

    /// Reads the next commands for a watcher that has all its changes through `position`. Advances
    /// `position` past commands for other keys, up to the first one returned.
    pub(super) fn look(&mut self, id: &WatcherId, position: &mut u64) -> Result<News, HistoryGone> {
        let inbox = self.watchers.inbox(id);
        let is_progress_due = std::mem::take(&mut inbox.is_progress_due);

        let mut commands = Vec::new();
        if let Some((first, last)) = inbox.unread.clone().map(RangeInclusive::into_inner) {
            *position = (*position).max(first.saturating_sub(1));
            commands = self.between(*position, last)?;

            let read = commands.last().map_or(last, |(index, _)| *index);
            self.watchers.inbox(id).unread = (read < last).then(|| read + 1..=last);
        }
        if commands.is_empty() {
            *position = (*position).max(self.last());
        }

        Ok(News {
            commands,
            is_progress_due,
        })
    }

    /// The index through which the history has all changes.
    fn last(&self) -> u64 {
        let newest = self.commands.back();
        newest.map_or(self.complete_after, |(index, _)| *index)
    }

    fn check_known(&self, asked: u64) -> Result<(), HistoryGone> {
        match asked < self.complete_after {
            true => Err(HistoryGone { asked }),
            false => Ok(()),
        }
    }

    /// The first commands after the entry `asked`, at most through the entry `through`, with their
    /// indices.
    fn between(&self, asked: u64, through: u64) -> Result<Vec<(u64, Bytes)>, HistoryGone> {
        self.check_known(asked)?;
        let first = self.commands.partition_point(|(index, _)| *index <= asked);
        let mut bytes = 0;
        let commands = self.commands.range(first..).take_while(|(index, command)| {
            let is_first = bytes == 0;
            bytes += command.len();
            *index <= through && (is_first || bytes <= PART_BYTES)
        });
        Ok(commands.cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_forgotten_is_rejected_and_not_left_out() {
        let mut history = History::default();
        for index in 1..=COMMANDS_MAX as u64 + 2 {
            history.add(index, b"command");
        }
        let gone = history.between(1, u64::MAX).unwrap_err();
        assert!(gone.to_string().contains("list the keys again"), "{gone}");
        assert_eq!(history.between(2, u64::MAX).unwrap()[0].0, 3);
        let large = vec![0; BYTES_MAX / 2];
        for index in [20_000, 20_001, 20_002] {
            history.add(index, &large);
        }
        assert!(history.between(19_999, u64::MAX).is_err());
        assert_eq!(
            history.between(20_000, u64::MAX).unwrap().len(),
            1,
            "one fills a part"
        );
        history.restart(30_000);
        assert!(history.between(29_999, u64::MAX).is_err());
        assert_eq!(history.between(30_000, u64::MAX), Ok(Vec::new()));
    }
}
