//! The oracle for crash tests. After a crash, a store may have any prefix of its unsynced calls, so
//! there is no single right answer. [`History`] records the calls, and decides whether the
//! recovered contents are allowed.

use std::collections::BTreeMap;
use std::fmt;

use raft_core::entry::Entry;
use raft_core::id::{ChainLink, LogId, LogIndex, Term};
use raft_core::store::{StableKey, StoreError, Stores};
use rand_core::Rng;
use rand_pcg::Pcg64;

use super::{command, entries_after, sized};

/// A call on the log or on the stable records.
#[derive(Clone, Debug)]
pub(super) enum Call {
    Append(Vec<Entry>),
    Truncate(LogIndex),
    Purge(ChainLink),
    Sync,
    Set(StableKey, Vec<u8>),
    SetWithLog(StableKey, Vec<u8>),
}

/// The contents of a store, except for snapshots.
#[derive(Clone, Default, PartialEq)]
pub(super) struct StoreContents {
    pub(super) log: Log,
    pub(super) records: BTreeMap<StableKey, Vec<u8>>,
}

#[derive(Clone, Default, PartialEq)]
pub(super) struct Log {
    pub(super) purged: ChainLink,
    pub(super) entries: Vec<Entry>,
}

/// The durable state, and the calls since then.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    durable: StoreContents,
    unsynced: Vec<Call>,
    setting: Option<(StableKey, Vec<u8>)>,
    /// The record that the next sync makes durable at the latest.
    set_with_log: Option<(StableKey, Vec<u8>)>,
}

/// A few calls. The last of them makes all of them durable.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// Replaces the hard state by a value of this many bytes.
    Vote {
        number: u64,
        bytes: usize,
    },
    Append {
        term: u64,
        count: usize,
    },
    /// Replaces the hard state, and appends entries.
    VoteAndAppend {
        number: u64,
        term: u64,
        count: usize,
    },
    /// Appends each entry with a call of its own, and syncs once.
    Burst {
        term: u64,
        count: usize,
    },
    Large {
        term: u64,
        bytes: usize,
    },
    Replace {
        keep: usize,
        term: u64,
        count: usize,
    },
    Purge {
        count: usize,
    },
    PurgeBeyond {
        distance: u64,
        term: u64,
    },
}

impl Call {
    pub(super) fn make(&self, stores: &mut Stores) -> Result<(), StoreError> {
        match self {
            // A store may implement the two methods separately, so both are used.
            Self::Append(entries) if entries.len().is_multiple_of(2) => {
                stores.log.append_shared(&entries.iter().cloned().collect())
            }
            Self::Append(entries) => stores.log.append(entries),
            Self::Truncate(from) => stores.log.truncate_suffix(*from),
            Self::Purge(through) => stores.log.purge_prefix(*through),
            Self::Sync => stores.log.sync(),
            Self::Set(key, value) => stores.stable.set(*key, value),
            Self::SetWithLog(key, value) => stores.stable.set_with_log(*key, value),
        }
    }
}

impl StoreContents {
    /// Reads everything.
    pub(super) fn read(stores: &Stores) -> Result<Self, StoreError> {
        let bounds = stores.log.bounds()?;
        let entries = match bounds.is_empty() {
            true => Vec::new(),
            false => stores.log.reader()?.read(bounds.range(), usize::MAX)?,
        };
        let log = Log {
            purged: bounds.purged,
            entries,
        };
        assert_eq!(log.last(), bounds.last, "the log ends with its last entry");
        let mut last = log.purged;
        for entry in &log.entries {
            assert!(entry.follows(last), "{entry:?} does not follow {last}");
            last = entry.link();
        }
        let mut records = BTreeMap::new();
        for key in StableKey::ALL {
            records.extend(stores.stable.get(key)?.map(|value| (key, value)));
        }
        Ok(Self { log, records })
    }
}

/// Prints only the size and the checksum of each record.
impl fmt::Debug for StoreContents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the log {:?}", self.log)?;
        for (key, value) in &self.records {
            let checksum = crc32c::crc32c(value);
            write!(f, ", {key:?} of {} bytes ({checksum:08x})", value.len())?;
        }
        Ok(())
    }
}

