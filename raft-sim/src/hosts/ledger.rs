//! The facts about each group, and the other records that all hosts of a run write to.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use raft_core::consensus::Effect;
use raft_core::entry::Payload;
use raft_core::id::{GroupId, Incarnation, LogId, NodeId};
use raft_core::membership::Membership;
use raft_core::time::Timestamp;

use super::store::Store;
use crate::check::{Broken, CheckResult, Checks, Step, broken};
use crate::report::Report;
use crate::report::trace::{Line, Mark, Story};

/// The group of the lone nodes, in a run that has any.
pub(super) const LONE_GROUP: GroupId = GroupId::new(1);

#[derive(Default)]
pub(super) struct RunState {
    pub(super) now: Timestamp,
    pub(super) ledgers: BTreeMap<GroupId, Ledger>,
    pub(super) stores: BTreeMap<NodeId, Store>,
    /// The addresses of the hosts that have moved.
    pub(super) moved: BTreeMap<NodeId, String>,
    /// The state machines that have run, and that their hosts have not deleted.
    pub(super) machines: BTreeSet<(NodeId, GroupId)>,
    /// A group whose state machines do nothing until this time.
    pub(super) hung: Option<(GroupId, Timestamp)>,
    pub(super) report: Report,
    pub(super) story: Option<Story>,
    /// The first violation during a turn, which cannot return it.
    pub(super) broken: Option<Broken>,
}

/// The facts about one group.
pub(super) struct Ledger {
    pub(super) checks: Checks,
    pub(super) founder: NodeId,
    pub(super) initial: Arc<Membership>,
    /// Every membership that any replica has appended.
    memberships: BTreeMap<LogId, Arc<Membership>>,
    /// The replicas that were discarded, wiped or corrupt.
    pub(super) lost: BTreeSet<(NodeId, Incarnation)>,
    /// Whether a replica was lost, and the group has not been whole since.
    pub(super) is_hurt: bool,
    pub(super) destroy_state: Option<DestroyState>,
}

/// The state of a request to destroy a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DestroyState {
    /// The request need not reach every member, because the membership was not settled.
    Unsure,
    /// This member was asked. A crash may still undo that.
    Asked(NodeId),
    /// A member has stored its tombstone, so every member must find out.
    Sure,
}

impl RunState {
    pub(super) fn ledger(&mut self, group: GroupId) -> &mut Ledger {
        let ledger = self.ledgers.get_mut(&group);
        ledger.expect("only the operator creates groups")
    }

    pub(super) fn store(&self, host: NodeId) -> Store {
        self.stores.get(&host).cloned().unwrap_or_default()
    }

    pub(super) fn address(&self, host: NodeId) -> String {
        let moved = self.moved.get(&host).cloned();
        moved.unwrap_or_else(|| format!("host-{host}"))
    }

    /// Whether `host` has moved away from this address.
    pub(super) fn has_left(&self, host: NodeId, address: &str) -> bool {
        self.moved.get(&host).is_some_and(|it| it != address)
    }

    /// The members that are no longer at their address in this membership.
    pub(super) fn misplaced(&self, membership: &Membership) -> Vec<NodeId> {
        let members = membership.members().iter();
        let moved = members.filter(|(id, it)| self.has_left(**id, &it.address));
        moved.map(|(id, _)| *id).collect()
    }

    /// Whether a group keeps a quorum if its replica on this host is lost. A voter whose move is not recorded does not
    /// count: it states its address only to the members that it knows, and those may all be gone.
    pub(super) fn can_lose(&mut self, group: GroupId, victim: NodeId) -> bool {
        let membership = self.ledger(group).membership();
        let misplaced = self.misplaced(&membership);
        let ledger = self.ledger(group);
        let is_intact = |voter: &&NodeId| {
            let recorded = membership.incarnation(**voter);
            **voter != victim
                && !misplaced.contains(voter)
                && recorded.is_some_and(|it| !ledger.lost.contains(&(**voter, it)))
        };
        let voters = membership.voters();
        ledger.is_settled() && 2 * voters.iter().filter(is_intact).count() > voters.len()
    }

