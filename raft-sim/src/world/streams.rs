//! Snapshots between nodes. They are sent in parts, on a lane of their own, over connections that break and
//! are opened again.
//!
//! Both ends use the code of the real transports: [`SnapshotParts`] selects the parts that a receiver
//! lacks, and [`IncomingSnapshot`] verifies them and reports when a stream is no longer needed. Only the
//! connection between them is simulated. Streams and messages never wait for each other.

use std::time::Duration;

use raft_core::consensus::Event;
use raft_core::id::{LogId, LogIndex, NodeId, Term};
use raft_core::internal;
use raft_core::snapshot::ContentDigest;
use raft_core::transport::{IncomingSnapshot, OutboundSnapshot, SnapshotPart, SnapshotReceiver};

use super::connections::{Stage, Stream};
use super::large_state::Newest;
use super::{Cluster, Happening, Occasion, Own};
use crate::check::{Broken, Held, broken};
use crate::report::coverage::Situation;
use crate::rng::Chance;

/// The greatest number of parts of a snapshot.
const PARTS_MAX: u64 = 12;

impl Cluster {
    /// Sends the newest snapshot, or the parts of it that the receiver lacks.
    pub(crate) fn send_snapshot(
        &mut self,
        (from, process): (NodeId, u64),
        to: NodeId,
        term: Term,
        reaches: LogIndex,
    ) -> Held {
        let found = self.open_newest(from, reaches)?;
        if matches!(found, Newest::Placeholder) {
            self.member_needs_state(from, to, term, reaches);
            return Ok(());
        }
        self.count("snapshots sent");
        let Newest::Whole(snapshot, data) = found else {
            let unreadable = Own::SnapshotUnreadable(to, term);
            self.schedule(Duration::ZERO, Happening::Own(from, process, unreadable));
            return Ok(());
        };
        self.announce(Occasion::SendingSnapshot(from, to, term, &snapshot))?;
        let (meta, machine) = *snapshot;
        let outbound = OutboundSnapshot {
            term,
            meta: meta.clone(),
            data,
        };
        let stream = Stream {
            from,
            process,
            to,
            to_process: None,
            term,
            meta,
            machine,
            outbound: Some(outbound),
            parts: None,
            incoming: None,
            has_moved: false,
        };
        self.streams.begun += 1;
        let number = self.streams.begun;
        self.streams.open.insert(number, stream);
        self.send_stage(number, Stage::Offered);
        Ok(())
    }

    fn send_stage(&mut self, number: u64, stage: Stage) {
        let (low, high) = self.plan.latency;
        let pace = if self.faults_go_on() {
            self.streams.pace
        } else {
            1
        };
        let size = self.streams.open.get(&number).map(|open| open.meta.size);
        let travels = match &stage {
            Stage::Part(part) => {
                let bandwidth = &self.plan.bandwidth;
                bandwidth.time_of_part(part.data.len(), size.unwrap_or_default())
            }
            Stage::Offered | Stage::Answered(_) | Stage::AllSent => Duration::ZERO,
        };
        let after = travels + pace * self.streams.chance.duration(low, high);
        self.schedule(after, Happening::Stream(number, stage));
    }

    pub(crate) fn stream_goes_on(&mut self, number: u64, stage: Stage) -> Held {
        if self.is_stream_broken(number) {
            self.break_stream(number);
            return Ok(());
        }
        let Some(mut stream) = self.streams.open.remove(&number) else {
            return Ok(()); // The stream has ended.
        };
        let next = match stage {
            Stage::Offered => self.on_offer(&mut stream),
            Stage::Answered(kept) => on_answer(&mut stream, kept, &mut self.streams.chance),
            Stage::Part(part) => self.on_part(&mut stream, &part)?,
            Stage::AllSent => return self.on_all_sent(stream),
        };
        match next {
            Next::Stage(stage) => {
                self.streams.open.insert(number, stream);
                self.send_stage(number, stage);
            }
            Next::End(outcome) => self.end_stream(&stream, outcome),
        }
        Ok(())
    }

