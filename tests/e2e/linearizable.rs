//! Many clients read and write one register at all nodes, so that their calls share batches, while the leader changes.

use std::cell::{Cell, RefCell};
use std::process::Command;

use futures_util::future::join_all;
use raft_kv::linearizability::Register;
use raft_test_support::sampled;
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::processes::Processes;

const NODES: [u64; 3] = [1, 2, 3];
const CLIENTS: u64 = 36;

/// A service with one register.
struct Service {
    program: &'static str,
    /// The request and its body.
    write: fn(u64) -> (&'static str, Value),
    read: (&'static str, Value),
    /// The place of the value in the response to a read, as a JSON pointer.
    value_at: &'static str,
}

impl Service {
    fn start(&self, cluster: &Processes, id: u64) {
        let keys = format!(
            "{}\nraft.transport = 'tcp'\nraft.tuning.disk_reserve = '1MiB'",
            cluster.peers(NODES)
        );

        let mut command = Command::new(self.program);
        command.args(["serve", "--config"]);
        cluster.serve(id, command, &keys);
    }

    async fn write(&self, cluster: &Processes, nodes: &[u64], value: u64) {
        let (request, body) = (self.write)(value);
        let key = value.to_string();
        let headers = [("idempotency-key", key.as_str())];

        let (status, response) = cluster.ask_with(nodes, request, &headers, &body).await;
        assert_eq!(status, 200, "{response}");
    }

    async fn read(&self, cluster: &Processes, nodes: &[u64]) -> Option<u64> {
        let (status, response) = cluster.ask(nodes, self.read.0, &self.read.1).await;
        assert_eq!(status, 200, "{response}");
        response.pointer(self.value_at)?.as_u64()
    }

    async fn stays_linearizable(&self) {
        let cluster = Processes::unstarted(NODES.len());
        NODES.into_iter().for_each(|id| self.start(&cluster, id));

        let clock = Cell::new(0);
        let tick = || clock.replace(clock.get() + 1) + 1;
        let history = RefCell::new(Register::default());
        let write = async |nodes: &[u64]| {
            // No other call begins at this moment, so it serves as the value.
            let began = tick();
            self.write(&cluster, nodes, began).await;
            history.borrow_mut().write(began, began, Some(tick()));
        };
        write(&NODES).await;

        let calls = watch::Sender::new(0);
        let is_over = Cell::new(false);
        let client = async |client: u64| {
            let mut nodes = NODES;
            nodes.rotate_left(usize::try_from(client % 3).unwrap());

            while !is_over.get() {
                if client.is_multiple_of(4) {
                    write(&nodes).await;
                } else {
                    let began = tick();
                    let value = self.read(&cluster, &nodes).await;
                    history.borrow_mut().read(value, began, tick());
                }
                calls.send_modify(|calls| *calls += 1);
            }
        };

        let progress = async || {
            let wanted = *calls.borrow() + sampled(150, 2_000);
            drop(calls.subscribe().wait_for(|calls| *calls >= wanted).await);
        };
        let faults = async {
            for _ in 0..sampled(1, 10) {
                // It wakes up with reads in its sockets, and believes that it still leads.
                progress().await;
                let frozen = cluster.leader(1).await;
                cluster.signal(frozen, Signal::STOP);
                write(&[frozen % 3 + 1]).await;
                cluster.signal(frozen, Signal::CONT);

                progress().await;
                let killed = cluster.leader(1).await;
                cluster.kill(killed);
                progress().await;
                self.start(&cluster, killed);
            }
            progress().await;
            is_over.set(true);
        };
        tokio::join!(join_all((0..CLIENTS).map(client)), Box::pin(faults));

        assert_eq!(history.borrow().violations(), []);
    }
}

#[tokio::test]
async fn kv_is_linearizable_while_its_leader_changes() {
    let kv = Service {
        program: env!("CARGO_BIN_EXE_kv"),
        write: |value| ("PUT /kv/register", json!(value)),
        read: ("GET /kv/register", Value::Null),
        value_at: "",
    };
    Box::pin(kv.stays_linearizable()).await;
}

#[cfg(feature = "sqlite")]
#[tokio::test]
async fn sqlite_is_linearizable_while_its_leader_changes() {
    let sqlite = Service {
        program: env!("CARGO_BIN_EXE_sqlite"),
        write: |value| {
            let create = "CREATE TABLE IF NOT EXISTS register(id INTEGER PRIMARY KEY, value)";
            let replace = json!(["REPLACE INTO register VALUES(1, ?)", value]);
            ("POST /execute", json!([create, replace]))
        },
        read: ("POST /query", json!(["SELECT value FROM register"])),
        value_at: "/0/0/0",
    };
    Box::pin(sqlite.stays_linearizable()).await;
}
