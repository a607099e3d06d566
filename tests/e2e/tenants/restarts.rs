//! The databases of a single host across its restarts.

use std::fs;
use std::process::Command;

use super::TENANTS;
use super::clients::Clients;
use crate::processes::Processes;

fn start(processes: &Processes, store: &str) -> Clients {
    let raft = processes.raft_address(1);
    let http = format!("127.0.0.1:{}", processes.http_ports[&1]);
    let config = format!(
        "cluster = 'tenants'
         id = 1
         http = '{http}'
         peers.1 = {{ raft = '{raft}', http = '{http}' }}
         placement.replicas = 1
         [raft]
         store = '{store}'
         transport = 'tcp'
         listen = '{raft}'
         directory = '1'
         tuning.disk_stall_timeout = '60s'"
    );

    let mut command = Command::new(TENANTS);
    command.args(["serve", "--stop-with-parent", "--config"]);
    processes.spawn(1, command, &config);

    let clients = Clients::default();
    clients.urls.borrow_mut().insert(1, processes.url(1));
    clients
}

#[tokio::test]
async fn a_database_does_not_outlive_a_log_in_memory() {
    let processes = Processes::unstarted(1);
    for store in ["memory", "memory", "wal"] {
        // New clients expect an empty ledger.
        let clients = start(&processes, store);
        clients.create(1).await.unwrap();
        clients.verify(1).await.unwrap();
        processes.kill(1);
    }
}

#[tokio::test]
async fn an_idle_database_that_disappears_is_made_again() {
    let processes = Processes::unstarted(1);
    let clients = start(&processes, "wal");
    clients.create(1).await.unwrap();
    processes.stop(1).await;

    start(&processes, "wal");
    processes
        .until(1, "/raft/host", |host| host["groups"]["leader"] == 1)
        .await;
    fs::remove_dir_all(processes.data_directory(1).join("states")).unwrap();

    clients.pay(1).await.unwrap();
    clients.verify(1).await.unwrap();
}

#[tokio::test]
async fn a_host_without_tenants_reports_its_version_of_sqlite() {
    let processes = Processes::unstarted(1);
    start(&processes, "memory");

    let host = processes
        .repeat(async || processes.send(1, "/raft/host", None).await)
        .await;
    assert_eq!(host["engine"], raft_sqlite::engine());
}
