//! Starts, stops and crashes the process on a server. A start runs the product's recovery on the
//! simulated disks. A crash cuts the power in the middle of the pending log writes, and drops
//! everything in memory.

use std::time::Duration;

use raft_core::config::Config;
use raft_core::id::NodeId;
use raft_core::internal::sim::{Catalog, Groups, HostLog, Replica, Report, Settings};
use raft_core::node::{StartError, StopReason};
use raft_core::store::StoreError;
use raft_core::time::Timestamp;
use raft_core::transport::HostIdentity;

use super::group::FIRST_GROUP;
use super::server::{Leaving, Process};
use super::{Cluster, Failure, Happening, ProcessEvent, Rigor, ServerDriver};
use crate::check::{Broken, CheckResult, broken};
use crate::node::SimNode;
use crate::node::corrupt_parts::CorruptionError;
use crate::node::host_store::SimHostStore;
use crate::node::start::CLUSTER;
use crate::report::coverage::Situation;
use crate::report::trace::Mark;

impl Cluster {
    /// Starts a process on a server, unless one runs there or the server is lost.
    pub(crate) fn start(&mut self, id: NodeId) -> CheckResult {
        let server = self.servers.get(&id);
        let Some(server) = server.filter(|server| server.process.is_none() && !server.is_lost)
        else {
            return Ok(());
        };
        let config = self.plan.config_of(id, server.starts);
        for group in self.group_ids() {
            if !self.within(group, |cluster| cluster.look_at_disk(id))? {
                return Ok(());
            }
        }
        match self.is_lone(id) {
            true => self.within(FIRST_GROUP, |cluster| cluster.start_lone(id, config)),
            false => self.start_host(id, config),
        }
    }

    fn start_lone(&mut self, id: NodeId, config: Config) -> CheckResult {
        let machine = self.open_machine(id)?;
        let Some(node) = self.group.nodes.get_mut(&id) else {
            return Ok(());
        };
        node.config = config.clone();
        let (recovered, situations) = match node.recover(machine) {
            Ok(started) => started,
            Err(error) => return self.cannot_start(id, &error),
        };
        for situation in situations {
            self.cover(situation);
        }
        self.boot(id, config, HostLog::lone(), None);
        self.take_turn(id, |groups| drop(groups.run_alone(recovered)))
    }

    fn start_host(&mut self, id: NodeId, config: Config) -> CheckResult {
        let store = SimHostStore::default();
        let groups: Vec<_> = self.group_ids().collect();
        let catalog = self.lend_disks(id, &groups, Some(&store), || {
            Catalog::load(&mut store.clone(), HostIdentity::new(CLUSTER, id))
        });
        let catalog = catalog.map_err(|error| no_start(id, &error.to_string()))?;
        let log = HostLog::new(Box::new(store.clone()), self.hosting.limits.log_bytes_max);
        self.boot(id, config, log, Some(store));
        self.take_turn(id, |groups| groups.open(catalog))
    }

    /// Makes a process without replicas.
    fn boot(&mut self, id: NodeId, config: Config, log: HostLog, store: Option<SimHostStore>) {
        self.tell_of_server(Some(id), Mark::Fault, || "starts".to_owned());
        let identity = HostIdentity::new(CLUSTER, id);
        let mut settings = Settings::new(identity, config.clone(), self.hosting.limits.clone());
        settings.slice = self.hosting.slice;
        // In a run with a small `slice`, lower the number of replicas that the host finishes
        // together, so that even a few replicas reach it within a turn.
        settings.finished_together = settings.finished_together.min(settings.slice + 1);
        settings.notices_max = self.hosting.notices_max;
        // A lone node is moved once it has started, and is told its address then.
        if self.servers_move && !self.is_lone(id) {
            settings.stated_address = Some(self.address(id));
        }
        let start = self.servers.get(&id).map_or(0, |server| server.starts) + 1;
        let io = ServerDriver::new(id, start, self);
        if let Some(server) = self.servers.get_mut(&id) {
            let groups = Groups::new(
                io,
                settings,
                self.chance.number(),
                server.clock.local(self.now),
            );
            server.starts = start;
            server.process = Some(Box::new(Process::new(groups, config, log, store)));
        }
    }

    /// Checks the disk of a node that is about to start. Returns false if its server must not start.
    fn look_at_disk(&mut self, id: NodeId) -> Result<bool, Broken> {
        let Some(Err(wrong)) = self.group.nodes.get_mut(&id).map(|node| node.disk.look(id)) else {
            return Ok(true);
        };
        self.fail(id, Failure::WrongDisk(&wrong), no_start(id, &wrong.0))?;
        Ok(false)
    }

