//! Dispatches the events of the timeline. An event for a paused server is held until it resumes,
//! and one for a process or replica that has since stopped is dropped.

use std::time::Duration;

use raft_core::id::{NodeId, Term};
use raft_core::internal::sim::{Completion, Report};
use raft_core::snapshot::SnapshotMeta;
use raft_core::transport::Inbound;

use super::{Cluster, Happening, Input, Occasion, ProcessEvent, ReplicaEvent, Route};
use crate::check::CheckResult;
use crate::node::corrupt_parts::CorruptPart;
use crate::node::machine::Machine;
use crate::report::coverage::Situation;

impl Cluster {
    pub(crate) fn happen(&mut self, happening: Happening) -> CheckResult {
        if let Some(paused) = self.paused_by(&happening) {
            self.held
                .entry(paused)
                .or_default()
                .push((self.group.id, happening));
            return Ok(());
        }

        match happening {
            Happening::Deliver(message) => self.deliver(message, None),
            Happening::Envelope(epoch, message) => self.deliver(message, Some(epoch)),
            Happening::Heartbeat { from, to, data } => self.deliver_heartbeat(from, to, data),
            Happening::ProcessEvent(id, start, event) if self.is_in_process(id, start) => {
                self.of_server(id, start, event)
            }
            Happening::ReplicaEvent(id, process, own) if self.is_running(id, process) => {
                self.own(id, process, own)
            }
            // The process or the replica of this event has ended.
            Happening::ProcessEvent(..) | Happening::ReplicaEvent(..) => Ok(()),
            Happening::SnapshotArrives(way, term, snapshot) => {
                self.snapshot_arrives(way, term, *snapshot)
            }
            Happening::Stream(number, stage) => self.stream_goes_on(number, stage),
            Happening::Restart(id) => self.start(id),
            Happening::Resume(id) => {
                self.mark(id, "resumes after a pause");
                if self.is_up(id) {
                    self.announce(Occasion::Resumed(id))?;
                }
                self.release_held(id);
                Ok(())
            }
            Happening::Tick => self.tick(),
            Happening::ClientTurn(client) => self.client_turn(client),
            Happening::Action(_, action) => action(self),
        }
    }

    fn of_server(&mut self, id: NodeId, start: u64, event: ProcessEvent) -> CheckResult {
        match event {
            ProcessEvent::Turn => self.take_planned_turn(id),
            ProcessEvent::Synced => self.end_commit(id),
            ProcessEvent::PeerLost(peer) => {
                self.give(id, Input::Inbound(Inbound::Unreachable(peer)))
            }
            ProcessEvent::DiskHasRoom => self.set_disk_full(id, false),
            ProcessEvent::LifecycleJob(number) => self.do_lifecycle_job(id, start, number),
            ProcessEvent::Released(key) => self.give(id, Input::Report(Report::Released(key))),
        }
    }

    /// Handles an event of the running replica on `id`. `process` is that replica's start number.
    fn own(&mut self, id: NodeId, process: u64, own: ReplicaEvent) -> CheckResult {
        match own {
            ReplicaEvent::Work => self.work(id),
            ReplicaEvent::SnapshotWritten(snapshot) => {
                let (meta, machine) = *snapshot;
                if let Some(node) = self.group.nodes.get_mut(&id) {
                    node.disk.keep_snapshot(meta.clone(), machine);
                }
                self.snapshot_ended(id, Ok(meta))
            }
            ReplicaEvent::StoreView => self.store_view(id),
            ReplicaEvent::Fetch(fetch, later) => {
                self.announce(Occasion::Reading(
                    id,
                    CorruptPart::Record(fetch.range.start),
                ))?;
                let node = self.group.nodes.get_mut(&id);
                match node.and_then(|node| node.fetch(fetch)) {
                    Some(Completion::Failed(reason)) => self.work_failed(id, reason),
                    Some(read) if later.is_zero() => self.complete(id, read),
                    Some(read) => {
                        self.schedule(
                            later,
                            Happening::ReplicaEvent(
                                id,
                                process,
                                ReplicaEvent::Read(Box::new(read)),
                            ),
                        );
                        Ok(())
                    }
                    None => Ok(()),
                }
            }
            ReplicaEvent::Read(read) => self.complete(id, *read),
            ReplicaEvent::SnapshotProgressed(to, term, confirmed) => {
                let progressed = Inbound::SnapshotProgressed {
                    to,
                    term,
                    confirmed,
                };
                self.receive(id, progressed)
            }
            ReplicaEvent::SnapshotOutcome(to, term, outcome) => {
                let (Ok(last) | Err(last)) = outcome;
                let outcome = outcome.map(drop).map_err(|_| "it was lost".to_owned());
                let sent = Inbound::SnapshotSent {
                    to,
                    term,
                    last,
                    outcome,
                };
                self.receive(id, sent)
            }
            ReplicaEvent::StateWanted(delivery) => {
                self.complete(id, Completion::StateWanted(delivery))
            }
            ReplicaEvent::SnapshotUnreadable(to, term) => {
                self.cover_if_leads(id, Situation::SnapshotUnreadable);
                let detail = "it is corrupt".to_owned();
                self.complete(id, Completion::SnapshotUnreadable { to, term, detail })
            }
        }
    }

