//! A service whose command is not an enum gets a second command in the way that its rejection describes.

use axum::Router;
use raft_service::testing::{Build, TestCluster};
use raft_service::{EntryMeta, Group, Replicated, Service};
use serde::{Deserialize, Serialize};

mod first {
    use super::*;

    #[derive(Default, Serialize, Deserialize)]
    pub(super) struct Counter {
        value: u64,
    }

    impl Replicated for Counter {
        type Command = u64;
        type Response = u64;

        fn apply(&mut self, _: EntryMeta, amount: u64) -> u64 {
            self.value += amount;
            self.value
        }
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Counter {
    value: u64,
}

#[derive(Serialize, Deserialize)]
enum Command {
    Add(u64),
    Double,
}

impl Replicated for Counter {
    type Command = Command;
    type Response = u64;

    fn apply(&mut self, _: EntryMeta, command: Command) -> u64 {
        match command {
            Command::Add(amount) => self.value += amount,
            Command::Double => self.value *= 2,
        }
        self.value
    }
}

fn build<S: Replicated + Default>() -> Build {
    Build::new(|| Service::one_group("counter", Group::in_memory(S::default), Router::new()))
}

#[tokio::test]
async fn a_number_becomes_an_enum_through_a_backup() {
    let mut old = TestCluster::start(1, &build::<first::Counter>())
        .await
        .unwrap();
    let group = old.group::<first::Counter>(1).unwrap();
    group.execute(21).await.unwrap();
    let node = group.node().await.unwrap();
    let (description, data) = node.create_backup().await.unwrap();

    let rejection = old.deploy(1, &build::<Counter>()).await.unwrap_err();
    let rejection = rejection.to_string();
    assert!(rejection.contains("`raftctl restore`"), "{rejection}");
    assert!(!rejection.contains("add a variant"), "{rejection}");

    let new = TestCluster::start(1, &build::<Counter>()).await.unwrap();
    let group = new.group::<Counter>(1).unwrap();
    let node = group.node().await.unwrap();
    node.restore_backup(description, data).await.unwrap();
    assert_eq!(group.execute(Command::Double).await.unwrap(), 42);
}
