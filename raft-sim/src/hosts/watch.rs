//! The checks that compare the replicas of a group, or a host's sums with its replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_core::host::GroupState;
use raft_core::id::{GroupId, NodeId};

use super::world::World;
use crate::check::{CheckResult, broken};

impl World {
    /// The longest time for which a replica may rely on a member that does not agree, while its own host runs.
    fn delegation_bound(&self) -> Duration {
        let plan = &self.plan;
        let groups = self.group_ids().len();
        // Old heartbeats may still count. Each window of notices may take two timeouts, and each round of a sweep one.
        let late = if plan.common.long_delay > 0 { 10 } else { 0 };
        let timeouts =
            4 + late + 8 * groups / plan.notices_max + groups / plan.limits.campaigns_max;
        u32::try_from(timeouts).unwrap_or(u32::MAX) * plan.election_timeout()
    }

    /// No delegation outlives its bound.
    pub(super) fn check_delegations(&mut self) -> CheckResult {
        let (mut stale, groups, ids) = (BTreeMap::new(), self.group_ids(), self.ids());
        for id in self.awake() {
            for (group, replica) in groups
                .iter()
                .filter_map(|it| Some((*it, self.replica(id, *it)?)))
            {
                let own = replica.raft().leadership();
                for peer in ids
                    .iter()
                    .filter(|peer| replica.raft().is_delegated(**peer))
                {
                    let is_linked =
                        !self.network.is_cut(id, *peer) && !self.network.is_cut(*peer, id);
                    let theirs = self.replica(*peer, group).map(|it| it.raft().leadership());
                    if is_linked
                        && theirs.is_some_and(|it| (it.term, it.leader) == (own.term, own.leader))
                    {
                        continue;
                    }
                    let key = (group, id, *peer, own.term);
                    let since = *self.stale_delegations.get(&key).unwrap_or(&self.now);
                    if self.now.since(since) > self.delegation_bound() {
                        let detail = format!(
                            "group {group}: since {since}, host {id} with {own:?} relies on host {peer} with {theirs:?}"
                        );
                        return broken("no delegation outlives its bound", detail);
                    }
                    stale.insert(key, since);
                }
            }
        }
        self.stale_delegations = stale;
        Ok(())
    }

    /// All replicas that have committed entries of a group have the same label.
    pub(super) fn check_labels(&self) -> CheckResult {
        for group in self.group_ids() {
            let summaries = self
                .processes()
                .filter_map(|(_, it)| it.groups.summary(group));
            let members = summaries.filter(|it| it.committed.get() > 1);
            let labels: BTreeSet<_> = members.map(|it| it.info.label).collect();
            if labels.len() > 1 {
                return broken(
                    "a group has one label",
                    format!("group {group} has {labels:?}"),
                );
            }
        }
        Ok(())
    }

    /// The sums that a host keeps are those of its replicas.
    pub(super) fn check_sums(&self, id: NodeId) -> CheckResult {
        let Some((_, process)) = self
            .processes()
            .find(|(it, _)| *it == id && !self.is_lone(id))
        else {
            return Ok(());
        };
        let (status, groups) = (process.groups.status(), self.group_ids());
        if status.groups.total() > self.plan.limits.groups_max {
            let detail = format!("host {id} has {:?}", status.groups);
            return broken("no host has more than groups_max replicas", detail);
        }
        let replicas = groups.iter().filter_map(|group| self.replica(id, *group));
        let replicas: Vec<_> = replicas.map(|it| it.raft().status()).collect();
        let led_by = |leader| (replicas.iter().filter(|it| it.leadership.leader == leader)).count();
        let slots = groups.iter().filter_map(|it| process.groups.summary(*it));
        let slots: Vec<_> = slots.collect();
        let mut sums = vec![
            ("groups", status.groups.total(), slots.len()),
            ("leaders", status.groups.leader, led_by(Some(id))),
            ("leaderless groups", status.groups.leaderless, led_by(None)),
            (
                "cached bytes",
                status.cached_bytes,
                replicas.iter().map(|it| it.cached_bytes).sum(),
            ),
            (
                "unapplied bytes",
                status.unapplied_bytes,
                replicas.iter().map(|it| it.unapplied_bytes).sum(),
            ),
        ];
        let peers = status.peers.iter();
        sums.extend(peers.map(|it| ("groups of a peer", it.leaders, led_by(Some(it.id)))));
        match sums.iter().find(|(_, kept, counted)| kept != counted) {
            Some((what, kept, counted)) => broken(
                "a host's sums equal a recount",
                format!("host {id} has {counted} {what}, and says {kept}"),
            ),
            None => Ok(()),
        }
    }

    /// The reason why these members of a group do not all have everything that its leader has, if there is one.
    pub(super) fn lack_of(
        &self,
        group: GroupId,
        is_meant: impl Fn(NodeId) -> bool,
    ) -> Option<String> {
        let Some(leader) = self.leader_of(group).filter(|it| is_meant(*it)) else {
            return Some("it has no leader".to_owned());
        };
        let led = self.replica(leader, group)?.raft().status();
        let mut members = led.membership.members().keys().filter(|it| is_meant(**it));
        members.find_map(|id| {
            let Some(own) = self.replica(*id, group).map(|it| it.raft().status()) else {
                let state: Option<GroupState> = self.state_of(*id, group);
                return Some(format!("the replica of member {id} is {state:?}"));
            };
            let is_complete = (own.leadership.term, own.leadership.leader, own.applied)
                == (led.leadership.term, Some(leader), led.last.index);
            (!is_complete).then(|| format!("a member has {own:?}, and its leader {led:?}"))
        })
    }

    /// The reason why a group is not led and complete, with a vote for every voter, if there is one.
    pub(super) fn flaw_of(&self, group: GroupId) -> Option<String> {
        self.lack_of(group, |_| true).or_else(|| {
            let mut run_state = self.run_state();
            let membership = run_state.ledger(group).membership();
            if !run_state.ledger(group).is_settled() {
                return Some(format!("its membership is still changing: {membership}"));
            }
            if let Some(id) = run_state.misplaced(&membership).first() {
                return Some(format!("its membership has a former address of host {id}"));
            }
            let mut voters = membership.voters().iter();
            let lost = voters.find(|id| {
                membership.incarnation(**id) != run_state.store(**id).incarnation(group)
            })?;
            Some(format!(
                "the replica on host {lost} has no vote in {membership}"
            ))
        })
    }

    /// Notes the groups that have replaced their lost replicas.
    pub(super) fn note_repairs(&mut self) {
        for group in self.group_ids() {
            let is_hurt = self.run_state().ledger(group).is_hurt;
            if is_hurt && self.flaw_of(group).is_none() {
                let mut run_state = self.run_state();
                let stores = run_state.stores.clone();
                let ledger = run_state.ledger(group);
                // A discarded replica may still run.
                let mut lost = ledger.lost.iter();
                ledger.is_hurt = lost.any(|(id, lost)| {
                    stores.get(id).and_then(|it| it.incarnation(group)) == Some(*lost)
                });
            }
        }
    }
}
