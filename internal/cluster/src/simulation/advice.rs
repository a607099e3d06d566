//! Checks by simulation that the advice of `raftctl status` works for lone nodes.
//!
//! After random faults, the summary must say truthfully whether the group serves. A simulated
//! operator then parses the advice, and does only what it says. That must end every outage.

use std::collections::BTreeSet;
use std::time::Duration;

use raft_core::id::NodeId;

use super::faults::{Fault, PAUSE_MAX};
use super::group::{Group, Layout, Mutation, Outcome, Requester, SECOND};
use super::{finds, holds};
use crate::api::{ChangeRequest, NewMember};
use crate::health::HealthState;

/// The two properties, as they begin the text of a violation. The *headline* is the summary line of
/// the status, and a *trouble* is one of the problems listed below it.
pub(super) const HEADLINE: &str = "the headline is true";
pub(super) const PROPERTY: &str = "the advice ends every outage";

/// The interval at which the operator reads the status. It acts on advice that it sees twice in a
/// row.
pub(super) const LOOK_EVERY: Duration = Duration::from_secs(2);

/// An instruction in the text of a trouble. The operator follows them in this order, so a recovery comes last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Remedy {
    Start(u64),
    StartOrReplace(u64),
    StartOrRemove(u64),
    Stop(u64),
    CheckLinksOf(u64),
    CheckNetwork,
    FreeSpace(u64),
    CheckDisk(u64),
    Abort,
    Recover,
    RecoverIfDataIsLost,
}

fn check(group: &mut Group) -> Outcome {
    group.begin()?;
    cause_troubles(group, &Fault::ALL)?;
    judge_headline(group)?;
    let mut last = BTreeSet::new();
    let is_healthy = group.wait_for(120 * SECOND, LOOK_EVERY, |group| {
        let health = group.ask_all().health;
        let ids = group.ids();
        let remedies = health.troubles.iter().flat_map(|text| remedies(text, &ids));
        let seen = std::mem::replace(&mut last, remedies.collect());
        if last.contains(&Remedy::RecoverIfDataIsLost) && !has_survivor(group) {
            return Ok(true); // Only a backup helps.
        }
        for remedy in last.clone().into_iter().filter(|it| seen.contains(it)) {
            if follow(group, remedy)? {
                last.clear();
                break;
            }
        }
        Ok(health.state == HealthState::Healthy && group.serves()?)
    })?;
    match is_healthy {
        true => Ok(()),
        false => Err(format!("{PROPERTY}: the group does not become healthy")),
    }
}

/// Injects a random selection of these faults, and waits until they show in the status.
pub(super) fn cause_troubles(group: &mut Group, faults: &[Fault]) -> Outcome {
    let faults = group.some_of(faults);
    for _ in 0..group.chance().between(1, 7) {
        let pause = group.chance().duration(Duration::ZERO, SECOND);
        group.run_for(pause)?;
        group.strike_any(&faults);
    }
    if faults.contains(&Fault::Pause) {
        group.run_for(PAUSE_MAX)?;
    }
    group.run_for(5 * SECOND)
}

/// Checks that the status calls the group available exactly if it acknowledges a write, unless the
/// status changes meanwhile.
fn judge_headline(group: &mut Group) -> Outcome {
    let before = group.ask_all().health;
    let serves = group.serves()?;
    group.events.push(if serves { "service" } else { "outage" });
    match before.is_available() != serves && before.state == group.ask_all().health.state {
        true => Err(format!(
            "{HEADLINE}: serves is {serves}, and the status is: {before}"
        )),
        false => Ok(()),
    }
}

/// Parses the remedies from the text of one trouble, as an operator would. `ids` are all nodes.
fn remedies(text: &str, ids: &[u64]) -> Vec<Remedy> {
    let numbers = |text: &str| -> Vec<u64> {
        let words = text.split([' ', ',', ':']);
        words.filter_map(|word| word.parse().ok()).collect()
    };
    let id = numbers(text).first().copied().unwrap_or_default();
    let start_all = |ids: &[u64]| ids.iter().copied().map(Remedy::Start).collect();

    let phrases = [
        ("start it, or replace it", Remedy::StartOrReplace(id)),
        ("start it, or remove it", Remedy::StartOrRemove(id)),
        ("start it", Remedy::Start(id)),
        ("was removed from the group: stop it", Remedy::Stop(id)),
        ("check its connection", Remedy::CheckLinksOf(id)),
        ("free some space", Remedy::FreeSpace(id)),
        ("check that disk", Remedy::CheckDisk(id)),
        ("raftctl abort", Remedy::Abort),
        ("recover the group", Remedy::Recover),
    ];

    match text.split_once("Start the other voters") {
        Some((_, voters)) => start_all(&numbers(voters)),
        None if text.contains("check that the nodes are running") => start_all(ids),
        None if text.contains("check the network") && text.contains("recover the group") => {
            vec![Remedy::CheckNetwork, Remedy::RecoverIfDataIsLost]
        }
        // The message of a node that has lost its data ends with advice that applies only to a
        // group that never had any. Ignore it.
        None if text.contains("Only if the group never held data") => Vec::new(),
        None => {
            let found = phrases
                .into_iter()
                .find(|(phrase, _)| text.contains(phrase));
            found.map(|(_, remedy)| remedy).into_iter().collect()
        }
    }
}

