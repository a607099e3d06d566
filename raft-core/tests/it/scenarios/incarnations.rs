//! Nodes that lose the contents of their disks, and restart with the same ids.

use raft_core::FormerIncarnations;
use raft_core::consensus::Event;
use raft_core::id::NodeId;
use raft_core::membership::Membership;

use super::cluster::Cluster;
use super::command::{Command, list};
use super::commands::status;
use super::disk::Disk;
use super::member::Member;

/// A node that has lost its disk starts with the same id. It has the initial membership or, with `joins`,
/// none. With `voters` it has a different one than the group had.
pub(crate) fn wipe(world: &mut Cluster, command: &Command<'_>) {
    let joins = command.words.contains(&"joins");
    let terms: &[u64] = if joins { &[] } else { &[1] };
    let voters = command.value("voters").map(|voters| {
        let voters = list(voters).into_iter();
        Membership::of_voters(voters.map(|node| (node, format!("node-{node}"))))
            .expect("they differ")
    });
    let former = FormerIncarnations::of_empty_stores();
    rebuild(world, command.node(), (terms, voters), former);
}

/// Copies the disk of a node.
pub(crate) fn copy(world: &mut Cluster, command: &Command<'_>) {
    let node = command.node();
    let member = world.member(node);
    let copy = (member.disk.durable.clone(), member.wipes);
    world.copies.insert(node, copy);
}

/// Replaces the disk by an old copy, and starts the node on it.
pub(crate) fn put_back(world: &mut Cluster, command: &Command<'_>) {
    let node = command.node();
    let copy = world.copies.get(&node).cloned();
    let (image, wipes) = copy.expect("the scenario has kept a copy of this disk");
    let (config, now) = (world.config.clone(), world.now);
    let keep = world.durable_machine;
    let member = world.member(node);
    member.stop(keep);
    member.disk = Disk {
        durable: image,
        ..Disk::default()
    };
    member.wipes = wipes;
    member.start(config, now);
    world.step(node, Event::TimePassed);
    status(world, node);
}

/// Starts a node whose stores were damaged and rebuilt. They know their former owner, unless the old stores
/// were unreadable.
pub(crate) fn damage(world: &mut Cluster, command: &Command<'_>) {
    let node = command.node();
    let is_readable = !command.words.contains(&"unreadable");
    let member = world.member(node);
    let identity = Some(member.identity()).filter(|_| is_readable);
    let before = member.disk.durable.former.clone();
    let former = FormerIncarnations::new(identity, before.filter(|_| is_readable), "rot");
    rebuild(world, node, (&[], None), former);
}

fn rebuild(
    world: &mut Cluster,
    node: NodeId,
    (terms, voters): (&[u64], Option<Membership>),
    former: FormerIncarnations,
) {
    // A copy that was put back has an earlier incarnation. No incarnation is used twice.
    let latest = world.members.get(&node).map_or(0, |member| member.wipes);
    let wipes = world
        .renewals
        .get(&node)
        .map_or(latest, |most| latest.max(*most));
    let membership = voters.as_ref().or(world.membership.as_ref());
    let membership = membership.expect("nodes come first");
    let mut member = Member::new(node, terms, membership, world.in_sessions);
    member.wipes = wipes + 1;
    world.renewals.insert(node, member.wipes);
    member.disk.durable.former = Some(former);
    member.start(world.config.clone(), world.now);
    world.put(member);
    status(world, node);
}
