//! The simulated operator, who does what a person would do during the faults.
//!
//! Without one, lost disks would add up until no group had a quorum. [`Operator`] checks each group
//! regularly: a node whose disk is lost or corrupt is repaired, or replaced by one with a new ID.
//! The submodules move and upgrade nodes, change settings, restore backups and recover from
//! disasters.

pub(crate) mod disaster;
pub(crate) mod groups;
pub(crate) mod moving;
mod repair;
pub(crate) mod restoring;
pub(crate) mod settings;
pub(crate) mod tidying;
mod tolerance;
pub(crate) mod upgrades;
mod wiped;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use raft_core::change::MembershipChange;
use raft_core::id::NodeId;
use raft_core::membership::Membership;

use crate::check::{Broken, CheckResult};
use crate::node::Condition;
use crate::plan::Plan;
use crate::report::coverage::Situation;
use crate::report::trace::Mark;
use crate::rng::{SharedChance, Stream};
use crate::world::{Cluster, Failure, Fault, Happening};

/// The operator's handling of lost and corrupt disks.
pub(crate) struct Operator {
    /// The random numbers of hardware faults, and of the downtime that they cause.
    pub(crate) chance: SharedChance,
    /// Whether the operator checks the group regularly.
    is_on_duty: bool,
    /// The successor of each lost node.
    successors: RefCell<BTreeMap<NodeId, NodeId>>,
    /// The ids that no node has had yet, the next one last.
    reserve: RefCell<Vec<NodeId>>,
    /// The number of disks that may still be lost or corrupted.
    harms_left: Cell<u64>,
    /// The random numbers that decide how stores are rebuilt.
    repairs: SharedChance,
    /// Whether nodes are rebuilt even while unused IDs remain for replacements. True in half of the
    /// runs.
    rebuilds: bool,
    /// The random numbers that decide whether a node restarts with an empty disk.
    wipes: SharedChance,
    /// Whether nodes restart empty. They do in three runs in four.
    wipes_disks: bool,
    /// Whether the operator waits for the group to accept a wiped voter again by itself, instead of
    /// removing and adding it.
    lets_wiped_heal: bool,
    /// The machines that are still to be replaced one after the other, in order.
    rolling: RefCell<VecDeque<NodeId>>,
}

/// The interval at which the operator checks the group.
const LOOKS: Duration = Duration::from_millis(200);

/// A running host repairs a replica at most this often.
const REPAIRS_MAX: usize = 3;

/// The largest number of new nodes in a run.
const RESERVE: u64 = 4;

/// The largest number of lost or corrupt disks in a run.
const HARMS: u64 = 12;

impl Operator {
    /// If `nodes_move`, the operator also helps members that have moved and that no node can find.
    pub(crate) fn new(plan: &Plan, nodes_move: bool) -> Self {
        let (repairs, wipes) = (
            SharedChance::new(plan.seed, Stream::Repairs),
            SharedChance::new(plan.seed, Stream::Wipes),
        );
        Self {
            chance: SharedChance::new(plan.seed, Stream::Operator),
            is_on_duty: plan.mishaps.do_harm() || nodes_move,
            successors: RefCell::default(),
            reserve: RefCell::new(Self::reserved_ids(plan).rev().collect()),
            harms_left: Cell::new(HARMS),
            rebuilds: repairs.coin(),
            repairs,
            wipes_disks: wipes.below(4) > 0,
            lets_wiped_heal: wipes.coin(),
            wipes,
            rolling: RefCell::new(Self::rolling_order(plan)),
        }
    }

    /// The ids of the nodes that may succeed lost ones.
    pub(crate) fn reserved_ids(plan: &Plan) -> impl DoubleEndedIterator<Item = NodeId> {
        let used = plan.nodes + plan.spares;
        (used + 1..=used + RESERVE).map(NodeId::new)
    }

    /// Records that a disk was lost or corrupted.
    pub(crate) fn count_harm(&self) {
        self.harms_left.set(self.harms_left.get().saturating_sub(1));
    }

    fn look_after(self: Rc<Self>, cluster: &mut Cluster, after: Duration) {
        cluster.after(after, move |cluster| {
            Rc::clone(&self).look_after(cluster, LOOKS);
            self.replace_next(cluster);
            cluster.each_group(|cluster| self.operate(cluster))
        });
    }

    /// Checks the group, and repairs it if necessary.
    fn operate(&self, cluster: &mut Cluster) -> CheckResult {
        let led = cluster.led_membership();
        let Some((leader, membership)) = led.filter(|_| !cluster.group.is_to_be_destroyed()) else {
            return Ok(());
        };

        let astray = cannot_be_found(cluster, leader, &membership);
        if membership.is_joint() || membership.goal().is_some() {
            let joining = membership.joining();
            if joining.iter().any(|id| cluster.is_lost(*id)) {
                return cluster.request_change(leader, MembershipChange::abort());
            } else if astray.is_none_or(|id| !joining.contains(&id)) {
                return Ok(());
            }
        }

        if let Some(id) = astray {
            let address = cluster.address(id);
            cluster.mark(leader, format_args!("is told where {id} is"));
            return cluster
                .request_change(leader, MembershipChange::new().set_address(id, address));
        }

        if self.look_after_wiped(cluster, leader, &membership)? {
            return Ok(());
        }

        let mut members = membership.members().keys();
        let Some(lost) = members.find(|id| cluster.is_to_be_replaced(**id)).copied() else {
            return Ok(());
        };
        let successor = self.successor_of(cluster, lost);
        let reached = successor.map(|successor| (successor, cluster.address(successor)));
        let change = replacement(&membership, lost, reached);

        cluster.cover(Situation::LostNodeReplaced);
        cluster.tell(Some(leader), Mark::Fault, || match successor {
            Some(successor) => format!("is asked to replace {lost} by {successor}"),
            None => format!("is asked to remove {lost}, for which no successor is left"),
        });
        cluster.request_change(leader, change)
    }

