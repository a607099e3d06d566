//! Snapshots that arrive in parts, over connections that break.
//!
//! Both ends use the library's code, which selects the parts that a receiver lacks, and verifies them.

use std::collections::BTreeMap;
use std::io::{Cursor, Read};
use std::rc::{Rc, Weak};

use raft_core::consensus::Event;
use raft_core::id::NodeId;
use raft_core::snapshot::SnapshotMeta;
use raft_core::transport::{
    Inbound, IncomingSnapshot, OutboundSnapshot, SnapshotParts, SnapshotReceiver,
};

use super::cluster::Cluster;
use super::command::Command;
use super::machine::Snapshot;
use super::print::Parcel;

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
    /// Ends with the receiver's process.
    process: Weak<()>,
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
    let Snapshot { meta, bytes, .. } = snapshot;
    tell_intake(world, to);
    let offered = world.member(to).receiver.as_ref().map(|(inbox, _)| {
        let taken = inbox.receive_snapshot(from, term, meta.clone());
        taken.map_err(|error| error.to_string())
    });
    let incoming = match offered {
        Some(Ok(SnapshotReceiver::Wanted(incoming))) => incoming,
        Some(Ok(SnapshotReceiver::Unneeded)) => {
            world.see(format!("{to}: has all of it"));
            let last = meta.id();
            world.step(from, Event::SnapshotSent { to, term, last });
            return None;
        }
        Some(Err(error)) => {
            world.see(format!("{to}: refuses it: {error}"));
            world.lose(&parcel);
            world.drain();
            return None;
        }
        None => {
            world.see(format!("{to}: is down"));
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
        data: Box::new(Cursor::new(bytes)),
    };
    let parts = outbound.parts(kept, PART).expect("memory can be read");
    Some(Stream {
        parcel,
        meta,
        parts,
        incoming,
        process: Rc::downgrade(&world.member(to).process),
    })
}

/// Tells the receiving end the term and the commit index of its node.
fn tell_intake(world: &mut Cluster, node: NodeId) {
    let Some((term, committed)) = world.raft(node).map(|raft| raft.term_and_commit()) else {
        return;
    };
    if let Some((inbox, _)) = &world.member(node).receiver {
        inbox.set_term_and_commit(term, committed);
    }
}

impl Stream {
    /// The next part arrives. Returns the end of the stream if this was the last part.
    fn next(&mut self, world: &mut Cluster, to: NodeId) -> Option<End> {
        if self.process.strong_count() == 0 {
            return Some(End::Broken(format!("{to} is down")));
        }
        tell_intake(world, to);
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
    let (_, receiver) = member.receiver.as_mut().expect("the node is up");
    let told = receiver
        .control
        .try_recv()
        .expect("the intake tells its node");
    let Inbound::SnapshotReceived { from, term, meta } = told else {
        panic!("the intake tells of a snapshot, not {told:?}");
    };
    let snapshots = member.disk.arriving.open().snapshots;
    let (_, mut data) = snapshots.open(meta.id()).expect("it is there");
    let mut bytes = Vec::new();
    data.read_to_end(&mut bytes).expect("memory can be read");
    member.disk.keep_snapshot(Snapshot {
        meta: meta.clone(),
        bytes: bytes.into(),
        is_spoilt: false,
    });
    world.step(to, Event::SnapshotReceived { from, term, meta });
}
