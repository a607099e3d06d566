//! The servers that users run, as three processes under the load of network clients, beside etcd.

pub(crate) mod config;
pub(crate) mod etcd;
pub(crate) mod http;
pub(crate) mod http2;
pub(crate) mod own;
pub(crate) mod servers;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use clap::{Args, Parser as _, ValueEnum, value_parser};
use futures_util::{TryStreamExt as _, stream};
use indexmap::IndexMap;
use raft_admin::failure::{Failure, OrFail};
use raft_admin::terminal::complain;
use raft_core::units::HumanDuration;

use self::etcd::Etcd;
use self::own::{Api, Own};
use self::servers::{Call, Connections, MEMBERS, Plan, Store};
use super::load::{CallError, Counts, Load, Measured, Operation, measure};
use super::options::BenchOptions;
use super::report::{OURS, Report, Subject};
use super::setting::Setting;

/// Measures `kv`, etcd, `sqlite` and `counter` in turn: each as three processes on loopback, with clients at the leader.
///
/// `kv` and etcd are measured twice: with a connection for each client, and with one that all clients share.
#[derive(Clone, Debug, Args)]
pub struct ServiceOptions {
    /// The servers to measure. Default: all whose programs exist.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Server>,
    /// The numbers of closed-loop clients. The servers accept 1,000 connections.
    #[arg(long, value_delimiter = ',', default_values_t = [1, 64, 512], value_parser = value_parser!(u16).range(1..=900))]
    clients: Vec<u16>,
    /// The size of each value, in bytes.
    #[arg(long, default_value_t = 256, value_parser = value_parser!(u32).range(1..=512 << 10))]
    payload: u32,
    /// The number of keys. Each is written once before the measurement.
    #[arg(long, default_value_t = 1_000, value_parser = value_parser!(u32).range(1..))]
    keys: u32,
    /// The directory with the programs `kv`, `sqlite` and `counter`. Default: that of this program.
    #[arg(long, value_name = "DIRECTORY")]
    programs: Option<PathBuf>,
    /// The program of etcd, version 3.4 or later.
    #[arg(long, default_value = "etcd", value_name = "PROGRAM")]
    etcd: PathBuf,
    /// Run all servers but etcd on one port, with the transport `grpc`. They need the feature of that name.
    #[arg(long)]
    one_port: bool,
    /// Measure all servers only with one HTTP/2 connection that their clients share. The servers need the feature `grpc`.
    #[arg(long)]
    http2: bool,
    /// The election timeout of all servers.
    #[arg(long, default_value = "1s")]
    election_timeout: HumanDuration,
    /// The seconds to measure in each run, after a warm-up half as long. 0 is a smoke test.
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u64).range(0..=600))]
    seconds: u64,
    /// How many runs each figure has. Each run starts new clusters.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u16).range(1..=100))]
    runs: u16,
    /// Print JSON, for programs.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Server {
    Kv,
    Etcd,
    Sqlite,
    Counter,
}

/// One request for the next key.
struct Requests<S> {
    store: Arc<S>,
    call: Call,
    keys: u32,
    next: AtomicU32,
}

/// The figures of one kind of request from one number of clients.
struct Row {
    call: Call,
    clients: u16,
    measured: Measured,
}

/// The number of concurrent writes while the keys are created.
const FILLERS: usize = 32;

impl ServiceOptions {
    /// The options that the report shows.
    pub(super) fn general(&self) -> BenchOptions {
        BenchOptions {
            seconds: self.seconds,
            json: self.json,
            ..BenchOptions::parse_from(["bench"])
        }
    }

    /// Measures every server in each run, so that a noisy minute meets all of them.
    pub(super) async fn measure(&self, report: &mut Report) -> Result<(), Failure> {
        if !cfg!(target_os = "linux") {
            let advice = "cannot read the CPU time of other processes on this system: run this benchmark on Linux";
            return Err(Failure::new(advice));
        }

        let plans = self.plans()?;
        let mut cpu_micros: IndexMap<String, Vec<f64>> = IndexMap::new();
        for run in 1..=self.runs {
            for &(server, connections, ref plan) in &plans {
                let name = server.name();
                let title = format!("{name}, {}", connections.title());
                complain(format_args!("{title}: run {run} of {} ...", self.runs));
                let added = self.run(server, connections, plan).await.map(|rows| {
                    for row in rows {
                        let subject = self.subject(server, connections, &row);
                        let about = format!("{}, {}, {name}", subject.calls, subject.label());
                        cpu_micros
                            .entry(about)
                            .or_default()
                            .push(row.server_cpu_micros());
                        report.add(&subject, server.library(), row.measured);
                    }
                });
                report.note(&title, added);
            }
        }

        for (about, runs) in cpu_micros {
            let figure = ("servers' CPU time for a request", "us");
            report.add_fact(&about, Setting::Wal, figure, runs);
        }
        Ok(())
    }

    /// The servers whose programs run. A missing one is an error only if `--only` names it, or if all are missing.
    fn plans(&self) -> Result<Vec<(Server, Connections, Plan)>, Failure> {
        let mut plans = Vec::new();
        for &server in Server::value_variants() {
            let is_named = self.only.contains(&server);
            if !is_named && !self.only.is_empty() {
                continue;
            }

            let program = match server.program(self.programs.as_deref(), &self.etcd) {
                Ok(program) => program,
                Err(failure) if is_named => return Err(failure),
                Err(failure) => {
                    complain(format_args!("skipping {}: {failure}", server.name()));
                    continue;
                }
            };

            for &connections in self.connections(server) {
                let plan = Plan {
                    program: program.clone(),
                    election_timeout: self.election_timeout.0,
                    has_one_port: self.one_port,
                    value: "v".repeat(self.payload as usize),
                };
                plans.push((server, connections, plan));
            }
        }

        if plans.is_empty() {
            return Err(Failure::new("none of the servers' programs exists"));
        }
        Ok(plans)
    }

