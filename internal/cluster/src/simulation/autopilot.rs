//! Checks by simulation that the autopilot and *joiners* (nodes that join by themselves) never harm
//! the group, and complete their work once the faults have ended.
//!
//! Each change that they request is judged against the true history of the run, which they cannot
//! see.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_core::id::NodeId;
use raft_core::units::HumanDuration;

use super::faults::{Fault, PAUSE_MAX};
use super::group::{Group, Layout, Mutation, Outcome, Requested, Requester, SECOND, TICK};
use super::{finds, holds};
use crate::autopilot::{Autopilot, Mode};
use crate::health::SILENT_MILLIS;

const HARMLESS: &str = "automatic changes do no harm";
const COMPLETE: &str = "automatic changes are completed";

/// The time that a fault needs to show in the reports.
const NOTICED: Duration = Duration::from_millis(SILENT_MILLIS + 500);

/// The true history of a run.
#[derive(Default)]
struct Truth {
    /// For each ordered pair of nodes, how well the first has been able to reach the second.
    contacts: BTreeMap<(u64, u64), Contact>,
    /// The nodes that were demoted or removed, or whose promotion was aborted.
    dismissed: BTreeSet<u64>,
    /// The nodes that an operator has demoted.
    spares: BTreeSet<u64>,
}

#[derive(Clone, Copy, Default)]
struct Contact {
    /// For how long both nodes have been running and reaching each other, without a break.
    lasts: Duration,
    /// For how long the first node has been running since `lasts` was last a second or more.
    missed: Duration,
}

fn check(group: &mut Group) -> Outcome {
    let dead_after = HumanDuration(group.chance().duration(4 * SECOND, 10 * SECOND));
    group.autopilot = Autopilot {
        mode: Mode::On,
        dead_after,
        tolerance: usize::from(group.chance().below(4) > 0),
        learner_dead_after: (group.chance().below(4) == 0).then_some(dead_after),
        keep: BTreeSet::from([group.chance().between(1, 12)]),
    };
    group.begin()?;

    let mut faults = group.some_of(&Fault::ALL);
    faults.extend([
        Fault::Joiner,
        Fault::LostMachine,
        Fault::FullDisk,
        Fault::Addition,
    ]);
    if group.chance().coin() {
        group.strike(Fault::Spare, 0);
        group.run_for(SECOND)?;
    }

    let mut truth = Truth::default();
    for _ in 0..8 {
        group.strike_any(&faults);
        if group.chance().below(3) == 0 {
            let id = group.any_node();
            group.fix(id);
        }
        let end = group.sim.now() + group.chance().duration(TICK, 6 * SECOND);
        while group.sim.now() < end {
            truth.tick(group, true)?;
        }
    }

    // After a restart, a joiner must continue to join, unless an operator has demoted it.
    let newest = group.machines.len() as u64;
    group.strike(Fault::Demotion, newest);
    truth.tick(group, false)?;
    for id in group.ids().into_iter().filter(|id| *id > 3) {
        group.crash(id);
    }
    group.fix_all();

    let mut open = Vec::new();
    let (calm, end) = (
        group.sim.now() + 3 * SECOND,
        group.sim.now() + PAUSE_MAX + 90 * SECOND,
    );
    while group.sim.now() < calm || (open.iter().any(Option::is_some) && group.sim.now() < end) {
        truth.tick(group, false)?;
        open = group.in_each(|group, of| Some((of, truth.open_work(group)?)));
    }

    for (of, work) in open.into_iter().flatten() {
        // Without a quorum, nothing can be completed.
        if group.within(of, Group::serves)? {
            return Err(format!("{COMPLETE}: in group {of}, {work}"));
        }
    }
    Ok(())
}

impl Truth {
    /// Runs for one `TICK`, and checks the membership changes that were requested meanwhile. With
    /// `strikes`, a node may fail just after a request to add or promote it.
    fn tick(&mut self, group: &mut Group, strikes: bool) -> Outcome {
        group.run_for(TICK)?;

        let ids = group.ids();
        for one in ids.iter().copied().filter(|id| group.sim.answers(*id)) {
            for other in ids.iter().copied() {
                let contact = self.contacts.entry((one, other)).or_default();
                contact.lasts = match group.are_in_touch(one, other) {
                    true => contact.lasts + TICK,
                    false => Duration::ZERO,
                };
                contact.missed = match contact.lasts >= SECOND {
                    true => Duration::ZERO,
                    false => contact.missed + TICK,
                };
            }
        }

        let requests = std::mem::take(&mut group.requests);
        for request in &requests {
            if let Some(harm) = self.harm_of(group, request) {
                return Err(format!("{HARMLESS}: {:?} {harm}", request.by));
            }
            self.record(group, request);
        }

        // Inject these faults only after the checks, because a request cannot be blamed for a fault
        // that follows it.
        for Requested { change, .. } in &requests {
            let added = change.add_learners.iter().map(|new| new.id);
            for id in added.chain(change.promote.iter().copied()) {
                match group.chance().below(8) {
                    0 if strikes => group.strike(Fault::LostMachine, id),
                    1 if strikes => group.strike(Fault::Crash, id),
                    _ => {}
                }
            }
        }
        Ok(())
    }

