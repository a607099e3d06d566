//! Hosts of a release are upgraded one at a time under writes, while groups are created, moved and destroyed. Then they
//! have a directory.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{MissedTickBehavior, interval};

use super::previous;
use crate::shards::processes::{HostProcesses, SHARDS};

const HOSTS: [u64; 4] = [1, 2, 3, 4];
/// A group serves this many keys, from its id on.
const RANGE: u64 = 1_000_000;

struct Upgrade {
    hosts: HostProcesses,
    /// The groups that get writes.
    groups: RefCell<BTreeMap<u64, Group>>,
    destroyed: RefCell<Vec<u64>>,
}

#[derive(Clone)]
struct Group {
    voters: [u64; 3],
    /// The number of keys that are acknowledged.
    written: u64,
}

#[tokio::test]
#[ignore = "starts cargo; scripts/long.sh runs it"]
async fn hosts_are_upgraded_one_by_one_while_groups_are_created_moved_and_destroyed() {
    let upgrade = Upgrade {
        hosts: HostProcesses::running(HOSTS.len(), &previous::program("shards")).await,
        groups: RefCell::default(),
        destroyed: RefCell::default(),
    };
    tokio::select! {
        () = upgrade.write() => {}
        () = Box::pin(upgrade.replace_hosts()) => {}
    }
    for id in HOSTS {
        upgrade.hosts.kill(id);
    }
    for id in HOSTS {
        upgrade.hosts.start(id, Path::new(SHARDS)).await;
    }
    upgrade.await_health().await;
    upgrade.verify_keys().await;
}

impl Upgrade {
    async fn replace_hosts(&self) {
        for voters in [[1, 2, 3], [2, 3, 4], [3, 4, 1], [4, 1, 2]] {
            self.create(voters).await;
        }
        for id in HOSTS {
            println!("upgrading host {id}");
            self.replace(id).await;
            // Host 1 has the new build first, and host 4 last. So each build does each step to the other one.
            for [leader, second, third, spare] in [[1, 2, 4, 3], [4, 3, 1, 2]] {
                let moved = self.create([leader, second, third]).await;
                self.move_replica(moved, third, spare).await;
                self.move_replica(moved, second, third).await;
                let doomed = self.bootstrap([leader, second, third]).await;
                self.destroy(doomed, leader).await;
                let doomed = self.bootstrap([leader, second, third]).await;
                self.destroy(doomed, third).await;
                self.await_health().await;
            }
        }
        self.use_directory().await;
    }

    /// The upgraded hosts form a directory that has every group where it was, and that places a new one.
    async fn use_directory(&self) {
        let mut expected = Vec::new();
        for (id, mut group) in self.groups.borrow().clone() {
            group.voters.sort_unstable();
            expected.push(json!([id, group.voters, null]));
        }
        let has_all_pinned = |list: &Value| {
            let records = list["groups"].as_array().unwrap().iter();
            let live = records.filter(|record| record["state"] == "live");
            let found = live.map(|it| json!([it["id"], it["voters"], it["replicas"]]));
            list["is_current"] == true && Vec::from_iter(found) == expected
        };
        let is_calm = |report: &Value| report["state"] == "ready" && report["moves"] == 0;
        for host in HOSTS {
            self.hosts
                .until(host, "/raft/directory/groups", has_all_pinned)
                .await;
            self.hosts.until(host, "/raft/directory", is_calm).await;
        }
        self.request(&HOSTS, &json!({ "create": { "range": 0 } }))
            .await;
        let is_placed = |record: &Value| record["replicas"] == 3;
        self.hosts
            .until(1, "/raft/directory/groups/0", is_placed)
            .await;
        let path = "/raft/directory/groups/0/destroy";
        self.hosts.send(1, path, Some(&json!({}))).await.unwrap();
        self.await_health().await;
    }

    /// The host misses writes and a destruction while it is away.
    async fn replace(&self, id: u64) {
        let next = id % 4 + 1;
        let doomed = self.bootstrap([next, id, next % 4 + 1]).await;
        match id % 2 {
            0 => self.hosts.kill(id),
            _ => self.hosts.stop(id).await,
        }
        self.destroy(doomed, next).await;
        self.await_writes().await;
        self.hosts.start(id, Path::new(SHARDS)).await;
        self.await_health().await;
    }

    /// Creates a group on the first of its voters, and returns its id.
    async fn bootstrap(&self, voters: [u64; 3]) -> u64 {
        let count = self.groups.borrow().len() + self.destroyed.borrow().len();
        let group = (count as u64 + 1) * RANGE;
        let new = self.hosts.new_group(group, &voters);
        let created = self.hosts.send(voters[0], "/raft/groups", Some(&new)).await;
        created.unwrap();
        let command = json!({ "Activate": { "last": group + RANGE - 1 } });
        let activate = json!({ "propose": { "range": group, "command": command } });
        for voter in voters {
            self.request(&[voter], &activate).await;
        }
        group
    }

