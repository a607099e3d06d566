//! The phases of a run: random faults, recovery without a client's request, one fault that lasts, and a last recovery.

use std::time::Duration;

use raft_core::id::{GroupId, NodeId};
use raft_core::node::ReadMode;
use raft_core::time::Timestamp;

use super::faults::TICK;
use super::ledger::LONE_GROUP;
use super::patience::Patience;
use super::world::World;
use crate::check::{CheckResult, broken};
use crate::report::trace::Mark;

/// The election timeouts in which the groups must recover. At one retry a second, that takes long.
const RECOVERY_TIMEOUTS: u32 = 300;
/// The election timeouts for which they must then stay idle. The heartbeats of links slow down meanwhile.
const IDLE_TIMEOUTS: u32 = 13;
/// The election timeouts in which the groups beside a hung one must serve, one after the other.
const HUNG_TIMEOUTS: u32 = 15;
/// A leader passes over a preferred voter that has often failed for at most this long, and keeps its timer meanwhile.
const PREFERRED_TIMEOUTS: u32 = 650;
/// So many writes take all that a low `unapplied_bytes_max` allows.
const HUNG_WRITES: usize = 50;

impl World {
    pub(super) fn run_phases(&mut self) -> CheckResult {
        let plan = self.plan.clone();
        (self.run_state()).tell(None, Mark::Fault, || format!("{plan:?}"));
        self.plan_lone_group();
        self.ids().into_iter().try_for_each(|id| self.start(id))?;
        self.after(Duration::ZERO, Self::use_a_group);
        self.after(Duration::ZERO, Self::tick);
        self.after(Duration::ZERO, Self::watch);
        self.run_for(plan.common.length)?;
        self.recover()?;
        match plan.variant.hangs {
            true => self.bear_a_hung_group()?,
            false => self.bear_a_lasting_fault()?,
        }
        self.recover()?;
        self.force_heartbeats()
    }

    fn tick(&mut self) -> CheckResult {
        if !self.has_faults {
            return Ok(());
        }
        self.after(TICK, Self::tick);
        self.draw_faults();
        self.operate()
    }

    fn watch(&mut self) -> CheckResult {
        self.after(self.plan.election_timeout() / 2, Self::watch);
        self.note_repairs();
        let id = NodeId::new(self.chance.between(1, self.plan.common.nodes));
        self.check_sums(id)?;
        self.check_labels()?;
        self.check_delegations()
    }

    /// Ends all faults and requests. Every group must then become complete, and every host idle.
    fn recover(&mut self) -> CheckResult {
        self.announce(None, "recoveries", "");
        (self.has_faults, self.has_clients) = (false, false);
        self.network.heal();
        self.network.is_healed = true;
        for id in self.ids() {
            self.start(id)?;
            if self.host(id).disk_is_full {
                self.set_disk_full(id, false);
            }
        }
        self.await_idleness("recovery without a request", |world| {
            world.tidy_up()?;
            let flaw = |group| Some(format!("group {group}: {}", world.remains_of(group)?));
            let flaw = world.group_ids().into_iter().find_map(flaw);
            Ok(flaw.or_else(|| world.ids().into_iter().find_map(|id| world.work_of(id))))
        })
    }

    /// Runs until `flaw` has found nothing, and no group has sent or written anything, for a while.
    fn await_idleness(
        &mut self,
        property: &'static str,
        mut flaw: impl FnMut(&mut Self) -> Result<Option<String>, crate::check::Broken>,
    ) -> CheckResult {
        let (mut idle_for, mut work, mut last) = (0, self.work_done(), String::new());
        let mut patience = Patience::new(self);
        while patience.lasts(self, RECOVERY_TIMEOUTS + self.preferred_timeouts()) {
            self.run_for(self.plan.election_timeout())?;
            let before = std::mem::replace(&mut work, self.work_done());
            let busy =
                || (before != work).then(|| format!("messages and writes: {before:?}, {work:?}"));
            match flaw(self)?.or_else(busy) {
                Some(found) => (idle_for, last) = (0, found),
                None if idle_for == IDLE_TIMEOUTS => return Ok(()),
                None => idle_for += 1,
            }
        }
        broken(property, last)
    }

    fn preferred_timeouts(&self) -> u32 {
        let has_preferred_voters = self.group_ids().into_iter().any(|group| {
            let membership = self.run_state().ledger(group).membership();
            let mut priorities = membership
                .voters()
                .iter()
                .map(|it| membership.priority(*it));
            let first = priorities.next();
            priorities.any(|it| Some(it) != first)
        });
        u32::from(has_preferred_voters) * PREFERRED_TIMEOUTS
    }

