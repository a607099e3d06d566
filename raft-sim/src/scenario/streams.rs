//! Snapshots that arrive in parts, over connections that break.
//!
//! Both ends use the library's code, which selects the parts that a receiver lacks, and verifies them.

use std::collections::BTreeMap;
use std::io::Cursor;

use raft_core::consensus::Event;
use raft_core::id::NodeId;
use raft_core::snapshot::SnapshotMeta;
use raft_core::transport::{
    Inbound, IncomingSnapshot, OutboundSnapshot, SnapshotParts, SnapshotReceiver,
};

use super::cluster::Cluster;
use super::command::Command;
use super::print::Parcel;
use crate::node::machine::Machine;

/// The streams that are waiting, by sender and receiver.
#[derive(Debug, Default)]
pub(crate) struct Streams {
    open: BTreeMap<(NodeId, NodeId), Stream>,
}

/// One connection.
#[derive(Debug)]
struct Stream {
    parcel: Parcel,
    meta: SnapshotMeta,
    parts: SnapshotParts,
    incoming: IncomingSnapshot,
    /// The process of the receiver.
    process: u64,
}

/// The end of a stream.
enum End {
    /// The receiver has everything.
    Arrived,
    /// The receiver does not need the snapshot.
    Unneeded,
    /// The connection was lost for this reason.
    Broken(String),
}

/// The number of bytes of a part.
const PART: u32 = 4;

impl Streams {
    /// The sender and receiver of each stream that waits.
    pub(crate) fn open(&self) -> impl Iterator<Item = (NodeId, NodeId)> {
        self.open.keys().copied()
    }

    /// Breaks the connection of each stream that waits.
    pub(crate) fn break_all(&mut self, world: &mut Cluster) {
        for (ends, stream) in std::mem::take(&mut self.open) {
            stream.end(world, ends, End::Broken("the connection breaks".to_owned()));
        }
    }

    /// `stream 1 2 [parts=3] [open]`: node 1 sends its snapshot to node 2 in parts. After this many parts
    /// the connection breaks or, with `open`, waits for the next `stream`.
    pub(crate) fn go_on(&mut self, world: &mut Cluster, command: &Command<'_>) {
        let from = command.node();
        let to = command.nodes(1).into_iter().next().expect("a receiver");
        let stream = match self.open.remove(&(from, to)) {
            Some(stream) => Some(stream),
            None => connect(world, from, to),
        };
        let Some(mut stream) = stream else {
            return;
        };
        let mut left = command.number("parts").unwrap_or(u64::MAX);
        let end = loop {
            if left == 0 && command.words.contains(&"open") {
                self.open.insert((from, to), stream);
                return;
            }
            if left == 0 {
                break End::Broken("the connection breaks".to_owned());
            }
            left -= 1;
            if let Some(end) = stream.next(world, to) {
                break end;
            }
        };
        stream.end(world, (from, to), end);
    }
}

/// The sender offers its snapshot, and the receiver answers with the part that it has.
fn connect(world: &mut Cluster, from: NodeId, to: NodeId) -> Option<Stream> {
    let is_it = |parcel: &Parcel| {
        matches!(parcel, Parcel::Snapshot { .. }) && (parcel.from(), parcel.to()) == (from, to)
    };
    let at = world.pool.iter().position(is_it);
    let parcel = world.pool.remove(at.expect("a snapshot is on its way"));
    let Parcel::Snapshot { term, snapshot, .. } = parcel.clone() else {
        return None;
    };
    let (meta, machine) = *snapshot;
    let receiver = world.member(to);
    receiver.update_inbox();
    let is_up = receiver.raft.is_some();
    let offered = is_up.then(|| receiver.inbox.receive_snapshot(from, term, meta.clone()));
    let incoming = match offered {
        Some(Ok(SnapshotReceiver::Wanted(incoming))) => incoming,
        Some(Ok(SnapshotReceiver::Unneeded)) => {
            world.see(format!("{to}: has all of it"));
            let last = meta.id();
            world.step(from, Event::SnapshotSent { to, term, last });
            return None;
        }
        failed => {
            world.see(match failed {
                Some(Err(error)) => format!("{to}: refuses it: {error}"),
                _ => format!("{to}: is down"),
            });
            world.lose(&parcel);
            world.drain();
            return None;
        }
    };
    let kept = incoming.kept();
    world.see(format!("{to}: has {} of {} bytes", kept.size, meta.size));
    let outbound = OutboundSnapshot {
        term,
        meta: meta.clone(),
        data: Box::new(Cursor::new(machine.saved.unwrap_or_default())),
    };
    let parts = outbound.parts(kept, PART).expect("memory can be read");
    Some(Stream {
        parcel,
        meta,
        parts,
        incoming,
        process: world.member(to).process,
    })
}

impl Stream {
    /// The next part arrives. Returns the end of the stream if this was the last part.
    fn next(&mut self, world: &mut Cluster, to: NodeId) -> Option<End> {
        let receiver = world.member(to);
        if receiver.raft.is_none() || receiver.process != self.process {
            return Some(End::Broken(format!("{to} is down")));
        }
        receiver.update_inbox();
        match self.incoming.is_wanted() {
            Ok(true) => {}
            Ok(false) => return Some(End::Unneeded),
            Err(error) => return Some(End::Broken(error.to_string())),
        }
        let Some(part) = self.parts.next() else {
            return Some(End::Arrived);
        };
        let part = part.expect("memory can be read");
        if let Err(error) = self.incoming.take(part.offset, &part.data) {
            return Some(End::Broken(error.to_string()));
        }
        let end = part.offset + part.data.len() as u64;
        world.see(format!("{to}: takes bytes {}..{end}", part.offset));
        None
    }

    /// Tells both ends the result. The receiver keeps the part of an interrupted snapshot.
    fn end(self, world: &mut Cluster, (from, to): (NodeId, NodeId), end: End) {
        let Parcel::Snapshot { term, .. } = self.parcel else {
            return;
        };
        let last = self.meta.id();
        match end {
            End::Broken(reason) => {
                world.see(format!("{from} -> {to} the stream ends: {reason}"));
                drop(self.incoming);
                world.lose(&self.parcel);
                world.drain();
            }
            End::Unneeded => {
                world.see(format!(
                    "{from} -> {to} the stream ends: it is not needed any more"
                ));
                self.incoming.discard();
                world.step(from, Event::SnapshotSent { to, term, last });
            }
            End::Arrived => match self.incoming.finish() {
                Ok(()) => {
                    world.see(format!("{to}: has all {} bytes", self.meta.size));
                    arrived(world, to);
                    world.step(from, Event::SnapshotSent { to, term, last });
                }
                Err(error) => {
                    world.see(format!("{from} -> {to} the stream ends: {error}"));
                    world.lose(&self.parcel);
                    world.drain();
                }
            },
        }
    }
}

/// The snapshot is durable, and the node is told through its inbox.
fn arrived(world: &mut Cluster, to: NodeId) {
    let member = world.member(to);
    let told = member
        .receiver
        .control
        .try_recv()
        .expect("the intake tells its node");
    let Inbound::SnapshotReceived { from, term, meta } = told else {
        panic!("the intake tells of a snapshot, not {told:?}");
    };
    let bytes = member.parts.take_finished().expect("it is there");
    member.keep_snapshot(Machine::saved(meta.header.clone(), bytes));
    world.step(to, Event::SnapshotReceived { from, term, meta });
}
