//! The scenario command `serves`, which checks liveness at the end of a scenario test. It ends all
//! faults, and then every member must apply a new command and answer a read. A group that has lost
//! too many disks is exempt.

use std::time::Duration;

use raft_core::consensus::{Conditions, Event, Raft};
use raft_core::entry::Proposal;
use raft_core::id::{LogId, NodeId};
use raft_core::membership::Membership;
use raft_core::message::ReadId;
use raft_core::node::{Obstacle, RoleName};
use raft_core::time::Timestamp;

use super::command::Command;
use super::script::Script;
use crate::node::SimNode;

/// The time in which a group must recover, unless a scenario sets a different one. A snapshot that
/// has failed repeatedly is tried again after 12.8 s.
const TIMEOUT_MS: u64 = 30_000;
/// The time in which every request must be answered. A read on a removed node may wait for its
/// entry for 20 election timeouts.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// The line that a recovered group shows.
pub(crate) const SERVES: &str = "the group serves";
const SLICE: Duration = Duration::from_millis(100);
/// The first number for the reads of this command, so that they differ from those of the scenario.
const FIRST_READ: u64 = 1 << 32;

/// Ends all faults. The network is restored, held messages arrive, disks and state machines work, and
/// stopped nodes start.
fn calm(script: &mut Script) {
    script.heal();
    script.blocked.clear();
    script.stalled.clear();
    script.suspended.clear();
    script.release();
    script.slow_machine = false;
    script.slow_reader = false;
    script.slowest_reader = false;
    script.no_snapshots = false;
    script.slow_snapshots = false;
    script.in_parts = false;
    for node in script.cluster.ids() {
        if script.cluster.raft(node).is_none() {
            script.start(node);
            script.show_status(node);
            continue;
        }
        // Run the waiting jobs first, to keep the order, because the machine now runs each new job
        // at once.
        script.let_apply(node);
        while let Some(report) = script.member(node).fetched.pop_front() {
            script.act(node, report);
        }
        script.step(node, Event::DiskSpaceChanged { is_full: false });
    }
}

/// `serves [within=30000]`: ends all faults. Then each member must apply a new command and answer a read
/// within this many ms, or the scenario fails. A group that has lost a majority of its disks need not do this.
pub(crate) fn serves(script: &mut Script, command: &Command<'_>) {
    calm(script);
    let seen = std::mem::take(&mut script.seen);
    script.hide_routine = true;
    let has_majority = !script.has_faulty_peers() && has_majority(script);
    match has_majority {
        true => wait_for_all(script, command.number("within").unwrap_or(TIMEOUT_MS)),
        // Let time pass anyway, so that the checkers notice if the remaining nodes bootstrap a
        // second group.
        false => script.advance(Duration::from_secs(3), true),
    }
    script.hide_routine = false;
    script.seen = seen;
    script.see(match has_majority {
        true => SERVES,
        false => "the group has lost too many disks to serve",
    });
}

fn wait_for_all(script: &mut Script, within: u64) {
    let time_limit = Duration::from_millis(within);
    let began = script.cluster.now;
    let mut end = began + time_limit;
    let mut written = None;
    while !written.is_some_and(|at| is_everywhere(script, at)) {
        if let Some(campaign) = take_delayed_campaign(script) {
            end = end.max(campaign + time_limit);
        }
        let waited = script.cluster.now.since(began);
        assert!(script.cluster.now < end, "{}", why_not(script, waited));
        script.seen.clear();
        script.advance(SLICE, true);
        bootstrap_alone(script);
        written = write(script, written);
    }
    read_everywhere(script);
    let end = script.cluster.now + ANSWER_MAX;
    while let Some((node, waiting)) = unanswered(script) {
        assert!(
            script.cluster.now < end,
            "node {node} never answers {waiting}"
        );
        script.seen.clear();
        script.advance(SLICE, true);
    }
}

/// The time of the next campaign of a node that believes an invented report of its removal. Each report counts once.
///
/// A node believes such a report whatever the term of the message, and then campaigns only rarely. So a false report may
/// delay an election, and must not prevent it.
fn take_delayed_campaign(script: &mut Script) -> Option<Timestamp> {
    let usual_max = script.cluster.now + 2 * script.config.election_timeout;
    let (id, campaign) = script.told_of_removal.iter().find_map(|id| {
        let node = script.cluster.group.nodes.get(id)?;
        let campaign = node.clock.world(node.raft()?.election_deadline()?);
        (campaign > usual_max).then_some((*id, campaign))
    })?;
    script.told_of_removal.remove(&id);
    Some(campaign)
}