    /// Whether the connection is lost before the next event.
    fn is_stream_broken(&mut self, number: u64) -> bool {
        let Some(stream) = self.streams.open.get(&number) else {
            return false;
        };
        let (from, to) = (stream.from, stream.to);
        let is_sent = self.is_running(from, stream.process);
        let is_met = match stream.to_process {
            Some(process) => self.is_running(to, process),
            None => self.raft(to).is_some(),
        };
        if !is_met {
            self.meet(Situation::SnapshotToTheDead);
        }
        let is_cut = self.network.is_cut(from, to) || self.network.is_cut(to, from);
        let is_linked = !is_cut && self.finds(from, to);
        // The rate is chosen so that a whole snapshot fails about as often as the plan says.
        let rate = self.plan.snapshot_failure / 4;
        let fails = self.faults_go_on() && self.streams.chance.happens(rate);
        !is_met || !is_linked || fails || !is_sent
    }

    /// Both ends notice the lost connection. The receiver keeps the part that it has.
    fn break_stream(&mut self, number: u64) {
        let Some(stream) = self.streams.open.remove(&number) else {
            return;
        };
        self.count("snapshots lost");
        self.meet(if stream.has_moved {
            Situation::StreamCut
        } else {
            Situation::SnapshotLost
        });
        self.mark(
            stream.to,
            format_args!("the stream of {} from {} breaks", stream.meta, stream.from),
        );
        self.end_stream(&stream, None);
    }

    /// Tells the sender how the stream has ended.
    fn end_stream(&mut self, stream: &Stream, outcome: Option<LogId>) {
        let (low, high) = self.plan.latency;
        let after = self.streams.chance.duration(low, high);
        let outcome = outcome.ok_or(stream.meta.id());
        let told = Own::SnapshotOutcome(stream.to, stream.term, outcome);
        self.schedule(after, Happening::Own(stream.from, stream.process, told));
    }

    fn on_offer(&mut self, stream: &mut Stream) -> Next {
        let to = stream.to;
        if self.has_no_room(to) {
            return Next::End(None);
        }
        let Some(node) = self.nodes.get_mut(&to) else {
            return Next::End(None);
        };
        node.update_inbox();
        let taken = node
            .inbox
            .receive_snapshot(stream.from, stream.term, stream.meta.clone());
        let incoming = match taken {
            Ok(SnapshotReceiver::Wanted(incoming)) => incoming,
            Ok(SnapshotReceiver::Unneeded) => {
                self.meet(Situation::SnapshotUnneeded);
                return Next::End(Some(stream.meta.id()));
            }
            Err(_) => {
                self.meet(Situation::StreamEndedAsStale);
                return Next::End(None);
            }
        };
        stream.to_process = Some(node.process);
        let kept = incoming.kept();
        let (was_of_former_process, sender) = (node.parts.was_of_former_process(), node.sender);
        node.sender = Some(stream.from);
        stream.incoming = Some(incoming);
        if kept.size > 0 {
            self.count("snapshots resumed");
            self.meet(Situation::StreamResumed);
            if was_of_former_process {
                self.meet(Situation::StreamResumedAfterRestart);
            }
            if sender.is_some_and(|sender| sender != stream.from) {
                self.meet(Situation::StreamResumedByAnother);
            }
        }
        Next::Stage(Stage::Answered(kept))
    }

    fn on_part(&mut self, stream: &mut Stream, part: &SnapshotPart) -> Result<Next, Broken> {
        if self.has_no_room(stream.to) {
            return Ok(Next::End(None));
        }
        if let Some(ends) = self.ends_as_stale(stream) {
            return Ok(ends);
        }
        let taken = stream
            .incoming
            .as_mut()
            .map(|incoming| incoming.take(part.offset, &part.data));
        if !matches!(taken, Some(Ok(()))) {
            return Ok(Next::End(None)); // Another transfer has replaced this one.
        }
        stream.has_moved = true;
        if self.skip_held(stream, part).is_err() {
            return Ok(Next::End(None));
        }
        self.announce(Occasion::ReceivedPart(stream.to))?;
        if self.streams.chance.coin() {
            let confirmed = part.offset + part.data.len() as u64;
            let progressed = Own::SnapshotProgressed(stream.to, stream.term, confirmed);
            let after = self
                .streams
                .chance
                .duration(self.plan.latency.0, self.plan.latency.1);
            self.schedule(
                after,
                Happening::Own(stream.from, stream.process, progressed),
            );
        }
        Ok(next_part(stream))
    }

