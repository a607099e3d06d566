//! The processes of one cluster, and what the benchmark needs of any server.

use std::fs::{File, read_to_string};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use raft_admin::failure::{Failure, OrFail};
use raft_kv::local::free_ports;
use tempfile::TempDir;
use tokio::time::{Instant, sleep, timeout};

use crate::load::Counts;
use crate::usage::{TICK_MILLIS, Usage, number};

/// The circumstances of a run.
pub(crate) struct Plan {
    pub(crate) program: PathBuf,
    pub(crate) election_timeout: Duration,
    /// Whether Raft shares the clients' port, with the transport `grpc`. etcd ignores it.
    pub(crate) has_one_port: bool,
    /// The value of every key.
    pub(crate) value: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Call {
    Put,
    /// A linearizable read.
    Get,
}

/// How the clients reach the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Connections {
    OnePerClient,
    /// One HTTP/2 connection carries all requests.
    Shared,
}

/// A running cluster, with a client of its leader.
pub(super) trait Store: Send + Sync + 'static {
    /// Opens the connections for this many concurrent calls, so that the measurement does not include that.
    async fn connect(&self, clients: u16) -> Result<(), Failure>;

    /// Makes one request. A read fails unless it returns a value.
    fn call(&self, call: Call, key: u32) -> impl Future<Output = Result<(), Failure>> + Send;

    /// The costs of all servers so far.
    fn counts(&self) -> impl Future<Output = Result<Counts, Failure>> + Send;
}

/// The addresses of one server.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Member {
    pub(super) id: u16,
    pub(super) peer: SocketAddr,
    pub(crate) client: SocketAddr,
}

/// Dropping this value kills the processes, and removes their data.
pub(crate) struct Servers {
    pub(crate) members: Vec<Member>,
    children: Vec<Child>,
    directory: TempDir,
}

pub(super) const MEMBERS: u16 = 3;
const LED_WITHIN: Duration = Duration::from_secs(120);
const ANSWER_WITHIN: Duration = Duration::from_secs(60);
const LOOK_AGAIN: Duration = Duration::from_millis(50);

impl Servers {
    /// Runs a `command` for each member. It gets that member, all members, and a directory that they share.
    pub(crate) fn start(
        command: impl Fn(Member, &[Member], &Path) -> Result<Command, Failure>,
    ) -> Result<Self, Failure> {
        let ports = free_ports(2 * usize::from(MEMBERS))?;
        let (pairs, _) = ports.as_chunks();
        let members = (1..).zip(pairs).map(|(id, &[peer, client])| Member {
            id,
            peer: (Ipv4Addr::LOCALHOST, peer).into(),
            client: (Ipv4Addr::LOCALHOST, client).into(),
        });
        let mut servers = Self {
            members: members.collect(),
            children: Vec::new(),
            directory: tempfile::tempdir().or_fail(|| "no temporary directory".into())?,
        };

        for &member in &servers.members {
            let cannot = || format!("cannot start server {}", member.id);
            let directory = servers.directory.path();
            let log = File::create(member.log(directory)).or_fail(cannot)?;
            let mut command = command(member, &servers.members, directory)?;

            // Variables that configure the user's own cluster must not reach this one.
            command.env_clear();
            let kept = ["PATH", "LD_LIBRARY_PATH", "TOKIO_WORKER_THREADS"];
            command.envs(
                kept.iter()
                    .filter_map(|name| Some((name, std::env::var_os(name)?))),
            );

            // The pipe ends with this process, so a server that reads it does not outlive the benchmark.
            command
                .stdin(Stdio::piped())
                .stdout(Stdio::null())
                .stderr(log);
            servers.children.push(command.spawn().or_fail(cannot)?);
        }
        Ok(servers)
    }

    pub(crate) fn process_ids(&self) -> impl Iterator<Item = u32> {
        self.children.iter().map(Child::id)
    }