/// Carries out a remedy. Returns whether it has requested a membership change or recovered the
/// group, so that the other advice is out of date.
fn follow(group: &mut Group, remedy: Remedy) -> Outcome<bool> {
    group.note(&format!("the operator follows {remedy:?}"));
    let mut change = ChangeRequest::default();
    match remedy {
        Remedy::StartOrReplace(old) if group.machine(old).is_lost => {
            let id = group.start_new(false);
            let address = group.sim.address(id);
            change.add.push(NewMember { id, address });
            change.remove.push(old);
        }
        Remedy::StartOrRemove(id) if group.machine(id).is_lost => change.remove.push(id),
        // Only a new machine can be started in place of a lost one.
        Remedy::Start(id) if group.machine(id).is_lost => {
            group.machine(id).is_lost = false;
            group.replace_disk(id, false);
        }
        Remedy::Start(id) | Remedy::StartOrReplace(id) | Remedy::StartOrRemove(id) => {
            group.start(id);
        }
        Remedy::Stop(id) => group.crash(id),
        Remedy::CheckLinksOf(id) => group.heal(|from, to| from == id || to == id),
        Remedy::CheckNetwork => group.heal(|_, _| true),
        Remedy::FreeSpace(id) => group.set_full(id, false),
        Remedy::CheckDisk(id) => group.fix_stalled_disk(id),
        Remedy::Abort => change.abort = true,
        Remedy::Recover | Remedy::RecoverIfDataIsLost if is_quorum_lost(group) => {
            recover(group);
            return Ok(true);
        }
        Remedy::Recover => return Err(format!("{PROPERTY}: it advises a needless recovery")),
        Remedy::RecoverIfDataIsLost => {}
    }

    let Some((leader, _)) = group
        .leader()
        .filter(|_| change != ChangeRequest::default())
    else {
        return Ok(false);
    };

    group.events.push("command");
    let reply = group.change(Requester::Operator, leader, change);
    match group.answer(reply, Duration::ZERO)? {
        Some(Err(error)) if !error.contains("try again") => {
            Err(format!("{PROPERTY}: {remedy:?} is rejected: {error}"))
        }
        _ => Ok(true),
    }
}

/// Whether half of the voters or more have lost the disk that has their vote, by the membership in the newest log.
pub(super) fn is_quorum_lost(group: &Group) -> bool {
    let all = group.machines.keys().filter_map(|id| group.sim.status(*id));
    let Some((_, newest)) = all.max_by_key(|(_, raft)| raft.last) else {
        return false;
    };
    let membership = &newest.membership;
    let is_lost = |id: &&NodeId| match group.sim.status(id.get()) {
        Some((_, raft)) => membership.incarnation(**id) != Some(raft.incarnation),
        None => group.machines[&id.get()].has_lost_disk,
    };
    let mut sets = [membership.voters(), membership.outgoing()].into_iter();
    sets.any(|voters| {
        !voters.is_empty() && 2 * voters.iter().filter(is_lost).count() >= voters.len()
    })
}

/// Whether a running member has any entry besides the bootstrap entry.
fn has_survivor(group: &Group) -> bool {
    let mut all = group.machines.keys().filter_map(|id| group.sim.status(*id));
    all.any(|(_, raft)| raft.membership.contains(raft.id) && raft.last.index.get() > 1)
}

/// Replaces each lost machine by an empty one, and recovers the group from its quorum loss.
fn recover(group: &mut Group) {
    group.events.push("recovery");
    for id in group.ids() {
        if std::mem::take(&mut group.machine(id).is_lost) {
            group.replace_disk(id, false);
        }
        group.crash(id);
    }
    group.sim.recover();
    group.ids().into_iter().for_each(|id| group.start(id));
}

#[test]
fn following_the_advice_ends_every_outage() {
    holds(Layout::Lone, check, 6, &["service", "outage", "command"]);
}

#[test]
fn advice_that_hides_a_fault_is_found() {
    finds(Layout::Lone, check, Mutation::FullDiskIgnored, HEADLINE, 22);
    finds(Layout::Lone, check, Mutation::SilenceIgnored, PROPERTY, 2);
}