    /// Delivers a whole snapshot in one piece, as a late duplicate of a transfer.
    fn snapshot_arrives(
        &mut self,
        way: Route,
        term: Term,
        (meta, machine): (SnapshotMeta, Machine),
    ) -> CheckResult {
        let Route { from, process, to } = way;
        self.cover_if(self.is_down(to), Situation::SnapshotToTheDead);
        // This duplicate bypasses the host's inbox, so repeat the inbox's check that both sides
        // come from the same bootstrap.
        let own = self.raft(to).and_then(|raft| raft.membership().founding());
        let is_admitted =
            self.is_lone(to) || (own.is_some() && own == meta.header.membership.founding());
        if self.is_down(to) || !is_admitted || self.has_no_room(to) {
            let lost = ReplicaEvent::SnapshotOutcome(to, term, Err(meta.id()));
            self.schedule(Duration::ZERO, Happening::ReplicaEvent(from, process, lost));
            return Ok(());
        }
        if let Some(node) = self.group.nodes.get_mut(&to) {
            node.disk.keep_snapshot(meta.clone(), machine);
        }
        let last = Ok(meta.id());
        self.receive(to, Inbound::SnapshotReceived { from, term, meta })?;
        let after = self.latency();
        self.schedule(
            after,
            Happening::ReplicaEvent(from, process, ReplicaEvent::SnapshotOutcome(to, term, last)),
        );
        Ok(())
    }

    /// The paused server that must hold this event, if any. A paused process receives no events,
    /// but its disk continues to work.
    fn paused_by(&self, happening: &Happening) -> Option<NodeId> {
        let id = match happening {
            Happening::Deliver(message) | Happening::Envelope(_, message) => message.to,
            Happening::Heartbeat { to, .. } => *to,
            Happening::SnapshotArrives(way, ..) => way.to,
            Happening::Stream(number, stage) => self.streams.at_whom(*number, stage)?,
            Happening::ProcessEvent(id, ..) | Happening::ReplicaEvent(id, ..) => *id,
            Happening::Action(id, _) => (*id)?,
            Happening::Restart(_)
            | Happening::Resume(_)
            | Happening::Tick
            | Happening::ClientTurn(_) => return None,
        };
        self.is_paused(id).then_some(id)
    }

    pub(crate) fn is_paused(&self, id: NodeId) -> bool {
        self.servers
            .get(&id)
            .is_some_and(|server| server.paused_until > self.now)
    }

    pub(crate) fn pause(&mut self, victim: NodeId, length: Duration) {
        self.count("pauses");
        self.mark(victim, "is paused");
        let until = self.now + length;
        if let Some(server) = self.servers.get_mut(&victim) {
            server.paused_until = server.paused_until.max(until);
        }
        self.observe_pause(victim);
        self.schedule_at(until, Happening::Resume(victim));
    }

    /// Reschedules the events that were held for a paused server, in order, once its pause or its
    /// process has ended.
    pub(crate) fn release_held(&mut self, id: NodeId) {
        if self.is_paused(id) {
            return;
        }
        for event in self.held.remove(&id).into_iter().flatten() {
            self.timeline.schedule(self.now, event);
        }
    }
}
