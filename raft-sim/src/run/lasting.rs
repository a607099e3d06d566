//! A last phase in which one fault is permanent, to test that priorities cannot block a healthy
//! majority. Either links between voters stay broken, or one node's state machine is busy for
//! minutes. The affected node has the highest priority. A majority whose members hear each other
//! must still serve clients.

use raft_core::change::MembershipChange;
use raft_core::id::NodeId;
use raft_core::membership::Priority;

use super::serving::{is_served, random_majority};
use crate::check::Broken;
use crate::rng::{Chance, Stream};
use crate::world::Cluster;

/// The number of election timeouts in which the group must find a leader that the majority hears. A node
/// may defer to others three times before it campaigns, for up to two timeouts each time.
pub(super) const ELECTION_TIMEOUTS: u32 = 16;
/// The number of election timeouts for which writes may stop after that, while the leadership is
/// transferred.
pub(super) const PAUSE_TIMEOUTS: u32 = 3;
/// A node may become the leader just before its state machine stands still. After 30 election timeouts it transfers
/// the leadership.
const STALL_TIMEOUTS: u32 = 34;
/// The number of election timeouts for which the fault is observed. A leader transfers its leadership to a
/// node with a higher priority after ten.
const WATCHED_TIMEOUTS: u32 = 150;

/// Runs this phase in one in three of the runs with enough voters. Returns whether it did.
pub(super) fn run_lasting_fault_phase(cluster: &mut Cluster) -> Result<bool, Broken> {
    let mut chance = Chance::new(cluster.plan.seed, Stream::LastingFault);
    let is_apt = !cluster.plan.mishaps.is_beyond_contract && cluster.group.user_machines.is_none();
    if !is_apt || chance.below(3) > 0 {
        return Ok(false);
    }
    let Some((leader, membership)) = cluster.led_membership() else {
        return Ok(false);
    };
    if membership.voters().len() < 3 || membership.goal().is_some() {
        return Ok(false);
    }

    let intact = random_majority(&mut chance, &membership);
    let outsiders: Vec<NodeId> = membership.voters().difference(&intact).copied().collect();
    let timeout = cluster.plan.config.election_timeout;
    let wanted = chance.pick(&outsiders).copied();
    if let Some(wanted) = wanted {
        let change = MembershipChange::new().set_priority(wanted, Priority::new(u8::MAX));
        cluster.request_change(leader, change)?;
        cluster.run_until(cluster.now + timeout)?;
    }

    // Sometimes keep the preferred node's state machine busy, instead of breaking links.
    if chance.below(3) == 0
        && let Some(wanted) = wanted.filter(|wanted| *wanted != leader)
        && let Some(node) = cluster.group.nodes.get_mut(&wanted)
    {
        node.busy_until = cluster.now + 2 * WATCHED_TIMEOUTS * timeout;
        cluster.count("state machines busy for minutes");
        return is_served(cluster, WATCHED_TIMEOUTS, STALL_TIMEOUTS).map(|()| true);
    }

    for one in &outsiders {
        for other in membership.voters() {
            for (from, to) in [(*one, *other), (*other, *one)] {
                if from != to && chance.below(3) > 0 {
                    cluster.network.cut_link(from, to);
                }
            }
        }
    }
    cluster.count("lasting partitions");
    cluster.mark(
        None,
        format_args!("links are broken permanently; {intact:?} hear each other"),
    );

    is_served(cluster, ELECTION_TIMEOUTS, ELECTION_TIMEOUTS)?;
    is_served(cluster, WATCHED_TIMEOUTS, PAUSE_TIMEOUTS).map(|()| true)
}
