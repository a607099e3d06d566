//! Carries out the clients' operations. In its turn a client picks a group and a node, and sends a
//! read or a write of a value that was never used before. The answer goes to the linearizability
//! checker, and to the user's workload if there is one.

use std::time::Duration;

use bytes::Bytes;
use raft_core::consensus::{Conditions, Raft};
use raft_core::id::{GroupId, LogId, LogIndex, NodeId, Term};
use raft_core::node::{ReadMode, ReadPoint};

use super::{Cluster, Happening};
use crate::check::{CheckResult, broken};
use crate::report::coverage::Situation;
use crate::user_machine::{Asked, Ending};
use crate::workload::{Kind, Mode, Operation, OperationEnd, Write};

/// How old the group time that a timed read returns may be.
const TIME_WITHIN: Duration = Duration::from_millis(100);

impl Cluster {
    pub(crate) fn client_turn(&mut self, client: u64) -> CheckResult {
        let pause = self.plan.think;
        let think = self
            .group
            .clients
            .chance
            .duration(Duration::ZERO, 2 * pause);
        self.schedule(think, Happening::ClientTurn(client));
        let group = match self.chance.coin() {
            true => self.target,
            false => GroupId::new(self.chance.below(self.unfocused.len() as u64)),
        };
        self.within(group, |cluster| cluster.begin_operation(client))
    }

    fn begin_operation(&mut self, client: u64) -> CheckResult {
        if let Some(operation) = self.group.clients.waiting.get(&client).copied() {
            // Clients wait long, so an answer that never comes is noticed at the end of the run.
            let waited = self.now.since(operation.since);
            if operation.is_write() && waited > 20 * self.plan.config.election_timeout {
                if let Some(node) = self.group.nodes.get_mut(&operation.node) {
                    node.calls.forget(client);
                }
                self.finish(client, OperationEnd::GivenUp);
            }
            return Ok(());
        }
        if self.are_clients_silent {
            return Ok(());
        }

        let leader = self.any_leader();
        let random = self.group.clients.chance.number();
        let anyone = self.any_node(random);
        let to_leader = self.group.clients.chance.happens(800_000);
        let Some(node) = (if to_leader { leader.or(anyone) } else { anyone }) else {
            return Ok(());
        };
        let is_write = self.group.user_machines.is_none() && self.group.clients.chance.coin();
        if !self.is_up(node) {
            return Ok(());
        }

        if self.group.user_machines.is_some() {
            self.user_turn(client, node)
        } else if is_write && !self.leads(node) && self.group.clients.chance.coin() {
            let command = self.group.clients.command();
            self.write(client, node, Write::of(command, 0), true)
        } else if is_write {
            let command = self.group.clients.command();
            let padding = usize::try_from(self.group.clients.chance.below(100)).unwrap_or(0);
            self.write(client, node, Write::of(command, padding), false)
        } else {
            self.begin_read(client, node)
        }
    }

    /// A client writes. If `forward` is set, a node that does not lead forwards the write to its leader.
    pub(crate) fn write(
        &mut self,
        client: u64,
        node: NodeId,
        mut write: Write,
        forward: bool,
    ) -> CheckResult {
        if self.group.user_machines.is_none() {
            for fault in self.faults().iter() {
                fault.prepares(self, node, &mut write);
            }
        }

        self.begin(client, node, Kind::Write, self.group.checks.floor());
        let write_options = self.group.clients.write_options();
        if self.leads(node) && write_options.term.is_none_or(|later| later == 0) {
            self.group.clients.asked += 1;
        }

        let mut batch = vec![write.proposed_by(Some(client))];
        // Propose extra commands only during the faults. Afterwards, even a follower that gets one
        // entry per round trip must be able to catch up.
        if self.group.user_machines.is_none() && self.faults_go_on() {
            for _ in 0..write_options.beside {
                let beside = Write::of(self.group.clients.command(), 0);
                batch.push(beside.proposed_by(None));
            }
        }

        let (now, term) = (self.now, write_options.term);
        let Some(at) = self.group.nodes.get(&node) else {
            return Ok(());
        };
        let raft = self.raft(node);
        let leadership = raft.map(Raft::leadership).zip(term);
        let conditions = Conditions {
            expected_term: leadership.map(|(at, later)| Term::new(at.term.get() + later)),
            forward,
            in_order: false,
        };
        let deadline = write_options.deadline.map(|within| at.local(now) + within);
        self.propose(node, conditions, (batch, deadline))
    }

