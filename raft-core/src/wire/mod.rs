//! The wire format that the transports share: frames, the handshake, and the messages within.
//!
//! Everything is a [`Frame`]: a fixed header, a small control part and a raw tail.
//!
//! ```text
//!  0       4   5   6       8               16      20      24      28
//!  | magic | v | k | flags | group         | c len | t len | check | control ... | tail ...
//! ```
//!
//! | field | bytes | meaning |
//! |---|---|---|
//! | magic | 4 | [`MAGIC`]: tells this protocol from others |
//! | v | 1 | layout of the frame, [`FRAME_VERSION`] |
//! | k | 1 | [`FrameKind`] |
//! | flags | 2 | must be zero |
//! | group | 8 | the Raft group that the frame concerns |
//! | c len, t len | 4 + 4 | bytes of the control part and of the tail |
//! | check | 4 | crc32c of the 24 bytes before it and of the control part |
//!
//! Numbers are little-endian. The control part is one value of [`crate::codec`]. The tail of a
//! message is the records of its entries as they are stored ([`crate::entry`]), each with checksums
//! of its own; the tail of a snapshot's chunk is covered by a checksum in its control part. So
//! every changed byte of a frame is noticed.
//!
//! This module does no IO; transports do. Every decoder is a plain function of bytes. It never
//! panics, returns an error for invalid input, and allocates memory in proportion to the bytes that
//! have arrived.
//!
//! **Versions.** The header and the first bytes of [`Hello`] never change. A later build may add
//! kinds of frames, kinds of messages, reasons of refusals, and fields at the end of a message.
//! This build ignores them. If an earlier build lacks a field, zeros are read. Any other change
//! needs a new protocol number: the hello announces the range of protocols that a build speaks, and
//! two builds without a common one refuse each other.
//!
//! **Hosts.** A lone node speaks protocol 3, in which a connection belongs to the group in the
//! hello. A host also speaks [protocol 4](PROTOCOL_HOSTS): between two hosts, the lanes for
//! messages serve all groups, and carry [`FrameKind::Envelope`] and [`FrameKind::HostMessage`] in
//! place of [`FrameKind::Message`]. A connection for snapshots may carry any number of
//! [`FrameKind::WholeSnapshot`] frames in place of one offer with its chunks.

mod frame;
mod handshake;
mod host;
mod message;
mod out;
mod snapshot;

pub use frame::{
    FRAME_HEADER_BYTES, FRAME_VERSION, Frame, FrameError, FrameKind, FrameLimits, MAGIC,
};
pub use handshake::{
    HANDSHAKE_LIMITS, Hello, Lane, PROTOCOL_HOSTS, PROTOCOL_MAX, PROTOCOL_MIN, Refusal,
    RefusalReason,
};
pub use host::WholeSnapshot;
pub use out::OutBuffer;
pub use snapshot::{SnapshotChunk, SnapshotOffer, SnapshotOutcome};