    /// The time until which the state machines of a group hang, if they do.
    pub(super) fn hangs_until(&self, group: GroupId) -> Option<Timestamp> {
        let hung = self.hung.filter(|it| it.0 == group && self.now < it.1);
        hung.map(|(_, until)| until)
    }

    pub(super) fn count(&mut self, what: &'static str) {
        *self.report.counts.entry(what).or_default() += 1;
    }

    pub(super) fn tell(&mut self, node: Option<NodeId>, mark: Mark, text: impl FnOnce() -> String) {
        if let Some(story) = &mut self.story {
            let (at, text) = (self.now, text());
            story.tell(Line {
                at,
                node,
                mark,
                text,
            });
        }
    }

    /// Keeps the result of a check of one group, if it is the first violation.
    pub(super) fn note(&mut self, group: GroupId, held: CheckResult) {
        if let Err(Broken { property, detail }) = held {
            let detail = format!("group {group}: {detail}");
            self.broken.get_or_insert(Broken { property, detail });
        }
    }

    /// Checks a step of a core, and adds it to the history of its group.
    pub(super) fn judge(
        &mut self,
        group: GroupId,
        own: Incarnation,
        step: &Step<'_>,
    ) -> CheckResult {
        let Some(ledger) = self.ledgers.get_mut(&group) else {
            return broken("only the operator creates groups", String::new());
        };
        for effect in step.effects {
            ledger.note_effect(step.node, effect)?;
        }
        let (stores, checks) = (&self.stores, &mut ledger.checks);
        checks.is_safe_if(step, self.now, || {
            step.commits_what_a_quorum_holds(|voter, incarnation, link| {
                (stores.get(&voter)).is_some_and(|it| it.has_held(group, incarnation, link))
            })
        })?;
        checks.memberships_agree(step)?;
        if step.is_elected() {
            checks.has_votes(step, own)?;
        }
        step.only_appends_as_leader()?;
        step.takes_nothing_from_the_past()?;
        step.votes_for_complete_logs()?;
        step.sends_its_own_log()?;
        step.commits_rightly()?;
        self.store(step.node).with_image(group, |image| {
            step.knows_its_disk(image)?;
            step.has_stored_its_own_vote(image)
        })
    }
}

impl Ledger {
    pub(super) fn new(founder: NodeId, initial: Membership) -> Self {
        Self {
            checks: Checks::default(),
            founder,
            initial: Arc::new(initial),
            memberships: BTreeMap::new(),
            lost: BTreeSet::new(),
            is_hurt: false,
            destroy_state: None,
        }
    }

    fn note_effect(&mut self, node: NodeId, effect: &Effect) -> CheckResult {
        match effect {
            Effect::Persist(write) => {
                for entry in &write.append {
                    if let Payload::Membership { membership, .. } = entry.payload() {
                        self.memberships.insert(entry.id(), Arc::clone(membership));
                    }
                }
                self.checks.appended(&write.append)
            }
            Effect::Halt(fault) => broken(
                "no fault among correct disks",
                format!("node {node}: {fault}"),
            ),
            Effect::Dropped(invalid) if !self.checks.excuses(invalid) => {
                broken("no invalid message", format!("node {node}: {invalid:?}"))
            }
            _ => Ok(()),
        }
    }

    /// The newest committed membership, or else the initial one.
    pub(super) fn membership(&self) -> Arc<Membership> {
        let newest = self.checks.newest_membership();
        let committed = newest.and_then(|at| self.memberships.get(&at));
        Arc::clone(committed.unwrap_or(&self.initial))
    }

    /// Whether the group has begun, and no other membership than the committed one can come into force by itself.
    pub(super) fn is_settled(&self) -> bool {
        let Some(last) = self.checks.canonical(self.checks.committed()) else {
            return false;
        };
        let is_open = |at: &LogId| at.index > last.id.index && at.term >= last.id.term;
        let membership = self.membership();
        !(membership.is_founding()
            || membership.is_joint()
            || membership.goal().is_some()
            || self.memberships.keys().any(is_open))
    }

    pub(super) fn lose(&mut self, host: NodeId, incarnation: Option<Incarnation>) {
        self.lost.extend(incarnation.map(|it| (host, it)));
        self.is_hurt = true;
    }
}
