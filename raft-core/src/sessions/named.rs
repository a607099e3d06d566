//! The table of named requests. Each is one command that is applied once, and remembered until its
//! deadline.
//!
//! A busy group remembers about a million of them. So an entry is small, and a snapshot shares the
//! entries with the table instead of copying them.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::SessionId;
use super::limits::NAMED_BYTES;
use super::reply::Answer;
use crate::time::ClusterTime;

/// The named requests that are remembered, with their indexes.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct NamedTable {
    requests: NamedRequests,
    names: BTreeMap<u128, SessionId>,
    deadlines: BTreeSet<(ClusterTime, SessionId)>,
    bytes: u64,
    /// The number of requests that have no fingerprint, so that their commands cannot be compared.
    uncompared: usize,
}

/// Named requests in log order, in copy-on-write chunks. A clone shares each chunk until one side
/// changes it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct NamedRequests(BTreeMap<u64, Arc<VecDeque<Named>>>);

/// One named request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Named {
    /// The index of the log entry that applied the command.
    pub(super) id: SessionId,
    pub(super) name: u128,
    pub(super) fingerprint: Fingerprint,
    /// The time at which the request is forgotten.
    pub(super) deadline: ClusterTime,
    /// The limit under which the request was admitted.
    pub(super) sessions_max: u32,
    pub(super) response_bytes_max: u32,
    /// `None` until the machine has applied the batch.
    pub(super) answer: Option<Answer>,
}

/// The length and CRC of a command. A fingerprint only selects the reply to a retry, and never
/// decides whether a command is applied. So replicas of a build without fingerprints keep the same
/// state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fingerprint(pub(super) u64);

/// The number of log indexes that one chunk covers.
const CHUNK_INDEXES: u64 = 1_024;

impl NamedTable {
    pub(super) fn len(&self) -> usize {
        self.names.len()
    }

    /// The size of all requests with their responses.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn has_uncompared(&self) -> bool {
        self.uncompared > 0
    }

    pub(super) fn requests(&self) -> &NamedRequests {
        &self.requests
    }

    pub(super) fn find(&self, name: u128) -> Option<&Named> {
        self.get(*self.names.get(&name)?)
    }

    pub(super) fn get(&self, id: SessionId) -> Option<&Named> {
        let chunk = self.requests.0.get(&chunk_of(id))?;
        chunk.get(position(chunk, id).ok()?)
    }

    /// Inserts a request whose id and name are new.
    pub(super) fn insert(&mut self, named: Named) {
        self.names.insert(named.name, named.id);
        self.deadlines.insert((named.deadline, named.id));
        self.bytes += named.bytes();
        self.uncompared += usize::from(named.fingerprint == Fingerprint::UNKNOWN);

        let chunk = Arc::make_mut(self.requests.0.entry(chunk_of(named.id)).or_default());
        let (Ok(at) | Err(at)) = position(chunk, named.id);
        chunk.insert(at, named);
    }

    /// Records the response to the request `id`. Returns false if the request has expired
    /// meanwhile.
    pub(super) fn applied(&mut self, id: SessionId, response: &Bytes) -> bool {
        let chunk = self.requests.0.get_mut(&chunk_of(id));
        let named = chunk.and_then(|chunk| {
            let at = position(chunk, id).ok()?;
            Arc::make_mut(chunk).get_mut(at)
        });
        let Some(named) = named else {
            return false;
        };
        self.bytes -= named.bytes();
        named.answer = Some(match Answer::of(response, named.response_bytes_max) {
            // Copy the response, because a slice could pin a larger buffer than the table accounts
            // for.
            Answer::Response(response) => Answer::Response(Bytes::copy_from_slice(&response)),
            Answer::TooLarge => Answer::TooLarge,
        });
        self.bytes += named.bytes();
        true
    }

    /// Removes one request whose deadline has come, and returns its id. `None` if there is none.
    pub(super) fn expire_one(&mut self, now: ClusterTime) -> Option<SessionId> {
        let (_, id) = *self.deadlines.first().filter(|(at, _)| *at <= now)?;
        self.remove(id).map(|named| named.id)
    }

    /// Removes the requests from `first` on.
    pub(super) fn end_from(&mut self, first: SessionId) {
        let later = self.requests.iter().rev().map(|named| named.id);
        for id in later.take_while(|id| *id >= first).collect::<Vec<_>>() {
            self.remove(id);
        }
    }

    fn remove(&mut self, id: SessionId) -> Option<Named> {
        let chunk = self.requests.0.get_mut(&chunk_of(id))?;
        let at = position(chunk, id).ok()?;
        let named = Arc::make_mut(chunk).remove(at)?;
        if chunk.is_empty() {
            self.requests.0.remove(&chunk_of(id));
        }
        self.names.remove(&named.name);
        self.deadlines.remove(&(named.deadline, id));
        self.bytes -= named.bytes();
        self.uncompared -= usize::from(named.fingerprint == Fingerprint::UNKNOWN);
        Some(named)
    }
}

impl NamedRequests {
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &Named> {
        self.0.values().flat_map(|chunk| chunk.iter())
    }

    pub(super) fn len(&self) -> usize {
        self.0.values().map(|chunk| chunk.len()).sum()
    }
}

impl Named {
    fn bytes(&self) -> u64 {
        NAMED_BYTES + self.answer.as_ref().map_or(0, Answer::bytes)
    }
}

impl Fingerprint {
    /// Stands for a command that is not compared. Every build that has no fingerprints stores this
    /// number in their place.
    pub(super) const UNKNOWN: Self = Self(1);

    pub(super) fn of(command: &[u8]) -> Self {
        let length = (command.len() as u64) << 32;
        // The top bit distinguishes a real fingerprint from `UNKNOWN`.
        Self(1 << 63 | length | u64::from(crc32c::crc32c(command)))
    }

    /// Whether the two commands are known to be different.
    pub(super) fn contradicts(self, other: Self) -> bool {
        self != other && self != Self::UNKNOWN && other != Self::UNKNOWN
    }
}

fn chunk_of(id: SessionId) -> u64 {
    id.index().get() / CHUNK_INDEXES
}

fn position(chunk: &VecDeque<Named>, id: SessionId) -> Result<usize, usize> {
    chunk.binary_search_by_key(&id, |named| named.id)
}
