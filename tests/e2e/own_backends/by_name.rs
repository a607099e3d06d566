//! The program `tickets` chooses the sample backends by name. They get the repairs and the commands of the built-in ones.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::common::{fails, image, kv, mentions, succeeds};
use crate::processes::Processes;

const IDS: [u64; 3] = [1, 2, 3];

/// Three nodes or hosts on the store `file` and the transport `unix`.
struct Tickets {
    processes: Processes,
    is_host: bool,
    /// The last ticket that was acknowledged.
    drawn: u64,
    sockets: TempDir,
}

impl Tickets {
    /// Node 1 has a snapshot, and entries after it.
    async fn used(is_host: bool) -> Self {
        let mut tickets = Self {
            processes: Processes::unstarted(IDS.len()),
            is_host,
            drawn: 0,
            sockets: tempfile::tempdir_in("/tmp").unwrap(),
        };
        for id in IDS {
            tickets.start(id, "file", &tickets.data(id));
        }

        for _ in 0..12 {
            tickets.draw().await;
        }
        tickets.until_whole().await;
        let has_snapshot = async || {
            let mut files = fs::read_dir(tickets.replica().join("snapshots")).unwrap();
            let found = files
                .find(|file| file.as_ref().unwrap().path().extension() == Some("snap".as_ref()));
            found.map(drop).ok_or_else(|| "no snapshot".to_owned())
        };
        tickets.processes.repeat(has_snapshot).await;
        tickets.draw().await;
        tickets.until_whole().await;
        tickets
    }

    fn data(&self, id: u64) -> PathBuf {
        self.processes.data_directory(id)
    }

    /// The directory of the queue's stores on node 1.
    fn replica(&self) -> PathBuf {
        if !self.is_host {
            return self.data(1);
        }

        // Only the queue's record has its name.
        let record = fs::read_dir(self.data(1).join("catalog"))
            .unwrap()
            .map(Result::unwrap)
            .find(|file| {
                fs::read(file.path())
                    .is_ok_and(|bytes| bytes.windows(4).any(|part| part == b"desk"))
            });
        self.data(1)
            .join("groups")
            .join(record.unwrap().path().file_stem().unwrap())
    }

    fn config(&self, id: u64, store: &str, directory: &Path) -> String {
        let socket = |id: u64| self.sockets.path().join(format!("{id}.sock"));
        let http = |id: u64| self.processes.http_address(id);
        let peers = IDS.map(|id| {
            format!(
                "peers.{id} = {{ raft = {:?}, http = '{}' }}",
                socket(id),
                http(id)
            )
        });

        format!(
            "cluster = 'tickets'
             id = {id}
             http = '{}'
             {}
             [raft]
             store = '{store}'
             directory = {directory:?}
             transport = 'unix'
             listen = {:?}
             tuning = {{ snapshot_entries = 10, trailing_entries = 2, election_timeout = '1s', disk_stall_timeout = '60s' }}
             file.compact_above = '1B'",
            http(id),
            peers.join("\n"),
            socket(id),
        )
    }

    fn command(&self) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tickets"));
        command.current_dir(self.processes.root());
        command.env("RAFT_NODES", self.processes.url(1) + "/raft");
        command.envs(self.is_host.then_some(("TICKETS_MANY_QUEUES", "1")));
        command
    }

    /// Runs the program beside the data directories, which are named by their ids.
    fn run(&self, words: &str) -> Output {
        self.command().args(words.split(' ')).output().unwrap()
    }

    fn start(&self, id: u64, store: &str, directory: &Path) {
        self.processes
            .spawn(id, self.command(), &self.config(id, store, directory));
    }

    fn failed_start(&self, store: &str, directory: &Path) -> Output {
        let file = self.data(1).with_file_name("rejected.toml");
        fs::write(file, self.config(1, store, directory)).unwrap();
        self.run("rejected.toml")
    }

    /// Draws a ticket at node 1. No number may be given out twice.
    async fn draw(&mut self) {
        let path = if self.is_host {
            "/tickets/desk"
        } else {
            "/tickets"
        };
        let attempt = async || self.processes.send(1, path, Some(&json!(null))).await;
        let ticket = self.processes.repeat(attempt).await.as_u64().unwrap();

        assert!(ticket > self.drawn, "{ticket} follows {}", self.drawn);
        self.drawn = ticket;
    }

    /// Waits until node 1 is a voter with the same state as the others.
    async fn until_whole(&self) {
        for command in ["wait available --node 1 --tolerance 1", "verify"] {
            let attempt = async || {
                let output = self.run(&format!("{command}{}", self.group_flag()));
                output
                    .status
                    .success()
                    .then_some(())
                    .ok_or_else(|| format!("{output:?}"))
            };
            self.processes.repeat(attempt).await;
        }
    }

    fn group_flag(&self) -> &'static str {
        if self.is_host { " --group desk" } else { "" }
    }

    fn inspect(&self, directory: &str) -> Value {
        let output = self.run(&format!(
            "inspect {directory} --verify --json{}",
            self.group_flag()
        ));
        serde_json::from_str(&succeeds(&output)).unwrap()
    }
}

fn corrupt_first_byte(file: &Path) {
    let mut bytes = fs::read(file).unwrap();
    bytes[0] ^= 1;
    fs::write(file, bytes).unwrap();
}

