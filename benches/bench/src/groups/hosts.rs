//! One run of many groups: creates them, lets them idle, writes, and cuts off a host.

use std::fs::{read_dir, read_to_string};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use raft_admin::failure::{Failure, OrFail};
use raft_core::config::Config;
use raft_core::consensus::{Leadership, RoleName};
use raft_core::id::GroupId;
use raft_core::membership::Membership;
use raft_core::node::Node;
use raft_core::transport::Transport as _;
use raft_store_wal::{WalConfig, WalGroups, open_groups};
use raft_transport_tcp::{TcpTransport, TransportConfig};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::cluster::counts;
use crate::load::{CallError, Counts, Load, Measured, Operation, measure};
use crate::sink::Sink;
use crate::usage::cpu;

/// The circumstances of a run.
pub(super) struct Plan {
    pub(super) groups: u32,
    pub(super) writers: u16,
    pub(super) payload: usize,
    pub(super) election_timeout: Duration,
    /// The time to measure idle groups, and writes.
    pub(super) time: Duration,
}

/// One member of one group. Its node id is the number of its host.
struct Member {
    node: Node,
    leadership: watch::Receiver<Leadership>,
    transport: TcpTransport,
}

type Group = Vec<Member>;

/// One write at the leader of the next group.
struct Write {
    groups: Arc<[Group]>,
    next: AtomicUsize,
    payload: Bytes,
}

pub(super) const HOSTS: u16 = 3;
const LED_WITHIN: Duration = Duration::from_secs(300);
const LOOK_AGAIN: Duration = Duration::from_millis(5);

/// Returns the writes, and the facts in the order of the report.
pub(super) async fn measure_here(
    plan: &Plan,
    directory: &Path,
) -> Result<(Measured, [f64; 6]), Failure> {
    let open = |host: u16| open_groups(directory.join(host.to_string()), &WalConfig::default());
    let logs: Result<Vec<WalGroups>, _> = (1..=HOSTS).map(open).collect();
    let logs = logs.or_fail(|| "cannot open a log".into())?;
    let (empty, began) = (footprint(), Instant::now());
    let mut groups = Vec::new();
    for id in 1..=plan.groups {
        let group = start_group(GroupId::new(id.into()), &logs, plan).await;
        let advice = || {
            format!(
                "cannot start group {id} (if descriptors or threads have run out, raise `ulimit -n` or `-u`)"
            )
        };
        groups.push(group.or_fail(advice)?);
    }
    let groups: Arc<[Group]> = groups.into();
    await_leaders(&groups, None).await?;
    let created = began.elapsed();

    sleep(plan.time / 2).await;
    let before = cpu().unwrap_or_default();
    sleep(plan.time).await;
    let cores = (cpu().unwrap_or_default() - before).div_duration_f64(plan.time);
    let replicas = f64::from(plan.groups) * f64::from(HOSTS);
    let mut used = footprint();
    for (used, empty) in used.iter_mut().zip(empty) {
        *used = (*used - empty) / replicas;
    }

    let write = Write {
        groups: Arc::clone(&groups),
        next: AtomicUsize::new(0),
        payload: vec![0x5a; plan.payload].into(),
    };
    let writes = measure(write, Load::Callers(plan.writers), plan.time).await;
    let writes = writes.map_err(Failure::new)?;

    let failover = lose_host(&groups).await?;
    let ([memory, threads, descriptors], idle) = (used, cores * 100.0 / f64::from(HOSTS));
    let (created, failover) = (created.as_secs_f64(), failover.as_secs_f64());
    let facts = [created, memory, threads, descriptors, idle, failover];
    Ok((writes, facts))
}

