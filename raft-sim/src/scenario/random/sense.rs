//! Decides whether a random command is allowed at this point of a scenario. It must be possible, so
//! a running node cannot be started. And it must stay within what Raft tolerates, or the checkers
//! would report false violations.
//!
//! The author uses this before it adds a command. Shortening a scenario uses it again, because a command may
//! make no sense without the commands before it.

use raft_core::id::{ChainLink, LogIndex, NodeId, Term};

use super::super::command::Command;
use super::super::commands::Harness;
use super::super::member::{entry_after, written};
use super::super::print::Parcel;
use super::super::script::Script;
use crate::node::SimNode;

/// Whether `line` is possible now, and has an effect.
pub(super) fn makes_sense(harness: &Harness, line: &str) -> bool {
    let command = Command::new(line);
    let script = &harness.script;
    let clients = &harness.clients;

    match command.name {
        "nodes" => script.members.is_empty(),
        "load" => !script.members.contains_key(&command.node()),
        "wipe" | "damage" => {
            !script.suspended.contains(&command.node()) && may_lose_its_disk(script, command.node())
        }
        "copy" | "status" | "log" | "state" | "members" | "incarnations" | "sessions" => {
            all(script, &command, |_| true)
        }
        "put-back" => {
            !script.suspended.contains(&command.node()) && may_put_back(script, command.node())
        }
        // Only with faulty peers. Otherwise the history is checked, and `forget` would excuse the
        // very losses that the checks must find.
        "forget" => script.has_faulty_peers() && all(script, &command, |_| true),
        "inject" => may_inject(script, &command),
        // A transport may report a failure at any time, but success only if the snapshot has
        // arrived.
        "outcome" if command.value("last").is_some() && !script.has_faulty_peers() => false,
        "stream" => may_stream(harness, command.links()[0]),
        // A recovery may lose commands that were answered, which the checks of clients do not expect.
        "plan" => {
            !script.in_sessions
                && all(script, &command, |member| {
                    member.raft().is_none() && is_of_the_group(script, member)
                })
        }
        "force" | "follow" => may_recover(harness, &command),
        "close" => clients.has_session(command.word(0)) && clients.is_idle(command.word(0)),
        "restart" => all(script, &command, |member| member.raft().is_none()),
        // The checks of clients do not expect that their answered commands are replaced.
        "restore" if script.in_sessions || !harness.backups.has_one() => false,
        "crash" | "campaign" | "propose" | "read" | "change" | "transfer" | "snapshot"
        | "unreachable" | "suspend" | "full" | "room" | "configure" | "elect" | "told"
        | "outcome" | "restore" => all(script, &command, |member| {
            member.raft().is_some() && !script.suspended.contains(&member.id)
        }),
        "backup" => all(script, &command, |member| {
            member.newest_snapshot().is_some()
        }),
        "resume" => all(script, &command, |member| {
            script.suspended.contains(&member.id)
        }),
        "spoil" => all(script, &command, |member| {
            member.newest_snapshot().is_some() && !member.is_spoilt()
        }),
        "stall" => all(script, &command, |member| {
            !script.stalled.contains(&member.id)
        }),
        "unstall" => all(script, &command, |member| {
            script.stalled.contains(&member.id)
        }),
        "persist" => all(script, &command, |member| {
            let is_awake = !script.suspended.contains(&member.id);
            member.raft().is_some() && is_awake && !member.disk.is_idle()
        }),
        "apply" => all(script, &command, |member| {
            !script.suspended.contains(&member.id) && !member.jobs.is_empty()
        }),
        "fetch" => all(script, &command, |member| {
            !script.suspended.contains(&member.id) && !script.members[&member.id].fetched.is_empty()
        }),
        "deliver" | "drop" | "duplicate" | "hold" => {
            script.pool.iter().any(|parcel| command.chooses(parcel))
        }
        "release" => !(script.held.is_empty() && script.delayed.is_empty()),
        "heal" => !(script.groups.is_empty() && script.cuts.is_empty()),
        "unblock" => !script.blocked.is_empty(),
        "client" => script.in_sessions && !clients.contains(command.word(0)),
        "turn" | "miss" => clients.contains(command.word(0)),
        "ask" | "keep" => clients.has_session(command.word(0)),
        _ => !script.members.is_empty(),
    }
}

fn all(script: &Script, command: &Command<'_>, is_so: impl Fn(&SimNode) -> bool) -> bool {
    let nodes = command.nodes(0);
    let members = nodes
        .iter()
        .map(|node| script.cluster.group.nodes.get(node));
    members.into_iter().all(|member| member.is_some_and(&is_so))
}

