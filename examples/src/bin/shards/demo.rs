//! `shards demo`: a cluster of processes that is split, extended and partly killed while clients write and read.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use clap::{Args, value_parser};
use futures_util::{StreamExt as _, stream};
use raft_admin::failure::{Failure, OrFail};
use raft_admin::signals::stop_signal;
use raft_admin::terminal::{Table, progress, say, thousands};
use raft_core::NodeId;
use raft_kv::local::{NodeProcess, free_ports};
use tokio::time::{Instant, sleep};

use crate::check::{history::History, load::Load};
use crate::http::{HostConfig, HttpHosts, admin_url};
use crate::store::balancer::Balancer;
use crate::store::client::{Client, DEADLINE};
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
/// The number of requests that a step has under way.
const CONCURRENCY: usize = 64;
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const FIRST_HOSTS: [NodeId; 3] = [NodeId::new(1), NodeId::new(2), NodeId::new(3)];
const ADDED_HOST: NodeId = NodeId::new(4);
const KILLED_HOST: NodeId = NodeId::new(1);

/// Runs the demo. Its processes always end with it. Its files are kept only after a failure.
pub(crate) async fn run(options: &Options) -> Result<(), Failure> {
    let interrupted = stop_signal().or_fail(|| "cannot install the signal handlers".into())?;
    tokio::pin!(interrupted);
    let directory = tempfile::Builder::new().prefix("raft-shards-").tempdir();
    let directory = directory.or_fail(|| "cannot make a temporary directory".into())?;
    let (client, history) = (Client::new(HttpHosts::default()), History::default());
    let mut demo = Demo {
        directory: directory.path(),
        client: &client,
        history: &history,
        processes: BTreeMap::new(),
        summary: Table::plain(),
    };
    let result = tokio::select! {
        result = Box::pin(demo.run(options)) => result,
        () = &mut interrupted => {
            return Err(Failure::new("interrupted: the hosts are stopped, and their data is removed"));
        }
    };
    if result.is_ok() && options.hold {
        say(format_args!("\nthe hosts run until you press Ctrl-C"));
        interrupted.await;
    }
    drop(demo);
    result.map_err(|failure| {
        let kept = directory.keep();
        let kept = kept.display();
        Failure::new(format!("{failure}\nthe hosts' data and logs are in {kept}"))
    })
}

impl Demo<'_> {
    async fn run(&mut self, options: &Options) -> Result<(), Failure> {
        let (client, history) = (self.client, self.history);
        for host in FIRST_HOSTS {
            self.start_host(host).await?;
        }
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
        std::fs::write(&path, text).or_fail(cannot_write)?;
        let program = std::env::current_exe().or_fail(|| "cannot find this program".into())?;
        let mut process = NodeProcess::start(&program, &path, path.with_extension("log"))?;
        configs.borrow_mut().insert(id, config);
        let has_started = tokio::select! {
            counts = self.client.count(id) => counts.is_ok(),
            _ = process.wait(DEADLINE) => false,
        };
        if !has_started {
            return Err(process.failed("did not start"));
        }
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
            // The first voter creates the group, and leads it.
            let mut voters = FIRST_HOSTS;
            voters.rotate_left((n % 3) as usize);
            let created = balancer.create(first, last, &voters).await;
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
        let moves = balancer.plan_moves(ADDED_HOST).await.or_fail(cannot_move)?;
        let (count, began) = (moves.len() as u64, Instant::now());
        let carry_out = async |one| balancer.carry_out(one).await.or_fail(cannot_move);
        for_each("moving replicas", moves, carry_out).await?;
        let ranges = self.client.all_ranges().await.or_fail(cannot_move)?.len();
        let moved = Instant::now();
        while self.replicas().await? != 3 * ranges {
            pause(moved, "the old hosts have not deleted their replicas").await?;
        }
        let what = format!("replicas moved to host {ADDED_HOST}");
        self.record(&what, count, began.elapsed());
        (balancer.spread_leaders().await).or_fail(|| "cannot spread the leaders".into())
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

/// Works on several items at once, with a progress bar. Returns the time that it took.
async fn for_each<T, F: Future<Output = Result<(), Failure>>>(
    what: &'static str,
    items: Vec<T>,
    work: impl Fn(T) -> F,
) -> Result<Duration, Failure> {
    say(format_args!("{what}"));
    let (bar, began) = (progress("", items.len() as u64), Instant::now());
    let mut results = stream::iter(items).map(work).buffer_unordered(CONCURRENCY);
    while let Some(result) = results.next().await {
        result?;
        bar.inc(1);
    }
    bar.finish_and_clear();
    Ok(began.elapsed())
}

/// Waits before the next look at a condition, or fails with `problem` if that is overdue.
async fn pause(began: Instant, problem: &str) -> Result<(), Failure> {
    if began.elapsed() > DEADLINE {
        return Err(Failure::new(format!("{problem} within {DEADLINE:?}")));
    }
    sleep(POLL_INTERVAL).await;
    Ok(())
}
