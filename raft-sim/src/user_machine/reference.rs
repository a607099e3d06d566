//! The oracle for a user's state machine: an instance that applies every committed command once,
//! without faults. The replicas' responses and states are compared with its own.
//!
//! Two more instances apply the same commands, and must always agree with it. The `double` shows
//! whether the machine is deterministic at all. The `twin` is regularly replaced by one restored
//! from a snapshot, which shows whether snapshots are complete.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use raft_core::consensus::{Backup, Gathered, Gathering};
use raft_core::entry::{Entry, Payload};
use raft_core::id::{LogId, LogIndex, NodeId};
use raft_core::state_machine::{Committed, StateMachine, StateMachineError};

use super::workload::{Observed, Workload};
use crate::check::{Broken, CheckResult, broken};
use crate::node::machine::Machine;
use crate::rng::Chance;

/// The results of applying the committed log to a new state machine.
pub(super) struct Reference<M> {
    original: M,
    double: M,
    twin: M,
    /// The snapshot from which the twin was restored.
    twin_since: Option<LogId>,
    /// Tracks the machines' position in the log, and their membership. Its own registers are not
    /// used.
    position: Machine,
    /// Follows the restore of a backup through the log, and reports when the backup is complete.
    gathering: Gathering,
    /// The entries with the chunks of the backup that is being restored.
    gathered: Vec<Entry>,
    chance: Chance,
    responses: BTreeMap<LogIndex, Bytes>,
    /// The checksum of the state after each entry.
    states: BTreeMap<LogIndex, u32>,
    pub(super) round_trips: u64,
}

/// The twin is restored about once in this many commands.
const ROUND_TRIP_EVERY: u64 = 8;

impl<M: StateMachine> Reference<M> {
    pub(super) fn new(make: &impl Fn() -> M, chance: Chance) -> Self {
        Self {
            original: make(),
            double: make(),
            twin: make(),
            twin_since: None,
            position: Machine::default(),
            gathering: Gathering::default(),
            gathered: Vec::new(),
            chance,
            responses: BTreeMap::new(),
            states: BTreeMap::new(),
            round_trips: 0,
        }
    }

    pub(super) fn index(&self) -> LogIndex {
        self.position.applied()
    }

    /// Applies the next committed entry, unless it was applied already.
    pub(super) fn extend<W: Workload<M>>(
        &mut self,
        entry: &Entry,
        make: &impl Fn() -> M,
        workload: &mut W,
    ) -> CheckResult {
        if entry.index() <= self.index() {
            return Ok(());
        }
        let is_command = matches!(entry.payload(), Payload::Command(_));
        if is_command && self.chance.below(ROUND_TRIP_EVERY) == 0 {
            self.replace_twin(make)?;
        }

        self.position.apply(entry);
        match self.gathering.take(entry) {
            Gathered::Part => self.gathered.push(entry.clone()),
            Gathered::Whole(backup) => {
                self.position.last = entry.landing().unwrap_or(entry.link());
                self.replace_all(&backup, make)?;
                workload.restored(&self.original);
            }
            Gathered::Other | Gathered::Incomplete(_) => {}
        }

        match entry.payload() {
            Payload::Command(command) => {
                let committed = Committed {
                    id: entry.id(),
                    time: entry.time(),
                    command: command.clone(),
                };
                self.command(&committed, workload)?;
            }
            Payload::Membership { membership, .. } => {
                for machine in [&mut self.original, &mut self.double, &mut self.twin] {
                    machine.membership_changed(entry.id(), membership);
                }
            }
            _ => {} // No other entry reaches the machine.
        }

        let state = checksum(workload, &mut self.original)?;
        self.states.insert(self.index(), state);
        if checksum(workload, &mut self.double)? != state {
            return double_differs(entry.id(), "has another state than");
        }
        if checksum(workload, &mut self.twin)? != state {
            return self.twin_differs(entry.id(), "has another state than");
        }
        Ok(())
    }

