//! Where each field lies in the header of a *record*, the encoded form of a log entry.
//!
//! Nodes store and send the same bytes, so all code that reads or writes a header must agree on
//! these offsets. Each `_AT` constant is a field's offset in bytes, written as the previous field's
//! offset plus that field's size. Byte 0 is the format version, and byte 1 the entry's kind.
//!
//! The [parent module](super) draws the header, and explains its fields.

/// The size in bytes of the header that precedes the payload in an encoded entry.
pub const HEADER_BYTES: usize = CHECK_AT + 4;
/// The format version of new entries, which is the first byte of their header.
///
/// Entries of version 1, which has a shorter header, can still be read. They are sent and stored
/// again as version 3: the layout of version 2, with the checksum chain of version 1.
pub const RECORD_VERSION: u8 = 2;

/// The command version that a state machine must know to apply the entry (`needs` in the drawing).
pub(super) const COMMAND_VERSION_AT: usize = 2;
/// The payload's size in bytes.
pub(super) const LENGTH_AT: usize = COMMAND_VERSION_AT + 2;
pub(super) const INDEX_AT: usize = LENGTH_AT + 4;
pub(super) const TERM_AT: usize = INDEX_AT + 8;
/// The group's time when the leader created the entry, in microseconds.
pub(super) const TIME_AT: usize = TERM_AT + 8;
/// The leader's commit index when it created the entry.
pub(crate) const COMMITTED_AT: usize = TIME_AT + 8;
/// The previous entry's header checksum, which links the entries into a chain.
pub(crate) const PREVIOUS_AT: usize = COMMITTED_AT + 8;
/// The payload's CRC32C.
pub(super) const PAYLOAD_CHECK_AT: usize = PREVIOUS_AT + 4;
/// The header checksum: the CRC32C of all header bytes before it.
pub(crate) const CHECK_AT: usize = PAYLOAD_CHECK_AT + 4;
