//! The places of the nodes and their backends.

use clap::ValueEnum;
use raft_backends::{StoreKind, TransportKind};
use serde::{Deserialize, Serialize};

/// The backends of the nodes, and the threads that they run on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Setting {
    /// In memory, without a network; all nodes and the writers on one thread.
    Memory,
    /// In memory, without a network; all nodes on one thread, the writers on another one.
    MemoryTwoThreads,
    /// Over TCP, in memory; here and below, each node and the writers have threads of their own.
    Tcp,
    /// Over TCP with TLS, in memory.
    Tls,
    /// Over QUIC, in memory.
    Quic,
    /// Over TCP, on redb with fsync.
    Redb,
    /// Over TCP, on the write-ahead log with fsync.
    Wal,
    /// Over TCP, on RocksDB with fsync.
    Rocksdb,
}

impl Setting {
    /// All of them, in the order in which they are measured.
    pub const ALL: [Self; 8] = [
        Self::Memory,
        Self::MemoryTwoThreads,
        Self::Tcp,
        Self::Tls,
        Self::Quic,
        Self::Wal,
        Self::Redb,
        Self::Rocksdb,
    ];

    /// The title, for people.
    pub const fn title(self) -> &'static str {
        match self {
            Self::Memory => "in memory, no network; nodes and callers on one thread",
            Self::MemoryTwoThreads => {
                "in memory, no network; nodes on one thread, callers on another"
            }
            Self::Tcp => "in memory, TCP; each node and the callers on threads of their own",
            Self::Tls => "in memory, TLS; each node and the callers on threads of their own",
            Self::Quic => "in memory, QUIC; each node and the callers on threads of their own",
            Self::Redb => "redb with fsync, TCP; each node and the callers on threads of their own",
            Self::Wal => {
                "write-ahead log with fsync, TCP; each node and the callers on threads of their own"
            }
            Self::Rocksdb => {
                "RocksDB with fsync, TCP; each node and the callers on threads of their own"
            }
        }
    }

    /// The name for programs, as on the command line.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory",
            Self::MemoryTwoThreads => "memory-two-threads",
            Self::Tcp => "tcp",
            Self::Tls => "tls",
            Self::Quic => "quic",
            Self::Redb => "redb",
            Self::Wal => "wal",
            Self::Rocksdb => "rocksdb",
        }
    }

    /// The backends of the nodes. Without a transport all nodes are in one process.
    pub const fn backends(self) -> (StoreKind, Option<TransportKind>) {
        match self {
            Self::Memory | Self::MemoryTwoThreads => (StoreKind::Memory, None),
            Self::Tcp => (StoreKind::Memory, Some(TransportKind::Tcp)),
            Self::Tls => (StoreKind::Memory, Some(TransportKind::Tls)),
            Self::Quic => (StoreKind::Memory, Some(TransportKind::Quic)),
            Self::Redb => (StoreKind::Redb, Some(TransportKind::Tcp)),
            Self::Wal => (StoreKind::Wal, Some(TransportKind::Tcp)),
            Self::Rocksdb => (StoreKind::Rocksdb, Some(TransportKind::Tcp)),
        }
    }

    /// Whether the nodes talk over sockets.
    pub fn has_network(self) -> bool {
        self.backends().1.is_some()
    }

    /// Whether the nodes keep their data on a disk.
    pub fn is_durable(self) -> bool {
        self.backends().0 != StoreKind::Memory
    }

    /// Whether this build has the backends.
    pub fn is_compiled(self) -> bool {
        let (store, transport) = self.backends();
        store.compiled().is_ok() && transport.is_none_or(|kind| kind.compiled().is_ok())
    }
}
