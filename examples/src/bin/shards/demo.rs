//! `shards demo`: a cluster of processes that is split, extended and partly killed while clients write and read.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use clap::{Args, value_parser};
use raft_admin::failure::{Failure, OrFail};
use raft_admin::terminal::{Table, say, thousands};
use raft_core::NodeId;
use raft_examples::local_demo::{self, for_each, pause};
use raft_kv::local::{NodeProcess, free_ports};
use tokio::time::Instant;

use crate::check::{history::History, load::Load};
use crate::http::{HostConfig, HttpHosts, admin_url};
use crate::store::balancer::Balancer;
use crate::store::client::Client;
use crate::store::range::Key;

#[derive(Args)]
pub(crate) struct Options {
    /// The number of ranges at the beginning. Each is a Raft group.
    #[arg(long, default_value_t = 1_000, value_parser = value_parser!(u64).range(4..=20_000))]
    groups: u64,
    /// The number of clients.
    #[arg(long, default_value_t = 8, value_parser = value_parser!(u64).range(1..=256))]
    clients: u64,
    /// Keep the hosts running at the end, until Ctrl-C, for `raftctl` and the web UI.
    #[arg(long)]
    hold: bool,
}

struct Demo<'a> {
    directory: &'a Path,
    client: &'a Client<HttpHosts>,
    history: &'a History,
    /// Dropping a process kills it.
    processes: BTreeMap<NodeId, NodeProcess>,
    summary: Table,
}

/// The width of each initial range.
const RANGE_KEYS: Key = 1_000;
/// The keys in the first range that take half of the load.
const HOT_KEYS: Key = 64;
const FIRST_HOSTS: [NodeId; 3] = [NodeId::new(1), NodeId::new(2), NodeId::new(3)];
const ADDED_HOST: NodeId = NodeId::new(4);
const KILLED_HOST: NodeId = NodeId::new(1);

/// Runs the demo. Its processes always end with it. Its files are kept only after a failure.
pub(crate) async fn run(options: &Options) -> Result<(), Failure> {
    let demo = async |directory: &Path| {
        let mut demo = Demo {
            directory,
            client: &Client::new(HttpHosts::default()),
            history: &History::default(),
            processes: BTreeMap::new(),
            summary: Table::plain(),
        };
        Box::pin(demo.run(options)).await?;
        Ok(demo.processes)
    };
    local_demo::run("shards", options.hold, demo).await
}

