//! A benchmark: the CPU time of a point read and of a write, in three processes. `examples/state-on-disk.md` has the
//! command.

use std::fs;

use futures_util::future::join_all;
use serde_json::{Value, json};

use super::cluster::{all_ready, leader, start_with};
use crate::processes::Processes;

const REQUESTS: u32 = 6_400;
/// The unit of the times in `/proc`.
const TICK_MICROS: u32 = 10_000;

/// The user and system time of a node, in ticks.
fn ticks(cluster: &Processes, id: u64) -> u32 {
    let stat = fs::read_to_string(format!("/proc/{}/stat", cluster.process_id(id))).unwrap();
    let after_name = stat.rsplit(") ").next().unwrap().split(' ');
    after_name
        .skip(11)
        .take(2)
        .map(|time| time.parse::<u32>().unwrap())
        .sum()
}

/// Runs `sql` once for each key. Returns the leader's microseconds for one request.
async fn measure(cluster: &Processes, leader: u64, clients: u32, path: &str, sql: &str) -> u32 {
    let of_all = || (1..=3).map(|id| ticks(cluster, id)).sum::<u32>();
    let leader_before = ticks(cluster, leader);
    let all_before = of_all();
    let client = async |first: u32| {
        for key in (first..REQUESTS).step_by(clients as usize) {
            let request: Value = json!([[sql, key]]);
            cluster.send(leader, path, Some(&request)).await.unwrap();
        }
    };
    join_all((0..clients).map(client)).await;
    let at_leader = (ticks(cluster, leader) - leader_before) * TICK_MICROS / REQUESTS;
    let in_all = (of_all() - all_before) * TICK_MICROS / REQUESTS;
    println!(
        "{path:8} {clients:2} clients: {at_leader:4} µs at the leader, {in_all:4} µs in the cluster"
    );
    at_leader
}

#[tokio::test]
#[ignore = "a benchmark: it needs an optimised build and an idle machine"]
async fn a_point_read_takes_less_cpu_time_than_a_write() {
    const WRITE: &str = "REPLACE INTO t VALUES (?1, printf('%100d', ?1))";
    const READ: &str = "SELECT value FROM t WHERE key = ?";
    let cluster = Processes::unstarted(3);
    let ports = Vec::from_iter(cluster.http_ports.values().copied());
    start_with(&cluster, 1..=3, "");
    all_ready(&ports).await;
    let leader = leader(&ports).await;
    let schema = json!(["CREATE TABLE t(key INTEGER PRIMARY KEY, value)"]);
    cluster
        .send(leader, "/execute", Some(&schema))
        .await
        .unwrap();
    for clients in [1, 16, 64] {
        let write = measure(&cluster, leader, clients, "/execute", WRITE).await;
        let read = measure(&cluster, leader, clients, "/query", READ).await;
        assert!(read < write);
    }
}
