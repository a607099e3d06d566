//! Reads stored data in formats that this build no longer writes. Whatever was ever stored must
//! keep opening.
//!
//! | stored data | reader |
//! |---|---|
//! | a log record of format 1 | `record` |
//! | the membership in such a record, and the header of a snapshot file of version 1 | `membership` |
//! | the marker of a rebuild, in its first layout | `rebuild_marker` |
//!
//! The decoders of entries and snapshots call these readers, and these readers need their types. So
//! the readers are methods of those types, which avoids an import cycle.
//!
//! Some old formats share their decoder with the current one, and stay beside it:
//!
//! | stored data | reader |
//! |---|---|
//! | a session's command in a record of format 1 | `Request::decode_first_format` in `sessions/request.rs`, through `StateMachine::upgrade_first_format` |
//! | a session table of version 1 | `FIRST_HEAD` in `sessions/saved.rs` |
//! | the frame of a snapshot file of version 1 | `VERSION_MIN` in `store/file_snapshot/format.rs` |
//! | a backup's description without a command version | the default of `SnapshotHeader::command_version` |
//! | the records of a machine on disk that name no owner | `state_machine/ownership.rs` |

mod membership;
pub(crate) mod rebuild_marker;
pub(crate) mod record;
