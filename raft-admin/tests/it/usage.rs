//! Mistakes in a command line that `raftctl` finds only when it knows the kind of its nodes.

use raft_admin::server::Access;

use crate::common::{output_of, raftctl, says};
use crate::group::Group;

#[tokio::test]
async fn replace_without_an_address_is_an_invalid_command_line_on_lone_nodes() {
    let group = Group::start(1, 0, &Access::Loopback).await;
    let mut command = raftctl("replace 1 2");
    command.env("RAFT_NODES", &group.urls[0]);
    says(&output_of(command).await, 2, "add the address of node 2");
}