async fn start_group(id: GroupId, logs: &[WalGroups], plan: &Plan) -> Result<Group, Failure> {
    let mut config = Config::default();
    config.election_timeout = plan.election_timeout;
    config.heartbeat_interval = plan.election_timeout / 5;
    config.disk_stall_timeout = plan.election_timeout.saturating_mul(10);
    let bind = |_| TcpTransport::bind_plaintext("127.0.0.1:0", TransportConfig::default());
    let transports: Result<Vec<_>, _> = logs.iter().map(bind).collect();
    let transports = transports.or_fail(|| "no port".into())?;
    let addresses = transports.iter().map(|it| it.listen_address().to_string());
    let members = Membership::of_voters((1_u64..).zip(addresses)).or_fail(|| "members".into())?;
    let mut group = Vec::new();
    for ((host, log), transport) in (1_u64..).zip(logs).zip(transports) {
        let stores = log.open(id).or_fail(|| "its stores".into())?;
        let node = Node::builder(host, stores, transport.clone(), Sink::default())
            .group(id)
            .config(config.clone())
            .initial_membership(members.clone());
        let node = node.start().await.or_fail(|| format!("host {host}"))?;
        group.push(Member {
            leadership: node.watch(),
            node,
            transport,
        });
    }
    Ok(group)
}

/// Closes the connections of the host that leads the first group, as the end of its process would. Returns the time until
/// the others lead all groups.
async fn lose_host(groups: &[Group]) -> Result<Duration, Failure> {
    let victim = await_leaders(groups, None).await?;
    let lost = Instant::now();
    for member in groups.iter().filter_map(|group| group.get(victim)) {
        member.transport.stop();
        let node = member.node.clone();
        tokio::spawn(async move { node.shutdown().await });
    }
    await_leaders(groups, Some(victim)).await?;
    Ok(lost.elapsed())
}

/// Waits until a different host than `except` leads each group, and returns the one that leads the first.
async fn await_leaders(groups: &[Group], except: Option<usize>) -> Result<usize, Failure> {
    let (deadline, mut first) = (Instant::now() + LED_WITHIN, None);
    for group in groups {
        let host = loop {
            match leader_of(group, except) {
                Some((host, _)) => break host,
                None if Instant::now() < deadline => sleep(LOOK_AGAIN).await,
                None => return Err(Failure::new(format!("no leader within {LED_WITHIN:?}"))),
            }
        };
        first.get_or_insert(host);
    }
    Ok(first.unwrap_or_default())
}

fn leader_of(group: &Group, except: Option<usize>) -> Option<(usize, &Member)> {
    let leads = |member: &Member| member.leadership.borrow().role == RoleName::Leader;
    let mut members = group.iter().enumerate();
    members.find(|(host, member)| Some(*host) != except && leads(member))
}

impl Operation for Write {
    async fn call(&self) -> Result<(), CallError> {
        let next = self.next.fetch_add(1, Ordering::Relaxed) % self.groups.len();
        let group = self.groups.get(next);
        let Some((_, leader)) = group.and_then(|group| leader_of(group, None)) else {
            return Err(CallError::Retryable("a group has no leader".to_owned()));
        };
        match leader.node.propose(self.payload.clone()).await {
            Ok(_) => Ok(()),
            Err(error) if error.is_retryable() => Err(CallError::Retryable(error.to_string())),
            Err(error) => Err(CallError::Final(error.to_string())),
        }
    }

    async fn counts(&self) -> Result<Counts, String> {
        let members = self.groups.iter().flatten();
        let nodes: Vec<Node> = members.map(|member| member.node.clone()).collect();
        Ok(counts(&nodes).await)
    }
}

/// The resident memory in KiB, the threads and the open descriptors of this process.
fn footprint() -> [f64; 3] {
    let status = read_to_string("/proc/self/status").unwrap_or_default();
    let number = |name: &str| {
        let rest = status.lines().find_map(|line| line.strip_prefix(name));
        let word = rest.and_then(|rest| rest.split_whitespace().next());
        word.and_then(|word| word.parse().ok()).unwrap_or_default()
    };
    let descriptors = read_dir("/proc/self/fd").map_or(0, Iterator::count);
    [number("VmRSS:"), number("Threads:"), descriptors as f64]
}
