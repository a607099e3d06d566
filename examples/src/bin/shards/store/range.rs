//! The state of one range of keys, which one Raft group replicates.
//!
//! The id of the group is the first key of the range. A split gives the keys from `at` on to the new group `at`:
//!
//! | step | group | command | the keys are served by |
//! |---|---|---|---|
//! | 1 | parent | [`Command::Plan`] | the parent |
//! | 2 | child | none: the group is created | the parent |
//! | 3 | parent | [`Command::Freeze`] | no group |
//! | 4 | child | [`Command::Import`] | no group |
//! | 5 | parent | [`Command::HandOver`] | no group |
//! | 6 | child | [`Command::Activate`] | the child |
//! | 7 | parent | [`Command::Drop`] | the child |
//!
//! Each step is idempotent, also if its copy arrives after later steps. So a split needs no transaction across groups: after
//! a crash, the parent's [`Split`] says where to resume.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use raft_core::NodeId;
use serde::{Deserialize, Serialize};

pub(crate) type Key = u64;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    /// Sets a value. The only command that is not idempotent.
    Put { key: Key, value: String },
    /// Begins a split, unless one is under way.
    Plan { at: Key, voters: Vec<NodeId> },
    /// Stops serving the keys from `at` on, so that their values no longer change.
    Freeze { at: Key },
    /// Copies frozen values into a new range.
    Import { values: Vec<(Key, String)> },
    /// Records that the child has every value.
    HandOver { at: Key },
    /// Lets a new range serve its keys through `last`.
    Activate { last: Key },
    /// Deletes the values that were handed over, and ends the split.
    Drop { at: Key },
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Response {
    Done,
    /// The range does not serve the key of a `Put`, and is unchanged.
    NotServed,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Range {
    pub(crate) first: Key,
    /// The last key that the range serves. `None` until it is activated.
    last: Option<Key>,
    pub(crate) values: BTreeMap<Key, String>,
    pub(crate) split: Option<Split>,
    /// The number of values that were ever put.
    pub(crate) writes: u64,
}

/// A split that is under way, as its parent records it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Split {
    /// The child's first key.
    pub(crate) at: Key,
    /// The child's last key.
    pub(crate) last: Key,
    /// Unused. Stored logs and snapshots may have the child's initial voters here.
    pub(crate) voters: Vec<NodeId>,
    pub(crate) stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Stage {
    Planned,
    Frozen,
    HandedOver,
}

impl Range {
    /// A range that serves no key yet.
    pub(crate) fn new(first: Key) -> Self {
        Self {
            first,
            ..Self::default()
        }
    }

    /// The keys that the range serves. No two ranges ever serve the same key.
    pub(crate) fn keys(&self) -> Option<RangeInclusive<Key>> {
        Some(self.first..=self.last?)
    }

    pub(crate) fn serves(&self, key: Key) -> bool {
        self.keys().is_some_and(|keys| keys.contains(&key))
    }

    pub(crate) fn apply(&mut self, command: Command) -> Response {
        match command {
            // The route may have changed since the command was proposed, so only this check counts.
            Command::Put { key, .. } if !self.serves(key) => return Response::NotServed,
            Command::Put { key, value } => {
                self.values.insert(key, value);
                self.writes += 1;
            }
            Command::Plan { at, voters } => {
                if self.split.is_none() && at > self.first && self.serves(at) {
                    self.split = self.last.map(|last| Split {
                        at,
                        last,
                        voters,
                        stage: Stage::Planned,
                    });
                }
            }
            Command::Freeze { at } => {
                if let Some(split) = self.split_in(at, Stage::Planned) {
                    split.stage = Stage::Frozen;
                    self.last = Some(at - 1);
                }
            }
            Command::Import { values } => {
                // A late copy must not replace the values that clients have written since.
                if self.last.is_none() {
                    self.values.extend(values);
                }
            }
            Command::HandOver { at } => {
                if let Some(split) = self.split_in(at, Stage::Frozen) {
                    split.stage = Stage::HandedOver;
                }
            }
            // A late copy must not take back keys that the range has split off since.
            Command::Activate { last } => self.last = self.last.or(Some(last)),
            Command::Drop { at } => {
                if self.split_in(at, Stage::HandedOver).is_some() {
                    self.values.split_off(&at);
                    self.split = None;
                }
            }
        }

        Response::Done
    }

    fn split_in(&mut self, at: Key, stage: Stage) -> Option<&mut Split> {
        (self.split.as_mut()).filter(|split| split.at == at && split.stage == stage)
    }
}