    /// As [`Self::bootstrap`], for a group that gets writes.
    async fn create(&self, voters: [u64; 3]) -> u64 {
        let id = self.bootstrap(voters).await;
        let group = Group { voters, written: 0 };
        self.groups.borrow_mut().insert(id, group);
        self.await_writes().await;
        id
    }

    /// The new replica needs a snapshot, and the old one is deleted.
    async fn move_replica(&self, group: u64, from: u64, to: u64) {
        let voters = self.groups.borrow()[&group].voters;
        let settings = json!({ "trailing_entries": 0, "snapshots_retained": 1 });
        for (route, body) in [("settings", settings), ("snapshot", json!({}))] {
            let path = format!("/raft/groups/{group}/{route}");
            let response = self.hosts.send(voters[0], &path, Some(&body)).await;
            response.unwrap();
        }
        let target = json!([to, self.hosts.raft_address(to)]);
        let request = json!({ "move": { "range": group, "from": from, "to": target } });
        self.request(&voters, &request).await;
        let voters = voters.map(|voter| if voter == from { to } else { voter });
        self.groups.borrow_mut().get_mut(&group).unwrap().voters = voters;
        self.await_replicas().await;
    }

    async fn destroy(&self, group: u64, host: u64) {
        let path = format!("/raft/groups/{group}/destroy");
        let response = self.hosts.send(host, &path, Some(&json!({}))).await;
        response.unwrap();
        self.destroyed.borrow_mut().push(group);
    }

    /// Writes to all groups in turn, through all their voters. Never ends.
    async fn write(&self) {
        let mut pace = interval(Duration::from_millis(100));
        pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for turn in 0.. {
            pace.tick().await;
            let groups = self.groups.borrow().clone();
            for (id, mut group) in groups {
                let key = id + group.written;
                let put = json!({ "put": { "key": key, "value": key.to_string() } });
                group.voters.rotate_left(turn % 3);
                self.request(&group.voters, &put).await;
                self.groups.borrow_mut().get_mut(&id).unwrap().written += 1;
            }
        }
    }

    /// Waits until every group has acknowledged a write that began after this call.
    async fn await_writes(&self) {
        let before = self.groups.borrow().clone();
        for (id, group) in before {
            let attempt = async || match self.groups.borrow()[&id].written > group.written + 1 {
                true => Ok(()),
                false => Err(format!("group {id} accepts no writes")),
            };
            self.hosts.repeat(attempt).await;
        }
    }

    /// Waits until each host has exactly the replicas that it should have, with their labels.
    async fn await_replicas(&self) {
        let groups = self.groups.borrow().clone();
        for host in HOSTS {
            let own = groups.iter().filter(|(_, it)| it.voters.contains(&host));
            let expected = Vec::from_iter(own.map(|(id, _)| format!("group {id}")));
            let is_expected = |list: &Value| {
                let found = list["groups"].as_array().unwrap().iter();
                found.map(|group| &group["label"]).eq(&expected)
            };
            self.hosts.until(host, "/raft/groups", is_expected).await;
        }
    }

    /// Waits until both builds report that the next host may stop.
    async fn await_health(&self) {
        self.await_replicas().await;
        let is_healthy = |report: &Value| report["health"]["state"] == "healthy";
        for host in HOSTS {
            self.hosts.until(host, "/raft/readyz", |_| true).await;
            self.hosts.until(host, "/raft/hosts", is_healthy).await;
        }
    }

    async fn verify_keys(&self) {
        for (id, group) in self.groups.take() {
            for voter in group.voters {
                let mut key = id;
                while key < id + group.written {
                    let scan = json!({ "scan": { "range": id, "from": key } });
                    let reply = self.request(&[voter], &scan).await;
                    let values = reply["Ok"]["values"].as_array().unwrap();
                    assert!(!values.is_empty(), "host {voter} lacks key {key}");
                    for value in values {
                        assert_eq!(*value, json!([key, key.to_string()]), "host {voter}");
                        key += 1;
                    }
                }
            }
            println!("group {id}: {} keys are on every voter", group.written);
        }
    }

    /// Sends a request of `shards` to these hosts in turn, until it succeeds.
    async fn request(&self, hosts: &[u64], request: &Value) -> Value {
        let mut hosts = hosts.iter().cycle();
        let attempt = async || {
            let host = *hosts.next().unwrap();
            self.hosts.send(host, "/request", Some(request)).await
        };
        self.hosts.repeat(attempt).await
    }
}
