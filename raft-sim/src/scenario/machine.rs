//! The state machine of the scenario tests: a list of the applied commands, which is easy to print
//! and compare. It runs with or without sessions. The file also formats entries' payloads for the
//! output.

use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use raft_core::entry::{Entry, Payload};
use raft_core::id::{LogId, LogIndex};
use raft_core::restoration::Restoration;
use raft_core::sessions::Sessions;
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{
    CommandVersions, Committed, SnapshotView, StateMachine, StateMachineError,
};

/// A handle to the state machine of a node. The node's applier has another handle.
#[derive(Clone, Debug, Default)]
pub(crate) struct SharedList {
    state: Arc<Mutex<ListState>>,
    /// The hash of the state after each command and restore that was not checked yet.
    states: Arc<Mutex<Vec<(LogIndex, u32)>>>,
    /// The latest version of commands that its program knows.
    pub(crate) program: u16,
    /// The last entry that it had applied before this process, if it is durable.
    pub(crate) kept: Option<LogId>,
}

/// The commands, in order.
#[derive(Debug, Default)]
struct List(Vec<String>);

/// The list. With sessions, `plain` stays empty.
#[derive(Debug, Default)]
struct ListState {
    plain: List,
    sessions: Option<Sessions<List>>,
}

impl SharedList {
    /// Makes the machine empty.
    pub(crate) fn reset(&self, in_sessions: bool) {
        *self.state.lock() = ListState {
            plain: List::default(),
            sessions: in_sessions.then(|| Sessions::new(List::default())),
        };
    }

    /// The commands, in order.
    pub(crate) fn commands(&self) -> Vec<String> {
        let ListState { plain, sessions } = &*self.state.lock();
        sessions.as_ref().map_or(plain, Sessions::machine).0.clone()
    }

    /// The number of open sessions.
    pub(crate) fn sessions(&self) -> usize {
        let state = self.state.lock();
        state.sessions.as_ref().map_or(0, Sessions::count)
    }

    /// Records the hash of the current state as that after `index`.
    pub(crate) fn note_state(&self, index: LogIndex) {
        let view = self.with(StateMachine::snapshot);
        let mut bytes = Vec::new();
        let written = view.expect("it can always be frozen").write(&mut bytes);
        written.expect("memory takes everything");
        self.states.lock().push((index, crc32c::crc32c(&bytes)));
    }

    /// The states that were recorded since the last call.
    pub(crate) fn take_states(&self) -> Vec<(LogIndex, u32)> {
        std::mem::take(&mut self.states.lock())
    }

    fn with<T>(&self, call: impl FnOnce(&mut dyn StateMachine) -> T) -> T {
        let ListState { plain, sessions } = &mut *self.state.lock();
        match sessions {
            Some(sessions) => call(sessions),
            None => call(plain),
        }
    }
}

impl StateMachine for SharedList {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        // One at a time, so that every state is compared with those of the other nodes.
        let mut responses = Vec::new();
        for one in batch {
            responses.extend(self.with(|machine| machine.apply(std::slice::from_ref(one)))?);
            self.note_state(one.id.index);
        }
        Ok(responses)
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        self.with(StateMachine::snapshot)
    }

    fn restore(
        &mut self,
        meta: &SnapshotMeta,
        from: &mut dyn Read,
    ) -> Result<(), StateMachineError> {
        self.with(|machine| machine.restore(meta, from))?;
        self.note_state(meta.id().index);
        Ok(())
    }

    fn command_versions(&self) -> CommandVersions {
        CommandVersions::new(self.program, |_| Some(0))
    }

    fn last_applied(&self) -> Option<LogId> {
        self.kept
    }
}

/// Answers a command with the number of commands so far.
impl StateMachine for List {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        let take = |committed: &Committed| {
            self.0.push(word_of(&committed.command));
            self.0.len().to_string().into()
        };
        Ok(batch.iter().map(take).collect())
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        let lines: String = self.0.iter().map(|line| format!("{line}\n")).collect();
        Ok(SnapshotView::of_bytes(lines))
    }

    fn restore(&mut self, _: &SnapshotMeta, from: &mut dyn Read) -> Result<(), StateMachineError> {
        let mut text = String::new();
        from.read_to_string(&mut text)?;
        self.0 = text.lines().map(str::to_owned).collect();
        Ok(())
    }
}

/// An entry's command as text; other payloads by name.
pub(crate) fn command_of(entry: &Entry) -> String {
    match entry.payload() {
        Payload::Command(bytes) => request_of(bytes),
        Payload::Blank => "blank".to_owned(),
        Payload::Membership { .. } => "membership".to_owned(),
        Payload::Restoration { part, .. } => part_of(part),
        other => format!("{other:?}"),
    }
}

/// Formats a command. A session's request looks like `add#3.1`: the command `add` is the first of
/// the session that entry 3 opened.
pub(crate) fn request_of(bytes: &Bytes) -> String {
    let number = |at: usize| {
        let field = bytes.get(at..at + 8).expect("the format has it");
        u64::from_le_bytes(field.try_into().expect("eight bytes"))
    };
    match bytes.as_ref() {
        [0xf9, 0xca, 0xdd, 0x19, 0x41, 0x3a, 0x15, 0x3d, 2, kind, ..] => match kind {
            1 => "open".to_owned(),
            2 => {
                let command = String::from_utf8_lossy(&bytes[34..]);
                format!("{command}#{}.{}", number(10), number(18))
            }
            3 => format!("keep#{}", number(10)),
            4 => format!("close#{}", number(10)),
            other => format!("a request of kind {other}"),
        },
        _ => word_of(bytes),
    }
}

/// The proposed word, without the bytes that make the command larger.
fn word_of(command: &Bytes) -> String {
    let text = String::from_utf8_lossy(command);
    text.trim_end_matches('\0').to_owned()
}

fn part_of(part: &Restoration) -> String {
    match part {
        Restoration::Begin { size, .. } => format!("begin({size})"),
        Restoration::Chunk {
            begin,
            offset,
            data,
        } => format!("piece#{begin}({offset}..{})", offset + data.len() as u64),
        Restoration::End { begin, .. } => format!("end#{begin}"),
        Restoration::Jump { begin, .. } => format!("jump#{begin}"),
        Restoration::Abort { begin } => format!("abort#{begin}"),
        other => format!("{other:?}"),
    }
}
