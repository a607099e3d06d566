//! Simulates the transfer of snapshots between nodes. They are sent in parts, on their own lane,
//! over connections that break and are opened again.
//!
//! Both ends use the code of the real transports: [`SnapshotParts`] selects the parts that a receiver
//! lacks, and [`IncomingSnapshot`] verifies them and reports when a stream is no longer needed. Only the
//! connection between them is simulated. Streams and messages never wait for each other.

use std::fmt::Display;
use std::time::Duration;

use raft_core::id::{NodeId, Term};
use raft_core::internal;
use raft_core::internal::sim::Delivery;
use raft_core::snapshot::{ContentDigest, SnapshotMeta};
use raft_core::store::SnapshotRead;
use raft_core::transport::{
    Inbound, IncomingSnapshot, OutboundSnapshot, SnapshotPart, SnapshotReceiver,
};

use super::connections::Stream;
use super::large_state::Newest;
use super::server::Input;
use super::{Arrival, Cluster, Happening, Occasion, ReplicaEvent, Route, Stage, StreamEnd};
use crate::check::{Broken, CheckResult, broken};
use crate::node::corrupt_parts::CorruptPart;
use crate::node::machine::Machine;
use crate::report::coverage::Situation;
use crate::rng::Chance;

/// The greatest number of parts of a snapshot.
const PARTS_MAX: u64 = 12;
const NO_ROOM: &str = "the disk is full";

impl Cluster {
    /// Sends the newest snapshot, or the parts of it that the receiver lacks.
    pub(crate) fn send_snapshot(
        &mut self,
        (from, process): (NodeId, u64),
        delivery: Delivery,
    ) -> CheckResult {
        let (to, term) = (delivery.to.id, delivery.term);
        let sender = self.group.nodes.get(&from);
        if let Some(newest) = sender.and_then(|node| node.disk.newest_stored()) {
            self.announce(Occasion::Reading(from, CorruptPart::Data(newest)))?;
        }
        let found = self.open_newest(from, delivery.reaches)?;
        if matches!(found, Newest::Placeholder) {
            self.count("members that wait for a whole snapshot");
            let wanted = ReplicaEvent::StateWanted(delivery);
            self.schedule(
                Duration::ZERO,
                Happening::ReplicaEvent(from, process, wanted),
            );
            return Ok(());
        }
        self.count("snapshots sent");
        let Newest::Whole(snapshot, data) = found else {
            let unreadable = ReplicaEvent::SnapshotUnreadable(to, term);
            self.schedule(
                Duration::ZERO,
                Happening::ReplicaEvent(from, process, unreadable),
            );
            return Ok(());
        };
        self.announce(Occasion::SendingSnapshot(from, to, term, &snapshot))?;
        let number = self.open_stream(Route { from, process, to }, term, (*snapshot, data), None);
        self.send_stage(number, Stage::Offered);
        Ok(())
    }

    /// Returns the number of a new stream, whose first stage is the offer. `data` reads the bytes of the snapshot.
    pub(crate) fn open_stream(
        &mut self,
        Route { from, process, to }: Route,
        term: Term,
        ((meta, machine), data): ((SnapshotMeta, Machine), Box<dyn SnapshotRead>),
        part_bytes: Option<u32>,
    ) -> u64 {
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
            part_bytes,
            parts: None,
            incoming: None,
            has_moved: false,
        };

        self.streams.begun += 1;
        self.streams.open.insert(self.streams.begun, stream);
        self.streams.begun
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

