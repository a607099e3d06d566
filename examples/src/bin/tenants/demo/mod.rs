//! `tenants demo`: a cluster of processes that gets a further host and loses a zone, while clients pay.

mod clients;

use std::collections::BTreeMap;
use std::path::Path;

use axum::http::Method;
use clap::{Args, value_parser};
use raft_admin::cluster::DirectoryReport;
use raft_admin::failure::Failure;
use raft_admin::terminal::{Table, say, thousands};
use raft_examples::local_demo::{self, TIMEOUTS, for_each};
use raft_kv::local::{NodeProcess, free_ports};

use self::clients::Clients;

#[derive(Args)]
pub(crate) struct Options {
    /// The number of tenants. Each is a Raft group with a SQLite database.
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u64).range(1..=5_000))]
    tenants: u64,
    /// Keep the hosts running at the end, until Ctrl-C, for `raftctl` and the web UI.
    #[arg(long)]
    hold: bool,
}

struct Host {
    id: u64,
    zone: &'static str,
    raft: String,
    http: String,
}

struct Demo<'a> {
    directory: &'a Path,
    clients: &'a Clients,
    /// Dropping a process kills it.
    processes: BTreeMap<u64, NodeProcess>,
}

const LOST_ZONE: &str = "a";

pub(crate) async fn run(options: &Options) -> Result<(), Failure> {
    let demo = async |directory: &Path| {
        let mut demo = Demo {
            directory,
            clients: &Clients::default(),
            processes: BTreeMap::new(),
        };
        demo.run(options.tenants).await?;
        Ok(demo.processes)
    };
    local_demo::run("tenants", options.hold, demo).await
}

impl Demo<'_> {
    async fn run(&mut self, count: u64) -> Result<(), Failure> {
        let clients = self.clients;
        let first = [
            Host::new(1, LOST_ZONE)?,
            Host::new(2, "b")?,
            Host::new(3, "c")?,
        ];
        let peers: String = first.iter().map(Host::as_peer).collect();
        for host in &first {
            self.start(host, &peers).await?;
        }
        self.await_placement().await?;
        let tenants = Vec::from_iter(1..=count);
        for_each("creating the tenants", tenants.clone(), |it| {
            clients.create(it)
        })
        .await?;
        show(&self.await_placement().await?);

        let changes = async {
            say(format_args!("clients pay; adding a host"));
            let join = format!("join = ['{}']", first[0].http);
            self.start(&Host::new(4, LOST_ZONE)?, &join).await?;
            let report = self.await_placement().await?;
            show(&report);
            for host in report.hosts.iter().filter(|host| host.zone == LOST_ZONE) {
                say(format_args!(
                    "zone {LOST_ZONE} is lost: killing host {}",
                    host.id
                ));
                self.processes.remove(&host.id);
                clients.urls.borrow_mut().remove(&host.id);
            }
            Ok(())
        };
        clients.pay_during(Box::pin(changes)).await?;

        for_each("verifying every tenant", tenants, |it| clients.verify(it)).await?;
        let mut summary = Table::plain();
        summary.row(["tenants verified", &thousands(count)]);
        summary.row(["payments acknowledged", &thousands(clients.payments())]);
        say(format_args!(
            "\n{summary}\n\nevery acknowledged payment was applied exactly once"
        ));
        Ok(())
    }

    /// `others` has the keys by which the host finds its cluster.
    async fn start(&mut self, host: &Host, others: &str) -> Result<(), Failure> {
        let Host {
            id,
            zone,
            raft,
            http,
        } = host;
        let text = format!(
            "cluster = 'tenants'\nid = {id}\nhttp = '{http}'\n{others}\n\
             [placement]\nzone = '{zone}'\n\n\
             [raft]\ntransport = 'tcp'\nlisten = '{raft}'\ndirectory = 'host-{id}'\n{TIMEOUTS}"
        );
        let url = format!("http://{http}");
        let probe = Clients::default();
        probe.urls.borrow_mut().insert(*id, url.clone());
        let answers = probe.send(Method::GET, "/raft/healthz", None);
        let path = self.directory.join(format!("host-{id}.toml"));
        let process = local_demo::start_host(&path, &text, Box::pin(answers)).await?;
        say(format_args!(
            "host {id} runs in zone {zone}; its web UI is at {url}/raft"
        ));
        self.processes.insert(*id, process);
        self.clients.urls.borrow_mut().insert(*id, url);
        Ok(())
    }

    async fn await_placement(&self) -> Result<DirectoryReport, Failure> {
        local_demo::await_placement(self.processes.len(), async || {
            self.clients.directory().await
        })
        .await
    }
}

impl Host {
    fn new(id: u64, zone: &'static str) -> Result<Self, Failure> {
        let [raft, http] = free_ports(2)?[..] else {
            return Err(Failure::new("cannot find two free ports"));
        };
        Ok(Self {
            id,
            zone,
            raft: format!("127.0.0.1:{raft}"),
            http: format!("127.0.0.1:{http}"),
        })
    }

    fn as_peer(&self) -> String {
        let Self { id, raft, http, .. } = self;
        format!("peers.{id} = {{ raft = '{raft}', http = '{http}' }}\n")
    }
}

fn show(report: &DirectoryReport) {
    let mut table = Table::new(["host", "zone", "replicas"]);
    for host in &report.hosts {
        let share = report.shares.iter().find(|share| share.id == host.id);
        let replicas = share.map_or(0, |share| share.replicas);
        table.row([host.id.to_string(), host.zone.clone(), replicas.to_string()]);
    }
    say(format_args!("\n{table}\n"));
}
