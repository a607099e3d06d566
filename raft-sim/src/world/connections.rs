//! The state of the snapshot transfers in progress. Each *stream* passes through stages: an offer,
//! the receiver's answer, the parts, and the end. `streams.rs` advances them.

use std::collections::BTreeMap;

use raft_core::id::{NodeId, Term};
use raft_core::snapshot::{ContentDigest, SnapshotMeta};
use raft_core::transport::{IncomingSnapshot, OutboundSnapshot, SnapshotPart, SnapshotParts};

use crate::node::machine::Machine;
use crate::rng::{self, Chance};

/// All streams.
#[derive(Debug)]
pub(crate) struct Streams {
    pub(crate) chance: Chance,
    pub(crate) open: BTreeMap<u64, Stream>,
    /// The number of streams so far, which is also the key of the newest in `open`.
    pub(crate) begun: u64,
    /// The factor by which each stage of a stream is slower than a message, while there are faults.
    pub(crate) pace: u32,
}

/// The next event of a stream, at one of its ends.
#[derive(Clone, Debug)]
pub(crate) enum Stage {
    Offered,
    /// The receiver answers with how much of the snapshot it has already.
    Answered(ContentDigest),
    Part(SnapshotPart),
    AllSent,
}

/// How the receiver of a stream has got the snapshot, or why it has not.
pub(crate) type StreamEnd = Result<Arrival, String>;

/// The reason why the receiver needs no more of a stream.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Arrival {
    Stored,
    /// The receiver has already committed everything in the snapshot.
    Unneeded,
}

/// One snapshot transfer, on its own connection.
#[derive(Debug)]
pub(crate) struct Stream {
    pub(crate) from: NodeId,
    /// The start number of the sender's replica. The stream breaks if that replica restarts.
    pub(crate) process: u64,
    pub(crate) to: NodeId,
    /// The start number of the receiver's replica. `None` until it has accepted the offer.
    pub(crate) to_process: Option<u64>,
    pub(crate) term: Term,
    pub(crate) meta: SnapshotMeta,
    /// The simulator's record of the snapshot, against which the received bytes are checked.
    pub(crate) machine: Machine,
    pub(crate) outbound: Option<OutboundSnapshot>,
    /// The size of each part. `None` for a random size.
    pub(crate) part_bytes: Option<u32>,
    pub(crate) parts: Option<SnapshotParts>,
    pub(crate) incoming: Option<IncomingSnapshot>,
    /// Whether any bytes have arrived.
    pub(crate) has_moved: bool,
}

impl Streams {
    pub(crate) fn new(seed: u64) -> Self {
        let mut chance = Chance::new(seed, rng::Stream::Connections);
        let is_throttled = chance.coin();
        let pace = u32::try_from(chance.between(2, 30)).unwrap_or(1);
        Self {
            chance,
            open: BTreeMap::new(),
            begun: 0,
            pace: if is_throttled { pace } else { 1 },
        }
    }

    /// The node at which the next event happens.
    pub(crate) fn at_whom(&self, number: u64, stage: &Stage) -> Option<NodeId> {
        let stream = self.open.get(&number)?;
        Some(match stage {
            Stage::Answered(_) => stream.from,
            Stage::Offered | Stage::Part(_) | Stage::AllSent => stream.to,
        })
    }
}
