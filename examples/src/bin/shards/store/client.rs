//! Finds a host that answers a request.
//!
//! There is no routing table: the client tries the hosts in turn. A store with many hosts would keep one, in a group of its own.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::NodeId;
use raft_core::host::GroupCounts;
use tokio::time::{Instant, sleep};

use super::api::{Description, Error, Reply, Request};
use super::range::Key;

/// The way to the hosts: HTTP in the program, and plain calls in the tests.
pub(crate) trait Hosts {
    /// The hosts, running or not.
    fn ids(&self) -> Vec<NodeId>;
    /// Sends a request once.
    async fn call(&self, host: NodeId, request: &Request) -> Result<Reply, Error>;
}

pub(crate) struct Client<H> {
    pub(crate) hosts: H,
    /// Spreads the first attempts over the hosts.
    turn: Cell<usize>,
}

/// The time after which a request is no longer retried.
pub(crate) const DEADLINE: Duration = Duration::from_secs(120);
const BACKOFF: Duration = Duration::from_millis(50);

impl<H: Hosts> Client<H> {
    pub(crate) fn new(hosts: H) -> Self {
        let turn = Cell::new(0);
        Self { hosts, turn }
    }

    /// After [`Error::Unknown`] the value may be written at any later time, or never.
    pub(crate) async fn put(&self, key: Key, value: String) -> Result<(), Error> {
        self.send(&Request::Put { key, value }).await.map(drop)
    }

    pub(crate) async fn get(&self, key: Key) -> Result<Option<String>, Error> {
        match self.send(&Request::Get { key }).await? {
            Reply::Value(value) => Ok(value),
            reply => Err(unexpected(&reply)),
        }
    }

    pub(crate) async fn scan(&self, range: Key, from: Key) -> Result<Vec<(Key, String)>, Error> {
        match self.send(&Request::Scan { range, from }).await? {
            Reply::Values(values) => Ok(values),
            reply => Err(unexpected(&reply)),
        }
    }

    pub(crate) async fn describe(&self, range: Key) -> Result<Description, Error> {
        match self.send(&Request::Describe { range }).await? {
            Reply::Ranges(mut ranges) if ranges.len() == 1 => Ok(ranges.remove(0)),
            reply => Err(unexpected(&reply)),
        }
    }

    pub(crate) async fn count(&self, host: NodeId) -> Result<GroupCounts, Error> {
        match self.send_to(&[host], &Request::Count).await? {
            Reply::Counts(counts) => Ok(counts),
            reply => Err(unexpected(&reply)),
        }
    }

    /// The ranges whose leaders answer, in the order of their keys. Not one consistent view.
    pub(crate) async fn ranges(&self) -> Vec<Description> {
        let mut ranges = BTreeMap::new();
        for host in self.hosts.ids() {
            if let Ok(Reply::Ranges(led)) = self.hosts.call(host, &Request::Leading).await {
                ranges.extend(led.into_iter().map(|range| (range.first, range)));
            }
        }
        ranges.into_values().collect()
    }

    /// Waits until every key is served by exactly one range that has a leader, and returns the ranges.
    pub(crate) async fn all_ranges(&self) -> Result<Vec<Description>, Error> {
        let began = Instant::now();
        loop {
            let ranges = self.ranges().await;
            match first_irregular_key(&ranges) {
                None => return Ok(ranges),
                Some(key) if began.elapsed() > DEADLINE => {
                    let reason = format!("key {key} is not in exactly one range with a leader");
                    return Err(Error::Rejected(reason));
                }
                Some(_) => sleep(4 * BACKOFF).await,
            }
        }
    }

    /// Sends a request to one host after the other, until one carries it out.
    pub(crate) async fn send(&self, request: &Request) -> Result<Reply, Error> {
        let mut hosts = self.hosts.ids();
        let turn = self.turn.replace(self.turn.get().wrapping_add(1));
        let first = turn.checked_rem(hosts.len()).unwrap_or(0);
        hosts.rotate_left(first);
        self.send_to(&hosts, request).await
    }

    pub(crate) async fn send_to(
        &self,
        hosts: &[NodeId],
        request: &Request,
    ) -> Result<Reply, Error> {
        // A second copy of a `Put` could replace a later value. `raft_core::sessions` would make it safe to retry.
        let is_idempotent = !matches!(request, Request::Put { .. });
        let began = Instant::now();
        loop {
            let mut reasons = Vec::new();
            for host in hosts {
                match self.hosts.call(*host, request).await {
                    Err(Error::Rejected(reason)) => reasons.push((host, reason)),
                    Err(Error::Unknown(reason)) if is_idempotent => reasons.push((host, reason)),
                    result => return result,
                }
            }
            if began.elapsed() > DEADLINE {
                let reason = format!("no host has carried out {request:?}: {reasons:?}");
                return Err(Error::Rejected(reason));
            }
            sleep(BACKOFF).await;
        }
    }
}

/// The first key that none of these ordered ranges serves, or more than one.
fn first_irregular_key(ranges: &[Description]) -> Option<Key> {
    let mut next = Some(0);
    for keys in ranges.iter().filter_map(|range| range.keys.as_ref()) {
        if next != Some(*keys.start()) {
            return Some(next.unwrap_or(Key::MAX).min(*keys.start()));
        }
        next = keys.end().checked_add(1);
    }
    next
}

fn unexpected(reply: &Reply) -> Error {
    Error::Invalid(format!("a host has sent the wrong reply: {reply:?}"))
}
