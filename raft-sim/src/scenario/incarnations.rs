//! The scenario commands `wipe`, `damage`, `copy` and `put-back`. They restart a node under the
//! same ID on an empty, rebuilt or outdated disk.

use raft_core::FormerIncarnations;
use raft_core::consensus::Event;
use raft_core::id::{Incarnation, NodeId, RecoveryEpoch};
use raft_core::membership::Membership;

use super::command::{Command, list};
use super::member::INCARNATIONS_APART;
use super::script::{DiskCopy, Script};
use crate::node::SimNode;

/// `wipe`: restarts a node on an empty disk. It gets the initial membership, or none with `joins`,
/// or a different one with `voters`.
pub(crate) fn wipe(script: &mut Script, command: &Command<'_>) {
    let joins = command.words.contains(&"joins");
    let terms: &[u64] = if joins { &[] } else { &[1] };
    let voters = command.value("voters").map(|voters| {
        let voters = list(voters).into_iter();
        Membership::of_voters(voters.map(|node| (node, format!("node-{node}"))))
            .expect("they differ")
    });
    let former = FormerIncarnations::of_empty_stores();
    rebuild(script, command.node(), (terms, voters), former);
}

/// Copies the disk of a node.
pub(crate) fn copy(script: &mut Script, command: &Command<'_>) {
    let member = script.node(command.node());
    let copy = DiskCopy {
        image: member.disk.durable().clone(),
        spoilt: member.disk.outside.spoilt,
        incarnation: member.incarnation,
        epoch: member.epoch,
    };
    script.copies.insert(command.node(), copy);
}

/// Replaces the disk by an old copy, and starts the node on it.
pub(crate) fn put_back(script: &mut Script, command: &Command<'_>) {
    let node = command.node();
    let copy = script.copies.get(&node).cloned();
    let copy = copy.expect("the scenario has kept a copy of this disk");
    let membership = script.membership.as_ref().expect("nodes come first");
    let mut member = SimNode::with_log(node, &[], membership);
    member.disk = copy.image.into();
    member.disk.outside.spoilt = copy.spoilt;
    (member.incarnation, member.epoch) = (copy.incarnation, copy.epoch);
    script.put(member);
    script.step(node, Event::TimePassed);
    script.show_status(node);
}

/// `damage`: restarts a node whose stores were corrupt and have been rebuilt. They know their
/// former owner, unless the old stores were `unreadable`.
pub(crate) fn damage(script: &mut Script, command: &Command<'_>) {
    let node = command.node();
    let is_readable = !command.words.contains(&"unreadable");
    let member = script.node(node);
    let identity = Some(member.identity()).filter(|_| is_readable);
    let before = member.disk.durable().former.clone();
    let former = FormerIncarnations::new(identity, before.filter(|_| is_readable), "rot");
    rebuild(script, node, (&[], None), former);
}

fn rebuild(
    script: &mut Script,
    node: NodeId,
    (terms, voters): (&[u64], Option<Membership>),
    former: FormerIncarnations,
) {
    // A copy that was put back has an earlier incarnation. No incarnation is used twice.
    let lost = script.cluster.group.nodes.get(&node);
    let disks = lost.into_iter().flat_map(SimNode::disks);
    let latest = disks.map(|(of, _)| of.get()).fold(node.get(), u64::max);
    let membership = voters.as_ref().or(script.membership.as_ref());
    let membership = membership.expect("nodes come first");
    // The node is started with the epoch of its group. After a recovery it ignores initial members.
    let epoch = lost.map(|member| member.epoch).unwrap_or_default();
    let terms = if epoch == RecoveryEpoch::default() {
        terms
    } else {
        &[]
    };
    let mut member = SimNode::with_log(node, terms, membership);
    member.epoch = epoch;
    member.incarnation = Incarnation::new(latest + INCARNATIONS_APART);
    member.disk.durable_mut().former = Some(former);
    script.put(member);
    script.show_status(node);
}
