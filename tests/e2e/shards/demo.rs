//! The program `shards`, as real processes.

use std::io::{BufRead as _, BufReader};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::common::{fails, mentions, succeeds, texts};
use raft_test_support::sampled;

/// The program, with its temporary files in `place`.
fn shards(place: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_shards"));
    command.args(arguments).env("TMPDIR", place);
    command
}

fn is_empty(place: &Path) -> bool {
    std::fs::read_dir(place).unwrap().next().is_none()
}

#[test]
fn the_demo_splits_moves_loses_a_host_and_verifies_every_key() {
    let place = tempfile::tempdir().unwrap();
    let arguments = ["demo", "--groups", sampled("8", "1000")];
    let told = succeeds(&shards(place.path(), &arguments).output().unwrap());
    let expected = [
        "hot ranges split",
        "replicas moved to host 4",
        "leaders of host 1 replaced",
        "the history of every key is linearizable",
    ];
    mentions(&told, &expected);
    let verified = told.lines().find(|line| line.starts_with("keys verified"));
    assert!(
        verified.unwrap().ends_with(sampled(" 78", " 2,062")),
        "{told}"
    );
    assert!(is_empty(place.path()));
}

#[cfg(unix)]
#[test]
fn ctrl_c_ends_the_hosts_of_the_demo_and_removes_its_files() {
    use rustix::process::{Pid, Signal, kill_process};

    let place = tempfile::tempdir().unwrap();
    let mut command = shards(place.path(), &["demo", "--groups", "4", "--hold"]);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut demo = command.spawn().unwrap();
    let mut lines = BufReader::new(demo.stdout.take().unwrap()).lines();
    let line = lines.next().unwrap().unwrap();
    let address = line.split('/').nth(2).expect(&line);
    // A host's connections end with its process.
    let mut connection = TcpStream::connect(address).unwrap();
    assert!(!is_empty(place.path()));

    kill_process(Pid::from_child(&demo), Signal::INT).unwrap();
    fails(&demo.wait_with_output().unwrap(), &["interrupted"]);
    assert!(is_empty(place.path()));
    connection.set_nonblocking(true).unwrap();
    let read = std::io::Read::read(&mut connection, &mut [0]).map_err(|error| error.kind());
    assert_ne!(read, Err(std::io::ErrorKind::WouldBlock));
}

#[test]
fn bad_options_and_files_are_named() {
    let place = tempfile::tempdir().unwrap();
    let run = |arguments: &[&str]| shards(place.path(), arguments).output().unwrap();
    let (_, said) = texts(&run(&["demo", "--groups", "0"]));
    mentions(&said, &["--groups", "4..=20000"]);
    let path = place.path().join("host.toml");
    let serve = ["serve", "--config", path.to_str().unwrap()];
    fails(&run(&serve), &["--config: cannot read", "host.toml"]);
    std::fs::write(&path, "id = 1\nport = 7000").unwrap();
    fails(&run(&serve), &["host.toml", "unknown field `port`"]);
}