    /// Records that a client's operation has begun. Its result must reflect at least the index
    /// `floor`.
    pub(crate) fn begin(&mut self, client: u64, node: NodeId, kind: Kind, floor: LogIndex) {
        let operation = Operation {
            node,
            floor,
            since: self.now,
            term: self.group.checks.newest_term(),
            kind,
            awaits: None,
            is_timed: false,
        };
        self.group.clients.waiting.insert(client, operation);
    }

    pub(crate) fn begin_read(&mut self, client: u64, node: NodeId) -> CheckResult {
        let mode = self.mode_of(client);
        let floor = match mode {
            Mode::Linearizable | Mode::Lease => self.group.checks.floor(),
            // A jumping clock voids the staleness bound, because time stands still for a node whose
            // clock jumps back. Otherwise allow a quarter more, because the node's clock may run a
            // little fast or slow.
            Mode::Bounded(_) if self.plan.mishaps.clock_jump > 0 => LogIndex::ZERO,
            Mode::Bounded(lag) => self.group.clients.known_at(self.now.before(lag + lag / 4)),
            Mode::AtLeast(index) => index,
            Mode::Local => return self.read_locally(client, node),
        };

        self.begin(client, node, Kind::Read, floor);
        let applied = self
            .group
            .nodes
            .get(&node)
            .map(|node| node.machine.applied());
        if let Mode::AtLeast(index) = mode
            && applied < Some(index)
            && let Some(operation) = self.group.clients.waiting.get_mut(&client)
        {
            operation.awaits = Some(index);
        }

        // In some runs, linearizable reads also return the group's time.
        let is_timed = matches!(mode, Mode::Linearizable) && self.plan.seed % 5 == 1;
        if let Some(operation) = self.group.clients.waiting.get_mut(&client) {
            operation.is_timed = is_timed;
        }

        let mode = match mode {
            Mode::Linearizable if is_timed => ReadMode::Timed {
                within: TIME_WITHIN,
            },
            Mode::Linearizable => ReadMode::Linearizable,
            Mode::Lease => ReadMode::Lease,
            Mode::Bounded(lag) => ReadMode::Bounded { lag },
            Mode::AtLeast(index) => ReadMode::AtLeast(index),
            Mode::Local => ReadMode::Local,
        };
        self.read_at(node, client, mode)
    }

    /// Checks the time that a read has returned. It is the time of an entry that was recent when the read
    /// was requested.
    pub(crate) fn judge_time(
        &mut self,
        node: NodeId,
        client: u64,
        point: ReadPoint,
    ) -> CheckResult {
        let (operation, node) = (
            self.group.clients.waiting.get(&client),
            self.group.nodes.get(&node),
        );
        let timed = operation.zip(node).filter(|(asked, _)| asked.is_timed);
        let Some((operation, node)) = timed.filter(|_| self.plan.mishaps.clock_jump == 0) else {
            return Ok(());
        };
        let asked_after = operation.since.before(2 * TIME_WITHIN);
        let told = self
            .group
            .group_time
            .told(node.machine.last, point.time, asked_after);
        self.cover(Situation::TimeRead);
        told
    }

    fn mode_of(&mut self, client: u64) -> Mode {
        let mode = self.group.clients.mode();
        // A user's workload expects its reads to be linearizable.
        if self.group.user_machines.is_some() {
            return match mode {
                Mode::Lease => Mode::Lease,
                _ => Mode::Linearizable,
            };
        }
        let (known, faults_go_on) = (self.group.checks.floor(), self.faults_go_on());
        let own = self.group.clients.own_mode(client, known, faults_go_on);
        own.unwrap_or(mode)
    }

    /// Answers at once with the state that the node has applied.
    fn read_locally(&mut self, client: u64, at: NodeId) -> CheckResult {
        let known = self.group.checks.floor();
        let Some(node) = self.group.nodes.get_mut(&at) else {
            return Ok(());
        };
        let last = node.machine.last;
        let earlier = std::mem::replace(&mut node.shown, last.id.index);
        self.group.checks.read_locally(at, &node.machine, earlier)?;
        let has_leader = self
            .raft(at)
            .is_some_and(|raft| raft.leadership().leader.is_some());
        if last.id.index < known {
            self.cover(Situation::LocalReadLags);
        }
        if !has_leader {
            self.cover(Situation::LocalReadWithoutLeader);
        }
        self.report.reads += 1;
        self.count(OperationEnd::Read.name());
        self.group.clients.sees(client, last.id.index);
        self.group.clients.tell(self.now, self.group.checks.floor());
        Ok(())
    }

