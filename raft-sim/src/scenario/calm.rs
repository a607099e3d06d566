//! After every fault a group serves clients again, unless it has lost too many disks.

use std::time::Duration;

use raft_core::consensus::{Conditions, Event, Obstacle, Raft, RoleName};
use raft_core::entry::Proposal;
use raft_core::id::{LogId, NodeId};
use raft_core::membership::Membership;
use raft_core::message::ReadId;

use super::cluster::Cluster;
use super::command::Command;
use super::member::Member;

/// The time in which a group must recover, unless a scenario sets another. A snapshot that has failed
/// repeatedly is tried again after 12.8 s.
const PATIENCE_MS: u64 = 30_000;
/// The time in which every request is answered. A node that was removed waits for an entry for ten times
/// two election timeouts.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// The line that a recovered group shows.
pub(crate) const SERVES: &str = "the group serves";
const SLICE: Duration = Duration::from_millis(100);
/// The first number for the reads of this command, so that they differ from those of the scenario.
const FIRST_READ: u64 = 1 << 32;

/// Ends all faults. The network is restored, held messages arrive, disks and state machines work, and
/// stopped nodes start.
fn calm(world: &mut Cluster) {
    world.heal();
    world.blocked.clear();
    world.stalled.clear();
    world.suspended.clear();
    world.release();
    world.slow_machine = false;
    world.slow_reader = false;
    world.slowest_reader = false;
    world.no_snapshots = false;
    world.slow_snapshots = false;
    world.in_parts = false;
    let nodes: Vec<NodeId> = world.members.keys().copied().collect();
    for node in nodes {
        if world.raft(node).is_none() {
            world.start(node);
            world.show_status(node);
            continue;
        }
        // The waiting jobs come first, because the machine now does each new one at once.
        world.let_apply(node);
        while let Some(event) = world.member(node).fetched.pop_front() {
            world.step(node, event);
        }
        world.step(node, Event::DiskSpaceChanged { is_full: false });
    }
}

/// `serves [within=30000]`: ends all faults. Then each member must apply a new command and answer a read
/// within this many ms, or the scenario fails. A group that has lost a majority of its disks need not do this.
pub(crate) fn serves(world: &mut Cluster, command: &Command<'_>) {
    calm(world);
    let seen = std::mem::take(&mut world.seen);
    world.hide_routine = true;
    let has_majority = !world.has_faulty_peers && has_majority(world);
    match has_majority {
        true => wait_for_all(world, command.number("within").unwrap_or(PATIENCE_MS)),
        // The remaining nodes must not found another group.
        false => world.advance(Duration::from_secs(3), true),
    }
    world.hide_routine = false;
    world.seen = seen;
    world.see(match has_majority {
        true => SERVES,
        false => "the group has lost too many disks to serve",
    });
}

fn wait_for_all(world: &mut Cluster, within: u64) {
    let end = world.now + Duration::from_millis(within);
    let mut written = None;
    while !written.is_some_and(|at| is_everywhere(world, at)) {
        assert!(world.now < end, "{}", why_not(world, within));
        world.seen.clear();
        world.advance(SLICE, true);
        found_alone(world);
        written = write(world, written);
    }
    read_everywhere(world);
    let end = world.now + ANSWER_MAX;
    while let Some((node, waiting)) = unanswered(world) {
        assert!(world.now < end, "node {node} never answers {waiting}");
        world.seen.clear();
        world.advance(SLICE, true);
    }
}

/// A group of one needs an explicit request to be founded.
fn found_alone(world: &mut Cluster) {
    let rafts = world
        .members
        .values()
        .filter_map(|member| member.raft.as_ref());
    let statuses = rafts.map(Raft::status);
    let waits = statuses.filter(|status| status.obstacle == Some(Obstacle::FoundsAlone));
    for node in waits.map(|status| status.id).collect::<Vec<NodeId>>() {
        world.step(node, Event::CampaignRequested);
    }
}

/// Whether all memberships that may come into force have a majority of disks that were never lost. While a
/// group is being founded, it needs all of them.
pub(crate) fn has_majority(world: &Cluster) -> bool {
    let latest = world.histories.last_key_value();
    let memberships =
        latest.map(|(epoch, history)| history.memberships_in_question(epoch.first_term()));
    let mut memberships = memberships.into_iter().flatten();
    memberships.all(|membership| has_majority_of(world, membership))
}