    /// The messages and the writes of each host. A group with a lone node never stops its heartbeats.
    fn work_done(&self) -> Vec<(u64, u64)> {
        let excused = u64::from(self.has_lone_nodes(LONE_GROUP));
        let done = self.processes().map(|(_, it)| {
            let (counters, io) = (it.groups.status().counters, &it.groups.driver);
            (
                counters.messages_sent - excused * io.lone_messages,
                counters.writes,
            )
        });
        done.collect()
    }

    /// An idle leader has withheld nothing: a round of heartbeats, which a read forces, changes no replica and no disk.
    fn force_heartbeats(&mut self) -> CheckResult {
        let facts = |world: &Self| {
            let mut facts = Vec::new();
            for (id, process) in world.processes() {
                facts.push(format!(
                    "host {id} has made {} writes",
                    process.groups.status().counters.writes
                ));
                let replicas = world
                    .group_ids()
                    .into_iter()
                    .filter_map(|group| Some((group, world.replica(id, group)?)));
                facts.extend(replicas.map(|(group, replica)| {
                    let it = replica.raft().status();
                    let peers: Vec<_> = it
                        .peers
                        .iter()
                        .map(|it| (it.id, it.matched, it.incarnation, it.counts))
                        .collect();
                    let own = (it.leadership, it.last, it.committed, it.applied);
                    format!("group {group} on host {id} has {own:?}, and knows {peers:?}")
                }));
            }
            facts
        };
        let before = facts(self);
        for group in self.living_groups() {
            if let Some(leader) = self.leader_of(group) {
                self.run_state().count("heartbeats forced");
                self.read(leader, group, ReadMode::Linearizable)?;
            }
        }
        self.run_for(self.plan.election_timeout())?;
        match before
            .iter()
            .zip(facts(self))
            .find(|(old, new)| **old != *new)
        {
            Some((old, new)) => broken(
                "a forced heartbeat changes nothing",
                format!("{old}; then {new}"),
            ),
            None => Ok(()),
        }
    }

    /// The reason why the replicas of a group are not those that should exist, or are not complete.
    fn remains_of(&self, group: GroupId) -> Option<String> {
        let (is_doomed, has_begun, membership) = {
            let mut run_state = self.run_state();
            let it = run_state.ledger(group);
            (
                it.destroy_state.is_some(),
                it.checks.has_begun(),
                it.membership(),
            )
        };
        let mut holders = self.ids();
        holders.retain(|id| {
            self.state_of(*id, group).is_some()
                || self.run_state().store(*id).incarnation(group).is_some()
                || self.run_state().machines.contains(&(*id, group))
        });
        let surplus = holders
            .iter()
            .find(|id| is_doomed || !membership.contains(**id));
        if let Some(id) = surplus {
            let status = self.replica(*id, group).map(|it| it.raft().status());
            let (state, destroy_state) = (
                self.state_of(*id, group),
                self.run_state().ledger(group).destroy_state,
            );
            return Some(format!(
                "host {id} keeps a replica that is {state:?}, with {status:?}, of {membership}, destroyed: {destroy_state:?}"
            ));
        }
        // A crash may undo a creation.
        let exists = !is_doomed && (has_begun || !holders.is_empty());
        exists.then(|| self.flaw_of(group)).flatten()
    }

    /// The work that a host still has, if any.
    fn work_of(&self, id: NodeId) -> Option<String> {
        let Some((_, process)) = self.processes().find(|(it, _)| *it == id) else {
            return Some(format!("host {id} is down"));
        };
        let (callers, status) = (&process.groups.driver.callers, process.groups.status());
        let waiting = callers.writes.waiting().chain(callers.reads.waiting());
        if let Some(caller) = waiting.chain(callers.changes.waiting()).next() {
            return Some(format!("{caller:?} waits at host {id}"));
        }
        let timer = self.group_ids().into_iter().find_map(|group| {
            let replica = self.replica(id, group)?;
            // A group with a lone node always has timers. But a leader that is to yield to a preferred voter has work.
            let has_work = match self.has_lone_nodes(group) {
                true => {
                    let members = replica.raft().membership();
                    let is_better = |it: &NodeId| members.priority(*it) > members.priority(id);
                    self.leader_of(group) == Some(id) && members.voters().iter().any(is_better)
                }
                false => replica.deadline().is_some(),
            };
            let status = || replica.raft().status();
            has_work.then(|| format!("group {group} has a deadline: {:?}", status()))
        });
        let is_busy = process.is_leaving
            || status.campaigns_waiting + status.unapplied_bytes + status.groups.behind > 0
            || process.groups.handed_over().is_none();
        timer.or_else(|| is_busy.then(|| format!("host {id} is not idle: {status:?}")))
    }