    pub(crate) fn write_applied(
        &mut self,
        client: u64,
        entry: LogId,
        response: &Bytes,
    ) -> CheckResult {
        let Some(operation) = self.group.clients.waiting.get(&client).copied() else {
            return Ok(());
        };
        self.report.writes += 1;
        self.ended(client, OperationEnd::Write, Some((entry, response)));
        self.group.checks.wrote(entry, operation.floor)?;
        self.group.clients.sees(client, entry.index);
        self.group.clients.tell(self.now, self.group.checks.floor());
        Ok(())
    }

    /// Checks an answered read. The replica has said that its state machine has applied the log
    /// through `told`.
    pub(crate) fn read_answered(
        &mut self,
        node: NodeId,
        client: u64,
        told: LogIndex,
    ) -> CheckResult {
        let index = self
            .group
            .nodes
            .get(&node)
            .map(|node| node.machine.applied());
        let operation = self.group.clients.waiting.get(&client).copied();
        let Some((index, operation)) = index.zip(operation) else {
            return Ok(());
        };
        self.report.reads += 1;
        self.observe_read(node, operation.term);
        self.finish(client, OperationEnd::Read);
        self.group.checks.read(told, operation.floor)?;
        self.group.checks.read(index, operation.floor)?;
        self.group.clients.sees(client, index);
        if operation.awaits.is_some() {
            self.cover(Situation::AwaitedEntryRead);
        }
        self.group.clients.tell(self.now, self.group.checks.floor());
        self.user_read(client, node)
    }

    pub(crate) fn finish(&mut self, client: u64, end: OperationEnd) {
        self.ended(client, end, None);
    }

    fn ended(&mut self, client: u64, end: OperationEnd, applied: Option<(LogId, &Bytes)>) {
        self.group.clients.waiting.remove(&client);
        self.count(end.name());
        self.user_end(client, end, applied);
    }

    /// The clients that waited for an answer of this node stop waiting.
    pub(crate) fn abandon(&mut self, id: NodeId) {
        self.group.futures.down(id);
        let waiting = &self.group.clients.waiting;
        let gone: Vec<u64> = waiting
            .iter()
            .filter(|(_, op)| op.node == id)
            .map(|(client, _)| *client)
            .collect();
        for client in gone {
            self.finish(client, OperationEnd::Abandoned);
        }
    }

    /// A client of a user's workload does its next operation on a running node.
    fn user_turn(&mut self, client: u64, node: NodeId) -> CheckResult {
        let Some(user_machines) = &mut self.group.user_machines else {
            return Ok(());
        };
        match user_machines.next(client) {
            Asked::Command(bytes) => self.write(client, node, Write::of_bytes(bytes), false),
            Asked::Read(_) => self.begin_read(client, node),
            Asked::Nothing => Ok(()),
            Asked::Unencodable(why) => broken("the workload's commands can be encoded", why),
        }
    }

    /// Answers a client's read from the state of a node.
    fn user_read(&mut self, client: u64, node: NodeId) -> CheckResult {
        let Some(user_machines) = &mut self.group.user_machines else {
            return Ok(());
        };
        let answer = user_machines.read(node, client)?;
        user_machines.ended(client, &Ending::Read(&answer));
        Ok(())
    }

    /// Tells the workload the result of a client's operation.
    fn user_end(&mut self, client: u64, end: OperationEnd, applied: Option<(LogId, &Bytes)>) {
        let Some(user_machines) = &mut self.group.user_machines else {
            return;
        };
        match (end, applied) {
            (OperationEnd::Write, Some((id, response))) => {
                user_machines.ended(client, &Ending::Applied { id, response });
            }
            // `user_read` gives the workload the result of a read.
            (OperationEnd::Read, _) => {}
            (OperationEnd::Rejected | OperationEnd::Overwritten | OperationEnd::ReadFailed, _) => {
                user_machines.ended(client, &Ending::NotApplied);
            }
            (
                OperationEnd::Write
                | OperationEnd::Unknown
                | OperationEnd::GivenUp
                | OperationEnd::Abandoned,
                _,
            ) => {
                user_machines.ended(client, &Ending::Unknown);
            }
        }
    }
}