    /// Waits until a member `leads`, and returns its address for clients.
    pub(crate) async fn leader(
        &mut self,
        leads: impl AsyncFn(SocketAddr) -> Result<bool, Failure>,
    ) -> Result<SocketAddr, Failure> {
        let deadline = Instant::now() + LED_WITHIN;
        while Instant::now() < deadline {
            self.check_running()?;

            let mut answers = Vec::new();
            for member in &self.members {
                // A server that does not listen yet is asked again.
                if let Ok(is_leader) = leads(member.client).await {
                    answers.push(is_leader.then_some(member.client));
                }
            }

            if answers.len() == self.members.len()
                && let Some(leader) = answers.into_iter().flatten().next()
            {
                return Ok(leader);
            }
            sleep(LOOK_AGAIN).await;
        }

        Err(Failure::new(format!("no leader within {LED_WITHIN:?}")))
    }

    /// Fails with the last line of its log if a server has ended.
    pub(crate) fn check_running(&mut self) -> Result<(), Failure> {
        for (member, child) in self.members.iter().zip(&mut self.children) {
            if let Ok(Some(status)) = child.try_wait() {
                let log = read_to_string(member.log(self.directory.path())).unwrap_or_default();
                let last = log.lines().next_back().unwrap_or_default();
                return Err(Failure::new(format!(
                    "server {} has ended ({status}): {last}",
                    member.id
                )));
            }
        }
        Ok(())
    }

    /// The resident memory of the largest server, without that of mapped files.
    pub(crate) fn memory_kib(&self) -> u64 {
        self.children
            .iter()
            .filter_map(|child| read_to_string(format!("/proc/{}/status", child.id())).ok())
            .map(|status| number(&status, "RssAnon"))
            .max()
            .unwrap_or_default()
    }

    /// The costs of the processes so far.
    pub(super) fn usage(&self) -> Result<Usage, Failure> {
        let mut all = Usage::default();
        for child in &self.children {
            let process = format!("/proc/{}", child.id());
            let cannot = || format!("cannot read the CPU time in {process}/stat");
            let stat = read_to_string(format!("{process}/stat")).or_fail(cannot)?;
            let cpu = cpu_time(&stat).ok_or_else(|| Failure::new(cannot()))?;
            all = all.with(Usage::of_process(&process, cpu));
        }
        Ok(all)
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        for child in &mut self.children {
            // Fails if the process has ended by itself. Waiting then removes its entry.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

impl Connections {
    /// The name in the report.
    pub(super) fn title(self) -> &'static str {
        match self {
            Self::OnePerClient => "a connection each",
            Self::Shared => "one shared connection",
        }
    }
}

impl Member {
    fn log(self, directory: &Path) -> PathBuf {
        directory.join(format!("{}.log", self.id))
    }
}

/// The name of a key in a key-value store.
pub(crate) fn key_name(key: u32) -> String {
    format!("k{key:08}")
}

/// Keeps a server that hangs from hanging the benchmark.
pub(crate) async fn in_time<T>(
    request: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let answer = timeout(ANSWER_WITHIN, request).await;
    answer.or_fail(|| format!("no response within {ANSWER_WITHIN:?}"))?
}

/// The time in user and system mode in `/proc/PID/stat`. It includes the threads that have ended.
pub(crate) fn cpu_time(stat: &str) -> Option<Duration> {
    const FIELDS_BEFORE: usize = 11;
    let (_, after_name) = stat.rsplit_once(')')?;
    let mut fields = after_name.split_whitespace().skip(FIELDS_BEFORE);
    let user: u64 = fields.next()?.parse().ok()?;
    let system: u64 = fields.next()?.parse().ok()?;
    Some(Duration::from_millis((user + system) * TICK_MILLIS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cpu_time_is_found_whatever_the_name_of_the_process() {
        let stat = "7 (a (b) c) S 1 7 7 0 -1 4194304 90 0 0 0 120 35 8 9 20 0 4";
        assert_eq!(cpu_time(stat), Some(Duration::from_millis(1_550)));
    }
}
