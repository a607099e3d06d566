//! The checker of runs with mistakes. A group's history may fork in them, so the usual checkers do
//! not always apply. This one observes every replica, and checks that none is deleted without a
//! cause, that the last copy of a committed entry is never erased, and that the status reports
//! conflicts.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use raft_core::consensus::Raft;
use raft_core::entry::{Entry, Payload};
use raft_core::host::{Finding, HostEvent};
use raft_core::id::{ChainLink, GroupId, Incarnation, LogId, LogIndex, NodeId};
use raft_core::membership::Membership;
use raft_core::time::Timestamp;

use super::offers::Offers;
use crate::check::{CheckResult, broken};
use crate::node::SimNode;
use crate::operator::groups::ends_destroy_call;
use crate::rng::TICK;
use crate::world::{Cluster, DestroyState, Fault, Occasion, Rigor};

/// An operator's command to a host, for one group.
#[derive(Clone, Debug)]
pub(super) enum Command {
    /// Creates the group, with this label and these initial members.
    Create(&'static str, Arc<Membership>),
    Restart,
    Discard,
    Erase,
    Destroy,
    /// Brings back the replica from the set-aside copy with this number.
    BringBack(u64),
}

#[derive(Default)]
pub(super) struct Witness {
    groups: RefCell<BTreeMap<GroupId, GroupFacts>>,
}

#[derive(Default)]
struct GroupFacts {
    replicas: BTreeMap<NodeId, ReplicaFacts>,
    /// Every membership entry of every fork of the history, by the entry's ID and checksum.
    memberships: BTreeMap<(LogId, u32), Arc<Membership>>,
    offers: Offers,
    /// Whether any host, even a former member, was asked to destroy the group.
    was_asked_to_destroy: bool,
    /// The host that has bootstrapped the group, the number of its process, and the time.
    bootstrap: Option<(NodeId, u64, Timestamp)>,
    /// Whether that process has had the time to record the bootstrap in its catalog.
    is_bootstrap_recorded: bool,
}

/// What is known about one replica during one process of its host. A crash resets it, because the
/// host's set-aside copies are kept in memory.
#[derive(Default)]
struct ReplicaFacts {
    /// The number of the host's process.
    start: u64,
    incarnation: Incarnation,
    /// Its last entry that is committed and stored.
    committed: ChainLink,
    /// The entry of the last membership that it has applied.
    membership_at: LogId,
    knows_its_removal: bool,
    /// How long the replica has been running with the only copy of the entry `committed`.
    sole_copy_for: Duration,
    is_corrupt: bool,
    /// Whether a quorum of the group has been running at some time since the replica became
    /// corrupt.
    was_dispensable: bool,
    /// Whether the operator has sent a command that may delete the replica.
    may_be_deleted: bool,
    /// Whether the operator has asked to erase it, which permits losing the last copy of an entry.
    may_be_erased: bool,
    /// Whether its host has a pending call of `destroy`.
    destroys: bool,
    /// Since when it has been leading without reporting a member that comes from a different
    /// bootstrap.
    conflicts_since: Option<Timestamp>,
}

/// No message and no fsync takes this long.
const DELAY_MAX: Duration = Duration::from_secs(1);
/// The time between two looks at the replicas.
const LOOK_PAUSE: Duration = TICK.saturating_mul(5);
/// The election timeouts within which a leader's status must report such a conflict.
const REPORT_TIMEOUTS: u32 = 12;

impl Witness {
    /// Looks at all replicas regularly, for the rest of the run.
    pub(super) fn watch(self: Rc<Self>, cluster: &mut Cluster) {
        cluster.after(LOOK_PAUSE, move |cluster| {
            cluster.each_group(|cluster| self.look(cluster))?;
            self.watch(cluster);
            Ok(())
        });
    }

    pub(super) fn look(&self, cluster: &mut Cluster) -> CheckResult {
        let mut groups = self.groups.borrow_mut();
        let facts = groups.entry(cluster.group.id).or_default();
        facts
            .replicas
            .retain(|id, replica| cluster.is_in_process(*id, replica.start));
        if let Some((id, start, at)) = facts.bootstrap {
            facts.is_bootstrap_recorded |=
                cluster.is_in_process(id, start) && cluster.now.since(at) > DELAY_MAX;
        }
        for node in cluster.group.nodes.values() {
            if let Some(replica) = facts.replicas.get_mut(&node.id) {
                replica.update(cluster, node)?;
            }
        }
        Ok(())
    }