impl Log {
    pub(super) fn last(&self) -> ChainLink {
        self.entries.last().map_or(self.purged, Entry::link)
    }

    fn apply(&mut self, call: &Call) {
        match call {
            Call::Append(entries) => self.entries.extend(entries.iter().cloned()),
            Call::Truncate(from) => self.entries.retain(|entry| entry.index() < *from),
            Call::Purge(through) if through.id.index > self.purged.id.index => {
                let held = self.entries.iter().any(|entry| entry.link() == *through);
                let stays = |entry: &Entry| held && entry.index() > through.id.index;
                self.entries.retain(stays);
                self.purged = *through;
            }
            Call::Purge(_) | Call::Sync | Call::Set(..) | Call::SetWithLog(..) => {}
        }
    }
}

/// Prints only the beginning and the end of the log, and the entries where the term changes.
impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "after {}:", self.purged)?;
        let mut term = None;
        for entry in &self.entries {
            if term != Some(entry.term()) {
                write!(f, " from {}", entry.link())?;
            }
            term = Some(entry.term());
        }
        write!(f, " through {}", self.last())
    }
}

impl History {
    /// A history in which everything is durable.
    pub(super) fn of(durable: StoreContents) -> Self {
        Self {
            durable,
            ..Self::default()
        }
    }

    /// The call begins, and may take effect from now on.
    pub(super) fn begun(&mut self, call: &Call) {
        match call {
            Call::Set(key, value) => self.setting = Some((*key, value.clone())),
            Call::SetWithLog(key, value) => self.set_with_log = Some((*key, value.clone())),
            Call::Sync => {}
            Call::Append(_) | Call::Truncate(_) | Call::Purge(_) => {
                self.unsynced.push(call.clone());
            }
        }
    }

    /// The call has returned without an error.
    pub(super) fn returned(&mut self, call: &Call) {
        match call {
            Call::Set(..) => self.durable.records.extend(self.setting.take()),
            Call::Sync => {
                for call in self.unsynced.drain(..) {
                    self.durable.log.apply(&call);
                }
                self.durable.records.extend(self.set_with_log.take());
            }
            Call::Append(_) | Call::Truncate(_) | Call::Purge(_) | Call::SetWithLog(..) => {}
        }
    }

    /// Makes the call on `stores`, and records it.
    pub(super) fn make(&mut self, call: &Call, stores: &mut Stores) -> Result<(), StoreError> {
        self.begun(call);
        call.make(stores)?;
        self.returned(call);
        Ok(())
    }

    /// The state with the effect of every call.
    pub(super) fn now(&self) -> StoreContents {
        let mut state = self.durable.clone();
        for call in &self.unsynced {
            state.log.apply(call);
        }
        state.records.extend(self.new_records());
        state
    }

    /// Whether a store may have these contents after a crash: the durable contents plus some prefix
    /// of the calls since. If the log has changed, the record that was set with the log must be
    /// there too.
    pub(super) fn explains(&self, found: &StoreContents) -> bool {
        let mut with_new = self.durable.records.clone();
        with_new.extend(self.new_records());
        let needs_new = self.set_with_log.is_some() && found.log != self.durable.log;
        let is_old = found.records == self.durable.records && !needs_new;
        (is_old || found.records == with_new) && self.explains_log(&found.log)
    }

    /// The records that may not be durable yet.
    fn new_records(&self) -> impl Iterator<Item = (StableKey, Vec<u8>)> {
        self.setting
            .clone()
            .into_iter()
            .chain(self.set_with_log.clone())
    }

    fn explains_log(&self, found: &Log) -> bool {
        let mut log = self.durable.log.clone();
        if log == *found {
            return true;
        }
        for call in &self.unsynced {
            // A crash during a call may leave some of its entries, but never a part of one.
            let alone = |entry: &Entry| Call::Append(vec![entry.clone()]);
            let parts = match call {
                Call::Append(entries) => entries.iter().map(alone).collect(),
                whole => vec![whole.clone()],
            };
            for part in &parts {
                log.apply(part);
                if log == *found {
                    return true;
                }
            }
        }
        false
    }

