//! The HTTP API of `kv`: its routes, and the request and response types that servers and clients
//! share.
//!
//! | request | effect |
//! |---|---|
//! | `GET /kv/KEY` | the value. `?read=` chooses its [`Freshness`], as for all reads |
//! | `PUT /kv/KEY` | sets the value to the body; the answer is a [`Changed`] |
//! | `DELETE /kv/KEY` | removes the key; the answer is a [`Changed`] |
//! | `GET /kv` | a [`Page`] of keys and values. `?prefix=`, `?after=` and `?limit=` choose them |
//! | `GET /kv?watch=17` | the changes after entry 17, also those to come: one [`Made`] on each line, without changes if it only reports progress. `?prefix=` chooses them |
//! | `POST /kv` | makes all changes of a list of [`ChangeRequest`], or none of them; the answer is a [`Changed`]. An entry without `value` only checks its condition |
//! | `GET /digest` | the [`DigestReport`] of this node, to compare the nodes |
//! | `POST /commands` | proposes [commands](crate::kv::Command) in sessions of [`raft_core::sessions`]; see [`join_commands`] |
//! | `GET /openapi.json` | the OpenAPI document of all these routes |
//! | `/raft/..` | the [admin API](raft_admin::server) |
//!
//! Any node answers: a node that does not lead passes changes on to the leader. If a request was
//! not carried out, the answer is a [`Problem`].
//!
//! **Conditional writes.** An answer has the entry that was the last to change the key in the
//! header `ETag`. A change with `If-Match: "17"` is made only if entry 17 is still that entry, and
//! with `If-None-Match: *` only if the key does not exist. Otherwise the status is 412. Both
//! headers follow RFC 9110, also for reads.
//!
//! **Idempotent writes.** The server repeats a change, also across changes of the leader, and makes
//! it once. A client that gets no answer cannot know whether the change was made. It may send the
//! change again, to any node, if both requests have the same `Idempotency-Key` header: a change
//! that was made is then not made again for ten minutes. Meanwhile the same header with a different
//! change of the same keys gets the status 422. The cluster remembers at least 1,400 such changes a
//! second, in up to 512 MiB. When that is full, new ones get the status 503, and changes without
//! the header go on.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use raft_admin::server::Problem;
use raft_core::id::LogId;
use serde::{Deserialize, Serialize};

use crate::kv::{Condition, Freshness};

/// The response header with the node's recovery epoch. Changes that a node of an earlier epoch
/// acknowledges are not in the current cluster.
pub const EPOCH: &str = "raft-epoch";
/// The response header with the node's role.
pub const ROLE: &str = "raft-role";

/// The response to a successful write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changed {
    /// The index of the log entry that made the changes.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
    /// Whether one of the keys existed before.
    pub existed: bool,
}

/// The parameters of a read.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ReadOptions {
    /// The freshness of the answer.
    pub read: Freshness,
    /// Lists only keys that begin with this text.
    pub prefix: String,
    /// Lists only keys after this one.
    pub after: String,
    /// Lists at most this many keys. Default and maximum: 1000.
    pub limit: Option<usize>,
    /// Sends the changes after this entry, and lists nothing.
    pub watch: Option<u64>,
}

/// One page of a listing, in key order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    /// The keys and their values.
    pub entries: Vec<PageEntry>,
    /// If there are more keys, the value of `after` for the next page.
    pub next: Option<String>,
    /// The last log entry that this page reflects. To follow a listing, `watch` from the index of
    /// its first page.
    pub index: u64,
}

/// The changes of one entry, for clients that watch them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Made {
    /// The entry. To continue after a lost connection, `watch` from the last one.
    pub index: u64,
    /// The changes. Empty in a progress line, which says that the client has all changes through
    /// `index`.
    pub changes: Vec<MadeChange>,
}

/// A line of a watch.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct WatchLine {
    #[serde(flatten)]
    pub(crate) made: Made,
    /// The reason why this is the last line.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<Problem>,
}

/// A change of one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MadeChange {
    /// The key.
    pub key: String,
    /// The new value. `None` if the key was removed, or if the value is not text.
    pub value: Option<String>,
    /// Whether the key exists now.
    pub exists: bool,
}

/// A key and its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageEntry {
    /// The key.
    pub key: String,
    /// The value. `None` if it is not text: then read the key alone.
    pub value: Option<String>,
    /// The entry that was the last to change the key.
    pub changed_by: u64,
}

/// One of several changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChangeRequest {
    /// The key.
    pub key: String,
    /// The new value. `None`, which is `null` in JSON, removes the key.
    pub value: Option<String>,
    /// The condition for this change, and for all others of the request.
    #[serde(default, rename = "if")]
    pub condition: Condition,
}

/// The digest of a node's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DigestReport {
    /// The node.
    pub id: u64,
    /// The log index of the last command in that state.
    pub applied: u64,
    /// The number of keys.
    pub keys: u64,
    /// XXH3 with 128 bits, as hexadecimal digits.
    pub digest: String,
}

/// The result of one command: its log entry and its response, or an error. `POST /commands` returns
/// one for each command, encoded by [`raft_core::codec`].
pub type CommandAnswer = Result<(LogId, Bytes), Problem>;

/// The body of `POST /commands`: each command after its length (4 bytes, little-endian).
pub fn join_commands<'a>(commands: impl Iterator<Item = &'a Bytes>) -> Bytes {
    let mut body = BytesMut::new();
    for command in commands {
        // Saturate: a server rejects much shorter commands anyway.
        body.put_u32_le(u32::try_from(command.len()).unwrap_or(u32::MAX));
        body.put_slice(command);
    }
    body.freeze()
}

/// The commands in the body of `POST /commands`. `None` if it is anything else.
pub fn split_commands(body: Bytes) -> Option<Vec<Bytes>> {
    split_first_commands(body, usize::MAX)
}

/// As [`split_commands`], but ignores what follows the first `count` commands.
pub(crate) fn split_first_commands(mut body: Bytes, count: usize) -> Option<Vec<Bytes>> {
    let mut commands = Vec::new();
    while !body.is_empty() && commands.len() < count {
        let length = body.try_get_u32_le().ok()? as usize;
        let is_whole = length <= body.len();
        commands.push(is_whole.then(|| body.split_to(length))?);
    }
    Some(commands)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_split_as_they_were_joined() {
        let commands = ["a", "", "bc"].map(Bytes::from);
        let body = join_commands(commands.iter());
        assert_eq!(split_commands(body.clone()).unwrap(), commands);
        for cut in [1, 4, body.len() - 1] {
            assert_eq!(split_commands(body.slice(..cut)), None, "{cut}");
        }
    }
}
