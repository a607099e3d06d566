//! When all faults have ended, the group stays stable. The leader keeps its leadership, and no node
//! disturbs it.

use raft_core::consensus::{Event, Raft, RoleName};
use raft_core::id::{LogIndex, NodeId, Term};
use raft_core::internal::Applier;

use super::check::{Broken, Held, broken};
use super::cluster::Cluster;

/// The number of election timeouts during which no node may campaign. A follower waits for at most two.
const CALM_TIMEOUTS: u32 = 12;
/// The largest number of election timeouts to wait for state machines that lack entries.
const CATCH_UP_TIMEOUTS: u32 = 100;

impl Cluster {
    /// After the recovery, checks that no node campaigns. Then makes members campaign as if only they had
    /// lost the connection to the leader, and checks that they do not depose it. `healed` is the commit index when the
    /// last fault had ended.
    pub(super) fn stay_calm(&mut self, healed: LogIndex) -> Result<(), Broken> {
        if self.plan.mishaps.is_beyond_contract {
            return Ok(()); // Such a group may have no leader.
        }
        let timeout = self.plan.config.election_timeout;
        self.run_until(self.now + 2 * timeout)?;
        let committed = self.checks.committed();
        self.state_machines_catch_up()?;
        self.end_of_hand_over()?;
        let leadership = self.newest_leadership();
        let leader = leadership.and_then(|(_, leader)| self.nodes.get(&leader));
        let raft = leader.and_then(|leader| leader.raft.as_ref());
        let members = raft.map(|raft| raft.membership().members().keys().copied().collect());
        self.calm = members.unwrap_or_default();
        self.run_until(self.now + CALM_TIMEOUTS * timeout)?;
        self.have_taken_snapshots(healed, committed)?;
        self.calm.clear();
        self.end_of_hand_over()?;
        self.is_still_led_by(leadership)?;
        let members: Vec<NodeId> = self.nodes.keys().copied().collect();
        for member in members {
            self.step(member, Event::CampaignRequested)?;
            self.run_until(self.now + timeout / 2)?;
        }
        self.run_until(self.now + timeout)?;
        self.end_of_hand_over()?;
        self.is_still_led_by(leadership)
    }

    /// Checks that the members have taken the snapshots that fell due between these two commit indexes.
    fn have_taken_snapshots(&self, healed: LogIndex, committed: LogIndex) -> Held {
        for (id, node) in self.nodes.iter().filter(|(id, _)| self.calm.contains(id)) {
            let Some(status) = node.raft.as_ref().map(Raft::status) else {
                continue;
            };
            let newest = status
                .snapshot
                .map_or(healed, |last| last.index.max(healed));
            let since = committed.min(status.applied).distance_from(newest);
            // A slow state machine may still be taking it, which has a deadline of its own.
            let is_held_up = node
                .applier
                .as_ref()
                .is_some_and(Applier::holds_snapshots_up);
            let is_taking = node.snapshotting.is_in_progress() && !is_held_up;
            if since >= node.config.snapshot_entries && !is_taking {
                let detail = format!("node {id} has applied {since} entries without a snapshot");
                return broken("bounded log", detail);
            }
        }
        Ok(())
    }

    /// Waits until all members have applied what is committed now. A new member may have received a long log
    /// shortly before. If it leads and its state machine needs too long, it transfers its leadership.
    fn state_machines_catch_up(&mut self) -> Result<(), Broken> {
        let committed = self.checks.committed();
        let end = self.now + CATCH_UP_TIMEOUTS * self.plan.config.election_timeout;
        while self.now < end && !self.is_applied_everywhere(committed) {
            self.run_until(self.now + self.plan.config.election_timeout)?;
        }
        Ok(())
    }

    /// Waits for a transfer in progress. A leader with a lower priority may be transferring its leadership
    /// at this moment.
    fn end_of_hand_over(&mut self) -> Result<(), Broken> {
        if self.newest_leadership().is_some() {
            return Ok(());
        }
        self.run_until(self.now + 2 * self.plan.config.election_timeout)
    }

    /// The newest term with a leader, and that leader.
    pub(super) fn newest_leadership(&self) -> Option<(Term, NodeId)> {
        let nodes = self.nodes.iter();
        let leadership =
            nodes.filter_map(|(id, node)| Some((id, node.raft.as_ref()?.leadership())));
        let leaders = leadership.filter(|(_, leadership)| leadership.role == RoleName::Leader);
        leaders.map(|(id, leadership)| (leadership.term, *id)).max()
    }

    /// Whether no voter has a higher priority than this leader.
    fn is_wanted_most(&self, leader: NodeId) -> bool {
        let node = self.nodes.get(&leader);
        let raft = node.and_then(|node| node.raft.as_ref());
        raft.is_none_or(|raft| {
            let membership = raft.membership();
            let own = membership.priority(leader);
            let mut voters = membership.voters().iter();
            voters.all(|voter| membership.priority(*voter) <= own)
        })
    }

    fn is_still_led_by(&self, leadership: Option<(Term, NodeId)>) -> Held {
        let now = self.newest_leadership();
        let was_wanted = leadership.is_some_and(|(_, leader)| self.is_wanted_most(leader));
        // A leader with a lower priority may transfer its leadership at any time.
        if leadership.is_some() && (now == leadership || (now.is_some() && !was_wanted)) {
            return Ok(());
        }
        let detail = format!("nothing has gone wrong, and {leadership:?} is succeeded by {now:?}");
        broken("stability", detail)
    }
}
