//! Fuzzes sessions. The input is a snapshot with a session table, and the requests that are applied
//! after it.
//!
//! ```text
//! | length (2) | snapshot | for each request: microseconds since the one before (1), length (1), bytes |
//! ```

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::id::{ChainLink, LogId, LogIndex, Term};
use raft_core::internal::sim::{Reply, Request};
use raft_core::membership::Membership;
use raft_core::sessions::{DurableSessions, RecordsOf, SessionId, SessionRecord, Sessions};
use raft_core::snapshot::{SnapshotHeader, SnapshotMeta};
use raft_core::state_machine::{Committed, SnapshotView, StateMachine, StateMachineError};
use raft_core::time::ClusterTime;

use super::harness::{fit_length, number, put_checksum};

const SNAPSHOT_AT: LogId = LogId::new(Term::new(1), LogIndex::new(100));

/// Answers each command with itself. Its state is the bytes of all commands.
#[derive(Clone, Default)]
pub(crate) struct Echo {
    state: Vec<u8>,
    records: BTreeMap<SessionId, SessionRecord>,
}

/// Returns whether the input was valid and needed no repair.
pub(crate) fn run(input: &[u8]) -> bool {
    let Some((length, rest)) = input.split_at_checked(2) else {
        return false;
    };
    let length = usize::try_from(number(length)).unwrap();
    let (snapshot, requests) = rest.split_at(length.min(rest.len()));
    let mut repaired = snapshot.to_vec();
    repair(&mut repaired);
    check(&repaired, &commands(requests)) && repaired == snapshot
}

/// One replica applies all commands at once. The other one restores the first one's snapshot,
/// applies them one by one, and restarts from its records before each. The two must not differ.
fn check(snapshot: &[u8], commands: &[Committed]) -> bool {
    let meta = meta();
    let mut batched = Sessions::new(Echo::default());
    let restore_check = batched.restore_check().unwrap();
    let is_accepted = restore_check.check(&meta, &mut &*snapshot).is_ok();
    let restored = batched.restore(&meta, &mut &*snapshot);
    assert_eq!(restored.is_ok(), is_accepted);
    let saved = snapshot_of(&mut batched);
    let mut single = Sessions::durable(Echo::default()).unwrap();
    single.restore(&meta, &mut &*saved).unwrap();
    assert_eq!(snapshot_of(&mut single), saved);

    let replies = batched.apply(commands).unwrap();
    assert_eq!(replies.len(), commands.len());
    for (command, reply) in commands.chunks(1).zip(replies) {
        single = Sessions::durable(single.machine().clone()).unwrap();
        if let Some(decoded) = Reply::decode(&reply) {
            assert_eq!(decoded.encode(), reply);
        }
        assert_eq!(single.apply(command).unwrap(), [reply]);
    }
    assert_eq!(snapshot_of(&mut single), snapshot_of(&mut batched));
    is_accepted
}

/// The requests that this build knows, as the entries after the snapshot.
fn commands(mut bytes: &[u8]) -> Vec<Committed> {
    let (mut commands, mut id, mut micros) = (Vec::new(), SNAPSHOT_AT, 0);
    while let [passed, length, rest @ ..] = bytes {
        let (command, rest) = rest.split_at(usize::from(*length).min(rest.len()));
        bytes = rest;
        let command = Bytes::copy_from_slice(command);
        let Ok(request) = Request::decode(&command) else {
            continue;
        };
        assert_eq!(Request::decode(&request.encode()), Ok(request));
        id.index = id.index.next();
        micros += u64::from(*passed);
        let time = ClusterTime::from_micros(micros);
        commands.push(Committed { id, time, command });
    }
    commands
}

pub(crate) fn snapshot_of(machine: &mut Sessions<Echo>) -> Vec<u8> {
    let mut bytes = Vec::new();
    machine.snapshot().unwrap().write(&mut bytes).unwrap();
    bytes
}

fn meta() -> SnapshotMeta {
    let header = SnapshotHeader {
        last: ChainLink {
            id: SNAPSHOT_AT,
            checksum: 0,
        },
        time: ClusterTime::from_micros(0),
        membership: Arc::new(Membership::of_voters([(1, "a:1")]).unwrap()),
        membership_at: SNAPSHOT_AT,
        command_version: 0,
    };
    SnapshotMeta {
        header,
        size: 0,
        checksum: 0,
    }
}

fn repair(table: &mut [u8]) {
    let mut at = 16;
    for _ in 0..table.get(12..at).map_or(0, number) {
        let Some(left) = table.len().checked_sub(at + 8) else {
            return;
        };
        at += 4 + fit_length(table, at, left);
    }
    if at + 4 <= table.len() {
        put_checksum(table, at, 0..at);
    }
}

impl Echo {
    fn keep(&mut self, records: impl IntoIterator<Item = SessionRecord>) {
        let by_session = records.into_iter().map(|record| (record.session, record));
        self.records.extend(by_session);
    }
}

impl StateMachine for Echo {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        let commands: Vec<Bytes> = batch.iter().map(|each| each.command.clone()).collect();
        self.state.extend(commands.concat());
        Ok(commands)
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(self.state.clone()))
    }

    fn restore(&mut self, _: &SnapshotMeta, from: &mut dyn Read) -> Result<(), StateMachineError> {
        *self = Self::default();
        from.read_to_end(&mut self.state)?;
        Ok(())
    }
}

impl DurableSessions for Echo {
    fn apply_with_sessions(
        &mut self,
        batch: &[Committed],
        _: LogId,
        sessions: &mut RecordsOf<'_>,
    ) -> Result<Vec<Bytes>, StateMachineError> {
        let responses = self.apply(batch)?;
        self.keep(sessions(&responses)?);
        Ok(responses)
    }

    fn restore_with_sessions(
        &mut self,
        meta: &SnapshotMeta,
        from: &mut dyn Read,
        sessions: &[SessionRecord],
    ) -> Result<(), StateMachineError> {
        self.restore(meta, from)?;
        self.keep(sessions.to_vec());
        Ok(())
    }

    fn sessions(&self) -> Result<Vec<SessionRecord>, StateMachineError> {
        Ok(self.records.values().cloned().collect())
    }
}
