//! Keeps identifiers from repeating after a restore.
//!
//! Entity tags, fencing tokens and the names of sessions are log indexes, and a backup contains those of a
//! different log. So the group's log first grows beyond the backup's last index, and the backup's sessions are
//! left out, because this group may have given their names to other clients. Both happen before the backup
//! enters the log, so members of every release apply it alike.

use std::io::{self, Cursor, Read};
use std::time::Duration;

use tokio::sync::oneshot;

use crate::consensus::Conditions;
use crate::entry::{Payload, Proposal};
use crate::id::{LogIndex, Term};
use crate::node::handle::Node;
use crate::node::requests::pending_proposals::Responder;
use crate::node::requests::request::Request;
use crate::node::results::ProposeResult;
use crate::restoration::Restoration;
use crate::snapshot::{Digesting, SnapshotMeta};
use crate::state_machine::{RestoreCheck, StateMachineError};
use crate::time::Timestamp;

/// No log reaches this index, so the description of such a backup is corrupt.
const BACKUP_INDEX_MAX: LogIndex = LogIndex::new(1 << 44);
/// The time between two log lines about the progress of the padding.
pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// The number of entries that are proposed together.
const BATCH_MAX: u64 = 16_384;

/// Rejects the last index of a backup if no log can have reached it.
pub(super) fn check_index(index: LogIndex) -> Result<(), String> {
    match index <= BACKUP_INDEX_MAX {
        true => Ok(()),
        false => Err(format!(
            "its description is corrupt: no log reaches index {index}"
        )),
    }
}

/// Proposes at most `count` entries that change nothing, and returns the receivers of their results.
pub(super) fn pad(
    node: &Node,
    count: u64,
    term: Term,
    deadline: Option<Timestamp>,
) -> Vec<oneshot::Receiver<ProposeResult>> {
    // No restore begins at index zero. Unlike a blank entry, an abort has a response.
    let begin = LogIndex::ZERO;
    let filler = Proposal::new(Payload::restoration(&Restoration::Abort { begin }));
    // Writes keep half of the room for unapplied entries.
    let room = (node.config().unapplied_bytes_max / 2 / filler.len()).max(1) as u64;
    let admitted =
        (0..count.min(room).min(BATCH_MAX)).take_while(|_| node.shared.gate.enter(filler.len()));
    let with_answer = |_| {
        let (reply, answer) = oneshot::channel();
        let reply = reply.into();
        ((filler.clone(), Responder { reply, deadline }), answer)
    };
    let (batch, answers) = admitted.map(with_answer).unzip();
    let conditions = Conditions {
        expected_term: Some(term),
        forward: false,
    };
    // If the node has stopped, the responders are dropped, which ends the wait for the answers.
    node.send(Request::ProposeMany(batch, conditions));
    answers
}

/// Replaces the first bytes of `data` as `check` requires, and adjusts size and checksum in `meta`. They fit the
/// new bytes exactly if they fitted the former ones.
pub(super) fn without_sessions(
    check: &RestoreCheck,
    meta: &mut SnapshotMeta,
    data: &mut Box<dyn Read + Send>,
) -> Result<(), StateMachineError> {
    let mut former = Digesting::new(data.as_mut());
    let head = check.rewrite_head(&mut former)?;
    let former = former.digest;
    let rest = meta.size.checked_sub(former.size).map(usize::try_from);
    let Some(Ok(rest)) = rest else {
        return Err(StateMachineError::new(format!("it is longer than {meta}")));
    };
    // A CRC is linear: the difference of the heads is shifted by the length of the rest.
    let difference = former.checksum ^ crc32c::crc32c(&head);
    meta.checksum ^= crc32c::crc32c_combine(difference, 0, rest);
    meta.size = (rest as u64).saturating_add(head.len() as u64);
    let rest = std::mem::replace(data, Box::new(io::empty()));
    *data = Box::new(Cursor::new(head).chain(rest));
    Ok(())
}
