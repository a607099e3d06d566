//! One run of many groups: creates them, lets them idle, writes, overloads one, loses and restarts a host, and recovers it.

use std::fs::{read_dir, read_to_string};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{TryStreamExt as _, stream};
use raft_admin::failure::{Failure, OrFail};
use raft_core::config::Config;
use raft_core::host::{GroupCounts, GroupInfo, Host, HostLimits};
use raft_core::id::GroupId;
use raft_core::membership::Membership;
use raft_core::node::{Node, ProposeError};
use raft_core::transport::Transport as _;
use raft_store_wal::{WalConfig, open_host};
use raft_transport_tcp::{TcpTransport, TransportConfig};
use tokio::time::{Instant, sleep};

use super::recovery::recover_all;
use crate::load::{CallError, Counts, Load, Measured, Operation, measure};
use crate::sink::Sink;
use crate::usage::{cpu, number};
use crate::writes::call_error;

/// The circumstances of a run.
pub(super) struct Plan {
    pub(super) groups: u32,
    pub(super) writers: u16,
    pub(super) payload: usize,
    pub(super) election_timeout: Duration,
    /// The time to measure idle groups, and writes.
    pub(super) time: Duration,
}

/// A host with what its restart needs. Its node id is its position plus one.
struct Machine {
    host: Host,
    transport: TcpTransport,
    directory: PathBuf,
}

/// The replicas of a group, and the position of the one that has led it last.
struct Group {
    nodes: Vec<Node>,
    leader: AtomicUsize,
}

/// One write at the leader of the next of some groups.
struct Write {
    hosts: Vec<Host>,
    groups: Arc<[Group]>,
    among: Range<usize>,
    next: AtomicUsize,
    payload: Bytes,
}

pub(super) const HOSTS: u16 = 3;
const LED_WITHIN: Duration = Duration::from_secs(300);
const LOOK_AGAIN: Duration = Duration::from_millis(10);
/// The number of creations that are requested at once.
const CREATIONS_MAX: usize = 8_192;
/// The writes per second to the groups beside an overloaded one.
const LIGHT_RATE: u32 = 1_000;

/// Returns the writes, the facts that the peer has too, and the others, in the order of the report.
pub(super) async fn measure_here(
    plan: &Plan,
    directory: &Path,
) -> Result<(Measured, [f64; 6], [f64; 3]), Failure> {
    let mut machines = Vec::new();
    for id in 1..=u64::from(HOSTS) {
        machines.push(start(id, "127.0.0.1:0", directory.join(id.to_string()), plan).await?);
    }
    let hosts: Vec<Host> = machines.iter().map(|it| it.host.clone()).collect();
    let (empty, began) = (footprint(), Instant::now());
    create(&machines, plan.groups).await?;
    let created = began.elapsed();

    // The links between the hosts are idle after ten election timeouts.
    sleep((11 * plan.election_timeout).min(3 * plan.time)).await;
    let before = cpu().unwrap_or_default();
    sleep(plan.time).await;
    let cores = (cpu().unwrap_or_default() - before).div_duration_f64(plan.time);
    let replicas = f64::from(plan.groups) * f64::from(HOSTS);
    let mut used = footprint();
    for (used, empty) in used.iter_mut().zip(empty) {
        *used = (*used - empty) / replicas;
    }

    let (writes, slowdown) = write(&hosts, plan).await?;
    drop(hosts);
    let (failover, restart) = lose_host(&mut machines, plan).await?;
    let recovery = lose_quorum(machines, directory, plan).await?;
    let ([memory, threads, descriptors], idle) = (used, cores * 100.0 / f64::from(HOSTS));
    let (created, failover) = (created.as_secs_f64(), failover.as_secs_f64());
    let facts = [created, memory, threads, descriptors, idle, failover];
    Ok((
        writes,
        facts,
        [restart.as_secs_f64(), slowdown, recovery.as_secs_f64()],
    ))
}

async fn start(
    id: u64,
    address: &str,
    directory: PathBuf,
    plan: &Plan,
) -> Result<Machine, Failure> {
    let (mut config, mut limits) = (Config::default(), HostLimits::default());
    config.election_timeout = plan.election_timeout;
    config.heartbeat_interval = plan.election_timeout / 5;
    config.disk_stall_timeout = plan.election_timeout.saturating_mul(10);
    limits.groups_max = plan.groups as usize;
    let store =
        open_host(&directory, &WalConfig::default()).or_fail(|| "cannot open a log".into())?;
    let transport = TcpTransport::bind_plaintext(address, TransportConfig::default());
    let transport = transport.or_fail(|| "no port".into())?;
    let host = Host::builder(id, store, transport.clone(), |_: &GroupInfo| {
        Ok(Sink::default())
    });
    let host = host.config(config).limits(limits).start().await;
    Ok(Machine {
        host: host.or_fail(|| format!("cannot start host {id}"))?,
        transport,
        directory,
    })
}

/// The hosts create the groups in turn, and so lead equally many.
async fn create(machines: &[Machine], groups: u32) -> Result<(), Failure> {
    let addresses = machines
        .iter()
        .map(|it| it.transport.listen_address().to_string());
    let members = Membership::of_voters((1_u64..).zip(addresses)).or_fail(|| "members".into())?;
    let creations = (0..groups)
        .zip(machines.iter().cycle())
        .map(|(id, machine)| {
            let creation = machine
                .host
                .create(GroupId::new(id.into()), members.clone());
            Ok(creation.within(LED_WITHIN))
        });
    let created = stream::iter(creations)
        .try_for_each_concurrent(CREATIONS_MAX, |it| async { it.await.map(drop) });
    created.await.or_fail(|| "cannot create a group".into())
}