    pub(super) fn cannot_start(&mut self, id: NodeId, error: &StartError) -> CheckResult {
        let text = error.to_string();
        let node = self.group.nodes.get(&id);
        let violation = no_start(id, &text);
        match error {
            _ if error.is_damage() && node.is_some_and(SimNode::may_be_corrupt) => self.fail(
                id,
                Failure::CorruptAtStart(&CorruptionError(text)),
                violation,
            ),
            StartError::Restore { reason, .. } => {
                self.fail(id, Failure::Stopped(reason), violation)
            }
            // The node has detected the forked history, and rightly stops to protect its data.
            StartError::Store(StoreError::Protected { .. })
                if self.group.rigor == Rigor::Forked =>
            {
                Ok(())
            }
            _ => Err(violation),
        }
    }

    pub(crate) fn crash(&mut self, id: NodeId) {
        if self.process(id).is_some() {
            self.count("crashes");
            self.go_down(id, "crashes");
        }
    }

    /// Kills a process, and starts it again within ten election timeouts.
    pub(crate) fn crash_for_a_while(&mut self, id: NodeId) {
        self.crash(id);
        let down = self.random_delay(10);
        self.schedule(down, Happening::Restart(id));
    }

    /// Stops a process at once, after it has answered all callers.
    pub(crate) fn stop(&mut self, id: NodeId, how: &'static str) -> CheckResult {
        if let Some(process) = self.process_mut(id) {
            process.leaving = Some(Leaving::Stopped);
            process.inputs.clear();
        }
        self.take_turn(id, |groups| {
            groups.report(Report::Failed(StopReason::Shutdown));
        })?;
        self.go_down(id, how);
        Ok(())
    }

    /// Shuts a process down gracefully. It transfers its leaderships, stops, and is started again.
    pub(crate) fn shut_down(&mut self, id: NodeId) -> CheckResult {
        if let Some(process) = self.process_mut(id) {
            process.leaving = Some(Leaving::ByItself);
        }
        self.take_turn(id, Groups::shut_down)?;
        if let Some(process) = self.process_mut(id) {
            process.shuts_down = true;
        }
        Ok(())
    }

    /// Handles the end of an event loop. It is a violation unless it was requested or corruption
    /// explains it.
    pub(super) fn on_process_stopped(&mut self, id: NodeId, reason: &StopReason) -> CheckResult {
        let leaving = self.process(id).and_then(|process| process.leaving);
        match (reason, leaving) {
            (StopReason::Panicked { message, .. }, _) => {
                return broken("no panic", message.clone());
            }
            (_, Some(Leaving::Stopped)) => return Ok(()),
            (StopReason::Shutdown | StopReason::Store(_), Some(Leaving::ByItself)) => {}
            // `work_failed` has already checked that a fault explains this corruption.
            _ if reason.is_damage() && self.is_lone(id) => {}
            _ => {
                return broken(
                    "no process stops without a cause",
                    format!("node {id}: {reason}"),
                );
            }
        }
        self.go_down(id, "stops by itself");
        let down = self.chance.duration(Duration::ZERO, Duration::from_secs(2));
        self.schedule(down, Happening::Restart(id));
        Ok(())
    }

    /// Ends a process. Its unsynced data may be lost.
    pub(crate) fn go_down(&mut self, id: NodeId, how: &'static str) {
        let was_paused = self.is_paused(id);
        for group in self.group_ids() {
            self.focused(group, |cluster| cluster.before_crash(id));
        }
        let Some(server) = self.servers.get_mut(&id) else {
            return;
        };
        let Some(mut process) = server.process.take() else {
            return;
        };
        server.paused_until = Timestamp::ZERO;
        self.cut_power(id, &mut process.log);
        for group in self.group_ids() {
            self.focused(group, |cluster| cluster.after_crash(id));
        }
        self.network.lanes.close(id);
        self.release_held(id);
        // Only some crashes close their connections in a way that the peers notice.
        if self.chance.coin() {
            for other in self.ids() {
                let after = self.latency();
                self.in_process(other, after, ProcessEvent::PeerLost(id));
            }
        }
        self.cover_if(was_paused, Situation::CrashedWhilePaused);
        self.tell_of_server(Some(id), Mark::Down, || how.to_owned());
    }

    /// Preserves the state machine's files as they are at the crash, before dropping the machine
    /// can change them.
    fn before_crash(&mut self, id: NodeId) {
        if let Some(directories) = self.directories() {
            directories.crash(id);
        }
        if self
            .replica(id)
            .is_some_and(Replica::is_installing_snapshot)
        {
            self.cover(Situation::CrashedWhileRestoring);
        }
    }

    fn after_crash(&mut self, id: NodeId) {
        self.group.doubt_destruction(id);
        let Some(node) = self.group.nodes.get_mut(&id) else {
            return;
        };
        let lost = node.disk.crash();
        node.log_key = None;
        node.tail_lost_at = lost.had_replaced_tail.then_some(self.now);
        let is_torn = node.parts.may_tear();
        node.parts.crash(&mut self.streams.chance);
        if let Some(last) = node.brief {
            self.end_replica(id);
            self.observe_crash(&last, lost);
            self.cover_if(is_torn, Situation::StreamTorn);
        }
    }
}

fn no_start(id: NodeId, reason: &str) -> Broken {
    Broken {
        property: "recovery",
        detail: format!("node {id} cannot start: {reason}"),
    }
}
