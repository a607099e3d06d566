//! Applies a reloaded `[raft.tuning]` to all replicas of a host.
//!
//! A host starts each replica with the settings of its own start. So the new settings go to the running replicas at the
//! reload, and to each later one when it starts.

use std::sync::atomic::{AtomicUsize, Ordering};

use raft_admin::failure::Failure;
use raft_admin::reload::Reloaded;
use raft_core::config::{Config, SettingChange};
use raft_core::host::{GroupQuery, Host, HostEvent};
use raft_core::id::GroupId;
use raft_core::node::SetConfigError;
use tokio::sync::Mutex;

/// The current settings of a host's replicas.
pub(super) struct Tuning {
    host: Host,
    /// Locked while replicas are changed, so that none gets outdated settings last.
    current: Mutex<Config>,
    entry_bytes_max: AtomicUsize,
}

impl Tuning {
    pub(super) fn of(host: &Host) -> Self {
        Self {
            host: host.clone(),
            current: Mutex::new(host.config().clone()),
            entry_bytes_max: host.config().entry_bytes_max.into(),
        }
    }

    pub(super) fn entry_bytes_max(&self) -> usize {
        self.entry_bytes_max.load(Ordering::Relaxed)
    }

    /// As [`raft_admin::reload::reload`], for every replica without settings of its own.
    pub(super) async fn reload(&self, file: &Config) -> Result<Reloaded, Failure> {
        let (mut current, next) = (self.current.lock().await, self.as_far_as_possible(file));
        next.validate().map_err(|error| Failure::of(&error))?;
        let texts = |changes: Vec<SettingChange>| changes.iter().map(ToString::to_string).collect();
        let reloaded = Reloaded {
            changed: texts(current.changes_to(&next)),
            needs_restart: texts(next.changes_to(file)),
        };
        if next != *current {
            // All replicas have one transport, so the first one rejects what does not fit it.
            (self.change_all(&current, &next).await).map_err(|error| Failure::of(&error))?;
            (self.entry_bytes_max).store(next.entry_bytes_max, Ordering::Relaxed);
            *current = next;
        }
        Ok(reloaded)
    }

    /// Gives the current settings to replicas as they start. Ends with the host.
    pub(super) async fn follow_starts(&self) {
        let (mut events, mut missed) = (self.host.events(), 0);
        while let Some(event) = events.next().await {
            let has_missed = std::mem::replace(&mut missed, events.missed()) != missed;
            let current = self.current.lock().await;
            let changed = match event {
                _ if *current == *self.host.config() => Ok(()),
                _ if has_missed => self.change_all(&current, &current).await,
                HostEvent::Started(group) => self.change(group, &current, &current).await,
                _ => Ok(()),
            };
            if let Err(error) = changed {
                tracing::warn!("a replica keeps the settings of the host's start: {error}");
            }
        }
    }

    /// The settings of the file, except those that are fixed while a host runs.
    fn as_far_as_possible(&self, file: &Config) -> Config {
        let (fixed, mut next) = (self.host.config(), file.clone());
        next.heartbeat_interval = fixed.heartbeat_interval;
        next.election_timeout = fixed.election_timeout;
        next.disk_stall_timeout = fixed.disk_stall_timeout;
        next.blocking_sync_timeout = fixed.blocking_sync_timeout;
        next.spin_timeout = fixed.spin_timeout;
        next.disk_reserve = fixed.disk_reserve;
        next.lease_reads = fixed.lease_reads;
        next
    }

    async fn change_all(&self, current: &Config, next: &Config) -> Result<(), SetConfigError> {
        let mut query = GroupQuery::default();
        loop {
            let page = self.host.groups(query.clone()).await;
            let page = page.map_err(SetConfigError::Stopped)?;
            for group in page.groups {
                self.change(group.info.id, current, next).await?;
            }
            query.after = page.next;
            if query.after.is_none() {
                return Ok(());
            }
        }
    }

    async fn change(
        &self,
        group: GroupId,
        current: &Config,
        next: &Config,
    ) -> Result<(), SetConfigError> {
        let node = self.host.node(group);
        let Some(node) =
            node.filter(|node| [current, self.host.config()].contains(&&node.config()))
        else {
            return Ok(());
        };
        match node.set_config(next.clone()).await {
            Ok(_) | Err(SetConfigError::Stopped(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use raft_core::host::GroupInfo;
    use raft_core::memory::{MemoryHostStores, Network};
    use raft_core::{EntryMeta, Membership, TypedAdapter};

    use super::*;
    use crate::state::{InMemory, Replicated};

    #[derive(serde::Serialize, serde::Deserialize)]
    struct Nothing;

    impl Replicated for Nothing {
        type Command = ();
        type Response = ();

        fn apply(&mut self, _: EntryMeta, (): ()) {}
    }

    #[tokio::test]
    async fn a_reload_keeps_the_timeouts_of_the_host_and_the_settings_of_a_single_group() {
        let machines = |_: &GroupInfo| Ok(TypedAdapter(InMemory::new(Nothing)));
        let (store, transport) = (MemoryHostStores::new().open(), Network::new().transport(1));
        let host = Host::builder(1, store, transport, machines)
            .start()
            .await
            .unwrap();
        let create = async |group| {
            let create = host.create(
                GroupId::new(group),
                Membership::of_voters([(1, "a")]).unwrap(),
            );
            create.within(Duration::from_secs(600)).await.unwrap()
        };
        let (plain, special, tuning) = (create(1).await, create(2).await, Tuning::of(&host));
        let mut file = host.config().clone();
        file.reads_max = 5;
        special.set_config(file.clone()).await.unwrap();

        file.election_timeout *= 2;
        file.disk_stall_timeout *= 2;
        file.heartbeat_interval *= 2;
        (file.spin_timeout, file.disk_reserve) = (Duration::ZERO, 1);
        (file.lease_reads, file.blocking_sync_timeout) = (true, Some(Duration::from_millis(1)));
        for reads_max in [6, 7] {
            file.reads_max = reads_max;
            let reloaded = tuning.reload(&file).await.unwrap();
            assert_eq!(
                (reloaded.changed.len(), reloaded.needs_restart.len()),
                (1, 7)
            );
            assert_eq!(
                [&plain, &special].map(|node| node.config().reads_max),
                [reads_max, 5]
            );
        }
        file.entry_bytes_max = 0;
        assert!(tuning.reload(&file).await.is_err());
        assert_eq!(tuning.entry_bytes_max(), host.config().entry_bytes_max);
    }
}
