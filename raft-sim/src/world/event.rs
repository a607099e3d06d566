//! Executes events: finds the node that each concerns, and whether it still matters.

use std::time::Duration;

use raft_core::id::{NodeId, Term};
use raft_core::internal::Completion;
use raft_core::snapshot::SnapshotMeta;
use raft_core::transport::Inbound;

use super::{Cluster, Happening, Occasion, Own, Way};
use crate::check::CheckResult;
use crate::node::machine::Machine;
use crate::report::coverage::Situation;

impl Cluster {
    pub(crate) fn happen(&mut self, happening: Happening) -> CheckResult {
        if let Some(paused) = self.paused_by(&happening) {
            self.held.entry(paused).or_default().push(happening);
            return Ok(());
        }
        match happening {
            Happening::Deliver(message) if self.is_down(message.to) => {
                self.meet(Situation::MessageToTheDead);
                Ok(())
            }
            Happening::Deliver(message) => {
                let to = message.to;
                self.is_called(message.from, to)?;
                self.receive(to, Inbound::Message(message, None))
            }
            Happening::Own(id, process, own) if self.is_running(id, process) => {
                self.own(id, process, own)
            }
            Happening::Own(..) => Ok(()), // The process of this event has ended.
            Happening::SnapshotArrives(way, term, snapshot) => {
                self.snapshot_arrives(way, term, *snapshot)
            }
            Happening::Stream(number, stage) => self.stream_goes_on(number, stage),
            Happening::Restart(id) if self.is_down(id) && !self.is_lost(id) => self.start(id),
            Happening::Restart(_) => Ok(()),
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

    /// Executes an event that a node has caused in this process.
    fn own(&mut self, id: NodeId, process: u64, own: Own) -> CheckResult {
        match own {
            Own::Wake => self.wake(id),
            Own::PeerLost(peer) => self.receive(id, Inbound::Unreachable(peer)),
            Own::DiskHasRoom => self.set_disk_full(id, false),
            Own::Synced => self.synced(id, process),
            Own::Work => self.work(id),
            Own::SnapshotWritten(snapshot) => {
                if self.has_no_room(id) {
                    return self.snapshot_ended(id, Err("no room".to_owned()));
                }
                let (meta, machine) = *snapshot;
                if let Some(node) = self.nodes.get_mut(&id) {
                    node.disk.keep_snapshot(meta.clone(), machine);
                }
                self.snapshot_ended(id, Ok(meta))
            }
            Own::StoreView => self.store_view(id),
            Own::Fetch(reader, range, bytes, later) => {
                let node = self.nodes.get(&id);
                let event = match node.map(|node| node.disk.fetch(reader, range, bytes)) {
                    Some(Ok(event)) => event,
                    Some(Err(damaged)) => return self.stop_for_damage(id, &damaged),
                    None => return Ok(()),
                };
                if later.is_zero() {
                    return self.step(id, event);
                }
                let read = Own::Read(Box::new(event));
                self.schedule(later, Happening::Own(id, process, read));
                Ok(())
            }
            Own::Read(event) => self.step(id, *event),
            Own::SnapshotProgressed(to, term, confirmed) => {
                let progressed = Inbound::SnapshotProgressed {
                    to,
                    term,
                    confirmed,
                };
                self.receive(id, progressed)
            }
            Own::SnapshotOutcome(to, term, outcome) => {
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
            Own::StateWanted(delivery) => self.complete(id, Completion::StateWanted(delivery)),
            Own::SnapshotUnreadable(to, term) => {
                self.meet_if_leads(id, Situation::SnapshotUnreadable);
                let detail = "it is corrupt".to_owned();
                self.complete(id, Completion::SnapshotUnreadable { to, term, detail })
            }
        }
    }

    fn snapshot_arrives(
        &mut self,
        way: Way,
        term: Term,
        (meta, machine): (SnapshotMeta, Machine),
    ) -> CheckResult {
        let Way { from, process, to } = way;
        self.meet_if(self.is_down(to), Situation::SnapshotToTheDead);
        if self.is_down(to) || self.has_no_room(to) {
            let lost = Own::SnapshotOutcome(to, term, Err(meta.id()));
            self.schedule(Duration::ZERO, Happening::Own(from, process, lost));
            return Ok(());
        }
        if let Some(node) = self.nodes.get_mut(&to) {
            node.disk.keep_snapshot(meta.clone(), machine);
        }
        let last = Ok(meta.id());
        self.receive(to, Inbound::SnapshotReceived { from, term, meta })?;
        let after = self.latency();
        self.schedule(
            after,
            Happening::Own(from, process, Own::SnapshotOutcome(to, term, last)),
        );
        Ok(())
    }

    /// A paused process receives no events until it continues. Its disk continues to work.
    fn paused_by(&self, happening: &Happening) -> Option<NodeId> {
        let id = match happening {
            Happening::Deliver(message) => message.to,
            Happening::SnapshotArrives(way, ..) => way.to,
            Happening::Stream(number, stage) => self.streams.at_whom(*number, stage)?,
            Happening::Own(id, ..) => *id,
            Happening::Action(id, _) => (*id)?,
            Happening::Restart(_)
            | Happening::Resume(_)
            | Happening::Tick
            | Happening::ClientTurn(_) => return None,
        };
        self.is_paused(id).then_some(id)
    }

    pub(crate) fn is_paused(&self, id: NodeId) -> bool {
        self.nodes
            .get(&id)
            .is_some_and(|node| node.paused_until > self.now)
    }

    pub(crate) fn pause(&mut self, victim: NodeId, length: Duration) {
        self.count("pauses");
        self.mark(victim, "is paused");
        let until = self.now + length;
        if let Some(node) = self.nodes.get_mut(&victim) {
            node.paused_until = node.paused_until.max(until);
        }
        self.observe_pause(victim);
        self.schedule_at(until, Happening::Resume(victim));
    }

    /// A pause has ended, or the process has. Executes the delayed events in order.
    pub(crate) fn release_held(&mut self, id: NodeId) {
        if self.is_paused(id) {
            return;
        }
        for happening in self.held.remove(&id).into_iter().flatten() {
            self.schedule(Duration::ZERO, happening);
        }
    }
}