    fn record(&mut self, group: &mut Group, request: &Requested) {
        let Requested { change, before, .. } = request;
        self.dismissed
            .extend(change.remove.iter().chain(&change.demote));
        // The removal of a dead node also aborts a change.
        let aborts = change.abort || !change.remove.is_empty();
        self.dismissed.extend(
            before
                .joining()
                .iter()
                .filter(|_| aborts)
                .map(|id| id.get()),
        );

        self.spares.extend(
            change
                .demote
                .iter()
                .filter(|id| before.is_voter((**id).into())),
        );
        for new in &change.add_learners {
            self.spares.remove(&new.id); // It was removed, and has lost its disk.
        }

        group.events.push(match request.by {
            Requester::Operator => "operator",
            Requester::Joiner if change.promote.is_empty() => "join",
            Requester::Joiner => "promotion",
            Requester::Autopilot if change.abort || before.goal().is_some() => "abort",
            Requester::Autopilot if change.promote.is_empty() => "removal",
            Requester::Autopilot => "replacement",
        });
    }

    /// Describes the harm that a request by the autopilot or a joiner would do. `None` if it is
    /// harmless.
    fn harm_of(&self, group: &Group, request: &Requested) -> Option<String> {
        let Requested { change, before, .. } = request;
        if request.by == Requester::Joiner {
            let spare = change.promote.iter().find(|id| self.spares.contains(id));
            return spare.map(|id| format!("promotes node {id}, which is a spare"));
        }

        let is_automatic = request.by == Requester::Autopilot;
        let dead = *change.remove.first().filter(|_| is_automatic)?;

        let missed = |id| self.contacts[&(request.at, id)].missed;
        // A node has failed if it is down, or if the leader has had the time to notice the cut link.
        let works = |id: u64| {
            let is_cut = missed(id) > NOTICED + SECOND && !group.are_in_touch(request.at, id);
            group.sim.answers(id) && !is_cut && !group.machines[&id].is_full
        };

        let voters = before.voters().iter().map(|id| id.get());
        let left: Vec<u64> = voters.filter(|id| *id != dead).collect();
        let working = left.iter().filter(|id| works(**id)).count();
        let settings = &group.autopilot;
        let shrinks = before.is_voter(dead.into()) && change.promote.is_empty();

        Some(match () {
            () if settings.keep.contains(&dead) => {
                format!("removes node {dead}, which is to be kept")
            }
            () if missed(dead) + SECOND < settings.dead_after.0 => {
                format!(
                    "removes node {dead}, which was missed for {:?}",
                    missed(dead)
                )
            }
            () if change.promote.iter().any(|id| !works(*id)) => "promotes a failed node".into(),
            () if shrinks && working < left.len() / 2 + 1 + settings.tolerance => {
                format!("leaves {working} working voters of {left:?}")
            }
            () => return None,
        })
    }

    /// The work that the autopilot or a joiner has yet to do.
    fn open_work(&self, group: &Group) -> Option<String> {
        let Some((leader, membership)) = group.leader() else {
            return Some("there is no leader".into());
        };

        if let Some(host) = group.sim.host_status(leader) {
            // A host that reaches no majority of the hosts suspects its own network, so its
            // autopilot rightly does nothing.
            let lost = host
                .peers
                .iter()
                .filter(|it| group.machines[&it.id.get()].is_lost);
            if 2 * lost.count() > host.peers.len() {
                return None;
            }
        }

        let machines = || group.machines.iter().map(|(id, it)| (NodeId::new(*id), it));
        let is_dead = |id: &NodeId| {
            group.machines[&id.get()].is_lost && !group.autopilot.keep.contains(&id.get())
        };
        let dead = membership.voters().iter().copied().find(is_dead);
        let spare = machines().find(|(id, machine)| {
            !machine.is_lost && membership.contains(*id) && !membership.is_voter(*id)
        });
        if let Some((dead, (spare, _))) = dead.zip(spare) {
            return Some(format!("node {spare} does not replace node {dead}"));
        }

        // A change that waits for a dead node blocks a joiner, and ends only after a thousand
        // election timeouts.
        let is_blocked = membership
            .joining()
            .iter()
            .any(|id| group.machines[&id.get()].is_lost);
        let (joiner, _) = machines().find(|(id, machine)| {
            let wants_vote =
                machine.joins && !machine.is_lost && !self.dismissed.contains(&id.get());
            wants_vote && !is_blocked && !membership.is_voter(*id)
        })?;
        Some(format!("node {joiner} gets no vote"))
    }
}

#[test]
fn the_autopilot_and_joiners_do_no_harm_and_complete_their_work() {
    holds(
        Layout::Lone,
        check,
        4,
        &["promotion", "removal", "replacement"],
    );
}

#[test]
fn a_harmful_automatic_change_is_found() {
    finds(Layout::Lone, check, Mutation::HastyAutopilot, HARMLESS, 1);
    finds(Layout::Lone, check, Mutation::FullDiskIgnored, HARMLESS, 1);
    finds(
        Layout::Lone,
        check,
        Mutation::JoinerStaysMarked,
        HARMLESS,
        11,
    );
}

#[test]
fn automatic_work_that_is_left_undone_is_found() {
    finds(Layout::Lone, check, Mutation::JoinerForgets, COMPLETE, 37);
    finds(
        Layout::Lone,
        check,
        Mutation::AutopilotNeverAborts,
        COMPLETE,
        19,
    );
}

#[test]
fn the_autopilot_of_hosts_does_no_harm_and_completes_its_work() {
    holds(Layout::Hosts, check, 3, &["removal", "replacement"]);
}

#[test]
fn a_hasty_autopilot_of_hosts_is_found() {
    finds(Layout::Hosts, check, Mutation::HastyAutopilot, HARMLESS, 0);
}