    /// Notes what a command that is about to be sent allows.
    pub(super) fn note_command(&self, cluster: &mut Cluster, id: NodeId, command: &Command) {
        let mut groups = self.groups.borrow_mut();
        let facts = groups.entry(cluster.group.id).or_default();
        let is_listed = cluster.state_of(id).is_some();

        match command {
            Command::Create(_, members) => {
                let is_first =
                    *members == cluster.group.initial && !cluster.group.checks.has_begun();
                if !is_listed && !is_first {
                    fork(cluster);
                }
            }
            Command::Discard | Command::Erase | Command::Destroy | Command::BringBack(_)
                if is_listed =>
            {
                let replica = facts.replica(cluster, id);
                replica.may_be_deleted = true;
                replica.may_be_erased |= matches!(command, Command::Erase);
                if matches!(command, Command::Destroy) {
                    let is_former =
                        cluster.flaw().is_none() && !cluster.group.membership().contains(id);
                    if !is_former || !cluster.is_up(id) {
                        doom(cluster);
                    }
                    replica.destroys = true;
                    facts.was_asked_to_destroy = true;
                }
            }
            _ => {} // It deletes nothing.
        }
    }

    /// Notes that a replica's files are removed. If its host created the group and may not have
    /// recorded that in its catalog, it may bootstrap again, which forks the history.
    pub(super) fn note_removed_files(&self, cluster: &mut Cluster, id: NodeId) {
        let groups = self.groups.borrow();
        let is_recorded = groups
            .get(&cluster.group.id)
            .is_some_and(|facts| facts.is_bootstrap_recorded);
        if cluster.group.creator == Some(id) && !is_recorded {
            fork(cluster);
        }
    }
}

impl Fault for Witness {
    fn react(&self, cluster: &mut Cluster, occasion: Occasion<'_>) -> CheckResult {
        let mut groups = self.groups.borrow_mut();
        let facts = groups.entry(cluster.group.id).or_default();
        if let Occasion::Published(id, event) = occasion
            && ends_destroy_call(event)
            && let Some(replica) = facts.replicas.get_mut(&id)
        {
            replica.destroys = false;
        }

        match occasion {
            Occasion::Starting(_) if may_bootstrap_again(cluster) => fork(cluster),
            Occasion::Appending(id, entries) => facts.note_entries(cluster, id, entries),
            Occasion::SendingSnapshot(_, to, _, (meta, _)) => {
                let voters = meta.header.membership.voters();
                facts.offers.note(to, meta.id().index, voters);
            }
            Occasion::Published(id, HostEvent::Created(_)) => {
                facts.bootstrap = Some((id, facts.replica(cluster, id).start, cluster.now));
            }
            Occasion::Published(id, HostEvent::Started(group)) => {
                facts.replica(cluster, id);
                let summary = cluster.host(id).and_then(|host| host.summary(*group));
                if summary.is_some_and(|summary| summary.info.label.is_empty()) {
                    return broken(
                        "a replica runs only with its label",
                        format!("host {id} has none"),
                    );
                }
            }
            Occasion::Published(id, HostEvent::Deleted(_)) => {
                let replica = facts
                    .replicas
                    .remove(&id)
                    .filter(|replica| cluster.is_in_process(id, replica.start));
                if let Some(replica) =
                    replica.filter(|replica| replica.committed.id.index > LogIndex::FIRST)
                {
                    facts.deletion_has_a_cause(cluster, id, &replica)?;
                    facts.last_copy_stays(cluster, id, &replica)?;
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl GroupFacts {
    fn replica(&mut self, cluster: &Cluster, id: NodeId) -> &mut ReplicaFacts {
        self.replicas
            .retain(|id, replica| cluster.is_in_process(*id, replica.start));
        self.replicas.entry(id).or_insert_with(|| ReplicaFacts {
            start: cluster.servers.get(&id).map_or(0, |server| server.starts),
            ..ReplicaFacts::default()
        })
    }

    fn note_entries(&mut self, cluster: &mut Cluster, id: NodeId, entries: &[Entry]) {
        for entry in entries {
            let Payload::Membership { membership, .. } = entry.payload() else {
                continue;
            };
            self.memberships
                .insert((entry.id(), entry.link().checksum), membership.clone());
            // If a former member is added again while its `destroy` call is pending, it may rightly
            // destroy the group.
            let is_back = |(id, replica): (&NodeId, &ReplicaFacts)| {
                replica.destroys
                    && membership.contains(*id)
                    && cluster.is_in_process(*id, replica.start)
            };
            if cluster.leads(id) && self.replicas.iter().any(is_back) {
                doom(cluster);
            }
        }
    }

    fn deletion_has_a_cause(
        &self,
        cluster: &Cluster,
        id: NodeId,
        replica: &ReplicaFacts,
    ) -> CheckResult {
        let removes_it = |((at, _), membership): (&(LogId, u32), &Arc<Membership>)| {
            at.index >= replica.membership_at.index && !membership.contains(id)
        };
        let is_left_out = self
            .memberships
            .iter()
            .filter(|((at, _), _)| at.index >= replica.membership_at.index)
            .any(|(_, own)| {
                self.offers
                    .leave_out(id, replica.committed.id.index, own.voters())
            });

        // A former member's `destroy` call may rightly delete any replica that is not a current
        // member.
        let is_current = !is_forked(cluster)
            && cluster.group.membership().incarnation(id) == Some(replica.incarnation);
        let is_destroyed =
            cluster.group.is_to_be_destroyed() || (self.was_asked_to_destroy && !is_current);
        let is_repaired =
            replica.is_corrupt && (replica.was_dispensable || has_running_quorum(cluster));

        if replica.may_be_deleted
            || is_destroyed
            || is_repaired
            || self.memberships.iter().any(removes_it)
            || (is_left_out && is_set_aside(cluster, id, replica.committed))
        {
            return Ok(());
        }
        let detail = format!(
            "host {id} has deleted its replica\n{}",
            cluster.describe_replicas()
        );
        broken("no replica is deleted without a cause", detail)
    }

    fn last_copy_stays(
        &self,
        cluster: &Cluster,
        id: NodeId,
        replica: &ReplicaFacts,
    ) -> CheckResult {
        let entry = replica.committed;

        // The other copies may have been lost just after the host learned of them, so a short time
        // as the only copy is excused.
        let had_others = replica.sole_copy_for <= DELAY_MAX || replica.knows_its_removal;
        let is_given_up = replica.may_be_erased
            || self
                .memberships
                .values()
                .any(|membership| membership.is_being_destroyed());

        if is_set_aside(cluster, id, entry)
            || had_others
            || is_given_up
            || replica.is_corrupt
            || is_held_elsewhere(cluster, id, entry)
        {
            return Ok(());
        }
        broken(
            "the last copy of a committed entry is never erased",
            format!("host {id} has erased {entry}"),
        )
    }
}

impl ReplicaFacts {
    fn update(&mut self, cluster: &Cluster, node: &SimNode) -> CheckResult {
        self.is_corrupt |= node.disk.is_corrupt();
        self.was_dispensable |= self.is_corrupt && has_running_quorum(cluster);
        let Some((raft, brief)) = cluster.raft(node.id).zip(node.brief) else {
            self.conflicts_since = None;
            return Ok(());
        };

        self.incarnation = node.incarnation;
        self.membership_at = node
            .machine
            .membership
            .as_ref()
            .map_or_else(LogId::default, |(at, _)| *at);
        self.knows_its_removal = !raft.membership().contains(node.id);

        let stored = raft
            .link_at(brief.committed)
            .filter(|link| node.disk.durable().holds(*link));
        self.committed = stored.unwrap_or(self.committed);
        self.sole_copy_for = match is_held_elsewhere(cluster, node.id, self.committed) {
            true => Duration::ZERO,
            false => self.sole_copy_for + LOOK_PAUSE,
        };

        let namesake = unreported_conflict(cluster, node.id);
        self.conflicts_since = namesake.map(|_| self.conflicts_since.unwrap_or(cluster.now));
        match namesake.zip(self.conflicts_since) {
            Some((peer, since))
                if cluster.now.since(since)
                    > REPORT_TIMEOUTS * cluster.plan.config.election_timeout =>
            {
                broken(
                    "two groups of one id are reported",
                    format!(
                        "host {} is silent about host {peer}\n{}",
                        node.id,
                        cluster.describe_replicas()
                    ),
                )
            }
            _ => Ok(()),
        }
    }
}

/// Marks the group as one that may have several histories, for which Raft promises nothing.
pub(super) fn fork(cluster: &mut Cluster) {
    cluster.group.rigor = Rigor::Forked;
}

fn is_forked(cluster: &Cluster) -> bool {
    cluster.group.rigor == Rigor::Forked
}

/// Marks the group as one that may rightly be destroyed.
fn doom(cluster: &mut Cluster) {
    cluster.group.destroy_state = Some(DestroyState::Unsure);
}

/// Whether no initial voter remembers the group, so that a replica which has missed the bootstrap may invite them all again.
fn may_bootstrap_again(cluster: &Cluster) -> bool {
    let group = &cluster.group;
    let remembers = |node: &SimNode| {
        group.initial.is_voter(node.id)
            && node.former_disks.is_empty()
            && node.disk.durable().last() > LogIndex::FIRST
    };
    group.checks.has_begun()
        && group.initial.voters().len() > 1
        && !group.nodes.values().any(remembers)
}

/// Whether the host has a copy of its replica that reaches `entry`.
fn is_set_aside(cluster: &Cluster, id: NodeId, entry: ChainLink) -> bool {
    cluster
        .host(id)
        .into_iter()
        .flat_map(|host| host.list_copies(0))
        .any(|copy| copy.group == cluster.group.id && copy.last.index >= entry.id.index)
}

fn is_held_elsewhere(cluster: &Cluster, id: NodeId, entry: ChainLink) -> bool {
    let mut nodes = cluster.group.nodes.values();
    nodes.any(|node| node.id != id && node.disk.durable().holds(entry))
}

fn has_running_quorum(cluster: &Cluster) -> bool {
    let running = cluster
        .group
        .nodes
        .keys()
        .filter_map(|id| cluster.raft(*id));
    let mut memberships = running.map(Raft::membership);
    memberships.any(|membership| is_majority(membership.voters(), |id| cluster.is_up(id)))
}

fn is_majority(voters: &BTreeSet<NodeId>, counts: impl Fn(NodeId) -> bool) -> bool {
    2 * voters.iter().filter(|id| counts(**id)).count() > voters.len()
}

/// A member of the leader `id` that comes from a different bootstrap, if the leader's status does
/// not report that conflict. Only checked after the faults have ended.
fn unreported_conflict(cluster: &Cluster, id: NodeId) -> Option<NodeId> {
    let leads = is_forked(cluster) && cluster.leads(id) && !cluster.faults_go_on();
    let own = cluster.raft(id).filter(|_| leads)?.membership();
    let differs = |peer: &NodeId| {
        let theirs = cluster
            .raft(*peer)
            .and_then(|raft| raft.membership().founding());
        theirs.is_some() && theirs != own.founding()
    };
    let peer = own.members().keys().copied().find(differs)?;
    let summary = cluster.host(id)?.summary(cluster.group.id)?;
    (!summary.health.findings.contains(&Finding::Conflict)).then_some(peer)
}

/// Checks a group whose status shows no problem: every voter must be running, come from the
/// leader's bootstrap, and have its incarnation recorded.
pub(super) fn status_hides_nothing(cluster: &Cluster) -> CheckResult {
    let Some((_, led)) = cluster.led_membership() else {
        return Ok(());
    };
    let is_sound = |id: &NodeId| {
        let is_same = cluster
            .raft(*id)
            .is_some_and(|raft| raft.membership().founding() == led.founding());
        is_same && cluster.group.is_recorded(*id, &led)
    };
    match led.voters().iter().all(is_sound) {
        true => Ok(()),
        false => broken(
            "a healthy group has all its voters",
            cluster.describe_replicas(),
        ),
    }
}

/// Checks that the operator may give this group up. The status's advice may fail only for a group
/// that was destroyed, has forked, or has lost its quorum.
pub(super) fn may_be_given_up(cluster: &Cluster) -> CheckResult {
    let group = &cluster.group;
    let has_quorum = |membership: &Arc<Membership>| {
        let is_intact = |id| cluster.is_up(id) && group.is_recorded(id, membership);
        is_majority(membership.voters(), is_intact)
            && (!membership.is_joint() || is_majority(membership.outgoing(), is_intact))
    };
    let known = group
        .nodes
        .keys()
        .filter_map(|id| cluster.raft(*id))
        .map(Raft::membership);
    let could_elect = known
        .chain([group.membership()])
        .all(|membership| has_quorum(&membership));
    if is_forked(cluster)
        || group.is_to_be_destroyed()
        || !(could_elect || cluster.any_leader().is_some())
    {
        return Ok(());
    }
    broken(
        "the advice heals a group that has a quorum",
        cluster.describe_replicas(),
    )
}
