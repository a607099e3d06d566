//! Three processes of `tenants`.

use std::fs;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use raft_admin::failure::{Failure, OrFail};
use raft_kv::local::free_ports;
use tempfile::TempDir;

use super::server::{Costs, Server, isolated};

pub(super) const HOSTS: u16 = 3;

pub(super) struct Plan {
    pub(super) program: PathBuf,
    pub(super) raftctl: PathBuf,
    pub(super) open_files: u32,
    pub(super) election_timeout: Duration,
}

/// Dropping this value kills the processes, and removes their data.
pub(super) struct Hosts {
    pub(super) servers: Vec<Server>,
    raftctl: PathBuf,
    directory: TempDir,
}

impl Hosts {
    pub(super) async fn start(plan: Plan) -> Result<Self, Failure> {
        let directory = tempfile::tempdir().or_fail(|| "no temporary directory".into())?;
        let ports = free_ports(2 * usize::from(HOSTS))?;
        let (pairs, _) = ports.as_chunks();
        let peers: Vec<String> = (1..)
            .zip(pairs)
            .map(|(id, [raft, http])| {
                format!("peers.{id} = {{ raft = '127.0.0.1:{raft}', http = '127.0.0.1:{http}' }}")
            })
            .collect();
        let peers = peers.join("\n");
        let election = plan.election_timeout.as_millis();
        let stall = 10 * election;

        let mut servers = Vec::new();
        for (id, &[raft, http]) in (1..).zip(pairs) {
            let file = format!("{id}.toml");
            let text = format!(
                "cluster = 'bench'
                 id = {id}
                 http = '127.0.0.1:{http}'
                 {peers}
                 [raft]
                 transport = 'tcp'
                 listen = '127.0.0.1:{raft}'
                 directory = '{id}'
                 tuning = {{ election_timeout = '{election}ms', disk_stall_timeout = '{stall}ms' }}"
            );
            fs::write(directory.path().join(&file), text)
                .or_fail(|| format!("cannot write {file}"))?;

            servers.push(Server::start(
                &plan.program,
                &["serve", "--stop-with-parent", "--config", &file],
                directory.path(),
                (Ipv4Addr::LOCALHOST, http).into(),
                Some(plan.open_files),
            )?);
        }

        let mut hosts = Self {
            servers,
            raftctl: plan.raftctl,
            directory,
        };
        hosts.await_start().await?;
        Ok(hosts)
    }

    /// Returns the CPU time of the new process until the cluster is healthy.
    pub(super) async fn restart_one(&mut self) -> Result<Duration, Failure> {
        self.servers.last_mut().map_or(Ok(()), Server::restart)?;
        self.await_start().await?;
        Ok(Costs::of(self.servers.last())?.cpu)
    }

    pub(super) async fn kill_and_start_all(&mut self) -> Result<(), Failure> {
        self.servers.iter_mut().for_each(Server::kill);
        self.servers.iter_mut().try_for_each(Server::restart)?;
        self.await_start().await
    }

    /// Blocks.
    pub(super) fn await_health(&self) -> Result<(), Failure> {
        self.raftctl(&["wait", "healthy", "--within", "20m"])
    }

    /// Runs a command, which shows its own progress. Blocks.
    pub(super) fn raftctl(&self, arguments: &[&str]) -> Result<(), Failure> {
        let urls: Vec<String> = self
            .servers
            .iter()
            .map(|server| format!("http://{}/raft", server.address))
            .collect();
        let failed = || format!("`raftctl {}` has failed", arguments.join(" "));

        let status = isolated(&self.raftctl, self.directory.path())
            .env("RAFT_NODES", urls.join(","))
            .args(arguments)
            .stdout(std::io::stderr())
            .status()
            .or_fail(failed)?;
        if !status.success() {
            return Err(Failure::new(failed()));
        }
        Ok(())
    }

    /// The number of replicas whose database has a WAL.
    pub(super) fn wals(&self) -> Result<usize, Failure> {
        let mut wals = 0;
        for id in 1..=HOSTS {
            let states = self.directory.path().join(format!("{id}/states"));
            wals += fs::read_dir(&states)
                .or_fail(|| format!("cannot list {}", states.display()))?
                .flatten()
                .filter(|group| group.path().join("sqlite.db-wal").exists())
                .count();
        }
        Ok(wals)
    }

    async fn await_start(&mut self) -> Result<(), Failure> {
        for server in &mut self.servers {
            server.await_port().await?;
        }
        self.await_health()
    }
}
