//! The messages between hosts and lone nodes, and the addresses at which they find each other.

use std::time::Duration;

use raft_core::id::{GroupId, NodeId};
use raft_core::internal;
use raft_core::transport::{Envelope, Inbound};

use super::driver::Destination;
use super::ledger::LONE_GROUP;
use super::world::{Input, World};
use crate::check::{CheckResult, broken};
use crate::report::trace::{Arrow, Mark};

/// The process that has sent something.
#[derive(Clone, Copy)]
struct Sender {
    id: NodeId,
    start: u64,
    is_lone: bool,
}

impl World {
    pub(super) fn send(
        &mut self,
        from: NodeId,
        to: Destination,
        envelope: &Envelope,
    ) -> CheckResult {
        if let Envelope::Message { message, .. } = envelope {
            let (mut run_state, group) = (self.run_state(), message.group);
            let store = run_state.store(from);
            let checks = &mut run_state.ledger(group).checks;
            let held = store.with_image(group, |image| checks.leaves(message, image));
            run_state.note(group, held);
        }
        let delays = match self.finds(from, to) {
            true => self.network.delays(&self.plan.common, from, to.id),
            false => Vec::new(),
        };
        self.draw(from, to.id, envelope, delays.first().copied());
        let sender = self.sender(from);
        for delay in delays {
            let envelope = match envelope {
                Envelope::Message { epoch, message } => Envelope::Message {
                    epoch: *epoch,
                    message: message.clone(),
                },
                Envelope::Host(data) => Envelope::Host(data.clone()),
                other => return broken("the simulator sends everything", format!("{other:?}")),
            };
            self.after(delay, move |world| world.deliver(sender, to.id, envelope));
        }
        Ok(())
    }

    /// A lone node connects, and so tells who and where it is.
    pub(super) fn connect(&mut self, from: NodeId, to: Destination) {
        if self.finds(from, to) && !self.network.is_cut(from, to.id) {
            let sender = self.sender(from);
            self.greet(sender, to.id);
            self.tell_of_lone_node(to.id, from);
        }
    }

    /// Whether a machine knows where a different one is: by its own records, or because that one has connected.
    pub(super) fn finds(&self, from: NodeId, to: Destination) -> bool {
        let has_called = || {
            let own = self.hosts.get(&from)?.process.as_ref()?;
            Some(*own.contacts.get(&to.id)? >= self.hosts.get(&to.id)?.moved_in)
        };
        let finds = !to.is_outdated || has_called() == Some(true);
        if !finds {
            self.run_state().count("messages to former addresses");
        }
        finds
    }

    fn sender(&mut self, id: NodeId) -> Sender {
        let host = self.host(id);
        Sender {
            id,
            start: host.starts,
            is_lone: host.is_lone,
        }
    }

    /// Only two hosts exchange envelopes. With a lone node at either end, a connection serves only its group.
    fn deliver(&mut self, from: Sender, to: NodeId, envelope: Envelope) -> CheckResult {
        self.greet(from, to);
        let is_to_lone = self.is_lone(to);
        let inbound = match envelope {
            Envelope::Message { message, .. } if is_to_lone && message.group != LONE_GROUP => {
                return Ok(());
            }
            Envelope::Message { message, .. } if is_to_lone || from.is_lone => {
                if is_to_lone != from.is_lone {
                    self.run_state()
                        .count("messages between a host and a lone node");
                }
                Inbound::Message(message, None)
            }
            Envelope::Message { epoch, message } => Inbound::Envelope {
                epoch,
                message,
                share: None,
            },
            Envelope::Host(_) if is_to_lone => {
                if self.process(to).is_some() && !self.network.is_cut(to, from.id) {
                    self.tell_of_lone_node(from.id, to);
                }
                return Ok(());
            }
            Envelope::Host(data) => {
                let from = from.id;
                let text = || format!("from {from}: {}", internal::describe_host_message(&data));
                self.run_state().tell(Some(to), Mark::Event, text);
                Inbound::HostMessage { from, data }
            }
            other => return broken("the simulator sends everything", format!("{other:?}")),
        };
        self.give(to, Input::Inbound(inbound));
        Ok(())
    }

    fn tell_of_lone_node(&mut self, id: NodeId, lone: NodeId) {
        if !self.is_lone(id) {
            self.give(id, Input::Inbound(Inbound::LoneNode(lone)));
        }
    }

    /// The first message between two processes follows a hello, which states the sender's address.
    fn greet(&mut self, from: Sender, to: NodeId) {
        if self.plan.variant.moving == 0 || self.host(from.id).starts != from.start {
            return;
        }
        let (node, address) = (from.id, self.run_state().address(from.id));
        let is_for_one_group = from.is_lone && !self.is_lone(to);
        let Some(process) = self.process(to) else {
            return;
        };
        let replica = process.groups.replica(LONE_GROUP).map(|(key, ..)| key);
        // A host refuses a lone node until the replica runs, and the node dials again.
        if (is_for_one_group && replica.is_none())
            || process.contacts.insert(node, from.start) == Some(from.start)
        {
            return;
        }
        let stated = Inbound::AddressStated { node, address };
        match replica.filter(|_| is_for_one_group) {
            Some(key) => self.tell_replica(to, (LONE_GROUP, key.serial()), stated),
            None => self.give(to, Input::Inbound(stated)),
        }
    }

    pub(super) fn tell_replica(
        &mut self,
        id: NodeId,
        (group, serial): (GroupId, u32),
        notice: Inbound,
    ) {
        let addressed = match self.is_lone(id) {
            true => notice,
            false => Inbound::OfGroup {
                group,
                serial,
                notice: Box::new(notice),
            },
        };
        self.give(id, Input::Inbound(addressed));
    }

    fn draw(&self, from: NodeId, to: NodeId, envelope: &Envelope, delay: Option<Duration>) {
        let Some(story) = &mut self.run_state().story else {
            return;
        };
        let (name, text) = match envelope {
            Envelope::Message { message, .. } => (message.body.name(), format!("{message:?}")),
            Envelope::Host(data) => ("host heartbeat", internal::describe_host_message(data)),
            _ => return,
        };
        story.draw(Arrow {
            from,
            to,
            sent: self.now,
            arrives: delay.map(|delay| self.now + delay),
            name,
            text,
        });
    }
}