    /// Panics if a store must not have this state after a crash.
    #[track_caller]
    pub(super) fn check(&self, found: &StoreContents, moment: &dyn fmt::Display) {
        assert!(
            self.explains(found),
            "{moment}: found {found:?},\nexpected {:?},\nwith at most {} calls more: {:?}",
            self.durable,
            self.unsynced.len() + self.new_records().count(),
            self.now(),
        );
    }
}

impl Step {
    /// The calls of this step, for a store that has this `state`.
    pub(super) fn calls(&self, state: &StoreContents) -> Vec<Call> {
        let (log, last) = (&state.log, state.log.last());
        let mut calls = match *self {
            Self::Vote { number, bytes } => {
                let value = number.to_le_bytes().into_iter().cycle().take(bytes);
                return vec![Call::Set(StableKey::HardState, value.collect())];
            }
            Self::VoteAndAppend {
                number,
                term,
                count,
            } => vec![
                Call::SetWithLog(StableKey::HardState, number.to_le_bytes().to_vec()),
                Call::Append(entries_after(last, term, count)),
            ],
            Self::Append { term, count } => vec![Call::Append(entries_after(last, term, count))],
            Self::Burst { term, count } => {
                let entries = entries_after(last, term, count).into_iter();
                entries.map(|entry| Call::Append(vec![entry])).collect()
            }
            Self::Large { term, bytes } => {
                let large = sized(last, term, bytes);
                let after = command(large.link(), term);
                vec![Call::Append(vec![large, after])]
            }
            Self::Replace { keep, term, count } => {
                let kept = keep.checked_sub(1).and_then(|at| log.entries.get(at));
                let last = kept.map_or(log.purged, Entry::link);
                vec![
                    Call::Truncate(last.id.index.next()),
                    Call::Append(entries_after(last, term, count)),
                ]
            }
            Self::Purge { count } => {
                let through = count.checked_sub(1).and_then(|at| log.entries.get(at));
                vec![Call::Purge(through.map_or(log.purged, Entry::link))]
            }
            Self::PurgeBeyond { distance, term } => {
                let id = LogId::new(Term::new(term), last.id.index.plus(distance));
                let through = ChainLink {
                    id,
                    checksum: 0xabc,
                };
                vec![
                    Call::Purge(through),
                    Call::Append(entries_after(through, term, 2)),
                ]
            }
        };

        calls.push(Call::Sync);
        calls
    }

    /// A random step for a store that has this `state`. `number` makes its contents unique.
    pub(super) fn random(chance: &mut Pcg64, state: &StoreContents, number: u64) -> Self {
        let entries = state.log.entries.len();
        let last_term = state.log.last().id.term.get();
        let term = last_term + u64::from(below(chance, 4) == 0);
        let term = term.max(1);

        if entries > 400 {
            return Self::Purge {
                count: entries / 2 + below(chance, entries / 2),
            };
        }

        match below(chance, 18) {
            0..5 => Self::Append {
                term,
                count: 1 + below(chance, 20),
            },
            5..7 => Self::Burst { term, count: 60 },
            7 => Self::Large {
                term,
                bytes: 1 + below(chance, 200_000),
            },
            8..11 => Self::Replace {
                keep: below(chance, entries + 1),
                term: last_term + 1,
                count: below(chance, 10),
            },
            11 | 12 if entries > 0 => Self::Purge {
                count: 1 + below(chance, entries),
            },
            13 => Self::PurgeBeyond {
                distance: 1 + below(chance, 5) as u64,
                term: last_term + 1,
            },
            14 | 15 => Self::VoteAndAppend {
                number,
                term,
                count: 1 + below(chance, 5),
            },
            _ => Self::Vote {
                number,
                bytes: below(chance, 1200),
            },
        }
    }
}

pub(super) const fn vote(number: u64, bytes: usize) -> Step {
    Step::Vote { number, bytes }
}

/// Carries out all steps.
#[track_caller]
pub(super) fn run(stores: &mut Stores, history: &mut History, steps: &[Step]) {
    for step in steps {
        for call in step.calls(&history.now()) {
            history.make(&call, stores).expect("the call");
        }
    }
}

pub(super) fn below(chance: &mut Pcg64, end: usize) -> usize {
    usize::try_from(chance.next_u64() % end.max(1) as u64).unwrap_or(0)
}
