//! A randomized test of a host store. It makes random calls on several groups, reopens the store at
//! random moments, and checks that each group has a prefix of its calls that includes the last
//! commit.

use raft_core::entry::Entry;
use raft_core::id::ChainLink;
use raft_core::store::Stores;
use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64;

use super::opened::{GROUPS, HostStoreBackend, Opened, stage, vote, voted};
use crate::store::calls::{append, bounds, purge, read, truncate};
use crate::store::entries_after;

#[derive(Clone, Debug, Default, PartialEq)]
struct GroupContents {
    record: Vec<u8>,
    vote: Option<Vec<u8>>,
    purged: ChainLink,
    entries: Vec<Entry>,
}

struct Group {
    id: u64,
    stores: Option<Stores>,
    now: GroupContents,
    /// The contents that a reopening may find: those at the last commit, or after any later call.
    possible: Vec<GroupContents>,
}

pub(super) fn run(backend: &mut dyn HostStoreBackend) {
    let mut chance = Pcg64::seed_from_u64(1);
    let mut host = Opened::new(backend);
    let mut groups = GROUPS.map(|id| Group {
        id,
        stores: None,
        now: GroupContents::default(),
        possible: Vec::new(),
    });
    groups.iter_mut().for_each(|group| group.put(&mut host, 0));
    commit(&mut host, &mut groups);

    for step in 1..=300 {
        match chance.next_u32() % 20 {
            0 => {
                groups.iter_mut().for_each(|group| group.stores = None);
                host = host.reopen(backend);
                groups
                    .iter_mut()
                    .for_each(|group| group.check(&mut host, step));
            }
            1..=3 => commit(&mut host, &mut groups),
            4 => {
                let group = &mut groups[chance.next_u32() as usize % GROUPS.len()];
                group.stores = None;
                host.erase(group.id);
                group.now = GroupContents {
                    record: group.now.record.clone(),
                    ..GroupContents::default()
                };
                // An erasure without its commit may leave any part of the data.
                commit(&mut host, &mut groups);
            }
            _ => {
                let group = &mut groups[chance.next_u32() as usize % GROUPS.len()];
                group.change(&mut host, step, &mut chance);
            }
        }
    }
}

fn commit(host: &mut Opened, groups: &mut [Group]) {
    host.commit();
    for group in groups {
        group.possible = vec![group.now.clone()];
    }
}

impl Group {
    fn put(&mut self, host: &mut Opened, step: u64) {
        self.now.record = format!("record {step}").into_bytes();
        host.put(self.id, &self.now.record);
    }

    fn change(&mut self, host: &mut Opened, step: u64, chance: &mut Pcg64) {
        if chance.next_u32().is_multiple_of(4) {
            self.put(host, step);
            self.possible.push(self.now.clone());
        }

        let stores = self.stores.get_or_insert_with(|| host.open(self.id));
        let now = &mut self.now;
        if chance.next_u32().is_multiple_of(2) {
            vote(stores, now.vote.insert(step.to_le_bytes().into()));
            self.possible.push(now.clone());
        }

        let at = chance.next_u32() as usize % now.entries.len().max(1);
        match (chance.next_u32() % 5, now.entries.get(at).map(Entry::link)) {
            (0, Some(link)) => {
                truncate(stores, link.id.index.get());
                now.entries.truncate(at);
            }
            (1, Some(link)) => {
                purge(stores, link);
                now.entries.drain(..=at);
                now.purged = link;
            }
            _ => {
                let last = now.entries.last().map_or(now.purged, Entry::link);
                let more = entries_after(last, step, 1);
                append(stores, &more);
                now.entries.extend(more);
            }
        }

        stage(stores);
        self.possible.push(now.clone());
    }

    /// Continues with the state that is found after a reopening.
    fn check(&mut self, host: &mut Opened, step: u64) {
        let record = host.catalog.get(&self.id).expect("a record").to_vec();
        let stores = self.stores.insert(host.open(self.id));
        let bounds = bounds(stores);
        let range = bounds.range();
        let entries = match bounds.is_empty() {
            true => Ok(Vec::new()),
            false => read(stores, range.start.get(), range.end.get(), usize::MAX),
        };
        self.now = GroupContents {
            record,
            vote: voted(stores),
            purged: bounds.purged,
            entries: entries.expect("every entry is there"),
        };
        let Self { id, now, .. } = &*self;
        assert!(
            self.possible.contains(now),
            "step {step}: group {id} has {now:?}, expected one of {:?}",
            self.possible
        );
        self.possible = vec![now.clone()];
    }
}