/// The nodes of the latest recovery epoch. The others were given up.
fn survivors(world: &Cluster) -> impl Iterator<Item = &Member> {
    let latest = world.latest_epoch();
    world.members.values().filter(move |it| it.epoch == latest)
}

fn has_majority_of(world: &Cluster, membership: &Membership) -> bool {
    let is_founding = membership.unrecorded().next().is_some();
    let is_whole = |voter: &&NodeId| {
        let member = survivors(world).find(|member| member.id == **voter);
        let member = member.filter(|member| !has_lost_its_snapshot(member));
        member.is_some_and(|member| match membership.incarnation(**voter) {
            Some(recorded) => recorded == member.incarnation && knows_its_vote(member),
            None => member.is_first_incarnation(),
        })
    };
    // A change of the membership continues whichever nodes are lost, so the voters after the change count.
    let next = membership.goal().map(|goal| &goal.voters);
    let halves = [membership.voters(), membership.outgoing()].into_iter();
    halves.chain(next).all(|voters| {
        let whole = voters.iter().filter(is_whole).count();
        match is_founding {
            true => whole == voters.len(),
            false => voters.is_empty() || whole * 2 > voters.len(),
        }
    })
}

/// A corrupt snapshot cannot be replaced while a restore is open, and ending the restore needs a quorum.
fn has_lost_its_snapshot(member: &Member) -> bool {
    member.is_spoilt() && member.is_gathering()
}

/// Whether a node that has lost a disk knows that its new incarnation has a vote. Before that it does not
/// vote.
fn knows_its_vote(member: &Member) -> bool {
    let status = member.raft.as_ref().map(Raft::status);
    let known =
        status.is_some_and(|status| status.membership.admits(member.id, member.incarnation));
    member.is_first_incarnation() || known
}

/// Proposes a command at the leader of the latest term, unless that leader has one already.
fn write(world: &mut Cluster, written: Option<LogId>) -> Option<LogId> {
    let (term, leader) = leader(world)?;
    if written.is_some_and(|at| at.term == term) {
        return written;
    }
    world.answer = None;
    let command = format!("at{}", world.now.as_nanos()); // Each attempt uses another command.
    world.step(
        leader,
        Event::Proposed(Conditions::default(), vec![Proposal::command(command)]),
    );
    world.answer.take().and_then(Result::ok)
}

fn leader(world: &Cluster) -> Option<(raft_core::id::Term, NodeId)> {
    let running = survivors(world);
    let leaderships =
        running.filter_map(|member| Some((member.raft.as_ref()?.leadership(), member.id)));
    let leaders = leaderships.filter(|(leadership, _)| leadership.role == RoleName::Leader);
    leaders.map(|(leadership, id)| (leadership.term, id)).max()
}

/// Whether every member has applied the entry.
fn is_everywhere(world: &Cluster, at: LogId) -> bool {
    let Some((term, leader)) = leader(world) else {
        return false;
    };
    let raft = world
        .members
        .get(&leader)
        .and_then(|member| member.raft.as_ref());
    let members = raft.map(|raft| raft.status().membership);
    let members = members
        .iter()
        .flat_map(|membership| membership.members().keys());
    let mut present = members.filter_map(|node| survivors(world).find(|it| it.id == *node));
    at.term == term && present.all(|member| member.machine.applied() >= at.index)
}

fn read_everywhere(world: &mut Cluster) {
    let nodes: Vec<NodeId> = world.members.keys().copied().collect();
    for node in nodes {
        let read = ReadId(FIRST_READ + node.get());
        world.step(node, Event::ReadsRequested(vec![read]));
    }
}

fn unanswered(world: &Cluster) -> Option<(NodeId, String)> {
    let mut members = world.members.values();
    members.find_map(|member| Some((member.id, member.questions.waiting()?)))
}

fn why_not(world: &mut Cluster, within: u64) -> String {
    world.seen.clear();
    let nodes: Vec<NodeId> = world.members.keys().copied().collect();
    for node in nodes {
        world.show_status(node);
    }
    let found = world.seen.join("\n");
    format!("the group does not serve after {within} ms of calm:\n{found}")
}
