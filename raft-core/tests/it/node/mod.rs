//! Tests of whole nodes, with stores in memory and a network within the process. Time passes only when all
//! tasks and threads wait, except in tests of threads that block.

#[cfg(test)]
mod addresses;
#[cfg(test)]
mod backups;
#[cfg(test)]
mod checked_backups;
#[cfg(test)]
mod clock;
#[cfg(test)]
mod cluster;
#[cfg(test)]
mod corrupt_snapshots;
#[cfg(test)]
mod damage;
#[cfg(test)]
mod described_backups;
#[cfg(test)]
mod durable;
#[cfg(test)]
mod events;
#[cfg(test)]
mod failed_start;
#[cfg(test)]
mod failures;
#[cfg(test)]
mod forwarding;
#[cfg(test)]
mod full_disk;
#[cfg(test)]
mod identifiers;
#[cfg(test)]
mod joining;
#[cfg(test)]
mod large_state;
#[cfg(test)]
mod leading;
#[cfg(test)]
mod limits;
#[cfg(test)]
mod membership;
#[cfg(test)]
mod misuse;
#[cfg(test)]
mod on_disk;
#[cfg(test)]
mod published;
#[cfg(test)]
mod reading;
#[cfg(test)]
mod reads;
#[cfg(test)]
mod recovery;
#[cfg(test)]
mod repair;
#[cfg(test)]
mod restorations;
#[cfg(test)]
mod restoring;
#[cfg(test)]
mod sessions;
#[cfg(test)]
mod settings;
#[cfg(test)]
mod shutdown;
#[cfg(test)]
mod snapshots;
#[cfg(test)]
mod stalls;
#[cfg(test)]
mod start;
#[cfg(test)]
mod subscriptions;
#[cfg(test)]
mod support;
#[cfg(test)]
mod threads;
#[cfg(test)]
mod typed;
#[cfg(test)]
mod versions;
