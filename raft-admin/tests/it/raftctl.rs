//! `raftctl` through the real binary, on the directory of a node that belongs to no program of this workspace.

#![expect(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]
#![cfg(all(feature = "redb", feature = "wal", feature = "certs"))]

use std::path::Path;
use std::process::{Command, Output};

use crate::common::Nothing;
use raft_backends::{StoreConfig, StoreKind};
use raft_core::membership::Membership;
use raft_core::memory::Network;
use raft_core::node::Node;

/// The directory of a node that was alone in its group and has stored one command.
async fn leave_a_node(directory: &Path) {
    let stores = StoreConfig::new(StoreKind::Redb, directory).open().unwrap();
    let transport = Network::new().transport(1);
    let founders = Membership::of_voters([(1, "here")]).unwrap();
    let builder = Node::builder(1, stores, transport, Nothing).initial_membership(founders);
    let node = builder.start().await.unwrap();
    node.found().await.unwrap();
    node.propose("a command").await.unwrap();
    node.shutdown().await.unwrap();
}

pub(crate) fn raftctl(arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_raftctl"));
    command.args(arguments).output().unwrap()
}

#[track_caller]
pub(crate) fn says(output: &Output, code: i32, words: &str) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let said = text(&output.stdout) + &text(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{said}");
    assert!(said.contains(words), "{words:?} is not in\n{said}");
}

#[tokio::test]
async fn a_directory_is_shown_moved_and_not_recovered_without_need() {
    let place = tempfile::tempdir().unwrap();
    let (old, new) = (place.path().join("old"), place.path().join("new"));
    leave_a_node(&old).await;
    let (old, new) = (old.to_str().unwrap(), new.to_str().unwrap());
    says(&raftctl(&["inspect", old, "--verify"]), 0, "voters 1");
    says(
        &raftctl(&["inspect", old, "--entries", "3"]),
        0,
        "a command",
    );
    let migrate = ["migrate", "--from", old, "--to", new, "--to-store", "wal"];
    says(&raftctl(&migrate), 0, "all read back and compared");
    says(
        &raftctl(&["inspect", new, "--entries", "3"]),
        0,
        "a command",
    );
    says(&raftctl(&["recover", new]), 0, "nothing was changed");
    says(
        &raftctl(&["recover", new, "--yes"]),
        1,
        "the group is not lost",
    );
    says(
        &raftctl(&["recover", "nowhere"]),
        1,
        "there is nothing to recover",
    );
}

#[test]
fn a_shell_can_complete_the_commands() {
    says(&raftctl(&["completions", "bash"]), 0, "set-address");
}

#[test]
fn certificates_are_made_and_not_overwritten() {
    let place = tempfile::tempdir().unwrap();
    let certs = place.path().to_str().unwrap();
    let make = [
        "certs",
        "--cluster",
        "orders",
        "--node",
        "1,2",
        "--directory",
        certs,
    ];
    says(&raftctl(&make), 0, "node-2.key");
    says(&raftctl(&make), 1, "is not overwritten");
}

#[test]
fn an_error_does_not_control_the_terminal() {
    says(
        &raftctl(&["inspect", "no\u{1b}[2Jwhere"]),
        1,
        r"no\u{1b}[2Jwhere",
    );
}

#[cfg(feature = "client")]
#[test]
fn no_error_and_no_debug_output_has_a_token() {
    let proof = raft_admin::online::ClientProof {
        token: Some("s3cr3t\n".into()),
        ..Default::default()
    };
    let header = proof.authorization().unwrap().unwrap();
    assert_eq!(header, "Bearer s3cr3t");
    assert!(!format!("{proof:?} {header:?}").contains("s3cr3t"));
    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://ann:s3cr3t@{}/raft", server.local_addr().unwrap());
    let output = raftctl(&["status", "--nodes", &url]);
    says(&output, 1, "use --token");
    assert!(!String::from_utf8_lossy(&output.stderr).contains("s3cr3t"));
}
