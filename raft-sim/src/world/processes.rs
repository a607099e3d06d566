//! Starts and stops the processes of a node.

use raft_core::consensus::Event;
use raft_core::id::NodeId;
use raft_core::node::StartError;
use raft_core::state_machine::StateMachine;
use raft_core::time::Timestamp;

use super::{Cluster, Failure, Happening, Occasion, Own};
use crate::check::{Broken, CheckResult, Watched};
use crate::node::SimNode;
use crate::node::calls::Calls;
use crate::node::damage::Damaged;
use crate::node::own_machine::OwnMachine;
use crate::report::coverage::Situation;
use crate::report::trace::Mark;

impl Cluster {
    pub(crate) fn start(&mut self, id: NodeId) -> CheckResult {
        let seed = self.chance.number();
        if !self.look_at_disk(id)? {
            return Ok(());
        }
        self.announce(Occasion::Starting(id))?;
        let has_directory = self.directories().is_some();
        let Some(node) = self.nodes.get_mut(&id) else {
            return Ok(());
        };
        node.has_directory = has_directory;
        node.config = self.plan.config_of(id, node.process);
        let machine = match &mut self.subject {
            Some(subject) => subject.machine(id)?,
            None => {
                let own = OwnMachine::new(node.command_version);
                Box::new(node.own_machine.insert(own).clone())
            }
        };
        self.start_with(id, machine, seed)
    }

    /// Starts a process of the node with this state machine. `seed` is that of its core.
    pub(crate) fn start_with(
        &mut self,
        id: NodeId,
        machine: Box<dyn StateMachine>,
        seed: u64,
    ) -> CheckResult {
        let now = self.now;
        let Some(node) = self.nodes.get_mut(&id) else {
            return Ok(());
        };
        let (restored, situations) = match node.start(machine, seed, now) {
            Ok(started) => started,
            Err(error) => return self.cannot_start(id, &error),
        };
        node.look_at_machine();
        self.watched.insert(id, Watched::new(node, now));
        self.checks.started(node)?;
        if let Some(subject) = &mut self.subject {
            subject.restored(id, restored);
        }
        self.begin_process(id, situations)
    }

    /// Checks the disk of a node that is about to start. Returns false if the node must not start.
    fn look_at_disk(&mut self, id: NodeId) -> Result<bool, Broken> {
        let Some(Err(wrong)) = self.nodes.get_mut(&id).map(|node| node.disk.look(id)) else {
            return Ok(true);
        };
        self.fail(id, Failure::WrongDisk(&wrong), no_start(id, &wrong.0))?;
        Ok(false)
    }

    fn cannot_start(&mut self, id: NodeId, error: &StartError) -> CheckResult {
        let (text, node) = (error.to_string(), self.nodes.get(&id));
        let violation = no_start(id, &text);
        match error {
            _ if error.is_damage() && node.is_some_and(SimNode::may_be_corrupt) => {
                self.fail(id, Failure::CorruptAtStart(&Damaged(text)), violation)
            }
            StartError::Restore { reason, .. } => {
                self.fail(id, Failure::Stopped(reason), violation)
            }
            _ => Err(violation),
        }
    }

    /// A running node has read corrupt data.
    pub(super) fn stop_for_damage(&mut self, id: NodeId, damaged: &Damaged) -> CheckResult {
        let violation = Broken {
            property: "what was stored can be read",
            detail: format!("node {id}: {}", damaged.0),
        };
        self.fail(id, Failure::CorruptWhileRunning(damaged), violation)
    }

    /// The node has started.
    fn begin_process(&mut self, id: NodeId, situations: Vec<Situation>) -> CheckResult {
        self.mark(id, "starts");
        for situation in situations {
            self.meet(situation);
        }
        self.observe_base(id);
        self.announce(Occasion::Started(id))?;
        self.observe_return(id);
        self.wake_when_due(id);
        if self.plan.nodes == 1 {
            // A group of a single node needs an explicit request to be founded.
            self.step(id, Event::CampaignRequested)?;
        }
        Ok(())
    }

    pub(crate) fn crash(&mut self, id: NodeId) {
        if self.raft(id).is_some() {
            self.count("crashes");
            self.go_down(id, "crashes");
        }
    }

    /// A node stops by itself, and answers all callers first.
    pub(crate) fn stop(&mut self, id: NodeId, how: &'static str) -> CheckResult {
        self.stop_calls(id)?;
        self.go_down(id, how);
        Ok(())
    }

    /// A process ends. Its unsynced data may be lost.
    pub(crate) fn go_down(&mut self, id: NodeId, how: &'static str) {
        if let Some(directories) = self.directories() {
            directories.crash(id);
        }
        let Some(node) = self.nodes.get_mut(&id) else {
            return;
        };
        let Some(replica) = node.stop() else {
            return;
        };
        let lost = node.disk.crash(&mut self.chance);
        node.syncing_since = None;
        self.network.lanes.close(id);
        self.sent_once.is_down(id);
        node.tail_lost_at = lost.had_replaced_tail.then_some(self.now);
        let is_torn = node.parts.may_tear();
        node.parts.crash(&mut self.streams.chance);
        let was_paused = node.paused_until > self.now;
        node.calls = Calls::default();
        node.paused_until = Timestamp::ZERO;
        self.release_held(id);
        // A closed connection is a hint, which not every crash gives.
        if self.chance.coin() {
            let others = self
                .nodes
                .iter()
                .map(|(other, node)| (*other, node.process));
            for (other, process) in others.collect::<Vec<_>>() {
                let after = self.latency();
                self.schedule(after, Happening::Own(other, process, Own::PeerLost(id)));
            }
        }
        self.observe_crash(&replica.raft().status_brief(), lost);
        if is_torn {
            self.meet(Situation::StreamTorn);
        }
        if was_paused {
            self.meet(Situation::CrashedWhilePaused);
        }
        if replica.is_installing_snapshot() {
            self.meet(Situation::CrashedWhileRestoring);
        }
        self.tell(Some(id), Mark::Down, || how.to_owned());
        self.abandon(id);
    }
}

fn no_start(id: NodeId, reason: &str) -> Broken {
    Broken {
        property: "recovery",
        detail: format!("node {id} cannot start: {reason}"),
    }
}
