//! SIGHUP: a running server takes new settings from its file.

use std::fs;
use std::io::Write as _;
use std::process::{Command, Stdio};

use raft_core::units::ByteSize;
use rustix::process::{Pid, Signal, kill_process};

use crate::cluster::Cluster;
use crate::common::{KV, kv, log_of, serve, succeeds, texts};

#[test]
fn a_server_takes_what_may_change_and_names_the_rest() {
    let cluster = Cluster::create(1, |config| config.https = true);
    let (path, url) = (cluster.config_path(1), cluster.url(1));
    let mut server = serve(&path).spawn().unwrap();
    let mut log = log_of(&mut server);
    log.find(|line| line.contains("is up")).unwrap();

    let process = Pid::from_child(&server);
    let mut reload = |text: &str| {
        fs::write(&path, text).unwrap();
        kill_process(process, Signal::HUP).unwrap();
        let said = |line: String| Some(line.split_once("server::reload: ")?.1.to_owned());
        log.find_map(said).unwrap()
    };
    let mut config = cluster.config(1);
    config.raft.tuning.reads_max = 7;
    config.raft.tuning.lease_reads = true;
    config.access.read_token = "secret".into();
    config.limits.connections_max = 70;
    config.raft.network.snapshot_rate = Some(ByteSize(1 << 20));
    config.self_repair = false;
    assert_eq!(
        reload(&config.to_string()),
        "node 1: changed: reads_max 65536 -> 7, access, limits, raft.network; needs a restart: lease_reads false -> true, \
         self_repair"
    );
    config.limits.connections_max = 71;
    let line = reload(&config.to_string());
    assert!(
        line.starts_with("node 1: changed: limits.connections_max; "),
        "{line}"
    );
    let line = reload("id = 1");
    assert!(line.starts_with("node 1 keeps its settings"), "{line}");

    // The new token gives its right at once.
    let authority = config.raft.tls.unwrap().authorities;
    let authority = authority.to_str().unwrap();
    let status = ["status", "--servers", &url, "--ca", authority, "--token"];
    let (said, _) = texts(&kv(&[&status[..], &["secret"]].concat()));
    assert!(said.contains("1     follower"), "{said}");
    let (_, refused) = texts(&kv(&[&status[..], &["another"]].concat()));
    assert!(refused.contains("send a token"), "{refused}");
    drop(server.stdin.take());
    assert!(server.wait().unwrap().success());
}

#[test]
fn a_signal_during_the_start_does_not_end_the_server() {
    let cluster = Cluster::create(1, |_| {});
    let (file, path) = (cluster.config_path(1), cluster.file("slow.toml"));
    succeeds(&Command::new("mkfifo").arg(&path).output().unwrap());
    let mut server = Command::new(KV)
        .args(["serve", "--config"])
        .arg(&path)
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // This returns when the server begins to read its file.
    let mut slow = fs::File::create(&path).unwrap();
    let process = Pid::from_child(&server);
    kill_process(process, Signal::HUP).unwrap();
    let text = fs::read(&file).unwrap();
    fs::rename(file, path).unwrap();
    slow.write_all(&text).unwrap();
    drop(slow);
    let mut log = log_of(&mut server);
    assert!(log.any(|line| line.contains("no setting has changed")));
    kill_process(process, Signal::TERM).unwrap();
    assert!(server.wait().unwrap().success());
}
