//! The state machine of the scenarios. It is a list of the applied commands, with or without sessions.

use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::consensus::{Backup, Gathered, Gathering};
use raft_core::entry::{Entry, Payload};
use raft_core::id::{ChainLink, LogId};
use raft_core::membership::Membership;
use raft_core::restoration::Restoration;
use raft_core::sessions::Sessions;
use raft_core::snapshot::{ContentDigest, SnapshotHeader, SnapshotMeta};
use raft_core::state_machine::{Committed, SnapshotView, StateMachine, StateMachineError};
use raft_core::time::ClusterTime;

/// The applied commands, and the position in the log.
#[derive(Debug)]
pub(crate) struct Machine {
    /// The last applied entry.
    pub(crate) last: ChainLink,
    state: State,
    gathering: Gathering,
    time: ClusterTime,
    command_version: u16,
    membership: Option<(LogId, Arc<Membership>)>,
}

/// The commands, in order.
#[derive(Debug, Default)]
pub(crate) struct List(Vec<String>);

#[derive(Debug)]
enum State {
    Plain(List),
    InSessions(Sessions<List>),
}

/// A snapshot.
#[derive(Clone, Debug)]
pub(crate) struct Snapshot {
    /// Its description.
    pub(crate) meta: SnapshotMeta,
    /// The bytes that the machine has written.
    pub(crate) bytes: Bytes,
    /// Whether it is damaged on its disk.
    pub(crate) is_spoilt: bool,
}

/// The result of applying an entry.
#[derive(Debug)]
pub(crate) enum Applied {
    /// Nothing that a caller waits for.
    Nothing,
    /// The machine's response to a command.
    Response(Bytes),
    /// A backup is about to replace the state.
    Replace(Backup),
    /// A backup has replaced the state, and is this snapshot.
    Replaced(SnapshotMeta),
    /// A part of a restoration has no effect.
    Incomplete(&'static str),
}

impl Machine {
    /// An empty machine.
    pub(crate) fn new(in_sessions: bool) -> Self {
        let state = match in_sessions {
            true => State::InSessions(Sessions::new(List::default())),
            false => State::Plain(List::default()),
        };
        Self {
            last: ChainLink::ORIGIN,
            state,
            gathering: Gathering::default(),
            time: ClusterTime::ZERO,
            command_version: 0,
            membership: None,
        }
    }

    /// The commands, in order.
    pub(crate) fn commands(&self) -> &[String] {
        match &self.state {
            State::Plain(list) => &list.0,
            State::InSessions(sessions) => &sessions.machine().0,
        }
    }

    /// The number of open sessions.
    pub(crate) fn sessions(&self) -> usize {
        match &self.state {
            State::Plain(_) => 0,
            State::InSessions(sessions) => sessions.count(),
        }
    }

    /// Whether a snapshot would end within a restoration.
    pub(crate) fn is_gathering(&self) -> bool {
        self.gathering.is_open()
    }

    /// Applies the next entry.
    pub(crate) fn apply(&mut self, entry: &Entry) -> Applied {
        let last = self.last;
        assert!(
            entry.follows(last),
            "{entry:?} was given to the machine right after {last}"
        );
        self.last = entry.link();
        self.time = entry.time();
        self.command_version = entry.command_version();
        match self.gathering.take(entry) {
            Gathered::Other => self.take(entry),
            Gathered::Part => Applied::Nothing,
            Gathered::Incomplete(reason) => Applied::Incomplete(reason),
            Gathered::Whole(backup) => Applied::Replace(backup),
        }
    }

    fn take(&mut self, entry: &Entry) -> Applied {
        match entry.payload() {
            Payload::Command(command) => {
                let committed = Committed {
                    id: entry.id(),
                    time: entry.time(),
                    command: command.clone(),
                };
                let responses = self.state().apply(&[committed]);
                let response = responses.expect("it takes every command").pop();
                Applied::Response(response.expect("each has a response"))
            }
            Payload::Membership { membership, .. } => {
                self.membership = Some((entry.id(), Arc::clone(membership)));
                Applied::Nothing
            }
            _ => Applied::Nothing, // Payloads for Raft itself.
        }
    }

    /// Takes a snapshot. `None` before the first membership, because there is no state yet.
    pub(crate) fn snapshot(&mut self) -> Option<Snapshot> {
        let mut bytes = Vec::new();
        let view = self.state().snapshot().expect("it can always be frozen");
        view.write(&mut bytes).expect("memory takes everything");
        self.snapshot_of(bytes.into())
    }

    /// A snapshot that ends here and contains `bytes`.
    pub(crate) fn snapshot_of(&self, bytes: Bytes) -> Option<Snapshot> {
        let (membership_at, membership) = self.membership.clone()?;
        let header = SnapshotHeader {
            command_version: self.command_version,
            last: self.last,
            time: self.time,
            membership,
            membership_at,
        };
        let mut all = ContentDigest::NOTHING;
        all.add(&bytes);
        let meta = SnapshotMeta {
            header,
            size: all.size,
            checksum: all.checksum,
        };
        Some(Snapshot {
            meta,
            bytes,
            is_spoilt: false,
        })
    }

    /// Replaces the state by a snapshot.
    pub(crate) fn restore(&mut self, snapshot: &Snapshot) {
        let mut data = snapshot.bytes.as_ref();
        let restored = self.state().restore(&snapshot.meta, &mut data);
        restored.expect("a machine of the same kind wrote it");
        let header = &snapshot.meta.header;
        self.last = header.last;
        self.time = header.time;
        self.membership = Some((header.membership_at, Arc::clone(&header.membership)));
        self.gathering = Gathering::default();
    }

    fn state(&mut self) -> &mut dyn StateMachine {
        match &mut self.state {
            State::Plain(list) => list,
            State::InSessions(sessions) => sessions,
        }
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

/// A session's request is `add#3.1`: the first command of the session that entry 3 opened.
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
        Restoration::Abort { begin } => format!("abort#{begin}"),
        other => format!("{other:?}"),
    }
}
