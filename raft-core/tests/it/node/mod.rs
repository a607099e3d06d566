//! Tests of `Node`. Each runs on lone nodes and on an idle group of hosts, in memory and on real stores, unless its attribute
//! says why not.

mod addresses;
mod backups;
mod checked_backups;
mod cluster;
mod corrupt_snapshots;
mod damage;
mod described_backups;
mod durable;
mod events;
mod failed_start;
mod failures;
mod forwarding;
mod full_disk;
mod identifiers;
mod joining;
mod large_state;
mod leading;
mod limits;
mod membership;
mod misuse;
mod on_disk;
mod published;
mod reading;
mod reads;
mod recovery;
mod repair;
mod restorations;
mod restoring;
mod sessions;
mod settings;
mod shutdown;
mod snapshots;
mod spooled_backups;
mod stalls;
mod start;
mod subscriptions;
mod threads;
mod typed;
mod versions;
mod waits;

pub(crate) use raft_test_support as altered;
pub(crate) use raft_test_support as support;
