//! Takes and sends the snapshots of a scenario's nodes.

use raft_core::consensus::Event;
use raft_core::id::{LogIndex, NodeId, Term};

use super::cluster::Cluster;
use super::machine::Snapshot;
use super::print::Parcel;

impl Cluster {
    pub(super) fn snapshot_is_due(&mut self, node: NodeId) {
        if !self.slow_machine {
            return self.take_snapshot(node);
        }
        self.member(node).to_freeze = true;
        self.see(format!("{node}: is to take a snapshot"));
    }

    /// Takes a snapshot of `node`, unless it would end within a restoration.
    pub(crate) fn take_snapshot(&mut self, node: NodeId) {
        let member = self.member(node);
        member.is_delayed = member.machine.is_gathering();
        if member.is_delayed {
            self.see(format!(
                "{node}: takes a snapshot when the restoration is over"
            ));
            return;
        }
        let frozen = member.machine.snapshot();
        let event = match frozen.filter(|_| !self.no_snapshots) {
            Some(snapshot) => {
                let meta = snapshot.meta.clone();
                self.member(node).disk.keep_snapshot(snapshot);
                self.see(format!("{node}: takes snapshot {}", meta.id()));
                Event::SnapshotTaken(meta)
            }
            None => {
                self.see(format!("{node}: takes no snapshot"));
                Event::SnapshotNotTaken
            }
        };
        match self.slow_snapshots {
            true => self.member(node).fetched.push_back(event),
            false => self.follow_ups.push_back((node, event)),
        }
    }

    pub(super) fn send_snapshot(
        &mut self,
        node: NodeId,
        to: NodeId,
        term: Term,
        reaches: LogIndex,
    ) {
        let newest = self.members[&node].disk.newest_snapshot();
        let newest = newest.filter(|newest| newest.meta.id().index >= reaches);
        match newest.filter(|newest| !newest.is_spoilt).cloned() {
            Some(snapshot) => self.post(Parcel::Snapshot {
                from: node,
                to,
                term,
                snapshot,
            }),
            None => {
                self.see(format!("{node}: cannot read its snapshot for {to}"));
                let event = Event::SnapshotUnreadable { to, term };
                self.follow_ups.push_back((node, event));
            }
        }
    }

    pub(super) fn hand_over(&mut self, from: NodeId, to: NodeId, term: Term, snapshot: Snapshot) {
        let meta = snapshot.meta.clone();
        let last = meta.id();
        let stored = &mut self.member(to).disk.snapshots;
        if !stored.iter().any(|one| one.meta == meta) {
            stored.push(snapshot);
        }
        self.step(to, Event::SnapshotReceived { from, term, meta });
        self.step(from, Event::SnapshotSent { to, term, last });
    }
}
