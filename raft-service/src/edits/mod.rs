//! Keeps a change of the application's types from misreading or losing stored data.
//!
//! Logs and snapshots outlive the program that wrote them, and serde reports few mismatches: it decodes a moved variant
//! as a different one, and skips an unknown field. An *edit* is such a change between two releases of an application.
//! `docs/reference/edits.md` has the rules for users.
//!
//! | module | job |
//! |---|---|
//! | `shape` | rejects a program that would misread stored commands, and holds back new commands during a rolling upgrade |
//! | `by_name` | the wrapper that stores a part of a command with its names, so that it can gain fields |
//! | `dropped` | finds the stored fields and variants that a program would silently drop |
//! | `message_pack` | the encoding with names, on which `by_name`, `dropped` and the snapshots are built |

pub(crate) mod by_name;
pub(crate) mod dropped;
pub(crate) mod message_pack;
pub(crate) mod shape;
