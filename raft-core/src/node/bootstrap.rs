//! Bootstraps a new group from a running node, without starting a second group beside an existing one.

use std::time::Duration;

use tokio::sync::oneshot;

use super::handle::Node;
use crate::id::{RecoveryEpoch, Term};
use crate::membership::Membership;
use crate::replica::api::error::FoundError;
use crate::replica::api::results::ReadMode;
use crate::replica::api::status::Status;
use crate::replica::requests::request::Request;

/// A member without a leader sends a message at least once in this many election timeouts.
const SILENT_TIMEOUTS_MAX: u32 = 2;
/// The time for that member's transport to end its backoff, and to connect.
const CONNECTS_WITHIN: Duration = Duration::from_millis(1500);

/// # Bootstrapping a group
impl Node {
    /// Gives a node that runs on empty stores its [initial membership](crate::node::NodeBuilder::initial_membership), for a
    /// program that discovers its peers after the start. Returns when the membership is durable.
    ///
    /// Call it on one or more of the initial members, always with the same membership. The group bootstraps when all
    /// its voters run. A group of one voter also needs [`Node::found`]. Reads that wait on this node fail.
    ///
    /// ```
    /// use raft_core::{FoundError, Membership, MembershipChange, Node};
    ///
    /// async fn discovered(node: &Node, peers: &[(u64, String)]) -> Result<(), Box<dyn std::error::Error>> {
    ///     match node.bootstrap(Membership::of_voters(peers.iter().cloned())?).await {
    ///         Ok(()) | Err(FoundError::Exists) => Ok(()),
    ///         Err(error) => Err(error.into()),
    ///     }
    /// }
    ///
    /// async fn seen_alive(leader: &Node, id: u64, address: &str) -> Result<(), Box<dyn std::error::Error>> {
    ///     leader.ensure_membership(MembershipChange::new().add_voter(id, address)).await?;
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    /// [`FoundError::Exists`] if the node has data, or has taken part in an election: a different member may have been
    /// faster. [`FoundError::InvalidMembership`] if the membership lacks this node, or an address is malformed.
    #[doc(alias("BootstrapCluster", "initialize"))]
    pub async fn bootstrap(&self, membership: Membership) -> Result<(), FoundError> {
        let (reply, answer) = oneshot::channel();
        let request = Request::Bootstrap(Box::new(membership), reply);
        self.ask(request, answer).await?
    }

    /// Bootstraps a group whose only initial voter is this node, and returns when the node leads and accepts
    /// membership changes.
    ///
    /// The group may exist already, and this node may only have lost its disk. So a node on empty
    /// stores first listens for two election timeouts plus 1.5 s, and bootstraps nothing if a
    /// member contacts it. If the transport shares a port with your HTTP server, start that server
    /// before this call. On an in-memory [`Network`](crate::Network), a node listens only if it has
    /// run there beside others before.
    ///
    /// **Members that are down or partitioned cannot be heard.** A program that calls this at each
    /// start would then bootstrap a second, empty group with the same name: a split brain. For an
    /// unattended start, give three nodes the same initial membership instead. Such a group
    /// bootstraps by itself, and only when all of them report that they have no data. Or start this
    /// node without an initial membership as soon as others have joined.
    ///
    /// # Errors
    /// [`FoundError`]; nothing has changed then. After [`FoundError::Exists`], a node on empty stores gets its data from the group.
    #[doc(alias("BootstrapCluster", "initialize"))]
    pub async fn found(&self) -> Result<(), FoundError> {
        let status = self.status().await?;
        let raft = &status.raft;
        let has_data = raft.membership.founding().is_some() || raft.last.term > Term::ZERO.next();
        if has_data || self.knows_earlier_group(&status) {
            return Err(FoundError::Exists);
        }

        let voters = raft.membership.voters();
        if voters.len() != 1 || !voters.contains(&self.id()) {
            let membership = match voters.len() {
                0 => "it has no initial membership".to_owned(),
                _ => raft.membership.to_string(),
            };
            return Err(FoundError::NotAlone { membership });
        }

        if !self.shared.host.is_new_to_network {
            self.listen_for_members(status).await?;
        }

        // If the node has stopped, the wait below ends.
        self.send(Request::Found);
        loop {
            let is_decided = |now: &Status| self.leads(now) || self.knows_earlier_group(now);
            if !self.leads(&self.wait_for(is_decided).await?) {
                return Err(FoundError::Exists);
            }

            // A linearizable read waits until the leader's first entry is committed. Membership
            // changes are accepted from then on too.
            if self.read_point(ReadMode::Linearizable).await.is_ok() {
                return Ok(());
            }
        }
    }

    /// Gives the members of an earlier group the time to reach this node. Fails if one does.
    async fn listen_for_members(&self, mut status: Status) -> Result<(), FoundError> {
        let clock = &self.shared.clock;
        let silence = SILENT_TIMEOUTS_MAX * self.shared.config().election_timeout;
        let end = clock.now() + silence + CONNECTS_WITHIN;

        // A concurrent call, or the host that has created the group, may bootstrap it meanwhile.
        while clock.now() < end && !self.leads(&status) {
            let left = end.since(clock.now());
            status = *self.status_within(status.counters.steps, left).await?;
            if self.knows_earlier_group(&status) {
                return Err(FoundError::Exists);
            }
        }
        Ok(())
    }

    fn leads(&self, status: &Status) -> bool {
        status.raft.leadership.leader == Some(self.id())
    }

    /// Whether anything shows that the group was bootstrapped without this node's current stores.
    fn knows_earlier_group(&self, status: &Status) -> bool {
        let raft = &status.raft;
        let follows = raft.leadership.leader.is_some() && !self.leads(status);
        let has_lost_data = raft.rebuilding.is_some() || raft.superseded_by.is_some();
        let is_recovered = status.identity.epoch != RecoveryEpoch::default();

        status.has_heard_group || follows || has_lost_data || is_recovered
    }
}