    /// One host fails for long. Each group with a quorum without it must be led, and then serve its clients.
    fn bear_a_lasting_fault(&mut self) -> CheckResult {
        let victim = NodeId::new(self.chance.between(1, self.plan.common.nodes));
        let kind = self.chance.below(5);
        let mut others = self.ids();
        others.retain(|id| *id != victim);
        match kind {
            0 => self.kill(victim),
            1 => self.network.cut_off(victim, others.into_iter()),
            2 => others
                .iter()
                .for_each(|id| self.network.cut_link(*id, victim)),
            3 => others
                .iter()
                .for_each(|id| self.network.cut_link(victim, *id)),
            _ if self.is_lone(victim) => self.kill(victim),
            _ => return self.be_drained(victim),
        }
        self.announce(Some(victim), "lasting partitions", self.cuts());
        let mut groups = self.living_groups();
        groups.retain(|group| {
            let membership = self.run_state().ledger(*group).membership();
            !membership.is_voter(victim) || membership.voters().len() > 2
        });
        let led = |world: &mut Self| {
            let flaw = |group: &GroupId| {
                let found = world.lack_of(*group, |id| id != victim)?;
                Some(format!("group {group} without host {victim}: {found}"))
            };
            groups.iter().find_map(flaw)
        };
        self.await_end("a quorum elects without a request", led)?;
        self.serve(&groups, ("a quorum serves", RECOVERY_TIMEOUTS))?;
        self.await_end("a quorum serves", led)
    }

    /// A drained host gives up every leadership that a different voter can take.
    fn be_drained(&mut self, victim: NodeId) -> CheckResult {
        self.announce(Some(victim), "drains", "");
        self.turn(victim, |groups| groups.set_draining(true))?;
        let mut groups = self.living_groups();
        groups.retain(|group| self.run_state().ledger(*group).membership().voters().len() > 1);
        self.await_end("a drain ends", |world| {
            let is_kept = |it: &&GroupId| world.leader_of(**it).is_none_or(|id| id == victim);
            let kept = groups.iter().find(is_kept)?;
            Some(format!(
                "group {kept} is not led by a different host than {victim}"
            ))
        })?;
        self.run_clients()
    }

    /// The state machines of one group hang while its clients go on. The other groups must not wait for them.
    fn bear_a_hung_group(&mut self) -> CheckResult {
        let mut groups = self.living_groups();
        let Some(&hung) = self.chance.pick(&groups) else {
            return Ok(());
        };
        groups.retain(|group| *group != hung);
        self.announce(None, "hung groups", hung);
        let until = self.now + (HUNG_TIMEOUTS + 1) * self.plan.election_timeout();
        self.run_state().hung = Some((hung, until));
        for _ in 0..HUNG_WRITES {
            if let Some(leader) = self.leader_of(hung) {
                self.write(leader, hung)?;
            }
        }
        self.serve(&groups, ("a hung group delays no other", HUNG_TIMEOUTS))
    }

    fn living_groups(&self) -> Vec<GroupId> {
        let mut groups = self.group_ids();
        groups.retain(|group| self.leader_of(*group).is_some());
        groups
    }

    fn run_clients(&mut self) -> CheckResult {
        self.has_clients = true;
        self.run_for(3 * self.plan.election_timeout())?;
        self.has_clients = false;
        Ok(())
    }

    /// Lets the clients work for a while. Each of these groups must then commit a write, within so many timeouts in all.
    fn serve(
        &mut self,
        groups: &[GroupId],
        (property, timeouts): (&'static str, u32),
    ) -> CheckResult {
        let began: Timestamp = self.now;
        self.run_clients()?;
        for group in groups {
            let floor = self.run_state().ledger(*group).checks.floor();
            while self.run_state().ledger(*group).checks.floor() == floor {
                if self.now.since(began) > timeouts * self.plan.election_timeout() {
                    return broken(property, format!("group {group} commits nothing"));
                }
                if let Some(leader) = self.leader_of(*group) {
                    self.write(leader, *group)?;
                }
                self.run_for(self.plan.common.config.heartbeat_interval)?;
            }
        }
        Ok(())
    }

    /// Runs until `flaw` finds nothing.
    fn await_end(
        &mut self,
        property: &'static str,
        flaw: impl Fn(&mut Self) -> Option<String>,
    ) -> CheckResult {
        let mut patience = Patience::new(self);
        while patience.lasts(self, RECOVERY_TIMEOUTS) {
            self.run_for(self.plan.election_timeout())?;
            if flaw(self).is_none() {
                return Ok(());
            }
        }
        flaw(self).map_or(Ok(()), |found| broken(property, found))
    }
}
