//! Passes the requests from [`Node`](crate::node::Node) handles to their replicas, on the event
//! loop. The shell itself handles the parts that need its threads or its transport.

use std::sync::Arc;

use super::snapshots::SnapshotJob;
use super::spin::Spin;
use super::workers::{Shell, Workers};
use crate::change::MembershipChange;
use crate::config::{Config, ConfigError, SettingChange};
use crate::host::groups::{Groups, MEMBERS_MAX};
use crate::membership::Membership;
use crate::node::{ChangeMembershipError, FoundError, NodeEvent, SetConfigError};
use crate::replica::Replica;
use crate::replica::handlers::dispatch::ForDriver;
use crate::replica::requests::check_config::{check_change, inbox_bytes_max};
use crate::replica::requests::request::{ReplicaKey, Request};
use crate::report::ChangeRefusal;

/// The settings that are the same for all groups of a host.
const OF_THE_HOST: [&str; 5] = [
    "heartbeat_interval",
    "election_timeout",
    "disk_stall_timeout",
    "disk_reserve",
    "spin_timeout",
];

/// Passes the requests of one event loop iteration to their replicas, in order. Consecutive
/// requests for the same replica are passed together.
pub(super) fn pass_on(groups: &mut Groups<Shell>, requests: &mut Vec<(ReplicaKey, Request)>) {
    let mut requests = requests.drain(..);
    while let Some(&(key, _)) = requests.as_slice().first() {
        let run = requests
            .as_slice()
            .iter()
            .take_while(|(other, _)| *other == key);
        // Return the backpressure quota of all these proposals at once, because the proposing
        // threads contend for its counters.
        if let Some(workers) = groups.workers(key) {
            workers
                .shared
                .gate
                .leave_with(run.clone().map(|(_, request)| request));
        }
        let count = run.count();
        let mut run = requests.by_ref().take(count).map(|(_, request)| request);
        groups.input(key, &mut run, Shell::on_request);
        match groups.stop_reason_of(key) {
            Some(reason) => run.for_each(|request| request.fail(reason)),
            // Dropping a request wakes its caller, which then gets the stop reason from its handle.
            None => run.for_each(drop),
        }
    }
}

impl Shell {
    fn on_request(&mut self, workers: &mut Workers, replica: &mut Replica, request: Request) {
        let Some(request) = replica.take_request(request) else {
            return;
        };
        match request {
            ForDriver::StartReplay(start) => self.post(workers, SnapshotJob::StartReplay(start)),
            ForDriver::Bootstrap(membership, reply) => match self.check_initial_size(&membership) {
                Ok(()) => replica.bootstrap(*membership, reply),
                // Fails if the caller has gone, as below.
                Err(error) => drop(reply.send(Err(error))),
            },
            ForDriver::Change(change, reply) => match self.check_change_size(replica, &change) {
                Ok(()) => replica.change_membership(change, reply),
                Err(error) => drop(reply.send(Err(error))),
            },
            ForDriver::SetConfig(config, reply) => {
                // Fails if the caller has gone.
                let _ = reply.send(self.set_config(workers, replica, *config));
            }
        }
    }

    /// Rejects a change that would give a hosted group more than `MEMBERS_MAX` members. A host
    /// exchanges heartbeats with each member, so a huge membership would delay all its groups.
    fn check_change_size(
        &self,
        replica: &Replica,
        change: &MembershipChange,
    ) -> Result<(), ChangeMembershipError> {
        if self.machines.is_none() {
            return Ok(());
        }
        let checked = change.check_size(replica.raft().membership_in_force().1, MEMBERS_MAX);
        checked.map_err(|error| ChangeMembershipError::Refused(ChangeRefusal::Invalid(error)))
    }

    fn check_initial_size(&self, membership: &Membership) -> Result<(), FoundError> {
        let members = membership.members().len();
        if self.machines.is_some() && members > MEMBERS_MAX {
            let text = format!("it has {members} members: name at most {MEMBERS_MAX}");
            return Err(FoundError::InvalidMembership(text));
        }
        Ok(())
    }

    /// Changes the settings of every part of the node that keeps some of them. If one is rejected,
    /// none changes.
    fn set_config(
        &mut self,
        workers: &Workers,
        replica: &mut Replica,
        config: Config,
    ) -> Result<Vec<SettingChange>, SetConfigError> {
        let (shared, is_lone) = (&workers.shared, self.machines.is_none());
        let changes = check_change(&shared.config(), &config, self.transport.as_ref())?;
        if let Some(change) = changes
            .iter()
            .find(|change| !is_lone && OF_THE_HOST.contains(&change.name))
        {
            let name = change.name;
            let text = format!(
                "{name} is the same for all groups of a host: set it in HostBuilder::config"
            );
            return Err(ConfigError(text).into());
        }
        if changes.is_empty() {
            return Ok(changes);
        }

        let group = shared.identity.group;
        for change in &changes {
            // A host logs at the debug level, because reloading its configuration changes every
            // group.
            match is_lone {
                true => tracing::info!(%group, %change, "setting changed"),
                false => tracing::debug!(%group, %change, "setting changed"),
            }
        }
        shared
            .signals
            .publish(NodeEvent::SettingsChanged(changes.clone()));

        shared.gate.set_limits(&config);
        self.spin = Spin::new(config.spin_timeout);
        self.inbox.make_room_for(inbox_bytes_max(&config));
        if let Some(disk) = &self.disk {
            disk.set_reserve(config.disk_reserve);
        }

        *shared.config.lock() = Arc::new(config.clone());
        replica.configure(config);
        Ok(changes)
    }
}
