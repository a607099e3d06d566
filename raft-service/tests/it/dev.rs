//! The command `dev` on the data of a different program.

use axum::Router;
use clap::Parser;
use raft_service::testing::{Build, TestCluster};
use raft_service::{DevOptions, EntryMeta, Group, Replicated, Service, Shape};
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
struct Nothing;

impl Replicated for Nothing {
    type Command = u32;
    type Response = ();

    fn apply(&mut self, _: EntryMeta, _: u32) {}
}

#[derive(Parser)]
struct CommandLine {
    #[command(flatten)]
    options: DevOptions,
}

fn service() -> Service {
    Service::one_group("nothing", Group::in_memory(Nothing::default), Router::new())
}

#[tokio::test]
async fn its_advice_after_a_changed_command_needs_no_file() {
    let mut cluster = TestCluster::start(1, &Build::new(service)).await.unwrap();
    cluster.stop(1).await.unwrap();

    let directory = cluster.data_directory(1).unwrap().display().to_string();
    let options = CommandLine::parse_from(["dev", "--port", "0", "--data", &directory]).options;
    let changed = service().shape(Shape::of::<u64, ()>());

    let message = changed.dev(options).await.unwrap_err().to_string();
    assert!(
        message.contains(&format!("delete {directory}")),
        "{message}"
    );
    assert!(!message.contains("accept_shape"), "{message}");
}
