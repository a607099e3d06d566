//! Decides which commands make sense at a moment of a scenario. For example, a running node cannot be started.
//!
//! The author uses this before it adds a command. Shortening a scenario uses it again, because a command may
//! make no sense without the commands before it.

use raft_core::id::{LogIndex, NodeId};

use super::super::cluster::Cluster;
use super::super::command::Command;
use super::super::commands::Harness;
use super::super::member::Member;

/// Whether `line` is possible now, and has an effect.
pub(super) fn makes_sense(harness: &Harness, line: &str) -> bool {
    let command = Command::new(line);
    let world = &harness.cluster;
    let clients = &harness.clients;
    match command.name {
        "nodes" => world.members.is_empty(),
        "load" => !world.members.contains_key(&command.node()),
        "wipe" | "damage" => {
            !world.suspended.contains(&command.node()) && may_lose_its_disk(world, command.node())
        }
        "restart" => all(world, &command, |member| member.raft.is_none()),
        "crash" | "campaign" | "propose" | "read" | "change" | "transfer" | "snapshot"
        | "unreachable" | "suspend" | "full" | "room" | "configure" => {
            all(world, &command, |member| {
                member.raft.is_some() && !world.suspended.contains(&member.id)
            })
        }
        // The checks of clients do not expect that their answered commands are replaced.
        "restore" if world.in_sessions || !harness.backups.has_one() => false,
        "restore" => all(world, &command, |member| {
            member.raft.is_some() && !world.suspended.contains(&member.id)
        }),
        "backup" => all(world, &command, |member| {
            member.disk.newest_snapshot().is_some()
        }),
        "resume" => all(world, &command, |member| {
            world.suspended.contains(&member.id)
        }),
        "spoil" => all(world, &command, |member| {
            member
                .disk
                .newest_snapshot()
                .is_some_and(|one| !one.is_spoilt)
        }),
        "stall" => all(world, &command, |member| {
            !world.stalled.contains(&member.id)
        }),
        "unstall" => all(world, &command, |member| world.stalled.contains(&member.id)),
        "persist" => all(world, &command, |member| {
            let is_awake = !world.suspended.contains(&member.id);
            member.raft.is_some() && is_awake && !member.disk.queue.is_empty()
        }),
        "apply" => all(world, &command, |member| {
            let is_awake = !world.suspended.contains(&member.id);
            let has_entries = member.to_restore.is_some() || !member.to_apply.is_empty();
            is_awake && (has_entries || member.to_freeze)
        }),
        "fetch" => all(world, &command, |member| {
            !world.suspended.contains(&member.id) && !member.fetched.is_empty()
        }),
        "deliver" | "drop" | "duplicate" | "hold" => {
            world.pool.iter().any(|parcel| command.chooses(parcel))
        }
        "release" => !(world.held.is_empty() && world.delayed.is_empty()),
        "heal" => !(world.groups.is_empty() && world.cuts.is_empty()),
        "unblock" => !world.blocked.is_empty(),
        "client" => world.in_sessions && !clients.contains(command.word(0)),
        "turn" | "miss" => clients.contains(command.word(0)),
        "ask" | "keep" => clients.has_session(command.word(0)),
        _ => !world.members.is_empty(),
    }
}

fn all(world: &Cluster, command: &Command<'_>, is_so: impl Fn(&Member) -> bool) -> bool {
    let nodes = command.nodes(0);
    let members = nodes.iter().map(|node| world.members.get(node));
    members.into_iter().all(|member| member.is_some_and(&is_so))
}

/// A disk may be lost at any moment, with one exception. If no incarnations are recorded and all founders
/// restart empty with the initial membership, they found the group again, which is correct. So one founder
/// must remain that knows the group.
fn may_lose_its_disk(world: &Cluster, node: NodeId) -> bool {
    let Some(founders) = world.membership.as_ref() else {
        return false;
    };
    let remembers = |member: &Member| {
        let has_begun = member.disk.durable.last().id.index > LogIndex::new(1);
        member.id != node && founders.is_voter(member.id) && member.wipes == 0 && has_begun
    };
    let is_met = founders.unrecorded().next().is_none();
    world.members.contains_key(&node) && (is_met || world.members.values().any(remembers))
}