    /// Each way gets a new cluster, so that none meets the history of the other.
    fn connections(&self, server: Server) -> &'static [Connections] {
        match server {
            _ if self.http2 => &[Connections::Shared],
            Server::Kv | Server::Etcd => &[Connections::OnePerClient, Connections::Shared],
            Server::Sqlite | Server::Counter => &[Connections::OnePerClient],
        }
    }

    /// A server without HTTP/2 has no rows with a shared connection. That is an error only with `--http2`.
    async fn run(
        &self,
        server: Server,
        connections: Connections,
        plan: &Plan,
    ) -> Result<Vec<Row>, Failure> {
        let api = match server {
            Server::Kv => Api::Kv,
            Server::Sqlite => Api::Sql,
            Server::Counter => Api::Counter,
            Server::Etcd => return self.load(Etcd::start(plan, connections).await?).await,
        };

        let own = Own::start(api, plan, connections).await?;
        let is_optional = connections == Connections::Shared && !self.http2;
        if is_optional && let Err(failure) = own.check_protocol().await {
            let name = server.name();
            complain(format_args!(
                "skipping {name}, {}: {failure}",
                connections.title()
            ));
            return Ok(Vec::new());
        }

        own.prepare().await?;
        self.load(own).await
    }

    async fn load(&self, store: impl Store) -> Result<Vec<Row>, Failure> {
        let store = Arc::new(store);
        let keys = stream::iter((0..self.keys).map(Ok));
        keys.try_for_each_concurrent(FILLERS, |key| store.call(Call::Put, key))
            .await?;
        let mut rows = Vec::new();
        for &clients in &self.clients {
            store.connect(clients).await?;
            for call in [Call::Put, Call::Get] {
                let requests = Requests {
                    store: Arc::clone(&store),
                    call,
                    keys: self.keys,
                    next: AtomicU32::new(0),
                };
                let measured = measure(requests, Load::Callers(clients), self.general().time());
                let measured = measured.await.map_err(Failure::new)?;
                rows.push(Row {
                    call,
                    clients,
                    measured,
                });
            }
        }
        Ok(rows)
    }

    fn subject(&self, server: Server, connections: Connections, row: &Row) -> Subject {
        Subject {
            calls: match (server, row.call) {
                (Server::Kv | Server::Etcd, Call::Put) => "puts",
                (Server::Kv | Server::Etcd, Call::Get) => "linearizable gets",
                (Server::Sqlite, Call::Put) => "SQL writes",
                (Server::Sqlite, Call::Get) => "linearizable SQL reads",
                (Server::Counter, Call::Put) => "additions",
                (Server::Counter, Call::Get) => "linearizable reads of a counter",
            },
            kind: connections.title().to_owned(),
            setting: Setting::Wal,
            nodes: MEMBERS,
            payload: self.payload as usize,
            processes: true,
            load: Load::Callers(row.clients),
        }
    }
}

impl Server {
    /// The server's program, if it runs. Ours are in `programs`, or else beside this program.
    pub(crate) fn program(self, programs: Option<&Path>, etcd: &Path) -> Result<PathBuf, Failure> {
        let this = std::env::current_exe().or_fail(|| "cannot find this program".into())?;
        let program = match (self, programs) {
            (Self::Etcd, _) => etcd.to_owned(),
            (_, Some(directory)) => directory.join(self.name()),
            (_, None) => this.with_file_name(self.name()),
        };

        if let Err(error) = Command::new(&program).arg("--version").output() {
            return Err(Failure::new(format!(
                "cannot run {} ({error}): {}",
                program.display(),
                self.advice()
            )));
        }
        Ok(program)
    }

    fn name(self) -> &'static str {
        match self {
            Self::Kv => "kv",
            Self::Etcd => "etcd",
            Self::Sqlite => "sqlite",
            Self::Counter => "counter",
        }
    }

    fn library(self) -> &'static str {
        match self {
            Self::Kv | Self::Sqlite | Self::Counter => OURS,
            Self::Etcd => "etcd",
        }
    }

    /// How to get the program.
    fn advice(self) -> &'static str {
        match self {
            Self::Kv | Self::Sqlite | Self::Counter => {
                "run `cargo build --release -p raft-bench -p raft-examples --features sqlite,grpc`"
            }
            Self::Etcd => {
                "install it (conda-forge: etcd; Debian: etcd-server), or name it with --etcd"
            }
        }
    }
}

impl Row {
    fn server_cpu_micros(&self) -> f64 {
        let cpu = self.measured.counts.other_processes.cpu;
        cpu.as_secs_f64() * 1e6 / self.measured.calls as f64
    }
}

impl<S: Store> Operation for Requests<S> {
    async fn call(&self) -> Result<(), CallError> {
        let key = self.next.fetch_add(1, Ordering::Relaxed) % self.keys;
        let done = self.store.call(self.call, key).await;
        done.map_err(|failure| CallError::Retryable(failure.to_string()))
    }

    async fn counts(&self) -> Result<Counts, String> {
        let counts = self.store.counts().await;
        counts.map_err(|failure| failure.to_string())
    }
}
