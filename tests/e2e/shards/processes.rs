//! Hosts as processes of `shards`, which may be of different builds.

use std::ops::Deref;
use std::path::Path;

use serde_json::{Value, json};

use crate::processes::{Processes, stoppable};

/// The `shards` of this build.
pub(crate) const SHARDS: &str = env!("CARGO_BIN_EXE_shards");

pub(crate) struct HostProcesses(Processes);

impl Deref for HostProcesses {
    type Target = Processes;

    fn deref(&self) -> &Processes {
        &self.0
    }
}

impl HostProcesses {
    pub(crate) fn unstarted(count: usize) -> Self {
        Self(Processes::unstarted(count))
    }

    /// Starts the hosts 1 to `count`.
    pub(crate) async fn running(count: usize, program: &Path) -> Self {
        let hosts = Self::unstarted(count);
        for id in hosts.http_ports.keys() {
            hosts.start(*id, program).await;
        }
        hosts
    }

    /// Starts a host, and waits until it responds.
    pub(crate) async fn start(&self, id: u64, program: &Path) {
        let directory = self.data_directory(id);
        let others = self.http_ports.iter().filter(|(other, _)| **other != id);
        let text = format!(
            "id = {id}\ndirectory = '{}'\nraft_port = {}\nhttp_port = {}\nother_http_ports = {:?}",
            directory.display(),
            self.raft_ports[&id],
            self.http_ports[&id],
            Vec::from_iter(others.map(|(_, port)| port)),
        );
        self.spawn(id, stoppable(program), &text);
        self.until(id, "/raft/healthz", |_| true).await;
    }

    /// The body of a request that creates a group with the label `group ID`.
    pub(crate) fn new_group(&self, group: u64, voters: &[u64]) -> Value {
        let member = |id: &u64| json!({ "id": id, "address": self.raft_address(*id) });
        let voters = Vec::from_iter(voters.iter().map(member));
        json!({ "id": group, "label": format!("group {group}"), "voters": voters, "learners": [] })
    }
}
