//! The last commands that have changed something, for clients that watch the keys.

use std::collections::VecDeque;

use bytes::Bytes;

/// Commands in the order of their entries. There are no older ones than the limits permit.
#[derive(Debug, Default)]
pub(super) struct History {
    commands: VecDeque<(u64, Bytes)>,
    bytes: usize,
    /// Every change after the entry with this index is here.
    complete_after: u64,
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
    /// Adds a command. Its bytes are copied, because a slice would keep a whole received message in memory.
    pub(super) fn add(&mut self, index: u64, command: &[u8]) {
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

    /// Begins again after the entry `index`, whose state came from a snapshot.
    pub(super) fn restart(&mut self, index: u64) {
        *self = Self {
            complete_after: index,
            ..Self::default()
        };
    }

    /// The first commands after an entry, with their indices.
    pub(super) fn after(&self, asked: u64) -> Result<Vec<(u64, Bytes)>, HistoryGone> {
        if asked < self.complete_after {
            return Err(HistoryGone { asked });
        }
        let first = self.commands.partition_point(|(index, _)| *index <= asked);
        let mut bytes = 0;
        let commands = self.commands.range(first..).take_while(|(_, command)| {
            let is_first = bytes == 0;
            bytes += command.len();
            is_first || bytes <= PART_BYTES
        });
        Ok(commands.cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_forgotten_is_refused_and_not_left_out() {
        let mut history = History::default();
        for index in 1..=COMMANDS_MAX as u64 + 2 {
            history.add(index, b"command");
        }
        let gone = history.after(1).unwrap_err();
        assert!(gone.to_string().contains("list the keys again"), "{gone}");
        assert_eq!(history.after(2).unwrap()[0].0, 3);
        let large = vec![0; BYTES_MAX / 2];
        for index in [20_000, 20_001, 20_002] {
            history.add(index, &large);
        }
        assert!(history.after(19_999).is_err());
        assert_eq!(history.after(20_000).unwrap().len(), 1, "one fills a part");
        history.restart(30_000);
        assert!(history.after(29_999).is_err());
        assert_eq!(history.after(30_000), Ok(Vec::new()));
    }
}
