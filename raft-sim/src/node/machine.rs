//! The state of the simulator's own state machine: a few registers, and a hash of all applied
//! commands. Equal hashes show that two replicas applied the same history. The type also serves as
//! a snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::entry::{Entry, Payload};
use raft_core::id::{ChainLink, LogId, LogIndex};
use raft_core::internal::sim::Position;
use raft_core::membership::Membership;
use raft_core::snapshot::{SnapshotHeader, SnapshotMeta};
use raft_core::time::ClusterTime;

/// Registers by key. A clone is a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Machine {
    /// The last applied entry.
    pub(crate) last: ChainLink,
    pub(crate) time: ClusterTime,
    command_version: u16,
    /// The membership in force at that entry, and the entry that contains it.
    pub(crate) membership: Option<(LogId, Arc<Membership>)>,
    registers: BTreeMap<u8, u64>,
    /// A hash of everything that was applied, in order.
    pub(crate) hash: u32,
    /// The bytes of a snapshot, which may be those of a user's machine. `None` if this is not a snapshot.
    pub(crate) saved: Option<Bytes>,
}

/// Writes `value` to the register `key`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Command {
    pub(crate) key: u8,
    pub(crate) value: u64,
}

/// A bit in a command's key that only the newer of two simulated program versions can decode.
pub(crate) const RELAXED_KEY: u8 = 0x80;

/// The register that `Machine::stray` writes. No command uses it.
const STRAY_KEY: u8 = 0x7f;

impl Machine {
    /// Applies the next entry of the log.
    pub(crate) fn apply(&mut self, entry: &Entry) {
        assert!(
            entry.follows(self.last),
            "entry {entry:?} is applied after {}",
            self.last
        );
        self.last = entry.link();
        self.time = entry.time();
        self.command_version = entry.command_version();
        match entry.payload() {
            Payload::Command(command) => {
                self.execute(entry.id(), entry.time(), command);
            }
            Payload::Membership { membership, .. } => {
                self.membership = Some((entry.id(), Arc::clone(membership)));
            }
            _ => {} // No other entry changes the machine.
        }
    }

    /// Executes a command, and returns the written value.
    pub(crate) fn execute(&mut self, id: LogId, time: ClusterTime, command: &Bytes) -> Option<u64> {
        let (index, term) = (id.index.get().to_le_bytes(), id.term.get().to_le_bytes());
        let time = time.as_micros().to_le_bytes();
        for part in [&index[..], &term, &time, command] {
            self.hash = crc32c::crc32c_append(self.hash, part);
        }
        let command = Command::decode(command)?;
        self.registers.insert(command.key, command.value);
        Some(command.value)
    }

    /// Simulates nondeterminism by writing a value that no command determines. Snapshots and
    /// digests include it. The hash does not, so the checkers can still compare the rest.
    pub(crate) fn stray(&mut self, value: u64) {
        self.registers.insert(STRAY_KEY, value);
    }

    /// The state of a machine that was restored from this snapshot.
    pub(crate) fn restored(self) -> Self {
        Self {
            saved: None,
            ..self
        }
    }

    /// Moves the machine to this position in the log.
    pub(crate) fn move_to(&mut self, position: &Position) {
        self.last = position.last;
        self.time = position.time;
        self.command_version = position.command_version;
        self.membership.clone_from(&position.membership);
    }

    /// A snapshot with these bytes. If they belong to a user's machine, its state remains unknown here.
    pub(crate) fn saved(header: SnapshotHeader, bytes: Bytes) -> (SnapshotMeta, Self) {
        let mut place = Self::default();
        place.move_to(&Position::after(&header));
        let meta = SnapshotMeta {
            header,
            size: bytes.len() as u64,
            checksum: crc32c::crc32c(&bytes),
        };
        let machine = place.decoded(&bytes).unwrap_or(Self {
            saved: Some(bytes),
            ..place
        });
        (meta, machine)
    }

    pub(crate) fn applied(&self) -> LogIndex {
        self.last.id.index
    }

    /// The state as the bytes of a snapshot.
    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = self.hash.to_le_bytes().to_vec();
        for (key, value) in &self.registers {
            bytes.push(*key);
            bytes.extend_from_slice(&value.to_le_bytes());
        }
        bytes.into()
    }

    /// Decodes the bytes of a snapshot, at the same position in the log as `self`. `None` if they are not
    /// the encoding of a state.
    pub(crate) fn decoded(&self, bytes: &Bytes) -> Option<Self> {
        let (hash, mut rest) = bytes.split_first_chunk()?;
        let mut registers = BTreeMap::new();
        while let Some((key, after)) = rest.split_first() {
            let (value, after) = after.split_first_chunk()?;
            registers.insert(*key, u64::from_le_bytes(*value));
            rest = after;
        }
        Some(Self {
            hash: u32::from_le_bytes(*hash),
            registers,
            saved: Some(bytes.clone()),
            ..self.clone()
        })
    }

    /// The description of a snapshot of this state. `None` before the first membership.
    pub(crate) fn meta(&self) -> Option<SnapshotMeta> {
        let (membership_at, membership) = self.membership.clone()?;
        let header = SnapshotHeader {
            command_version: self.command_version,
            last: self.last,
            time: self.time,
            membership,
            membership_at,
        };
        let (size, checksum) = match &self.saved {
            Some(bytes) => (bytes.len() as u64, crc32c::crc32c(bytes)),
            None => (0, self.hash),
        };
        Some(SnapshotMeta {
            header,
            size,
            checksum,
        })
    }
}

impl Command {
    pub(crate) fn encode(self, padding: usize) -> Bytes {
        let mut bytes = vec![self.key];
        bytes.extend_from_slice(&self.value.to_le_bytes());
        bytes.resize(bytes.len() + padding, 0);
        bytes.into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (key, rest) = bytes.split_first()?;
        Some(Self {
            key: *key,
            value: u64::from_le_bytes(*rest.first_chunk()?),
        })
    }
}
