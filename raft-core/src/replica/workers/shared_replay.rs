//! Lets the subscriptions of a replica share one copy of the session table. A subscription must
//! skip the retries that the session layer did not apply, and only a *replay* of the log on that
//! table tells which ones those are.
//!
//! The subscription that is furthest ahead advances the table, and records the commands that were not applied. Those behind it
//! only look that up. A second copy exists only while a subscription is outside the range of the first.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

use crate::entry::{Entry, Payload};
use crate::id::LogIndex;
use crate::state_machine::Replay;

/// The replays that the subscriptions of one replica use.
#[derive(Debug, Default)]
pub(crate) struct Replays(Mutex<Vec<Weak<SharedReplay>>>);

/// A session table, and its decisions about a range of the log.
#[derive(Debug)]
pub(crate) struct SharedReplay(RwLock<Decisions>);

#[derive(Debug)]
struct Decisions {
    table: Box<dyn Replay>,
    /// The range begins after this index.
    after: LogIndex,
    /// The last entry that was replayed on the table, which ends the range.
    through: LogIndex,
    /// The entries in the range whose commands were not applied, in rising order.
    skipped: VecDeque<LogIndex>,
}

/// The effect of one entry on the state machine.
pub(crate) enum Decision {
    Applied(Bytes),
    Skipped,
    /// The entry is before the range, so its decision is no longer known.
    Forgotten,
}

/// A replay remembers this many skipped commands, in 1 MiB.
const SKIPPED_MAX: usize = 1 << 17;

impl Replays {
    /// Adds a table that reflects the log through `after`.
    pub(crate) fn add(&self, after: LogIndex, table: Box<dyn Replay>) -> Arc<SharedReplay> {
        let replay = Arc::new(SharedReplay(RwLock::new(Decisions {
            table,
            after,
            through: after,
            skipped: VecDeque::new(),
        })));

        let mut all = self.0.lock();
        all.retain(|other| other.strong_count() > 0);
        all.push(Arc::downgrade(&replay));
        replay
    }

    /// Of the replays whose range contains `taken`, the one that is furthest ahead. So
    /// subscriptions at the same position all choose the same one.
    pub(crate) fn covering(&self, taken: LogIndex) -> Option<Arc<SharedReplay>> {
        let all = self.0.lock();
        all.iter()
            .filter_map(Weak::upgrade)
            .filter_map(|replay| Some((replay.end_from(taken)?, replay)))
            .max_by_key(|(end, _)| *end)
            .map(|(_, replay)| replay)
    }
}

impl SharedReplay {
    /// Returns whether the command in `entry` was applied. The caller must have passed the previous
    /// entry to this replay, or have chosen this replay for that position.
    pub(crate) fn take(&self, entry: &Entry) -> Result<Decision, String> {
        // All but the first subscription only look the decision up, and need not wait for each other.
        if let Some(decision) = self.0.read().look_up(entry) {
            return Ok(decision);
        }

        let mut decisions = self.0.write();
        match decisions.look_up(entry) {
            Some(decision) => Ok(decision),
            None => decisions.advance(entry),
        }
    }

    /// The end of the range, if the range contains `taken`.
    fn end_from(&self, taken: LogIndex) -> Option<LogIndex> {
        let decisions = self.0.read();
        let range = decisions.after..=decisions.through;
        range.contains(&taken).then_some(decisions.through)
    }
}

impl Decisions {
    /// The recorded decision. `None` if the entry has not been replayed yet.
    fn look_up(&self, entry: &Entry) -> Option<Decision> {
        let index = entry.index();
        if index > self.through {
            return None;
        }

        Some(if index <= self.after {
            Decision::Forgotten
        } else if self.skipped.binary_search(&index).is_ok() {
            Decision::Skipped
        } else {
            let command = self.table.command_in(entry);
            command.map_or(Decision::Skipped, Decision::Applied)
        })
    }

    fn advance(&mut self, entry: &Entry) -> Result<Decision, String> {
        let command = self.table.take(entry)?;
        self.through = entry.index();

        if command.is_none() && matches!(entry.payload(), Payload::Command(_)) {
            self.skipped.push_back(entry.index());
        }
        if self.skipped.len() > SKIPPED_MAX
            && let Some(oldest) = self.skipped.pop_front()
        {
            self.after = oldest;
        }
        Ok(command.map_or(Decision::Skipped, Decision::Applied))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::Proposal;
    use crate::id::{ChainLink, Term};
    use crate::time::ClusterTime;

    /// Skips every command that repeats the one before it.
    #[derive(Debug, Default)]
    struct Repeats(Option<Bytes>);

    impl Replay for Repeats {
        fn take(&mut self, entry: &Entry) -> Result<Option<Bytes>, String> {
            let command = self.command_in(entry);
            let before = std::mem::replace(&mut self.0, command.clone());
            Ok(command.filter(|_| before != self.0))
        }

        fn command_in(&self, entry: &Entry) -> Option<Bytes> {
            match entry.payload() {
                Payload::Command(command) => Some(command.clone()),
                _ => None,
            }
        }
    }

    fn log(commands: impl IntoIterator<Item = &'static str>) -> Vec<Entry> {
        let mut last = ChainLink::ORIGIN;
        let place = |command: &'static str| {
            let proposal = Proposal::command(Bytes::from(command));
            let entry = Entry::new(last, Term::new(1), ClusterTime::ZERO, proposal);
            last = entry.link();
            entry
        };
        commands.into_iter().map(place).collect()
    }

    fn applied(replay: &SharedReplay, entries: &[Entry]) -> Vec<Bytes> {
        let command = |entry| match replay.take(entry).unwrap() {
            Decision::Applied(command) => Some(command),
            Decision::Skipped => None,
            Decision::Forgotten => panic!("{entry:?} is forgotten"),
        };
        entries.iter().filter_map(command).collect()
    }

    #[test]
    fn a_later_reader_gets_the_decisions_of_the_first() {
        let log = log(["a", "a", "b", "b", "a"]);
        let replay = Replays::default().add(LogIndex::ZERO, Box::<Repeats>::default());

        assert_eq!(applied(&replay, &log[..3]), ["a", "b"]);
        assert_eq!(applied(&replay, &log), ["a", "b", "a"]);
        assert_eq!(applied(&replay, &log[3..]), ["a"]);
    }

    #[test]
    fn a_reader_that_catches_up_changes_to_the_replay_that_is_ahead() {
        let log = log(["a", "b", "c", "d"]);
        let replays = Replays::default();
        let ahead = replays.add(LogIndex::new(2), Box::<Repeats>::default());
        let behind = replays.add(LogIndex::ZERO, Box::<Repeats>::default());
        applied(&ahead, &log[2..]);
        applied(&behind, &log[..2]);

        let chosen = |taken| replays.covering(LogIndex::new(taken));
        assert!(Arc::ptr_eq(&chosen(1).unwrap(), &behind));
        assert!(Arc::ptr_eq(&chosen(2).unwrap(), &ahead));
        assert!(chosen(5).is_none());

        drop(behind);
        assert!(chosen(1).is_none());
    }

    #[test]
    fn a_decision_that_is_no_longer_remembered_is_not_guessed() {
        let log = log(std::iter::repeat_n("a", SKIPPED_MAX + 2));
        let replay = Replays::default().add(LogIndex::ZERO, Box::<Repeats>::default());
        assert_eq!(applied(&replay, &log), ["a"]);

        assert!(matches!(replay.take(&log[1]), Ok(Decision::Forgotten)));
        assert!(applied(&replay, &log[2..]).is_empty());
    }
}
