//! The lock service is upgraded node by node. Members of 0.1.1 have no sessions, and know only counted tokens.

use std::path::Path;
use std::process::Command;

use super::releases::Release;
use crate::locks::{LOCKS, acquire, has_sessions, release, token_of, with_certificates};
use crate::processes::Processes;

#[tokio::test]
#[ignore = "starts cargo; scripts/long.sh runs it"]
async fn the_lock_service_is_upgraded_node_by_node_and_its_tokens_rise() {
    for release in Release::all() {
        upgrade_from(&release.program("locks"), "tls", Processes::raft_address).await;
    }
}

#[cfg(feature = "grpc")]
#[tokio::test]
#[ignore = "starts cargo; scripts/long.sh runs it"]
async fn the_lock_service_is_upgraded_on_one_port() {
    for release in Release::with_grpc() {
        upgrade_from(&release.program("locks"), "grpc", Processes::http_address).await;
    }
}

/// The address at which a node's transport listens.
type Address = fn(&Processes, u64) -> String;

async fn upgrade_from(released: &Path, transport: &str, address: Address) {
    let nodes = with_certificates().await;
    for id in 1..=3 {
        start(&nodes, id, released, transport, address);
    }
    let mut token = token_of(&acquire(&nodes, 1, "ann").await);

    let mut oldest_first = [1, 2, 3];
    for upgraded in 1..=3 {
        nodes.kill(upgraded);
        start(&nodes, upgraded, Path::new(LOCKS), transport, address);
        oldest_first.rotate_left(1);

        // Twice, so that each node also follows the commands of the last one.
        for id in oldest_first.repeat(2) {
            token = pass_on(&nodes, id, token).await;
        }
    }
    assert!(has_sessions(&nodes, 1).await);
}

/// Releases the lease with this token, and returns the token of a new one.
async fn pass_on(nodes: &Processes, id: u64, token: u64) -> u64 {
    assert_eq!(acquire(nodes, id, "bob").await.0, 409);
    release(nodes, id, token).await;
    let next = token_of(&acquire(nodes, id, "ann").await);
    assert!(next > token, "{next} follows {token}");
    next
}

/// Starts a node from a file in the form that every release reads.
fn start(nodes: &Processes, id: u64, program: &Path, transport: &str, address: Address) {
    let http = nodes.http_address(id);
    let raft = address(nodes, id);
    let founders = [1, 2, 3].map(|founder| address(nodes, founder));
    let config = format!(
        "cluster = 'test'
         id = {id}
         http = '{http}'
         founders = {founders:?}
         [raft]
         store = 'wal'
         transport = '{transport}'
         listen = '{raft}'
         directory = '{id}'
         [raft.tls]
         certificate = 'certs/node-{id}.pem'
         key = 'certs/node-{id}.key'
         authorities = 'certs/authority.pem'"
    );

    let mut command = Command::new(program);
    command.current_dir(nodes.root());
    nodes.spawn(id, command, &config);
}