    /// Ends the stream if the snapshot is no longer needed, or if its sender no longer leads.
    fn ends_as_stale(&mut self, stream: &mut Stream) -> Option<Next> {
        if let Some(node) = self.nodes.get(&stream.to) {
            node.update_inbox();
        }
        let wanted = stream.incoming.as_ref().map(IncomingSnapshot::is_wanted);
        let outcome = match wanted {
            Some(Ok(true)) => return None,
            Some(Ok(false)) => {
                if let Some(incoming) = stream.incoming.take() {
                    incoming.discard();
                }
                Some(stream.meta.id())
            }
            Some(Err(_)) | None => None,
        };
        self.meet(Situation::StreamEndedAsStale);
        self.mark(
            stream.to,
            format_args!(
                "the stream of {} from {} is stale",
                stream.meta, stream.from
            ),
        );
        Some(Next::End(outcome))
    }

    fn on_all_sent(&mut self, mut stream: Stream) -> Held {
        if let Some(Next::End(outcome)) = self.ends_as_stale(&mut stream) {
            self.end_stream(&stream, outcome);
            return Ok(());
        }
        if self.directories().is_some() {
            let outcome = self.store_received(&mut stream)?;
            self.end_stream(&stream, outcome);
            return outcome.map_or(Ok(()), |_| self.tell_received(stream));
        }
        let (to, incoming) = (stream.to, stream.incoming.take());
        let parts = self.nodes.get(&to).map(|node| node.parts.clone());
        let (Some(incoming), Some(parts)) = (incoming, parts) else {
            return Ok(());
        };
        let received = internal::complete(incoming)
            .ok()
            .and_then(|_| parts.take_finished());
        let Some(bytes) = received else {
            self.count("snapshots not as announced");
            self.end_stream(&stream, None);
            return Ok(());
        };
        if stream.machine.saved.as_ref() != Some(&bytes) {
            let detail = format!("node {to} has received other bytes as {}", stream.meta);
            return broken("a received snapshot is the one that was sent", detail);
        }
        let machine = if self.subject.is_some() {
            let mut machine = stream.machine.clone();
            machine.saved = Some(bytes);
            Some(machine)
        } else {
            stream.machine.decoded(&bytes)
        };
        let Some(machine) = machine else {
            let detail = format!("node {to} has received what is no state as {}", stream.meta);
            return broken("a received snapshot is the one that was sent", detail);
        };
        self.end_stream(&stream, Some(stream.meta.id()));
        if let Some(node) = self.nodes.get_mut(&to) {
            node.disk.keep_snapshot(stream.meta.clone(), machine);
        }
        self.tell_received(stream)
    }

    /// The receiver has stored the snapshot of this stream.
    fn tell_received(&mut self, stream: Stream) -> Held {
        let (from, term, meta) = (stream.from, stream.term, stream.meta);
        if let Some(node) = self.nodes.get_mut(&stream.to) {
            node.snapshotting.own.stored(&meta);
        }
        self.step(stream.to, Event::SnapshotReceived { from, term, meta })
    }

    /// Whether there is no room for a snapshot on the disk of this node.
    pub(super) fn has_no_room(&mut self, id: NodeId) -> bool {
        let is_full = self.is_full(id);
        if is_full {
            self.meet(Situation::SnapshotWithoutRoom);
        }
        is_full
    }
}

/// The event that follows an arrival.
enum Next {
    Stage(Stage),
    /// The stream ends. `Some` if the receiver has the snapshot.
    End(Option<LogId>),
}

fn on_answer(stream: &mut Stream, kept: ContentDigest, chance: &mut Chance) -> Next {
    let part = stream.meta.size / chance.between(1, PARTS_MAX) + 1;
    let bytes_max = u32::try_from(part).unwrap_or(u32::MAX);
    let outbound = stream.outbound.take();
    match outbound.map(|outbound| outbound.parts(kept, bytes_max)) {
        Some(Ok(parts)) => {
            stream.parts = Some(parts);
            next_part(stream)
        }
        Some(Err(_)) | None => Next::End(None),
    }
}

fn next_part(stream: &mut Stream) -> Next {
    match stream.parts.as_mut().and_then(Iterator::next) {
        Some(Ok(part)) => Next::Stage(Stage::Part(part)),
        Some(Err(_)) => Next::End(None),
        None => Next::Stage(Stage::AllSent),
    }
}
