//! The size and the offsets of a record's header.

/// The size of a record's header.
pub const HEADER_BYTES: usize = CHECK_AT + 4;
/// The version of new entries. This build also reads version 1, and sends such entries as version
/// 3.
pub const RECORD_VERSION: u8 = 2;

pub(super) const COMMAND_VERSION_AT: usize = 2;
pub(super) const LENGTH_AT: usize = COMMAND_VERSION_AT + 2;
pub(super) const INDEX_AT: usize = LENGTH_AT + 4;
pub(super) const TERM_AT: usize = INDEX_AT + 8;
pub(super) const TIME_AT: usize = TERM_AT + 8;
pub(crate) const COMMITTED_AT: usize = TIME_AT + 8;
pub(crate) const PREVIOUS_AT: usize = COMMITTED_AT + 8;
pub(super) const PAYLOAD_CHECK_AT: usize = PREVIOUS_AT + 4;
pub(crate) const CHECK_AT: usize = PAYLOAD_CHECK_AT + 4;
