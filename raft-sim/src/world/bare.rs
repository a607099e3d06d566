//! Runs the replicas of a scenario test. A simulated run wraps its replicas in the product's event
//! loop, `Groups`, which decides the order of their work. A scenario must choose every step, so it
//! drives each *bare* replica directly.

use std::iter;
use std::time::Duration;

use raft_core::consensus::{Effect, Effects};
use raft_core::id::NodeId;
use raft_core::internal::sim::{Completion, LogWriter, Output, Replica};
use raft_core::node::ReadPoint;
use raft_core::state_machine::StateMachine;

use super::Cluster;
use crate::check::{Broken, CheckResult};

/// An effect of the core, or an output that the replica made of one. They are collected in order,
/// and handled after the replica's turn.
enum Consequence {
    Effect(Effect),
    Output(Output),
}

impl Cluster {
    /// Starts the replica of a node with this state machine. `seed` is that of its core.
    pub(crate) fn start_with(
        &mut self,
        id: NodeId,
        machine: Box<dyn StateMachine>,
        seed: u64,
    ) -> CheckResult {
        let node = self.group.nodes.get_mut(&id).expect("it has a disk");
        let started = match node.recover(machine) {
            Ok((started, _)) => started,
            Err(error) => return self.cannot_start(id, &error),
        };

        let setup = started.setup(&node.config, seed);
        let applied = ReadPoint {
            index: started.applied,
            time: started.applier.position.time,
        };
        let replica = Replica::new(
            started.identity,
            setup,
            started.recovery,
            applied,
            started.newest_snapshot,
            node.local(self.now),
        );

        node.writer = Some(LogWriter::new(started.log, started.stable));
        node.begin(&replica, started.applier, started.reader);
        let held = self.judge_start(id, replica.raft());
        self.put_back(id, replica);
        held
    }

    /// Makes the oldest `count` writes of a running node durable.
    pub(crate) fn sync_bare(&mut self, id: NodeId, count: usize) -> CheckResult {
        let node = self.group.nodes.get_mut(&id).expect("it has a disk");
        let batch: Vec<_> = node.disk.unsynced().iter().take(count).cloned().collect();
        let Some(writer) = node.writer.as_mut().filter(|_| !batch.is_empty()) else {
            return Ok(());
        };
        let written = node.lent.during(&mut node.disk, || writer.perform(&batch));
        let written = written.map_err(|error| Broken {
            property: "what is to be durable can be written",
            detail: format!("node {id}: {error}"),
        })?;
        node.disk.confirm(written.through);
        self.complete(id, Completion::Persisted(written, Duration::ZERO))
    }

    /// Gives the replica one input, and carries out all that follows from it.
    pub(super) fn turn_bare(
        &mut self,
        id: NodeId,
        input: impl FnOnce(&mut Replica),
    ) -> CheckResult {
        let node = self.group.nodes.get_mut(&id);
        let Some(mut replica) = node.and_then(|node| node.replica.take()) else {
            return Ok(());
        };
        replica.set_time(self.now);
        input(&mut replica);
        let consequences = self.advance(id, &mut replica);
        self.put_back(id, replica);
        for consequence in consequences? {
            match (consequence, &self.scheduler) {
                (Consequence::Output(output), _) => self.perform_bare(id, output)?,
                (Consequence::Effect(effect), Some(scheduler)) => scheduler.executes(id, &effect),
                (Consequence::Effect(_), None) => {}
            }
        }
        self.hear_answers(id)
    }

    fn advance(&mut self, id: NodeId, replica: &mut Replica) -> Result<Vec<Consequence>, Broken> {
        let mut consequences = Vec::new();
        let mut effects = Effects::new();
        loop {
            let event = replica.next_event();
            if event.is_none() && replica.settle() {
                continue;
            }
            consequences.extend(iter::from_fn(|| replica.next_output()).map(Consequence::Output));
            let Some(event) = event else {
                replica.end_turn();
                return Ok(consequences);
            };
            self.check_step(id, replica, self.now, event, &mut effects)?;
            for effect in effects.drain() {
                consequences.push(Consequence::Effect(effect.clone()));
                replica.execute(effect);
                consequences
                    .extend(iter::from_fn(|| replica.next_output()).map(Consequence::Output));
            }
        }
    }

    fn perform_bare(&mut self, id: NodeId, output: Output) -> CheckResult {
        match output {
            Output::Write(write) => {
                self.judge_write(&write)?;
                let node = self.group.nodes.get_mut(&id).expect("it has a disk");
                node.disk.write(*write);
            }
            Output::Send(message) => {
                self.judge_message(&message)?;
                self.send(message, true)?;
            }
            Output::Apply(job) => self.give_to_machine(id, job),
            other => self.perform_output(id, other)?,
        }
        Ok(())
    }

    fn put_back(&mut self, id: NodeId, replica: Replica) {
        let node = self.group.nodes.get_mut(&id).expect("it has a disk");
        node.replica = Some(replica);
    }
}