    /// The node that replaces `lost`. It is new, and has no data.
    fn successor_of(&self, cluster: &mut Cluster, lost: NodeId) -> Option<NodeId> {
        let known = self.successors.borrow().get(&lost).copied();
        if let Some(successor) = known.filter(|successor| !cluster.is_to_be_replaced(*successor)) {
            return Some(successor);
        }
        let successor = self.reserve.borrow_mut().pop()?;
        self.successors.borrow_mut().insert(lost, successor);
        cluster.add_server(successor);
        Some(successor)
    }

    pub(crate) fn stop_and_reopen(
        &self,
        cluster: &mut Cluster,
        id: NodeId,
        what: &'static str,
    ) -> CheckResult {
        cluster.stop(id, what)?;
        let most = Duration::from_secs(2);
        let after = self.chance.duration(Duration::ZERO, most);
        cluster.schedule(after, Happening::Restart(id));
        Ok(())
    }

    /// Whether an unused ID remains to replace one more lost node.
    pub(crate) fn has_spare_name(&self, cluster: &Cluster) -> bool {
        let successors = self.successors.borrow();
        let lost = cluster
            .group
            .nodes
            .keys()
            .filter(|id| cluster.is_to_be_replaced(**id));
        let waiting = lost.filter(|lost| {
            let successor = successors.get(lost);
            successor.is_none_or(|successor| cluster.is_to_be_replaced(*successor))
        });
        waiting.count() < self.reserve.borrow().len()
    }
}

impl Fault for Operator {
    fn begin(self: Rc<Self>, cluster: &mut Cluster) {
        if self.is_on_duty {
            self.look_after(cluster, Duration::ZERO);
        }
    }

    fn explains(
        &self,
        cluster: &mut Cluster,
        id: NodeId,
        failure: Failure<'_>,
    ) -> Result<bool, Broken> {
        let Failure::CorruptAtStart(corruption) = failure else {
            return Ok(false);
        };
        self.on_corruption_at_start(cluster, id, corruption)?;
        Ok(true)
    }

    /// After the last fault, restarts the nodes with corruption so that they notice it. The
    /// operator then continues until every lost node is replaced.
    fn end(&self, cluster: &mut Cluster) -> CheckResult {
        for id in cluster.ids() {
            if !cluster
                .groups_where(|cluster| needs_restart(cluster, id))
                .is_empty()
            {
                cluster.stop(id, "is restarted to verify its disk")?;
                cluster.schedule(Duration::ZERO, Happening::Restart(id));
            }
        }
        Ok(())
    }
}

/// Whether a replica has corruption that its host has not found, or cannot repair while it runs.
fn needs_restart(cluster: &Cluster, id: NodeId) -> bool {
    cluster
        .group
        .nodes
        .get(&id)
        .is_some_and(|node| match node.is_given_up {
            // The running host cannot repair it if a lone node may lead, because that invites no
            // host to recreate a replica, or after too many repairs.
            true => cluster.has_lone_nodes() || node.former_disks.len() >= REPAIRS_MAX,
            false => node.disk.is_corrupt(),
        })
}

/// Marks a server as permanently lost. It must not run without the data that it has lost.
pub(crate) fn lose(cluster: &mut Cluster, id: NodeId) {
    if let Some(server) = cluster.servers.get_mut(&id) {
        server.is_lost = true;
    }
    for node in cluster.nodes_on(id) {
        node.condition = Condition::Lost;
    }
    cluster.mark(id, "is lost permanently");
}

/// After the last fault, finds a lone member that has moved, and knows only nodes that have left
/// the group since. No node can tell the leader its address, so the operator must.
fn cannot_be_found(cluster: &Cluster, leader: NodeId, membership: &Membership) -> Option<NodeId> {
    let mut members = membership.members().keys().copied();
    let is_astray =
        |id: &NodeId| cluster.is_lone(*id) && !cluster.is_down(*id) && !cluster.finds(leader, *id);
    members.find(|id| !cluster.faults_go_on() && *id != leader && is_astray(id))
}

/// The change that removes `lost` from the group. Its successor, if there is one, gets the same role.
fn replacement(
    membership: &Membership,
    lost: NodeId,
    successor: Option<(NodeId, String)>,
) -> MembershipChange {
    let change = MembershipChange::new().remove(lost);
    let Some((successor, address)) = successor else {
        return change;
    };
    match (membership.is_voter(lost), membership.contains(successor)) {
        (true, false) => change.add_voter(successor, address),
        (false, false) => change.add_learner(successor, address),
        (true, true) if !membership.is_voter(successor) => change.promote(successor),
        (_, true) => change,
    }
}
