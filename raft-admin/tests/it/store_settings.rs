//! The offline commands open every store with its section of the node's file.

#![cfg(all(feature = "redb", feature = "wal"))]

use std::fs;
use std::path::Path;

use clap::{Arg, CommandFactory as _, FromArgMatches as _, Parser as _};
use raft_admin::Raftctl;
use raft_backends::{StoreKind, StoreName, StoreProvider, register_store};
use raft_core::memory::Network;
use raft_core::node::Node;
use raft_core::store::{StoreError, Stores};

use crate::common::{Last, raftctl, says, until, voters};
use crate::place::Place;

const FOLDER: &str = "vault";

/// Stands for an encrypted store. It panics without its key, because a command may take an error for corruption and go on.
#[derive(Clone, serde::Deserialize)]
struct Vault {
    key: u8,
}

impl StoreProvider for Vault {
    fn open(&self, directory: &Path) -> Result<Stores, StoreError> {
        assert_eq!(self.key, 7);
        let wal = StoreName::from(StoreKind::Wal).provider().unwrap();
        wal.open(&directory.join(FOLDER))
    }

    fn owns(&self, file_name: &str) -> bool {
        file_name == FOLDER
    }
}

/// Runs a command in this process, with a file that has the key. A word that begins with `./` is a path in `place`.
#[track_caller]
fn run(place: &Place, command: &str) {
    register_store("vault", Vault { key: 0 }).unwrap();
    let file = "id = 1\n[raft]\ntransport = 'unknown'\nvault.key = 7";
    fs::write(place.path("node.toml"), file).unwrap();

    let line = format!("raftctl {command} --config ./node.toml");
    let words = line.split(' ').map(|word| match word.strip_prefix("./") {
        Some(name) => place.path(name),
        None => word.into(),
    });
    Raftctl::try_parse_from(words)
        .unwrap()
        .run("raftctl")
        .unwrap();
}

#[tokio::test]
async fn the_commands_for_a_lone_node_use_the_section() {
    let place = Place::new(StoreKind::Wal);
    let stores = place.store(1).open().unwrap();
    let node = Node::builder(1, stores, Network::new().transport(1), Last::default());
    let node = node.initial_membership(voters(1)).start().await.unwrap();
    node.found().await.unwrap();
    until(async || node.propose("<first>").await, Result::is_ok)
        .await
        .unwrap();
    node.propose("<last>").await.unwrap();
    node.shutdown().await.unwrap();

    run(&place, "migrate --from ./1 --to ./a --to-store vault");
    run(&place, "inspect ./a --verify");
    run(&place, "migrate --from ./a --to ./b --to-store vault");

    place.flip_in("b", "", "<last>");
    run(
        &place,
        "recover ./b --accept-loss --write-plan ./plan --yes",
    );
    assert!(place.path("b/damaged-1").exists());
    run(
        &place,
        "recover ./c --follow ./plan --node 2 --store vault --yes",
    );
    run(&place, "migrate --from ./b --to ./d --to-store wal");
}

#[tokio::test]
async fn the_commands_for_a_host_use_the_section() {
    let place = Place::with_commands(StoreKind::Wal, &[1, 2]).await;

    run(&place, "migrate --from ./1 --to ./a --to-store vault");
    run(&place, "migrate --from ./2 --to ./b --to-store vault");
    run(&place, "inspect ./a --verify");

    place.flip_in("a", "", "<7/2>");
    run(&place, "recover ./a --group 7 --from ./b --yes");
    run(&place, "recover ./b --lost 1 --yes");
    run(&place, "migrate --from ./b --to ./c --to-store wal");
}

#[tokio::test]
async fn a_global_option_of_the_program_may_name_the_nodes_file() {
    let place = Place::with_commands(StoreKind::Wal, &[1]).await;
    run(&place, "migrate --from ./1 --to ./a --to-store vault");

    let file = place.path("node.toml");
    let data = place.path("a");
    let words = [
        Path::new("app"),
        Path::new("--config"),
        &file,
        Path::new("inspect"),
        &data,
    ];

    let program = Raftctl::command().arg(Arg::new("config").long("config").global(true));
    let matches = program.try_get_matches_from(words).unwrap();
    Raftctl::from_arg_matches(&matches)
        .unwrap()
        .run("app")
        .unwrap();
}

#[test]
fn a_wrong_file_or_variable_is_rejected() {
    let place = Place::new(StoreKind::Wal);
    let command = "inspect 1 --config node.toml";
    place.run(command, 1, "cannot read node.toml");

    for (text, words) in [
        ("id = 1", "node.toml has no section [raft]"),
        ("[raft.rebd]", "did you mean `redb`?"),
        ("[raft.wal]\nkey = 7", "node.toml: line 2"),
        ("[raft]", "holds no store"),
    ] {
        fs::write(place.path("node.toml"), text).unwrap();
        place.run(command, 1, words);
    }

    let variable = "RAFTCTL__RAFT__WAL__KEY";
    let output = raftctl(command)
        .current_dir(place.root.path())
        .env(variable, "7")
        .output();
    says(&output.unwrap(), 1, variable);
}