    pub(crate) fn stream_goes_on(&mut self, number: u64, stage: Stage) -> CheckResult {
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
            Next::End(end) => {
                self.end_stream(&stream, &end);
                self.tell_rejection(stream.to)?;
            }
        }
        Ok(())
    }

    /// Passes on the notice, if there is one, by which the receiver's inbox reports a snapshot of
    /// an unknown history.
    fn tell_rejection(&mut self, id: NodeId) -> CheckResult {
        let node = self.group.nodes.get_mut(&id);
        let Some(notice) = node.and_then(|node| node.notices.as_mut()?.control.try_recv().ok())
        else {
            return Ok(());
        };
        self.count("snapshots of an unknown history");
        self.give(id, Input::Inbound(notice))
    }

    /// Whether the connection is lost before the next event.
    fn is_stream_broken(&mut self, number: u64) -> bool {
        let Some(stream) = self.streams.open.get(&number) else {
            return false;
        };
        let (from, to) = (stream.from, stream.to);
        let is_sent = self.is_running(from, stream.process);
        let is_met = self.has_receiver(stream);
        if !is_met {
            self.cover(Situation::SnapshotToTheDead);
        }
        let is_cut = self.network.is_cut(from, to) || self.network.is_cut(to, from);
        let is_linked = !is_cut && self.finds(from, to);
        // The rate is chosen so that a whole snapshot fails about as often as the plan says.
        let rate = self.plan.snapshot_failure / 4;
        let fails = self.faults_go_on() && self.streams.chance.happens(rate);
        !is_met || !is_linked || fails || !is_sent
    }

    fn has_receiver(&self, stream: &Stream) -> bool {
        match stream.to_process {
            Some(process) => self.is_running(stream.to, process),
            None => self.raft(stream.to).is_some(),
        }
    }

    /// Both ends notice the lost connection. The receiver keeps the part that it has.
    pub(crate) fn break_stream(&mut self, number: u64) {
        let Some(stream) = self.streams.open.remove(&number) else {
            return;
        };
        self.count("snapshots lost");
        self.cover(if stream.has_moved {
            Situation::StreamCut
        } else {
            Situation::SnapshotLost
        });
        self.mark(
            stream.to,
            format_args!("the stream of {} from {} breaks", stream.meta, stream.from),
        );
        let reason = match self.has_receiver(&stream) {
            true => "the connection breaks".to_owned(),
            false => format!("{} is down", stream.to),
        };
        self.end_stream(&stream, &Err(reason));
    }

    /// Tells the sender how the stream has ended.
    fn end_stream(&mut self, stream: &Stream, end: &StreamEnd) {
        if let Some(scheduler) = &self.scheduler {
            scheduler.stream_ends(end);
        }
        let (low, high) = self.plan.latency;
        let after = self.streams.chance.duration(low, high);
        let last = stream.meta.id();
        let outcome = end.as_ref().map(|_| last).map_err(|_| last);
        let told = ReplicaEvent::SnapshotOutcome(stream.to, stream.term, outcome);
        self.schedule(
            after,
            Happening::ReplicaEvent(stream.from, stream.process, told),
        );
    }

    fn on_offer(&mut self, stream: &mut Stream) -> Next {
        let to = stream.to;
        if self.has_no_room(to) {
            return Next::failed(NO_ROOM);
        }
        let Some(node) = self.group.nodes.get_mut(&to) else {
            return Next::failed("there is no such node");
        };

        node.update_inbox();
        let taken = node
            .inbox
            .receive_snapshot(stream.from, stream.term, stream.meta.clone());
        let incoming = match taken {
            Ok(SnapshotReceiver::Wanted(incoming)) => incoming,
            Ok(SnapshotReceiver::Unneeded) => {
                self.cover(Situation::SnapshotUnneeded);
                return Next::End(Ok(Arrival::Unneeded));
            }
            Err(error) => {
                self.cover(Situation::StreamEndedAsStale);
                return Next::failed(error);
            }
        };

        stream.to_process = Some(node.process);
        let kept = incoming.kept();
        let (was_of_former_process, sender) = (node.parts.was_of_former_process(), node.sender);
        node.sender = Some(stream.from);
        stream.incoming = Some(incoming);

        if kept.size > 0 {
            self.count("snapshots resumed");
            self.cover(Situation::StreamResumed);
            if was_of_former_process {
                self.cover(Situation::StreamResumedAfterRestart);
            }
            if sender.is_some_and(|sender| sender != stream.from) {
                self.cover(Situation::StreamResumedByAnother);
            }
        }
        Next::Stage(Stage::Answered(kept))
    }

    fn on_part(&mut self, stream: &mut Stream, part: &SnapshotPart) -> Result<Next, Broken> {
        if self.has_no_room(stream.to) {
            return Ok(Next::failed(NO_ROOM));
        }
        if let Some(end) = self.ends_as_stale(stream) {
            return Ok(Next::End(end));
        }

        let taken = stream
            .incoming
            .as_mut()
            .map(|incoming| incoming.take(part.offset, &part.data));
        if let Some(Err(error)) = taken {
            return Ok(Next::failed(error)); // Another transfer has replaced this one.
        }
        stream.has_moved = true;
        if let Err(error) = self.skip_held(stream, part) {
            return Ok(Next::failed(error));
        }

        self.announce(Occasion::ReceivedPart(stream.to))?;
        if self.streams.chance.coin() {
            let confirmed = part.offset + part.data.len() as u64;
            let progressed = ReplicaEvent::SnapshotProgressed(stream.to, stream.term, confirmed);
            let after = self
                .streams
                .chance
                .duration(self.plan.latency.0, self.plan.latency.1);
            self.schedule(
                after,
                Happening::ReplicaEvent(stream.from, stream.process, progressed),
            );
        }

        Ok(next_part(stream))
    }

    /// Ends the stream if the snapshot is no longer needed, or if its sender no longer leads.
    fn ends_as_stale(&mut self, stream: &mut Stream) -> Option<StreamEnd> {
        if let Some(node) = self.group.nodes.get(&stream.to) {
            node.update_inbox();
        }
        let wanted = stream.incoming.as_ref().map(IncomingSnapshot::is_wanted);
        let end = match wanted {
            Some(Ok(true)) => return None,
            Some(Ok(false)) => {
                if let Some(incoming) = stream.incoming.take() {
                    incoming.discard();
                }
                Ok(Arrival::Unneeded)
            }
            Some(Err(error)) => Err(error.to_string()),
            None => Err("it was never offered".to_owned()),
        };
        self.cover(Situation::StreamEndedAsStale);
        self.mark(
            stream.to,
            format_args!(
                "the stream of {} from {} is stale",
                stream.meta, stream.from
            ),
        );
        Some(end)
    }

    fn on_all_sent(&mut self, mut stream: Stream) -> CheckResult {
        if let Some(end) = self.ends_as_stale(&mut stream) {
            self.end_stream(&stream, &end);
            return Ok(());
        }

        if self.directories().is_some() {
            let stored = self.store_received(&mut stream)?;
            let end = stored.map(|_| Arrival::Stored);
            self.end_stream(&stream, &end.ok_or_else(|| "it was not stored".to_owned()));
            return stored.map_or(Ok(()), |_| self.tell_received(stream));
        }

        let (to, incoming) = (stream.to, stream.incoming.take());
        let parts = self.group.nodes.get(&to).map(|node| node.parts.clone());
        let (Some(incoming), Some(parts)) = (incoming, parts) else {
            return Ok(());
        };
        let received = internal::sim::complete(incoming)
            .ok()
            .and_then(|_| parts.take_finished());
        let Some(bytes) = received else {
            self.count("snapshots not as announced");
            self.end_stream(&stream, &Err("it is not as announced".to_owned()));
            return Ok(());
        };

        if stream.machine.saved.as_ref() != Some(&bytes) {
            let detail = format!("node {to} has received other bytes as {}", stream.meta);
            return broken("a received snapshot is the one that was sent", detail);
        }
        let machine = match self
            .group
            .nodes
            .get(&to)
            .and_then(|node| node.own_machine.as_ref())
        {
            Some(_) => stream.machine.decoded(&bytes),
            None => Some(stream.machine.clone()),
        };
        let Some(machine) = machine else {
            let detail = format!("node {to} has received what is no state as {}", stream.meta);
            return broken("a received snapshot is the one that was sent", detail);
        };

        self.end_stream(&stream, &Ok(Arrival::Stored));
        if let Some(node) = self.group.nodes.get_mut(&to) {
            node.disk.keep_snapshot(stream.meta.clone(), machine);
        }
        self.tell_received(stream)
    }

    /// The receiver has stored the snapshot of this stream.
    fn tell_received(&mut self, stream: Stream) -> CheckResult {
        let (from, term, meta) = (stream.from, stream.term, stream.meta);
        self.receive(stream.to, Inbound::SnapshotReceived { from, term, meta })
    }

    /// Whether there is no room for a snapshot on the disk of this node.
    pub(super) fn has_no_room(&mut self, id: NodeId) -> bool {
        let is_full = self.is_full(id);
        if is_full {
            self.cover(Situation::SnapshotWithoutRoom);
        }
        is_full
    }
}

/// The event that follows an arrival.
enum Next {
    Stage(Stage),
    End(StreamEnd),
}

impl Next {
    fn failed(reason: impl Display) -> Self {
        Self::End(Err(reason.to_string()))
    }
}

fn on_answer(stream: &mut Stream, kept: ContentDigest, chance: &mut Chance) -> Next {
    let part = stream.meta.size / chance.between(1, PARTS_MAX) + 1;
    let random = u32::try_from(part).unwrap_or(u32::MAX);
    let bytes_max = stream.part_bytes.unwrap_or(random);
    let outbound = stream.outbound.take();
    match outbound.map(|outbound| outbound.parts(kept, bytes_max)) {
        Some(Ok(parts)) => {
            stream.parts = Some(parts);
            next_part(stream)
        }
        Some(Err(error)) => Next::failed(error),
        None => Next::failed("it was answered twice"),
    }
}

fn next_part(stream: &mut Stream) -> Next {
    match stream.parts.as_mut().and_then(Iterator::next) {
        Some(Ok(part)) => Next::Stage(Stage::Part(part)),
        Some(Err(error)) => Next::failed(error),
        None => Next::Stage(Stage::AllSent),
    }
}