impl Demo<'_> {
    async fn run(&mut self, options: &Options) -> Result<(), Failure> {
        let (client, history) = (self.client, self.history);
        for host in FIRST_HOSTS {
            self.start_host(host).await?;
        }
        self.await_placement().await?;
        self.create_ranges(options.groups).await?;
        let cold = (1..options.groups).flat_map(|n| [n * RANGE_KEYS, (n + 1) * RANGE_KEYS - 1]);
        let load = Load {
            clients: options.clients,
            all: (0..HOT_KEYS).chain(cold).collect(),
            hot: (0..HOT_KEYS).collect(),
        };
        let write = async |key| {
            while !history.put(client, key).await? {}
            Ok(())
        };
        for_each("writing every key", load.all.clone(), write).await?;

        let changes = async {
            self.split_hot_range().await?;
            self.add_host().await?;
            self.kill_host().await
        };
        load.during(client, history, changes).await?;

        let read = |key| history.get(client, key);
        for_each("verifying every key", load.all.clone(), read).await?;
        history.check()?;
        self.report(load.all.len()).await
    }

    async fn start_host(&mut self, id: NodeId) -> Result<(), Failure> {
        let [raft_port, http_port] = free_ports(2)?[..] else {
            return Err(Failure::new("cannot find two free ports"));
        };
        let configs = &self.client.hosts.configs;
        let config = HostConfig {
            id,
            directory: self.directory.join(format!("host-{id}")),
            raft_port,
            http_port,
            other_http_ports: configs.borrow().values().map(|it| it.http_port).collect(),
        };
        let path = config.directory.with_extension("toml");
        let cannot_write = || format!("cannot write {}", path.display());
        let text = toml::to_string(&config).or_fail(cannot_write)?;
        configs.borrow_mut().insert(id, config);
        let process = local_demo::start_host(&path, &text, Box::pin(self.client.count(id))).await?;
        self.processes.insert(id, process);
        let url = admin_url(http_port);
        say(format_args!("host {id} runs; its web UI is at {url}"));
        Ok(())
    }

    async fn create_ranges(&mut self, groups: u64) -> Result<(), Failure> {
        let balancer = Balancer::new(self.client);
        let create = async |n: u64| {
            let first = n * RANGE_KEYS;
            let is_last = n + 1 == groups;
            let last = if is_last {
                Key::MAX
            } else {
                first + RANGE_KEYS - 1
            };
            let created = balancer.create(first, last).await;
            created.or_fail(|| format!("cannot create range {first}"))
        };
        let took = for_each("creating the ranges", (0..groups).collect(), create).await?;
        self.record("groups created", groups, took);
        Ok(())
    }

    async fn split_hot_range(&mut self) -> Result<(), Failure> {
        say(format_args!(
            "clients write and read; waiting for a hot range to split"
        ));
        let (mut balancer, began) = (Balancer::new(self.client), Instant::now());
        let mut splits = 0;
        while splits == 0 {
            pause(began, "no range has become hot").await?;
            let split = balancer.split_hot_ranges().await;
            splits = split.or_fail(|| "cannot split a range".into())?;
        }
        self.record("hot ranges split", splits as u64, began.elapsed());
        Ok(())
    }

    async fn add_host(&mut self) -> Result<(), Failure> {
        self.start_host(ADDED_HOST).await?;
        let balancer = Balancer::new(self.client);
        let cannot_move = || format!("cannot move replicas to host {ADDED_HOST}");
        say(format_args!(
            "the cluster moves replicas to host {ADDED_HOST}"
        ));
        let began = Instant::now();
        self.await_placement().await?;
        let ranges = self.client.all_ranges().await.or_fail(cannot_move)?.len();
        let moved = Instant::now();
        while self.replicas().await? != 3 * ranges {
            pause(moved, "the old hosts have not deleted their replicas").await?;
        }
        let what = format!("replicas moved to host {ADDED_HOST}");
        let counts = self.client.count(ADDED_HOST).await.or_fail(cannot_move)?;
        self.record(&what, counts.total() as u64, began.elapsed());
        (balancer.spread_leaders().await).or_fail(|| "cannot spread the leaders".into())
    }

    async fn await_placement(&self) -> Result<(), Failure> {
        let report = async || {
            let report = self.client.hosts.directory(FIRST_HOSTS[0]).await;
            report.or_fail(|| "cannot read the directory".into())
        };
        local_demo::await_placement(self.processes.len(), report).await?;
        Ok(())
    }

    async fn kill_host(&mut self) -> Result<(), Failure> {
        let failed = || format!("the store has not survived the loss of host {KILLED_HOST}");
        self.client.all_ranges().await.or_fail(failed)?;
        let led = self.client.count(KILLED_HOST).await.or_fail(failed)?.leader;
        say(format_args!(
            "killing host {KILLED_HOST}, which leads {led} groups"
        ));
        drop(self.processes.remove(&KILLED_HOST));
        let began = Instant::now();
        self.client.all_ranges().await.or_fail(failed)?;
        let what = format!("leaders of host {KILLED_HOST} replaced");
        self.record(&what, led as u64, began.elapsed());
        let (enough, began) = (self.history.writes.get() + 100, Instant::now());
        while self.history.writes.get() < enough {
            pause(began, "the clients' writes are not acknowledged").await?;
        }
        Ok(())
    }

    /// The number of replicas on all running hosts.
    async fn replicas(&self) -> Result<usize, Failure> {
        let mut replicas = 0;
        for host in self.processes.keys() {
            let counts = self.client.count(*host).await;
            replicas += counts.or_fail(|| format!("host {host} is down"))?.total();
        }
        Ok(replicas)
    }

    async fn report(&mut self, keys: usize) -> Result<(), Failure> {
        let mut hosts = Table::new(["host", "replicas", "leaders"]);
        hosts.row([KILLED_HOST.to_string(), "killed".into()]);
        for host in self.processes.keys() {
            let counts = self.client.count(*host).await;
            let counts = counts.or_fail(|| format!("host {host} is down"))?;
            let [replicas, leaders] = [counts.total(), counts.leader].map(|n| thousands(n as u64));
            hosts.row([host.to_string(), replicas, leaders]);
        }
        let (history, summary) = (self.history, &mut self.summary);
        summary.row(["writes acknowledged", &thousands(history.writes.get())]);
        summary.row([
            "writes of unknown outcome",
            &thousands(history.unknown.get()),
        ]);
        summary.row(["reads", &thousands(history.reads.get())]);
        summary.row(["keys verified", &thousands(keys as u64)]);
        let verdict = "the history of every key is linearizable";
        say(format_args!("\n{hosts}\n\n{summary}\n\n{verdict}"));
        Ok(())
    }

    fn record(&mut self, what: &str, count: u64, took: Duration) {
        let took = format!("in {:.1} s", took.as_secs_f64());
        self.summary.row([what, &thousands(count), &took]);
    }
}