/// Bootstraps a group of one, which needs an explicit request.
fn bootstrap_alone(script: &mut Script) {
    let rafts = script.nodes().filter_map(|member| member.raft());
    let statuses = rafts.map(Raft::status);
    let waits = statuses.filter(|status| status.obstacle == Some(Obstacle::FoundsAlone));
    for node in waits.map(|status| status.id).collect::<Vec<NodeId>>() {
        script.step(node, Event::CampaignRequested);
    }
}

/// Whether every membership that may come into force has a majority of disks that were never lost.
/// During the bootstrap, all disks are needed.
pub(crate) fn has_majority(script: &Script) -> bool {
    let latest = script.histories.last_key_value();
    let memberships =
        latest.map(|(epoch, history)| history.memberships_in_question(epoch.first_term()));
    let mut memberships = memberships.into_iter().flatten();
    memberships.all(|membership| has_majority_of(script, membership))
}

/// The nodes of the latest recovery epoch. The others were given up.
fn survivors(script: &Script) -> impl Iterator<Item = &SimNode> {
    let latest = script.latest_epoch();
    script.nodes().filter(move |node| node.epoch == latest)
}

fn has_majority_of(script: &Script, membership: &Membership) -> bool {
    let is_founding = membership.unrecorded().next().is_some();
    let is_whole = |voter: &&NodeId| {
        let member = survivors(script).find(|member| member.id == **voter);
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

/// Whether the node cannot serve a snapshot: its newest one is unreadable, and it cannot take a new
/// one during the restore of a backup. Ending that restore needs a quorum.
fn has_lost_its_snapshot(member: &SimNode) -> bool {
    member.is_spoilt() && member.is_gathering()
}

/// Whether a node that has lost a disk knows that its new incarnation has a vote. Before that it does not
/// vote.
fn knows_its_vote(member: &SimNode) -> bool {
    let status = member.raft().map(Raft::status);
    let known =
        status.is_some_and(|status| status.membership.admits(member.id, member.incarnation));
    member.is_first_incarnation() || known
}

/// Proposes a command at the leader of the latest term, unless that leader has one already.
fn write(script: &mut Script, written: Option<LogId>) -> Option<LogId> {
    let (term, leader) = leader(script)?;
    if written.is_some_and(|at| at.term == term) {
        return written;
    }
    let command = format!("at{}", script.cluster.now.as_nanos()); // Each attempt uses another command.
    script.propose(leader, Conditions::default(), Proposal::command(command))
}

fn leader(script: &Script) -> Option<(raft_core::id::Term, NodeId)> {
    let running = survivors(script);
    let leaderships = running.filter_map(|member| Some((member.raft()?.leadership(), member.id)));
    let leaders = leaderships.filter(|(leadership, _)| leadership.role == RoleName::Leader);
    leaders.map(|(leadership, id)| (leadership.term, id)).max()
}

/// Whether every member has applied the entry.
fn is_everywhere(script: &Script, at: LogId) -> bool {
    let Some((term, leader)) = leader(script) else {
        return false;
    };
    let raft = script.cluster.raft(leader);
    let members = raft.map(|raft| raft.status().membership);
    let members = members
        .iter()
        .flat_map(|membership| membership.members().keys());
    let mut present = members.filter_map(|node| survivors(script).find(|found| found.id == *node));
    at.term == term && present.all(|member| member.machine.applied() >= at.index)
}

fn read_everywhere(script: &mut Script) {
    for node in script.cluster.ids() {
        let read = ReadId(FIRST_READ + node.get());
        script.step(node, Event::ReadsRequested(vec![read]));
    }
}

fn unanswered(script: &Script) -> Option<(NodeId, String)> {
    let mut members = script.members.iter();
    members.find_map(|(id, member)| Some((*id, member.questions.waiting()?)))
}

fn why_not(script: &mut Script, waited: Duration) -> String {
    script.seen.clear();
    for node in script.cluster.ids() {
        script.show_status(node);
    }
    let found = script.seen.join("\n");
    format!("the group does not serve after {waited:?} of calm:\n{found}")
}
