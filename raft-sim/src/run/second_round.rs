//! A last phase in which the faults begin again, to test the rarer ones on a group that has a
//! history. The second round adds corrupt and very late messages, and sometimes a lost quorum. Or
//! it adds reverted disks and conflicting settings. The group must then recover again.

use std::rc::Rc;
use std::time::Duration;

use super::idle::run_idle_phase;
use super::liveness::heal;
use crate::check::CheckResult;
use crate::faults::corrupt_messages::CorruptMessages;
use crate::faults::late_messages::LateMessages;
use crate::faults::tampering::Reverts;
use crate::operator::disaster::{lose_quorum, restore_into_new_group, take_emptied_back};
use crate::operator::settings::OddSettings;
use crate::rng::Chance;
use crate::world::Cluster;

/// `think` is the pause between two operations of a client during faults.
pub(super) fn repeat_faults(
    cluster: &mut Cluster,
    chance: &mut Chance,
    think: Duration,
) -> CheckResult {
    let seed = cluster.plan.seed;
    cluster.add_fault(Rc::new(LateMessages::new(seed)));
    cluster.add_fault(Rc::new(CorruptMessages::new(seed)));
    resume(cluster, think);
    run_with_faults(cluster, chance)?;

    let mut forced = None;
    // No disaster with a user's state machine, because the reference machine that checks it cannot
    // forget applied entries.
    if cluster.group.user_machines.is_none() && !cluster.group.is_to_be_destroyed() {
        match chance.below(4) {
            // Only lone nodes can bootstrap from a backup. A hosted group restores a backup through
            // its log.
            2 if !cluster.hosting.has_hosts() => restore_into_new_group(cluster, chance)?,
            3 if !cluster.hosting.has_hosts() => {}
            _ => {
                forced = lose_quorum(cluster, chance)?;
                take_emptied_back(cluster);
            }
        }
    }

    run_with_faults(cluster, chance)?;
    let group = cluster.group.id;
    recover_and_idle(cluster, chance)?;
    cluster.within(group, |cluster| {
        match forced.filter(|_| !cluster.group.is_to_be_destroyed()) {
            Some(forced) => cluster.group.checks.has_recovered(forced),
            None => Ok(()),
        }
    })
}

/// As [`repeat_faults`], but the added faults revert disks to earlier images and give the nodes
/// conflicting settings.
pub(super) fn make_mistakes(
    cluster: &mut Cluster,
    chance: &mut Chance,
    think: Duration,
) -> CheckResult {
    cluster.add_fault(Rc::new(Reverts::new(&cluster.plan)));
    cluster.add_fault(Rc::new(OddSettings::new(cluster.plan.seed)));
    resume(cluster, think);
    run_with_faults(cluster, chance)?;
    recover_and_idle(cluster, chance)
}

fn resume(cluster: &mut Cluster, think: Duration) {
    cluster.plan.think = think;
    cluster.are_clients_silent = false;
    cluster.resume_faults();
}

fn recover_and_idle(cluster: &mut Cluster, chance: &mut Chance) -> CheckResult {
    match heal(cluster, chance)? {
        true => run_idle_phase(cluster),
        false => Ok(()),
    }
}

fn run_with_faults(cluster: &mut Cluster, chance: &mut Chance) -> CheckResult {
    let length = chance.duration(Duration::from_secs(1), Duration::from_secs(6));
    cluster.report.faulty_time += length;
    cluster.run_until(cluster.now + length)
}
