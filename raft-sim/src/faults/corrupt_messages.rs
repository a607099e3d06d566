//! The fault that corrupts messages on the wire, to test the codec and its checksum. Each message
//! is encoded as the transports encode it, and some are corrupted. The decoder must return an
//! intact message unchanged, and must reject a corrupt one, which breaks the connection.

use bytes::{Buf, BytesMut};
use raft_core::message::Message;
use raft_core::wire::{Frame, FrameLimits, OutBuffer};

use crate::check::{Broken, CheckResult, broken};
use crate::rng::{Chance, SharedChance, Stream};
use crate::world::{Cluster, Fault, ProcessEvent, Work};

/// Corrupts frames, with random numbers of its own.
pub(crate) struct CorruptMessages {
    chance: SharedChance,
    /// The rate of corrupt frames, in a million.
    rate: u64,
}

const LIMITS: FrameLimits = FrameLimits::of_tail(16 << 20);

impl CorruptMessages {
    pub(crate) fn new(seed: u64) -> Self {
        let chance = SharedChance::new(seed, Stream::CorruptMessages);
        Self {
            rate: 50_000 >> chance.below(5),
            chance,
        }
    }
}

impl Fault for CorruptMessages {
    fn prevents(&self, cluster: &mut Cluster, work: Work<'_>) -> Result<bool, Broken> {
        let Work::Send(message) = work else {
            return Ok(false);
        };
        if !cluster.faults_go_on() {
            return Ok(false);
        }
        let mut frame = encode(message)?;
        if !self.chance.happens(self.rate) {
            return is_intact(frame, message).map(|()| false);
        }
        self.chance.with(|chance| corrupt(&mut frame, chance));
        is_rejected(frame, message)?;
        let Message { from, to, .. } = *message;
        cluster.count("messages corrupted");
        cluster.mark(to, format_args!("rejects a corrupt frame from {from}"));
        let after = cluster.latency();
        cluster.in_process(from, after, ProcessEvent::PeerLost(to));
        Ok(true)
    }
}

fn encode(message: &Message) -> Result<BytesMut, Broken> {
    let mut out = OutBuffer::new();
    out.put_message(message).map_err(|error| Broken {
        property: "every message can be sent",
        detail: format!("{message:?}: {error}"),
    })?;
    Ok(out.copy_to_bytes(out.remaining()).into())
}

/// Cuts the frame short, or changes up to four bytes in a row. A CRC-32 detects every such change.
fn corrupt(frame: &mut BytesMut, chance: &mut Chance) {
    let at = usize::try_from(chance.below(frame.len() as u64)).unwrap_or(0);
    let flipped = match chance.below(4) {
        0 => return frame.truncate(at),
        1 => chance.number() | 1,
        _ => 1 << chance.below(8),
    };
    for (byte, flipped) in frame.iter_mut().skip(at).take(4).zip(flipped.to_le_bytes()) {
        *byte ^= flipped;
    }
}

/// The message that a receiver passes to its node. `None` if it rejects the frame, or waits for more bytes.
fn decode(mut frame: BytesMut) -> Option<Message> {
    Frame::take(&mut frame, LIMITS).ok()??.message().ok()
}

fn is_intact(frame: BytesMut, sent: &Message) -> CheckResult {
    match decode(frame) {
        Some(received) if received == *sent => Ok(()),
        received => broken(
            "a message arrives as it was sent",
            format!("{sent:?} arrives as {received:?}"),
        ),
    }
}

fn is_rejected(frame: BytesMut, sent: &Message) -> CheckResult {
    match decode(frame) {
        Some(received) => broken(
            "a corrupt message is rejected",
            format!("a corrupt frame of {sent:?} is accepted as {received:?}"),
        ),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use raft_core::id::{GroupId, Incarnation, NodeId, Term};
    use raft_core::message::Body;

    use super::*;

    fn vote(granted: bool) -> Message {
        Message {
            group: GroupId::default(),
            from: NodeId::new(1),
            incarnation: Incarnation::new(1),
            founding: None,
            to: NodeId::new(2),
            term: Term::new(3),
            body: Body::VoteReply { granted },
        }
    }

    #[test]
    fn a_change_that_passes_the_checksum_is_a_violation() {
        let (sent, changed) = (vote(false), encode(&vote(true)).unwrap());
        is_intact(changed.clone(), &sent).unwrap_err();
        is_rejected(changed, &sent).unwrap_err();
        is_intact(encode(&sent).unwrap(), &sent).unwrap();
    }
}
