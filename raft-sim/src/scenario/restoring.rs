//! The scenario commands `backup` and `restore`. A restore passes through the log as a sequence of
//! entries. Here each is proposed by its own command, so a test can put a fault between any two.

use bytes::Bytes;
use raft_core::consensus::Conditions;
use raft_core::entry::{Payload, Proposal};
use raft_core::id::{LogId, LogIndex, NodeId};
use raft_core::restoration::Restoration;
use raft_core::snapshot::SnapshotMeta;

use super::command::{Command, to_usize};
use super::script::Script;

/// A backup, and the progress of its restore.
#[derive(Debug, Default)]
pub(crate) struct Backups {
    kept: Option<(SnapshotMeta, Bytes)>,
    /// The entry that began the current restore.
    begun: Option<LogId>,
    /// The number of the backup's bytes that were proposed.
    sent: usize,
}

/// The number of bytes of a piece, unless a scenario sets a different one.
const PIECE: u64 = 4;
/// The index above which the log continues after `restore jump`, which skips indexes (see
/// `check/jumps.rs`). This value makes the first jump land on a round number.
const ABOVE: LogIndex = LogIndex::new(4_999_999_999);

impl Backups {
    /// Whether there is a backup to restore.
    pub(crate) fn has_one(&self) -> bool {
        self.kept.is_some()
    }

    /// `backup 1`: keeps the newest snapshot of node 1.
    pub(crate) fn keep(&mut self, script: &mut Script, node: NodeId) {
        let newest = script.node(node).newest_snapshot().cloned();
        let (meta, machine) = newest.expect("a snapshot comes first");
        let (id, size) = (meta.id(), meta.size);
        self.kept = Some((meta, machine.saved.unwrap_or_default()));
        self.sent = 0;
        script.see(format!(
            "the backup is snapshot {id} of node {node}, {size} bytes"
        ));
    }

    /// `restore 1 begin|piece|end|jump|abort`: proposes the next part, as a restoring node does. With `late` it
    /// does so in any term.
    pub(crate) fn restore(&mut self, script: &mut Script, command: &Command<'_>) {
        let (meta, bytes) = self.kept.clone().expect("a backup comes first");
        let begun = self.begun.unwrap_or_default();
        let begin = begun.index;

        let part = match command.word(1) {
            "begin" => Restoration::Begin {
                size: meta.size,
                checksum: meta.checksum,
            },
            "piece" => {
                let limit = to_usize(command.number("bytes").unwrap_or(PIECE));
                let rest = bytes.slice(self.sent..);
                let mut data = rest.slice(..rest.len().min(limit));
                let offset = self.sent as u64;
                self.sent += data.len();
                if command.words.contains(&"altered") {
                    data = data.iter().map(|byte| byte ^ 1).collect();
                }
                Restoration::Chunk {
                    begin,
                    offset,
                    data,
                }
            }
            "end" => Restoration::End {
                begin,
                time: meta.header.time,
            },
            "jump" => Restoration::Jump {
                begin,
                time: meta.header.time,
                above: ABOVE,
            },
            "abort" => Restoration::Abort { begin },
            other => panic!("what is a restoration's {other}?"),
        };

        let is_first = matches!(part, Restoration::Begin { .. });
        let is_bound = !is_first && !command.words.contains(&"late");
        let conditions = Conditions {
            expected_term: is_bound.then_some(begun.term),
            ..Conditions::default()
        };
        let proposal = Proposal::new(Payload::restoration(&part));
        let accepted = script.propose(command.node(), conditions, proposal);

        if is_first && let Some(id) = accepted {
            self.begun = Some(id);
            self.sent = 0;
        }
    }
}
