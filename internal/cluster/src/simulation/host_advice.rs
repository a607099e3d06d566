//! Checks by simulation that `raftctl status` for hosts hides no outage, and that an operator who
//! does only what it advises ends every one.

use raft_core::id::GroupId;

use super::advice::{HEADLINE, LOOK_EVERY, PROPERTY, cause_troubles, is_quorum_lost};
use super::faults::Fault;
use super::group::{Group, Layout, Outcome, SECOND};
use super::holds;
use crate::health::HealthState;

/// The faults to inject. None leaves a membership change waiting, because only the status of a
/// single group has the advice for that.
const FAULTS: [Fault; 10] = [
    Fault::Crash,
    Fault::Restart,
    Fault::Pause,
    Fault::LostDisk,
    Fault::FullDisk,
    Fault::StalledDisk,
    Fault::CutLink,
    Fault::Isolation,
    Fault::Spare,
    Fault::Demotion,
];

fn check(group: &mut Group) -> Outcome {
    group.begin()?;
    cause_troubles(group, &FAULTS)?;
    group
        .in_each(judge_headline)
        .into_iter()
        .collect::<Outcome>()?;
    let has_ended = group.wait_for(60 * SECOND, LOOK_EVERY, |group| {
        let (state, text) = group.health();
        text.lines().for_each(|trouble| follow(group, trouble));
        let needs_recovery = group.in_each(|group, _| is_quorum_lost(group));
        if text.contains("`recover DIRECTORY") && needs_recovery.contains(&true) {
            group.events.push("recovery");
            return Ok(true);
        }
        let serves = |group: &mut Group, _| Ok(!is_visible(group) || group.serves()?);
        let each = group.in_each(serves).into_iter();
        let each = each.collect::<Outcome<Vec<bool>>>()?;
        Ok(state == HealthState::Healthy && !each.contains(&false))
    })?;
    match has_ended {
        true => Ok(()),
        false => Err(format!("{PROPERTY}: the hosts do not become healthy")),
    }
}

/// Checks that the summary line of the status reports an outage of this group. The converse is not
/// checked, because the summary also counts a single replica without a leader as an outage.
fn judge_headline(group: &mut Group, id: GroupId) -> Outcome {
    let (before, text) = group.health();
    let serves = group.serves()?;
    group.events.push(if serves { "service" } else { "outage" });
    let is_told = [before, group.health().0].contains(&HealthState::Unavailable);
    match serves || is_told || !is_visible(group) {
        true => Ok(()),
        false => Err(format!(
            "{HEADLINE}: group {id} has an outage, and the status is: {text}"
        )),
    }
}

/// Whether a host that answers has a replica of the selected group. Only replicas know that a group exists.
fn is_visible(group: &Group) -> bool {
    group
        .machines
        .keys()
        .any(|id| group.sim.status(*id).is_some())
}

/// Parses one line of the status, as an operator would, and does what it advises.
fn follow(group: &mut Group, trouble: &str) {
    let numbers = trouble.split(' ').filter_map(|word| word.parse().ok());
    let hosts: Vec<u64> = numbers.collect();
    let says = |phrase| trouble.contains(phrase);
    match hosts[..] {
        [id, ..] if says("start it") => group.start(id),
        [id, ..] if says("free some space") => group.set_full(id, false),
        [id, ..] if says("fix the disk") || says("check that disk") || says("check its disk") => {
            group.fix_stalled_disk(id);
        }
        [id] if says("is cut off") => group.heal(|from, to| from == id || to == id),
        [_, _] if says("check the network") => {
            group.heal(|from, to| hosts.contains(&from) && hosts.contains(&to));
        }
        _ => {}
    }
}

#[test]
fn following_the_advice_for_hosts_ends_every_outage() {
    holds(Layout::Hosts, check, 6, &["service", "outage"]);
}
