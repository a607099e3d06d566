//! `raftctl` through the real binary, on the directory of a node that belongs to no program of this workspace.

#![cfg(all(feature = "redb", feature = "wal", feature = "certs"))]

use std::path::Path;

use raft_backends::{StoreConfig, StoreKind};
use raft_core::membership::Membership;
use raft_core::memory::Network;
use raft_core::node::Node;

use crate::common::{Last, raftctl, says};

/// The directory of a node that was alone in its group and has stored one command.
async fn leave_a_node(directory: &Path) {
    let stores = StoreConfig::new(StoreKind::Redb, directory).open().unwrap();
    let transport = Network::new().transport(1);
    let founders = Membership::of_voters([(1, "here")]).unwrap();
    let builder = Node::builder(1, stores, transport, Last::default()).initial_membership(founders);
    let node = builder.start().await.unwrap();
    node.found().await.unwrap();
    node.propose("a command").await.unwrap();
    node.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_directory_is_shown_moved_and_not_recovered_without_need() {
    let place = tempfile::tempdir().unwrap();
    leave_a_node(&place.path().join("old")).await;
    for (command, code, words) in [
        ("inspect old --verify", 0, "voters 1"),
        ("inspect old --entries 3", 0, "a command"),
        (
            "migrate --from old --to new --to-store wal",
            0,
            "all read back and compared",
        ),
        ("inspect new --entries 3", 0, "a command"),
        ("recover new", 0, "nothing was changed"),
        ("recover new --yes", 1, "the group is not lost"),
        ("recover nowhere", 1, "there is nothing to recover"),
    ] {
        says(
            &raftctl(command).current_dir(&place).output().unwrap(),
            code,
            words,
        );
    }
}

#[cfg(unix)]
#[tokio::test]
async fn a_migration_fills_prepared_folders_and_keeps_links_to_other_disks() {
    use std::fs;
    use std::os::unix::fs::symlink;

    let place = tempfile::tempdir().unwrap();
    let path = |name: &str| place.path().join(name);
    leave_a_node(&path("old")).await;
    for folder in ["deeper/new", "fast/lost+found", "kept", "before", "after"] {
        fs::create_dir_all(path(folder)).unwrap();
    }
    for (target, link) in [
        ("../kept", "old/files"),
        ("../before", "old/states"),
        ("../../after", "deeper/new/states"),
        ("../../fast", "deeper/new/raft.wal"),
    ] {
        symlink(target, path(link)).unwrap();
    }
    for file in ["kept/file", "before/file"] {
        fs::write(path(file), "data").unwrap();
    }

    for (command, words) in [
        (
            "migrate --from old --to deeper/new --to-store wal",
            "compared",
        ),
        ("inspect deeper/new --entries 3", "a command"),
    ] {
        let output = raftctl(command).current_dir(&place).output().unwrap();
        says(&output, 0, words);
    }

    for link in ["files", "states", "raft.wal"] {
        assert!(path("deeper/new").join(link).is_symlink(), "{link}");
    }
    for file in ["deeper/new/files/file", "before/file", "after/file"] {
        assert!(path(file).exists(), "{file}");
    }
}

#[cfg(unix)]
#[tokio::test]
async fn a_new_data_directory_is_private_and_a_migration_keeps_its_mode() {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt as _;

    let place = tempfile::tempdir().unwrap();
    let path = |name: &str| place.path().join(name);
    let mode = |name: &str| path(name).metadata().unwrap().permissions().mode() & 0o777;
    let set_mode = |name, mode| fs::set_permissions(path(name), Permissions::from_mode(mode));
    let migrate = |from: &str, to: &str, store: &str| {
        let mut command = raftctl(&format!(
            "migrate --from {from} --to {to} --to-store {store}"
        ));
        says(
            &command.current_dir(&place).output().unwrap(),
            0,
            "compared",
        );
    };

    leave_a_node(&path("first")).await;
    assert_eq!(mode("first"), 0o700);
    migrate("first", "second", "redb");
    assert_eq!(mode("second"), 0o700);

    set_mode("second", 0o750).unwrap();
    migrate("second", "third", "redb");
    assert_eq!(["third", "third/raft.redb"].map(mode), [0o750, 0o600]);

    // A directory that exists stays as it is, and the log and the snapshots in it are private themselves.
    fs::create_dir(path("mounted")).unwrap();
    set_mode("mounted", 0o755).unwrap();
    migrate("third", "mounted", "wal");
    assert_eq!(mode("mounted"), 0o755);
    assert_eq!(
        ["mounted/raft.wal", "mounted/snapshots"].map(mode),
        [0o700; 2]
    );
}

#[test]
fn a_key_in_place_of_its_path_is_not_printed() {
    let key = "-----BEGIN PRIVATE KEY-----\nc2VjcmV0\n-----END PRIVATE KEY-----";
    for options in ["--key", "--ca", "--ca ca.pem --key own.key --cert"] {
        let mut command = raftctl(&format!(
            "status --nodes https://127.0.0.1:1/raft {options}"
        ));

        let said = says(&command.arg(key).output().unwrap(), 1, "cannot read");

        assert!(!said.contains("c2VjcmV0"), "{said}");
    }
}

#[test]
fn a_shell_can_complete_the_commands() {
    says(
        &raftctl("completions bash").output().unwrap(),
        0,
        "set-address",
    );
}

#[test]
fn certificates_are_made_and_not_overwritten() {
    let place = tempfile::tempdir().unwrap();
    let mut make = raftctl("certs --cluster orders --node 1,2 --directory .");
    make.current_dir(&place);
    says(&make.output().unwrap(), 0, "node-2.key");
    says(&make.output().unwrap(), 1, "is not overwritten");
}

#[test]
fn an_error_does_not_control_the_terminal() {
    let output = raftctl("inspect no\u{1b}[2Jwhere").output().unwrap();
    says(&output, 1, r"no\u{1b}[2Jwhere");
}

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
    let output = raftctl("status --nodes").arg(url).output().unwrap();
    assert!(!says(&output, 1, "use --token").contains("s3cr3t"));
}
