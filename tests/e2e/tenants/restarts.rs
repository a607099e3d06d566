//! The databases of a host across its restarts.

use std::fs;

use serde_json::Value;

use super::TENANTS;
use super::clients::Clients;
use crate::processes::{Processes, stoppable};

/// Returns clients that ask only this host.
fn start(processes: &Processes, id: u64, store: &str) -> Clients {
    let peers = processes.peers(processes.http_ports.keys().copied());
    let replicas = processes.http_ports.len();
    let keys = format!(
        "{peers}
         placement.replicas = {replicas}
         raft.store = '{store}'
         raft.transport = 'tcp'
         raft.tuning = {{ election_timeout = '2s', disk_stall_timeout = '60s' }}"
    );
    processes.serve(id, stoppable(TENANTS), &keys);

    let clients = Clients::default();
    clients.urls.borrow_mut().insert(id, processes.url(id));
    clients
}

#[tokio::test]
async fn a_database_does_not_outlive_a_log_in_memory() {
    let processes = Processes::unstarted(1);
    for store in ["memory", "memory", "wal"] {
        // New clients expect an empty ledger.
        let clients = start(&processes, 1, store);
        clients.create(1).await.unwrap();
        clients.verify(1).await.unwrap();
        processes.kill(1);
    }
}

#[tokio::test]
async fn an_idle_database_that_disappears_is_made_again() {
    let processes = Processes::unstarted(3);
    let [clients, ..] = [1, 2, 3].map(|id| start(&processes, id, "wal"));
    let has_replica =
        |host: &Value| host["groups"]["leader"] == 1 || host["groups"]["follower"] == 1;
    clients.create(1).await.unwrap();
    processes.until(1, "/raft/host", has_replica).await;
    clients.verify(1).await.unwrap();
    processes.stop(1).await;

    start(&processes, 1, "wal");
    processes.until(1, "/raft/host", has_replica).await;
    let mut states = fs::read_dir(processes.data_directory(1).join("states")).unwrap();
    let directory = states.next().unwrap().unwrap().path();
    fs::remove_dir_all(&directory).unwrap();

    clients.pay(1).await.unwrap();
    let is_rebuilt = async || match directory.join("sqlite.db").metadata() {
        Ok(file) if file.len() > 0 => Ok(()),
        Ok(_) | Err(_) => Err("the database is not rebuilt".to_owned()),
    };
    processes.repeat(is_rebuilt).await;
    clients.verify(1).await.unwrap();
}

#[tokio::test]
async fn a_host_without_tenants_reports_its_version_of_sqlite() {
    let processes = Processes::unstarted(1);
    start(&processes, 1, "memory");

    let host = processes
        .repeat(async || processes.send(1, "/raft/host", None).await)
        .await;
    assert_eq!(host["engine"], raft_sqlite::engine());
}
