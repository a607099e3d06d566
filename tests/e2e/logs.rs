//! The log of a server, as programs read it.

use std::io::Write as _;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Stdio};

use serde_json::Value;

use crate::cluster::Cluster;
use crate::common::{PATIENCE, log_of, mentions, serve};

fn start(config: &Path) -> Child {
    let mut command = serve(config);
    command.args(["--log-format", "json"]);
    command.stdout(Stdio::piped()).spawn().unwrap()
}

/// The level and the message of a line.
fn read(line: &str) -> (String, String) {
    let event: Value = serde_json::from_str(line).expect(line);
    let text = |key: &str| event[key].as_str().expect(line).to_owned();
    assert!(text("timestamp").contains('T'), "{line}");
    (text("level"), text("message"))
}

#[test]
fn every_line_of_the_log_can_be_a_json_object() {
    let cluster = Cluster::create(1, |_| {});
    let config = cluster.config_path(1);
    let mut server = start(&config);
    let mut log = log_of(&mut server).map(|line| read(&line));
    assert!(log.any(|(_, message)| message.contains("node 1 of cluster test is up")));

    let refused = start(&config).wait_with_output().unwrap();
    assert_eq!(refused.status.code(), Some(1));
    let said = String::from_utf8(refused.stderr).unwrap();
    let (level, message) = read(said.lines().last().unwrap());
    assert_eq!(level, "ERROR");
    assert!(message.contains("cannot listen for clients"), "{message}");

    drop(server.stdin.take());
    assert!(log.any(|(_, message)| message == "node 1 stops"));
    log.for_each(drop);
    assert!(server.wait().unwrap().success());
    let printed = std::io::read_to_string(server.stdout.take().unwrap()).unwrap();
    assert_eq!(printed, "");
}

#[tokio::test]
async fn a_server_runs_while_nobody_reads_its_log() {
    let mut cluster = Cluster::create(1, |config| config.https = true);
    let (unread, mut log) = UnixStream::pair().unwrap();
    log.set_nonblocking(true).unwrap();
    while log.write(b".").is_ok() {}
    log.set_nonblocking(false).unwrap();
    let mut server = serve(&cluster.config_path(1))
        .env("RUST_LOG", "trace")
        .env("KV__ACCESS__READ_TOKEN", "s3cr3t")
        .stderr(OwnedFd::from(log))
        .spawn()
        .unwrap();
    let client = cluster.client();
    let answered = cluster.wait_for(1, &client, PATIENCE, |_| true).await;
    drop(server.stdin.take());
    let said = std::io::read_to_string(unread).unwrap();
    assert!(server.wait().unwrap().success());
    answered.unwrap();
    mentions(&said, &["is up", "node 1 stops"]);
    assert!(!said.contains("s3cr3t") && !said.contains('\x1b'), "{said}");
}
