//! The lock service is upgraded node by node. Members of 0.1.1 have no sessions, and know only counted tokens.

use std::path::Path;

use raft_backends::{StoreKind, TransportKind};
use serde_json::{Value, json};

use super::releases::Release;
use crate::locks::{Server, set_up, token_of};

#[test]
#[ignore = "starts cargo; scripts/long.sh runs it"]
fn the_lock_service_is_upgraded_node_by_node_and_its_tokens_rise() {
    for release in Release::all() {
        upgrade_from(&release.program("locks"));
    }
}

fn upgrade_from(released: &Path) {
    let directory = tempfile::tempdir().unwrap();
    let place = directory.path();
    set_up(place, StoreKind::Wal, TransportKind::Tls);
    let mut servers = Vec::new();
    for id in 1..=3 {
        let file = place.join(format!("{id}.toml"));
        replace_peers(&file);
        servers.push(Server::start_program(released, place, &file, id));
    }
    let mut token = token_of(&servers[0].acquire("ann"));
    for id in 1..=3 {
        servers.retain(|server| server.id != id); // Dropping the server kills it.
        servers.push(Server::start(place, id));
        // Twice, so that each node also follows the commands of the last one.
        for server in servers.iter().chain(&servers) {
            token = pass_on(server, token);
        }
    }
    assert!(servers[0].has_sessions());
}

/// Releases the lease with this token, and returns the token of a new one.
fn pass_on(server: &Server, token: u64) -> u64 {
    assert_eq!(server.acquire("bob").0, 409);
    let released = server.ask("DELETE", &format!("/locks/printer/{token}"), &Value::Null);
    assert_eq!(released, (200, json!("released")));
    let next = token_of(&server.acquire("ann"));
    assert!(next > token, "{next} follows {token}");
    next
}

/// Lists the initial members in the form that every release reads.
fn replace_peers(file: &Path) {
    let text = std::fs::read_to_string(file).unwrap();
    let mut config: toml::Table = toml::from_str(&text).unwrap();
    let peers = config.remove("peers").unwrap();
    let addresses = ["1", "2", "3"].map(|id| peers[id]["raft"].clone());
    config.insert("founders".into(), addresses.to_vec().into());
    std::fs::write(file, toml::to_string(&config).unwrap()).unwrap();
}
