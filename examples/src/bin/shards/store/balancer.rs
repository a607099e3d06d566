//! Decides where ranges begin. The cluster decides which hosts have them.
//!
//! The balancer is a client, and stores nothing. It may crash at any moment, and a different one finishes its splits.

use std::collections::BTreeMap;

use super::api::{Error, Request};
use super::client::{Client, Hosts};
use super::range::{Command, Key, Stage};

pub(crate) struct Balancer<'a, H> {
    client: &'a Client<H>,
    /// The writes of each range when the current sample began.
    writes: BTreeMap<Key, u64>,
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
    pub(crate) async fn create(&self, first: Key, last: Key) -> Result<(), Error> {
        self.create_group(first).await?;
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
        let voters = Vec::new();
        self.propose(parent, Command::Plan { at, voters }).await?;
        // A different plan may have been first.
        let Some(split) = self.client.describe(parent).await?.split else {
            return Ok(());
        };
        let (at, last) = (split.at, split.last);
        if split.stage == Stage::Planned {
            // While the group cannot be created, the split waits here, and the keys are still served.
            self.create_group(at).await?;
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

    /// Spreads the leaders evenly over the hosts, all of which must run.
    pub(crate) async fn spread_leaders(&self) -> Result<(), Error> {
        for host in self.client.hosts.ids() {
            self.client.send_to(&[host], &Request::Rebalance).await?;
        }
        Ok(())
    }

    async fn create_group(&self, range: Key) -> Result<(), Error> {
        let voters = Vec::new();
        let request = Request::Create { range, voters };
        self.client.send(&request).await.map(drop)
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