/// Returns the writes to all groups, and the factor by which an overloaded group raises the p99 of light writes to the others.
async fn write(hosts: &[Host], plan: &Plan) -> Result<(Measured, f64), Failure> {
    let group = |id: u32| {
        let nodes = hosts
            .iter()
            .filter_map(|host| host.node(GroupId::new(id.into())));
        Group {
            nodes: nodes.collect(),
            leader: AtomicUsize::new(id as usize % hosts.len()),
        }
    };
    let groups: Arc<[Group]> = (0..plan.groups).map(group).collect();

    let to = async |among, load, time| {
        let write = Write {
            hosts: hosts.to_vec(),
            groups: Arc::clone(&groups),
            among,
            next: AtomicUsize::new(0),
            payload: vec![0x5a; plan.payload].into(),
        };
        measure(write, load, time).await.map_err(Failure::new)
    };
    let (heavy, light, time) = (
        Load::Callers(plan.writers),
        Load::Rate(LIGHT_RATE),
        plan.time / 2,
    );

    let writes = to(0..groups.len(), heavy, plan.time).await?;
    let others = 1.min(groups.len() - 1)..groups.len();
    let alone = to(others.clone(), light, time).await?;
    let (beside, _) = tokio::try_join!(to(others, light, time), to(0..1, heavy, time))?;
    Ok((writes, beside.p99.div_duration_f64(alone.p99)))
}

/// Closes the connections of a host, as the end of its process would. Returns the time until the others lead all groups, and
/// the time from its next start until it knows the leader of each.
async fn lose_host(
    machines: &mut Vec<Machine>,
    plan: &Plan,
) -> Result<(Duration, Duration), Failure> {
    let all = plan.groups as usize;
    await_groups(machines, all, |it| it.leader).await?;
    let (victim, lost) = (machines.remove(0), Instant::now());
    victim.transport.stop();
    let (stopped, led) = tokio::join!(victim.host.shutdown(), async {
        await_groups(machines, all, |it| it.leader).await?;
        Ok::<_, Failure>(lost.elapsed())
    });
    stopped.or_fail(|| "the lost host has failed".into())?;
    let (address, began) = (
        victim.transport.listen_address().to_string(),
        Instant::now(),
    );
    drop(victim.transport);
    let restarted = start(victim.host.id().get(), &address, victim.directory, plan).await?;
    await_groups(std::slice::from_ref(&restarted), all, |it| {
        it.leader + it.follower
    })
    .await?;
    machines.push(restarted);
    Ok((led?, began.elapsed()))
}

/// Stops all hosts, and returns the time to recover the first one. Checks that it then leads every group.
async fn lose_quorum(
    machines: Vec<Machine>,
    directory: &Path,
    plan: &Plan,
) -> Result<Duration, Failure> {
    for machine in &machines {
        machine.transport.stop();
    }
    for machine in machines {
        machine
            .host
            .shutdown()
            .await
            .or_fail(|| "a host has failed".into())?;
    }
    let directory = directory.join("1");
    let time = recover_all(&directory)?;
    let survivor = start(1, "127.0.0.1:0", directory, plan).await?;
    await_groups(&[survivor], plan.groups as usize, |it| it.leader).await?;
    Ok(time)
}

/// Waits until these hosts together have this many groups of one kind.
async fn await_groups(
    machines: &[Machine],
    wanted: usize,
    count: impl Fn(&GroupCounts) -> usize,
) -> Result<(), Failure> {
    let deadline = Instant::now() + LED_WITHIN;
    while Instant::now() < deadline {
        let mut total = 0;
        for machine in machines {
            let status = machine.host.status().await;
            total += count(&status.or_fail(|| "a host has stopped".into())?.groups);
        }
        if total >= wanted {
            return Ok(());
        }
        sleep(LOOK_AGAIN).await;
    }
    Err(Failure::new(format!("no leader within {LED_WITHIN:?}")))
}

impl Operation for Write {
    async fn call(&self) -> Result<(), CallError> {
        let next = self.among.start + self.next.fetch_add(1, Ordering::Relaxed) % self.among.len();
        let group = self.groups.get(next);
        let leader = group.and_then(|it| it.nodes.get(it.leader.load(Ordering::Relaxed)));
        let Some((group, leader)) = group.zip(leader) else {
            return Err(CallError::Final("a replica does not run".to_owned()));
        };
        let proposed = leader.propose(self.payload.clone()).await;
        if let Err(ProposeError::NotLeader { leader }) = proposed
            && let Some(at) = group.nodes.iter().position(|it| Some(it.id()) == leader)
        {
            group.leader.store(at, Ordering::Relaxed);
        }
        proposed.map(drop).map_err(|error| call_error(&error))
    }

    async fn counts(&self) -> Result<Counts, String> {
        let mut counts = Counts::default();
        for host in &self.hosts {
            let counters = host.status().await.map_err(|it| it.to_string())?.counters;
            counts.syncs += counters.commits;
            counts.messages += counters.messages_sent;
        }
        Ok(counts)
    }
}

/// The resident memory in KiB, the threads and the open descriptors of this process.
fn footprint() -> [f64; 3] {
    let status = read_to_string("/proc/self/status").unwrap_or_default();
    let descriptors = read_dir("/proc/self/fd").map_or(0, Iterator::count) as u64;
    [
        number(&status, "VmRSS"),
        number(&status, "Threads"),
        descriptors,
    ]
    .map(|it| it as f64)
}