/// A disk may be lost at any moment, with one exception. If no incarnations are recorded and all
/// initial voters restart empty, they rightly bootstrap a new group. So one initial voter must
/// remain that knows the group.
fn may_lose_its_disk(script: &Script, node: NodeId) -> bool {
    let Some(initial_voters) = script.membership.as_ref() else {
        return false;
    };
    let remembers = |member: &SimNode| {
        let has_begun = member.disk.durable().bounds().last.id.index > LogIndex::new(1);
        member.id != node
            && initial_voters.is_voter(member.id)
            && member.is_first_incarnation()
            && has_begun
    };
    let is_met = initial_voters.unrecorded().next().is_none();
    script.members.contains_key(&node) && (is_met || script.nodes().any(remembers))
}

/// Raft tolerates an old copy of a disk only if the node forgets no vote, and every other node with
/// a log has the entries that it forgets. The copy may belong to a former incarnation, which then
/// forgets the entries of the current one, too.
fn may_put_back(script: &Script, node: NodeId) -> bool {
    let (Some(copy), Some(member)) = (
        script.copies.get(&node),
        script.cluster.group.nodes.get(&node),
    ) else {
        return false;
    };
    if script.has_faulty_peers() {
        return true;
    }
    let Some(history) = script.histories.get(&member.epoch) else {
        return false;
    };

    let is_same_disk = member.incarnation == copy.incarnation;
    let lost = member
        .former_disks
        .iter()
        .filter(|(of, _)| *of == copy.incarnation);
    let lost = lost.map(|(_, image)| image.bounds().last);
    // Count the unsynced entries too, because a leader sends entries before its own disk has them.
    let mut forgotten = lost.chain([written(&member.disk).bounds().last]);
    let is_everywhere = |last: ChainLink| {
        let others = script.nodes().filter(|other| other.id != node);
        let mut images = others.map(|other| other.disk.durable());
        images.all(|image| image.bounds().last == ChainLink::ORIGIN || image.holds(last))
    };

    member.epoch == copy.epoch
        && (is_same_disk || may_lose_its_disk(script, node))
        && !history.was_alone(node)
        && !history.has_voted_since((node, copy.incarnation), copy.image.hard_state)
        && forgotten.all(is_everywhere)
}

/// A message of an earlier term must be harmless whatever it says, except that the news of a removal may delay an
/// election. Any other invented message is a lie.
fn may_inject(script: &Script, command: &Command<'_>) -> bool {
    let member = |key| {
        script
            .cluster
            .group
            .nodes
            .get(&NodeId::new(command.number(key)?))
    };
    let (Some(from), Some(to), Some(term)) = (member("from"), member("to"), command.number("term"))
    else {
        return false;
    };
    let is_possible = match command.word(0) {
        "snapshot" => from.newest_snapshot().is_some(),
        "read-index-reply" => script
            .pool
            .iter()
            .any(|parcel| parcel.kind() == "read-index"),
        kind => !kind.is_empty(),
    };
    let is_stale = Term::new(term) < to.disk.durable().hard_state.term && from.id != to.id;
    let arrives = to.raft().is_some() && !script.suspended.contains(&to.id);
    is_possible && arrives && (is_stale || script.has_faulty_peers())
}

fn may_stream(harness: &Harness, ends: (NodeId, NodeId)) -> bool {
    let script = &harness.script;
    let is_waiting = |parcel: &Parcel| {
        parcel.kind() == "snapshot"
            && (parcel.from(), parcel.to()) == ends
            && !script.is_cut(parcel)
    };
    let is_awake = |node| script.members.contains_key(&node) && !script.suspended.contains(&node);
    let is_open = harness.streams.open().any(|open| open == ends);
    is_awake(ends.0) && is_awake(ends.1) && (is_open || script.pool.iter().any(is_waiting))
}

/// Whether `force` or `follow` is allowed. The node must be down. `force` needs a plan that is not
/// outdated, and `follow` one that was forced. A node that has missed an earlier recovery follows
/// only if the recovered group has its log.
fn may_recover(harness: &Harness, command: &Command<'_>) -> bool {
    let (script, Some(plan)) = (&harness.script, &harness.survivors.plan) else {
        return false;
    };
    let latest = script.latest_epoch();
    let is_due = match command.name {
        "force" => latest < plan.epoch,
        _ => latest == plan.epoch,
    };
    let survivor = plan.found.identity;
    let shares_history = |node: &SimNode| {
        let last = node.disk.durable().bounds().last;
        let recovered = script.cluster.group.nodes.get(&survivor.node);
        let theirs = recovered.and_then(|recovered| recovered.disk.durable().entry(last.id.index));
        node.epoch >= survivor.epoch
            || last == ChainLink::ORIGIN
            || theirs.is_some_and(|entry| entry.link() == last)
    };
    is_due
        && harness.streams.open().next().is_none()
        && all(script, command, |node| {
            node.raft().is_none() && shares_history(node)
        })
}

/// Whether a node was not started with the initial members of a different group.
fn is_of_the_group(script: &Script, member: &SimNode) -> bool {
    let first = member.disk.durable().entry(LogIndex::new(1));
    let ours = |membership| entry_after(ChainLink::ORIGIN, Term::new(1), membership);
    first.is_none() || first == script.membership.as_ref().map(ours).as_ref()
}