    fn command<W: Workload<M>>(&mut self, committed: &Committed, workload: &mut W) -> CheckResult {
        let id = committed.id;
        let ours = apply_one(&mut self.original, committed)?;
        let doubles = apply_one(&mut self.double, committed)?;
        let twins = apply_one(&mut self.twin, committed)?;
        let answers = |other: &Bytes| {
            let (ours, other) = (workload.show_response(&ours), workload.show_response(other));
            let command = workload.show_command(&committed.command);
            format!("answers {other} to {command}, and not {ours}, like")
        };
        if ours != doubles {
            return double_differs(id, &answers(&doubles));
        }
        if ours != twins {
            return self.twin_differs(id, &answers(&twins));
        }
        let observed = Observed::Applied {
            id,
            time: committed.time,
            command: &committed.command,
            response: &ours,
        };
        judged(workload.check(&observed))?;
        self.responses.insert(id.index, ours);
        Ok(())
    }

    /// Replaces all machines by new ones that are restored from a backup.
    fn replace_all(&mut self, backup: &Backup, make: &impl Fn() -> M) -> CheckResult {
        let entries = std::mem::take(&mut self.gathered);
        let pieces = entries.iter().filter_map(|entry| backup.piece(entry));
        let mut position = self.position.clone();
        position.saved = Some(pieces.flatten().copied().collect());
        for machine in [&mut self.original, &mut self.double, &mut self.twin] {
            *machine = restored(make(), &position)?;
        }
        self.twin_since = None;
        Ok(())
    }

    /// Replaces the twin by a machine that is restored from a snapshot of the original.
    fn replace_twin(&mut self, make: &impl Fn() -> M) -> CheckResult {
        let mut position = self.position.clone();
        position.saved = Some(snapshot_of(&mut self.original)?);
        self.twin = restored(make(), &position)?;
        self.twin_since = Some(position.last.id);
        self.round_trips += 1;
        Ok(())
    }

    fn twin_differs(&self, at: LogId, how: &str) -> CheckResult {
        let Some(since) = self.twin_since else {
            return double_differs(at, how);
        };
        let detail = format!(
            "at entry {at}, a machine that was restored from a snapshot of entry {since} {how} one \
             that was never restored"
        );
        broken("snapshot round trip", detail)
    }

    /// Checks the response of a replica.
    pub(super) fn judge_response<W: Workload<M>>(
        &self,
        who: &ReplicaName,
        (id, command): (LogId, &Bytes),
        response: &Bytes,
        workload: &W,
    ) -> CheckResult {
        match self.responses.get(&id.index) {
            Some(expected) if expected != response => {
                let detail = format!(
                    "{who} answers {} to {}, which is entry {}; a fresh machine that was given the \
                     whole log answers {}",
                    workload.show_response(response),
                    workload.show_command(command),
                    id,
                    workload.show_response(expected),
                );
                broken(who.property(), detail)
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Checks the state of a replica.
    pub(super) fn judge_state<W: Workload<M>>(
        &self,
        who: &ReplicaName,
        at: LogIndex,
        machine: &mut M,
        workload: &W,
    ) -> CheckResult {
        if self.differs(at, machine, workload)? {
            let detail = format!(
                "after entry {at}, {who} has another state than a fresh machine that was given \
                 the whole log"
            );
            return broken(who.property(), detail);
        }
        Ok(())
    }

    /// Whether a machine's state differs from the reference state after the entry `at`. False if
    /// the reference has no state for that entry.
    pub(super) fn differs<W: Workload<M>>(
        &self,
        at: LogIndex,
        machine: &mut M,
        workload: &W,
    ) -> Result<bool, Broken> {
        let state = checksum(workload, machine)?;
        Ok(self
            .states
            .get(&at)
            .is_some_and(|expected| *expected != state))
    }

    /// Checks the answer to a read of a replica that has applied everything through `at`.
    pub(super) fn judge_read<W: Workload<M>>(
        &self,
        who: &ReplicaName,
        at: LogIndex,
        (query, answer): (&Bytes, &Bytes),
        workload: &mut W,
    ) -> CheckResult {
        let ours = workload.read(&self.original, query);
        let twins = workload.read(&self.twin, query);
        let asked = workload.show_command(query);
        let (shown, twins_shown) = (
            workload.show_response(&ours),
            workload.show_response(&twins),
        );
        if ours != twins {
            let how = format!("reads {twins_shown} for {asked}, and not {shown}, like");
            return self.twin_differs(self.position.last.id, &how);
        }

        if at != self.index() {
            return Ok(());
        }
        if *answer != ours {
            let answer = workload.show_response(answer);
            let detail = format!(
                "{who} reads {answer} for {asked} after entry {at}; a fresh machine that was given \
                 the whole log reads {shown}"
            );
            return broken(who.property(), detail);
        }

        judged(workload.check(&Observed::Read { query, answer }))
    }
}

/// Names the checked replica in a violation: its node, and the snapshot that it was restored from.
pub(super) struct ReplicaName {
    pub(super) node: NodeId,
    pub(super) since: Option<LogId>,
}

impl ReplicaName {
    fn property(&self) -> &'static str {
        match self.since {
            Some(_) => "snapshot round trip",
            None => DETERMINISM,
        }
    }
}

impl fmt::Display for ReplicaName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {}", self.node)?;
        match self.since {
            Some(since) => write!(f, " (restored from the snapshot at entry {since})"),
            None => Ok(()),
        }
    }
}

