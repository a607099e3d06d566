//! Decides where ranges begin and which hosts have them. The library leaves placement to the application.
//!
//! The balancer is a client, and stores nothing. It may crash at any moment, and a different one finishes its splits.

use std::collections::BTreeMap;

use raft_core::NodeId;

use super::api::{Error, Request};
use super::client::{Client, Hosts};
use super::range::{Command, Key, Stage};

pub(crate) struct Balancer<'a, H> {
    client: &'a Client<H>,
    /// The writes of each range when the current sample began.
    writes: BTreeMap<Key, u64>,
}

/// One replica that changes its host.
pub(crate) struct Move {
    range: Key,
    from: NodeId,
    to: NodeId,
}

/// A range is hot if it takes more than one in so many writes of the store.
const HOT_ONE_IN: u64 = 5;
/// The smallest number of writes from which that is judged.
const SAMPLE_WRITES: u64 = 100;

impl<'a, H: Hosts> Balancer<'a, H> {
    pub(crate) fn new(client: &'a Client<H>) -> Self {
        let writes = BTreeMap::new();
        Self { client, writes }
    }

    /// Creates one of the ranges with which a new store begins.
    pub(crate) async fn create(
        &self,
        first: Key,
        last: Key,
        voters: &[NodeId],
    ) -> Result<(), Error> {
        self.create_group(first, voters).await?;
        self.propose(first, Command::Activate { last }).await
    }

    /// Finishes interrupted splits, and splits the ranges that were hot since the last sample. Call it regularly. Returns the
    /// number of splits.
    pub(crate) async fn split_hot_ranges(&mut self) -> Result<usize, Error> {
        let (ranges, mut splits) = (self.client.ranges().await, 0);
        let mut recent = Vec::new();
        for range in &ranges {
            let before = self.writes.entry(range.first).or_insert(range.writes);
            recent.push(range.writes.saturating_sub(*before));
        }
        let total: u64 = recent.iter().sum();
        for (range, recent) in ranges.iter().zip(recent) {
            let is_hot = total >= SAMPLE_WRITES && recent * HOT_ONE_IN > total;
            let begun = range.split.as_ref().map(|split| split.at);
            if let Some(at) = begun.or(range.middle.filter(|_| is_hot)) {
                self.split(range.first, at).await?;
                splits += 1;
            }
        }
        if total >= SAMPLE_WRITES {
            self.writes.clear();
        }
        Ok(splits)
    }

    /// Splits a range before the key `at`, or finishes the split that it has begun. [`super::range`] has the protocol.
    pub(crate) async fn split(&self, parent: Key, at: Key) -> Result<(), Error> {
        let voters = self.client.describe(parent).await?.voters;
        self.propose(parent, Command::Plan { at, voters }).await?;
        // A different plan may have been first.
        let Some(split) = self.client.describe(parent).await?.split else {
            return Ok(());
        };
        let (at, last) = (split.at, split.last);
        if split.stage == Stage::Planned {
            // The first election needs every voter. While one is down, the split waits here, and the keys are still served.
            self.create_group(at, &split.voters).await?;
            self.client.describe(at).await?;
            self.propose(parent, Command::Freeze { at }).await?;
        }
        if split.stage != Stage::HandedOver {
            self.copy(parent, at).await?;
            self.propose(parent, Command::HandOver { at }).await?;
        }
        self.propose(at, Command::Activate { last }).await?;
        self.propose(parent, Command::Drop { at }).await
    }

    /// The moves that give a new host its share of the replicas. Each takes one from the fullest host that has the range.
    pub(crate) async fn plan_moves(&self, to: NodeId) -> Result<Vec<Move>, Error> {
        let ranges = self.client.all_ranges().await?;
        let mut counts = BTreeMap::from([(to, 0_usize)]);
        for voter in ranges.iter().flat_map(|range| &range.voters) {
            *counts.entry(*voter).or_default() += 1;
        }
        let mut moves = Vec::new();
        for range in ranges.iter().filter(|range| !range.voters.contains(&to)) {
            let count = |host: &NodeId| counts.get(host).copied().unwrap_or(0);
            let fullest = range.voters.iter().copied().max_by_key(count);
            if let Some(from) = fullest.filter(|from| count(from) > count(&to) + 1) {
                counts.entry(from).and_modify(|count| *count -= 1);
                counts.entry(to).and_modify(|count| *count += 1);
                let range = range.first;
                moves.push(Move { range, from, to });
            }
        }
        Ok(moves)
    }

    /// Moves a replica. The range serves its keys meanwhile.
    pub(crate) async fn carry_out(&self, Move { range, from, to }: Move) -> Result<(), Error> {
        let to = (to, self.client.hosts.raft_address(to));
        let request = Request::Move { range, from, to };
        self.client.send(&request).await.map(drop)
    }

    /// Spreads the leaders evenly over the hosts, all of which must run.
    pub(crate) async fn spread_leaders(&self) -> Result<(), Error> {
        for host in self.client.hosts.ids() {
            self.client.send_to(&[host], &Request::Rebalance).await?;
        }
        Ok(())
    }

    async fn create_group(&self, range: Key, voters: &[NodeId]) -> Result<(), Error> {
        // A group is created on one voter, so every attempt goes to the same one.
        let creator = voters.get(..1).unwrap_or_default();
        let with_address = |voter: &NodeId| (*voter, self.client.hosts.raft_address(*voter));
        let voters = voters.iter().map(with_address).collect();
        let request = Request::Create { range, voters };
        self.client.send_to(creator, &request).await.map(drop)
    }

    async fn copy(&self, parent: Key, child: Key) -> Result<(), Error> {
        let mut next = Some(child);
        while let Some(from) = next {
            let values = self.client.scan(parent, from).await?;
            let Some((last, _)) = values.last() else {
                break;
            };
            next = last.checked_add(1);
            self.propose(child, Command::Import { values }).await?;
        }
        Ok(())
    }

    async fn propose(&self, range: Key, command: Command) -> Result<(), Error> {
        let request = Request::Propose { range, command };
        self.client.send(&request).await.map(drop)
    }
}
