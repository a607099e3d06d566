//! Sends and delivers the messages between servers, as `network.rs` decides, and records them in
//! the trace.
//!
//! Two hosts exchange heartbeats, and wrap each group's messages in envelopes with the recovery
//! epoch. With a lone node at either end, a connection serves only that node's group.

use std::time::Duration;

use bytes::Bytes;
use raft_core::id::{NodeId, RecoveryEpoch};
use raft_core::internal::sim::describe_host_message;
use raft_core::message::{Body, Message};
use raft_core::transport::Inbound;

use super::group::FIRST_GROUP;
use super::server::Input;
use super::{Cluster, Happening, Occasion, Work};
use crate::check::CheckResult;
use crate::report::coverage::Situation;
use crate::report::trace::{Arrow, Mark};

impl Cluster {
    /// Sends a group's message, unless the network or a fault loses it. `is_found` tells whether
    /// the sender knows the receiver's address.
    pub(super) fn send(&mut self, message: Message, is_found: bool) -> CheckResult {
        let Message { from, to, .. } = message;
        let is_vote = matches!(message.body, Body::VoteReply { granted: true });
        if message.group == FIRST_GROUP
            && let Some(process) = self.process_mut(from)
        {
            process.first_group_messages += 1;
        }
        let bulk = (!message.body.is_control()).then(|| message.bytes());
        let is_lost = bulk.is_some_and(|bytes| self.network.loses(from, to, bytes));
        let mut copies = self.copies(from, to, is_found);
        if is_lost || (copies > 0 && self.is_prevented(Work::Send(&message))?) {
            copies = 0;
        }
        self.announce(Occasion::Sent(&message))?;
        if copies == 0 {
            self.group.sent_once.is_disturbed(from, to);
            self.draw(&message, None);
        }
        for copy in std::iter::repeat_n(message, copies) {
            let late = self.time_of(Work::Send(&copy), Duration::ZERO);
            let delay = self.travel(from, to, bulk) + late;
            self.network.note_order(from, to, self.now + delay);
            self.post(copy, delay);
        }
        if is_vote {
            self.announce(Occasion::Promised(from))?;
        }
        Ok(())
    }

    pub(super) fn send_heartbeat(
        &mut self,
        from: NodeId,
        to: NodeId,
        data: &Bytes,
        is_found: bool,
    ) {
        let describe = || ("host heartbeat", describe_host_message(data));
        let copies = self.copies(from, to, is_found);
        if copies == 0 {
            self.draw_arrow(from, to, None, describe);
        }
        for _ in 0..copies {
            let late = self.time_of(Work::Heartbeat(from, to), Duration::ZERO);
            let delay = self.travel(from, to, None) + late;
            self.draw_arrow(from, to, Some(delay), describe);
            let data = data.clone();
            self.schedule(delay, Happening::Heartbeat { from, to, data });
        }
    }

    /// The number of times that the next message arrives.
    fn copies(&mut self, from: NodeId, to: NodeId, is_found: bool) -> usize {
        if !is_found {
            self.count("messages to former addresses");
            return 0;
        }
        self.network.copies(&self.plan, from, to)
    }

    /// The time that a message takes. `bulk` is its size, unless it is a control message.
    fn travel(&mut self, from: NodeId, to: NodeId, bulk: Option<usize>) -> Duration {
        let delay = self.latency();
        let bandwidth = self.network.bandwidth(from, to, self.plan.bandwidth);
        let lanes = &mut self.network.lanes;
        lanes.travel(&bandwidth, (from, to), bulk, self.now, delay)
    }

    pub(crate) fn latency(&mut self) -> Duration {
        self.network.delay(&self.plan)
    }

    /// Delivers one more copy of a message after `delay`, whatever the network does.
    pub(crate) fn repeat(&mut self, message: &Message, delay: Duration) {
        self.group.sent_once.is_disturbed(message.from, message.to);
        self.post(message.clone(), delay);
    }

    fn post(&mut self, message: Message, delay: Duration) {
        self.draw(&message, Some(delay));
        if self.is_lone(message.from) {
            return self.schedule(delay, Happening::Deliver(message));
        }
        let sender = self.group.nodes.get(&message.from);
        let epoch = sender.map(|node| node.epoch).unwrap_or_default();
        self.schedule(delay, Happening::Envelope(epoch, message));
    }

    /// Delivers a message. One from a host has an `epoch`.
    pub(super) fn deliver(
        &mut self,
        message: Message,
        epoch: Option<RecoveryEpoch>,
    ) -> CheckResult {
        let Message { from, to, .. } = message;
        if self.is_down(to) {
            self.cover(Situation::MessageToTheDead);
            self.group.sent_once.is_disturbed(from, to);
        }
        self.is_called(from, to)?;
        if self.is_lone(to) {
            return self.receive(to, Inbound::Message(message, None));
        }
        let Some(epoch) = epoch else {
            self.count("messages between a host and a lone node");
            return self.give(to, Input::Inbound(Inbound::Message(message, None)));
        };
        let share = None;
        self.give(
            to,
            Input::Inbound(Inbound::Envelope {
                epoch,
                message,
                share,
            }),
        )
    }

    pub(super) fn deliver_heartbeat(
        &mut self,
        from: NodeId,
        to: NodeId,
        data: Bytes,
    ) -> CheckResult {
        self.is_called(from, to)?;
        if !self.is_lone(to) {
            self.tell_of_server(Some(to), Mark::Event, || {
                format!("from {from}: {}", describe_host_message(&data))
            });
            return self.give(to, Input::Inbound(Inbound::HostMessage { from, data }));
        }
        match self.process(to).is_some() && !self.network.is_cut(to, from) {
            true => self.give(from, Input::Inbound(Inbound::LoneNode(to))),
            false => Ok(()),
        }
    }

    /// Records a message in the trace. It arrives after `after`, or is lost if that is `None`.
    fn draw(&mut self, message: &Message, after: Option<Duration>) {
        self.draw_arrow(message.from, message.to, after, || {
            let Message {
                group, term, body, ..
            } = message;
            (
                body.name(),
                format!("in group {group}, term {term}: {body:?}"),
            )
        });
    }

    fn draw_arrow(
        &mut self,
        from: NodeId,
        to: NodeId,
        after: Option<Duration>,
        describe: impl FnOnce() -> (&'static str, String),
    ) {
        if let Some(trace) = &mut self.trace {
            let (name, text) = describe();
            trace.draw(Arrow {
                from,
                to,
                sent: self.now,
                arrives: after.map(|after| self.now + after),
                name,
                text,
            });
        }
    }
}