const DETERMINISM: &str = "determinism of the machine";

fn double_differs(at: LogId, how: &str) -> CheckResult {
    let detail =
        format!("at entry {at}, a machine {how} another one that was given the same commands");
    broken(DETERMINISM, detail)
}

/// The result of a check by the workload.
pub(super) fn judged(judgement: Result<(), String>) -> CheckResult {
    judgement.or_else(|why| broken("the workload's own check", why))
}

fn apply_one<M: StateMachine>(machine: &mut M, committed: &Committed) -> Result<Bytes, Broken> {
    let mut responses = machine
        .apply(std::slice::from_ref(committed))
        .map_err(|error| failed("apply", &error))?;
    match (responses.pop(), responses.is_empty()) {
        (Some(response), true) => Ok(response),
        _ => Err(miscounted(responses.len(), 1)),
    }
}

fn checksum<M: StateMachine, W: Workload<M>>(workload: &W, machine: &mut M) -> Result<u32, Broken> {
    let state = workload.state(machine);
    state
        .map(|state| crc32c::crc32c(&state))
        .map_err(|error| failed("the digest or snapshot", &error))
}

/// Restores the machine from the snapshot `from`. Does nothing if there is none.
pub(super) fn restored<M: StateMachine>(mut machine: M, from: &Machine) -> Result<M, Broken> {
    let (Some(bytes), Some(meta)) = (&from.saved, from.meta()) else {
        return Ok(machine);
    };
    let mut rest = bytes.as_ref();
    machine
        .restore(&meta, &mut rest)
        .map_err(|error| failed("restore", &error))?;
    let header = meta.header;
    machine.membership_changed(header.membership_at, &header.membership);
    Ok(machine)
}

fn snapshot_of(machine: &mut impl StateMachine) -> Result<Bytes, Broken> {
    let mut bytes = Vec::new();
    let view = machine.snapshot();
    view.and_then(|view| view.write(&mut bytes))
        .map_err(|error| failed("snapshot", &error))?;
    Ok(bytes.into())
}

/// The violation for a state machine that has failed, which would stop its node.
fn failed(call: &str, error: &StateMachineError) -> Broken {
    Broken {
        property: "the machine goes on",
        detail: format!("{call} fails: {error}"),
    }
}

fn miscounted(responses: usize, commands: usize) -> Broken {
    Broken {
        property: "one response for each command",
        detail: format!("apply returns {responses} responses to {commands} commands"),
    }
}
