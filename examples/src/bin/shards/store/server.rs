//! Answers requests on one [`Host`].
//!
//! The ranges have no sessions, so this uses `Node`, and not `raft_service::Group`.

use std::time::Duration;

use raft_core::host::{GroupError, GroupQuery, GroupState, GroupSummary};
use raft_core::id::GroupId;
use raft_core::node::{Outcome, ProposeOptions};
use raft_core::{Host, Membership, MembershipChange, Node, NodeId, ReadMode, codec};
use tokio::time::timeout;

use super::api::{Description, Error, Reply, Request, SCAN_VALUES_MAX, VALUE_BYTES_MAX};
use super::range::{Command, Key, Response};
use super::replicas::{Replica, Replicas};

#[derive(Clone)]
pub(crate) struct Server {
    pub(crate) host: Host,
    pub(crate) replicas: Replicas,
}

impl Server {
    pub(crate) async fn answer(&self, request: Request) -> Result<Reply, Error> {
        // A host that is cut off must not keep its clients from trying a different one.
        let answer = timeout(self.deadline(), self.carry_out(request)).await;
        answer.map_err(Error::unknown)?
    }

    async fn carry_out(&self, request: Request) -> Result<Reply, Error> {
        match request {
            Request::Put { value, .. } if value.len() > VALUE_BYTES_MAX => Err(Error::Invalid(
                format!("a value has at most {VALUE_BYTES_MAX} bytes"),
            )),
            Request::Put { key, value } => {
                let command = Command::Put { key, value };
                self.propose(self.route(key)?, &command).await
            }
            Request::Get { key } => {
                let replica = self.up_to_date(self.route(key)?).await?;
                let range = replica.range();
                match range.serves(key) {
                    true => Ok(Reply::Value(range.values.get(&key).cloned())),
                    false => Err(Error::rejected(SPLITTING)),
                }
            }
            Request::Create { range, voters } => self.create(range, voters).await,
            Request::Propose { range, command } => self.propose(range, &command).await,
            Request::Scan { range, from } => {
                let replica = self.up_to_date(range).await?;
                let range = replica.range();
                let values = range.values.range(from..).take(SCAN_VALUES_MAX);
                let values = values.map(|(key, value)| (*key, value.clone()));
                Ok(Reply::Values(values.collect()))
            }
            Request::Describe { range } => {
                let replica = self.up_to_date(range).await?;
                let group = self.host.group(GroupId::new(range)).await;
                let group = group.map_err(Error::rejected)?;
                let description = group.and_then(|group| describe(&group, &replica));
                Ok(Reply::Ranges(vec![description.ok_or(missing(range))?]))
            }
            Request::Move { range, from, to } => {
                // The new host creates its replica when the leader reaches it. The old one deletes its own.
                let change = MembershipChange::new().add_voter(to.0, to.1).remove(from);
                let changed = self.node(range)?.ensure_membership(change).await;
                changed.map(|_| Reply::Done).map_err(Error::unknown)
            }
            Request::Leading => self.leading().await,
            Request::Count => {
                let status = self.host.status().await.map_err(Error::rejected)?;
                Ok(Reply::Counts(status.groups))
            }
            Request::Rebalance => {
                self.host.rebalance().await.map_err(Error::unknown)?;
                Ok(Reply::Done)
            }
        }
    }

    async fn create(&self, range: Key, voters: Vec<(NodeId, String)>) -> Result<Reply, Error> {
        let members = Membership::of_voters(voters);
        let members = members.map_err(|error| Error::Invalid(error.to_string()))?;
        let create = self.host.create(GroupId::new(range), members);
        match create.label(label_of(range)).await {
            // An earlier attempt has created the group, which may have moved away since.
            Ok(_) | Err(GroupError::Exists(_) | GroupError::Deleted(_)) => Ok(Reply::Done),
            Err(GroupError::InvalidMembership(reason)) => Err(Error::Invalid(reason)),
            Err(error) => Err(Error::unknown(error)),
        }
    }

    async fn propose(&self, range: Key, command: &Command) -> Result<Reply, Error> {
        // A follower forwards the command, so clients need not know the leader.
        let options = ProposeOptions::new().forward();
        let command = codec::encode_command(command).map_err(Error::rejected)?;
        match self.node(range)?.propose_with(command, options).await {
            Ok(applied) => {
                match codec::decode_response(&applied.response).map_err(Error::unknown)? {
                    Response::Done => Ok(Reply::Done),
                    Response::NotServed => Err(Error::rejected(SPLITTING)),
                }
            }
            Err(error) if error.outcome() == Outcome::NeverApplied => Err(Error::rejected(error)),
            Err(error) => Err(Error::unknown(error)),
        }
    }

    /// The replica of a range, once it has every write that was acknowledged before this call.
    async fn up_to_date(&self, range: Key) -> Result<Replica, Error> {
        // In this order: if the node still runs at the barrier, the replica is its own, and not that of a later start.
        let node = self.node(range)?;
        let replica = self.replicas.get(range).ok_or_else(|| missing(range))?;
        let barrier = node.read_barrier(ReadMode::Linearizable).await;
        barrier.map(|_| replica).map_err(Error::rejected)
    }

    async fn leading(&self) -> Result<Reply, Error> {
        let (mut query, mut ranges) = (GroupQuery::default(), Vec::new());
        query.state = Some(GroupState::Leader);
        loop {
            let page = self.host.groups(query.clone()).await;
            let page = page.map_err(Error::rejected)?;
            for group in &page.groups {
                let replica = self.replicas.get(group.info.id.get());
                ranges.extend(replica.and_then(|replica| describe(group, &replica)));
            }
            query.after = page.next;
            if page.next.is_none() {
                return Ok(Reply::Ranges(ranges));
            }
        }
    }

    fn route(&self, key: Key) -> Result<Key, Error> {
        let range = self.replicas.route(key);
        range.ok_or_else(|| Error::rejected(format!("no range on this host serves key {key}")))
    }

    fn node(&self, range: Key) -> Result<Node, Error> {
        let node = self.host.node(GroupId::new(range));
        node.ok_or_else(|| missing(range))
    }

    fn deadline(&self) -> Duration {
        5 * self.host.config().election_timeout
    }
}

/// `None` if the replica does not run.
fn describe(group: &GroupSummary, replica: &Replica) -> Option<Description> {
    let (range, members) = (replica.range(), group.membership.as_ref()?);
    let half = range.values.len() / 2;
    Some(Description {
        first: range.first,
        keys: range.keys(),
        middle: range.values.keys().nth(half).copied().filter(|_| half > 0),
        writes: range.writes,
        split: range.split.clone(),
        voters: members.voters().iter().copied().collect(),
    })
}

pub(crate) fn label_of(range: Key) -> String {
    format!("keys from {range}")
}

fn missing(range: Key) -> Error {
    Error::rejected(format!("this host has no replica of range {range}"))
}

const SPLITTING: &str = "the key is moving to a new range";
