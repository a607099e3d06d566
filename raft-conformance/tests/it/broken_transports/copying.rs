//! Transfers snapshots by hand for the broken transports, so that a bug can strike at any point:
//! truncate the data, repeat a part, or misreport the outcome.

use std::io::{self, Cursor, Read, Write};
use std::sync::Arc;

use bytes::Bytes;
use raft_core::id::NodeId;
use raft_core::store::SnapshotRead;
use raft_core::transport::{OutboundSnapshot, SnapshotReceiver};

use super::fault::Fault;
use super::world::{Started, World};

/// Sends `snapshot` and reports the result to its node, with the fault.
pub(crate) async fn copy(
    fault: Fault,
    world: Arc<World>,
    from: Started,
    to: NodeId,
    snapshot: OutboundSnapshot,
) {
    let (term, last) = (snapshot.term, snapshot.meta.id());
    let sender = from.clone();
    let copied = tokio::task::spawn_blocking(move || write(fault, &world, &sender, to, snapshot));
    let outcome = copied.await.unwrap();
    let outcome = match fault {
        Fault::NeverTellsOutcomes => return,
        Fault::AlwaysTellsSuccess => Ok(()),
        _ => outcome.map_err(|error| error.to_string()),
    };
    // A node that has stopped does not need the result.
    let _ = from.inbox.snapshot_sent(to, term, last, outcome).await;
}

fn write(
    fault: Fault,
    world: &World,
    from: &Started,
    to: NodeId,
    mut snapshot: OutboundSnapshot,
) -> io::Result<()> {
    let receiver = world.find(to).ok_or(io::ErrorKind::NotConnected)?;
    if fault == Fault::ReadsEverythingFirst {
        let mut all = Vec::new();
        snapshot.data.read_to_end(&mut all)?;
        snapshot.data = Box::new(Cursor::new(Bytes::from(all)));
    }

    let (node, term, meta) = (from.local.node, snapshot.term, snapshot.meta.clone());
    let answer = receiver.inbox.receive_snapshot(node, term, meta);
    let mut incoming = match answer.map_err(io::Error::other)? {
        SnapshotReceiver::Wanted(incoming) => incoming,
        SnapshotReceiver::Unneeded => return Ok(()),
    };
    let kept = incoming.kept();
    let gives_up = fault == Fault::NeverStartsOver && kept.size > 0;
    if gives_up && !snapshot.data.start_after(kept)? {
        return Err(io::Error::other("it cannot go on in the middle"));
    }

    for part in snapshot.parts(kept, 256 << 10)? {
        let part = part?;
        let is_there = |it: &Started| world.all().iter().any(|other| other.number == it.number);
        let goes_on = is_there(from) || fault == Fault::GoesOnAfterItsStop;
        let arrives = is_there(&receiver) || fault == Fault::IgnoresTheReceiversStop;
        if !goes_on || !arrives {
            return Err(io::ErrorKind::NotConnected.into());
        }
        if fault != Fault::IgnoresStaleness && !incoming.is_wanted()? {
            incoming.discard();
            return Ok(());
        }

        incoming.take(part.offset, &part.data)?;
        if fault == Fault::RepeatsParts {
            incoming.write_all(&part.data)?;
        }
        if fault != Fault::TellsNoProgress {
            let confirmed = part.offset + part.data.len() as u64;
            from.inbox.snapshot_progressed(to, term, confirmed);
        }
    }

    incoming.finish()
}

/// Makes the data readable only from the beginning, and for at most this many bytes.
pub(crate) fn first_bytes(data: Box<dyn SnapshotRead>, count: u64) -> Box<dyn SnapshotRead> {
    Box::new(FromTheBeginning(data.take(count)))
}

struct FromTheBeginning(io::Take<Box<dyn SnapshotRead>>);

impl Read for FromTheBeginning {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.0.read(out)
    }
}

impl SnapshotRead for FromTheBeginning {}