async fn migrates_both_ways(is_host: bool) {
    let mut tickets = Tickets::used(is_host).await;
    fails(
        &tickets.run("inspect 1"),
        &["in use", "[raft.file] is not read"],
    );

    for (from, old_store, to, new_store) in [
        ("1", "file", "on-wal", "wal"),
        ("on-wal", "wal", "back", "file"),
    ] {
        tickets.processes.kill(1);
        let old = tickets.data(1).with_file_name(from);
        let files = image(&old);
        let before = tickets.inspect(from);
        let holds = format!("holds a {old_store} store");
        fails(&tickets.failed_start(new_store, &old), &[&holds, "migrate"]);
        assert!(image(&old) == files, "the data directory has changed");

        succeeds(&tickets.run(&format!(
            "migrate --from {from} --to {to} --to-store {new_store}"
        )));

        let after = tickets.inspect(to);
        assert_eq!([&before["store"], &after["store"]], [old_store, new_store]);
        for part in ["whose", "last", "term", "vote", "snapshots"] {
            assert_eq!(before[part], after[part], "{part}");
        }
        fails(&tickets.failed_start(old_store, &old), &["was moved to"]);

        tickets.start(1, new_store, &old.with_file_name(to));
        tickets.draw().await;
        tickets.until_whole().await;
    }

    let by_kv = kv(&["inspect", tickets.data(2).to_str().unwrap()]);
    fails(
        &by_kv,
        &["holds a file store, which this program has not registered"],
    );
}

#[tokio::test]
async fn a_node_migrates_both_ways() {
    migrates_both_ways(false).await;
}

#[tokio::test]
async fn a_host_migrates_both_ways() {
    migrates_both_ways(true).await;
}

/// A member moves to fjall by its configuration, and repairs itself when its journal is lost.
#[cfg(feature = "fjall")]
async fn runs_on_an_engine(is_host: bool) {
    let mut tickets = Tickets::used(is_host).await;
    let directory = tickets.data(1).with_file_name("on-fjall");
    tickets.processes.kill(1);
    succeeds(&tickets.run("migrate --from 1 --to on-fjall --to-store fjall"));
    assert_eq!(tickets.inspect("on-fjall")["store"], "fjall");

    tickets.start(1, "fjall", &directory);
    tickets.draw().await;
    tickets.until_whole().await;

    tickets.processes.kill(1);
    fs::write(directory.join("raft-engine-fjall/data/0.jnl"), "").unwrap();
    tickets.start(1, "fjall", &directory);
    tickets.draw().await;
    tickets.until_whole().await;
    assert!(directory.join("damaged-1/raft-engine-fjall").is_dir());
}

#[cfg(feature = "fjall")]
#[tokio::test]
async fn a_node_runs_on_an_engine() {
    runs_on_an_engine(false).await;
}

#[cfg(feature = "fjall")]
#[tokio::test]
async fn a_host_runs_on_an_engine() {
    runs_on_an_engine(true).await;
}

async fn repairs(tickets: &mut Tickets, file: &Path) {
    tickets.processes.kill(1);
    corrupt_first_byte(file);
    let report = tickets.run("inspect 1");
    fails(&report, &["corrupt places"]);
    let name = file.strip_prefix(tickets.processes.root()).unwrap();
    mentions(
        &String::from_utf8_lossy(&report.stdout),
        &[name.to_str().unwrap()],
    );

    tickets.start(1, "file", &tickets.data(1));

    tickets.draw().await;
    tickets.until_whole().await;
}

#[tokio::test]
async fn a_node_repairs_itself() {
    let mut tickets = Tickets::used(false).await;
    let log = tickets.data(1).join("log");

    repairs(&mut tickets, &log).await;

    fails(&tickets.run("inspect 1/damaged-1"), &["corrupt places"]);
}

#[tokio::test]
async fn a_host_repairs_a_log_and_a_record_of_its_catalog() {
    let mut tickets = Tickets::used(true).await;
    let replica = tickets.replica();
    let record = tickets
        .data(1)
        .join("catalog")
        .join(replica.file_name().unwrap());

    repairs(&mut tickets, &replica.join("log")).await;
    repairs(&mut tickets, &record).await;
}

/// The only survivor is recovered as it is, and then once more with a log that does not open.
async fn recovers(is_host: bool) {
    let mut tickets = Tickets::used(is_host).await;
    let log = tickets.replica().join("log");
    for id in IDS {
        tickets.processes.kill(id);
    }

    let lost = if is_host { " --lost 2,3" } else { "" };
    succeeds(&tickets.run(&format!("recover 1 --yes{lost}")));
    tickets.start(1, "file", &tickets.data(1));
    tickets.draw().await;

    tickets.processes.kill(1);
    corrupt_first_byte(&log);
    let config = tickets.config(1, "file", &tickets.data(1));
    fs::write(tickets.data(1).with_file_name("node.toml"), config).unwrap();
    let command = format!("recover 1 --config node.toml --yes{}", tickets.group_flag());
    let told = succeeds(&tickets.run(&command));
    mentions(&told, &["node 1, corrupt"]);
    if !is_host {
        mentions(&told, &["recover ITS-DIRECTORY --config ITS-FILE"]);
    }
    tickets.start(1, "file", &tickets.data(1));
    tickets.draw().await;
}

#[tokio::test]
async fn a_node_is_recovered() {
    recovers(false).await;
}

#[tokio::test]
async fn a_host_is_recovered() {
    recovers(true).await;
}

#[test]
fn the_address_of_each_peer_needs_the_form_of_the_transport() {
    let place = tempfile::tempdir().unwrap();
    let file = "cluster = 'tickets'\nid = 1\nhttp = '127.0.0.1:2'\n\
                raft = { store = 'file', directory = 'data', transport = 'unix', listen = '/missing/1.sock' }\n\
                peers.1 = { raft = '127.0.0.1:1', http = '127.0.0.1:2' }";
    // A file may have the name of a command.
    fs::write(place.path().join("status"), file).unwrap();

    let output = Command::new(env!("CARGO_BIN_EXE_tickets"))
        .current_dir(place.path())
        .arg("status")
        .output()
        .unwrap();

    fails(&output, &["[peers.1] raft: write the absolute path"]);
}
