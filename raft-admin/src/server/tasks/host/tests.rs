//! The tests call each look and each round themselves, so they wait for no interval. Those without files run in simulated
//! time, in which no stall of the machine changes a leader or ends a link.

use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use futures_util::future::try_join_all;
use raft_core::change::MembershipChange;
use raft_core::codec;
use raft_core::config::Config;
use raft_core::host::{GroupInfo, GroupQuery, Host, StateMachines};
use raft_core::id::{GroupId, NodeId};
use raft_core::membership::Membership;
use raft_core::memory::{MemoryHostStores, Network};
use raft_core::units::HumanDuration;
use raft_core::{
    EntryMeta, SnapshotView, StateMachine, StateMachineError, TypedAdapter, TypedStateMachine,
};
use tempfile::{TempDir, tempdir};
use tokio::runtime::Handle;
use tokio::time::{interval, timeout};

use super::sweep::Sweep;
use super::*;
use crate::api::HostReport;
use crate::autopilot::LOOK_EVERY;
use crate::autopilot::{Autopilot, HostObservation, Mode};
use crate::backup::BackupConfig;
use crate::backup::file::Header;
use crate::backup::schedule::Schedule;
use crate::health::SILENT_MILLIS;
use crate::replicas::Replicas;
use crate::server::{Access, AdminOptions, host_router};

const DEADLINE: Duration = Duration::from_secs(120);
const GROUPS: u64 = 5;
const EVERY: u64 = 100;

struct Sum(u64);

impl TypedStateMachine for Sum {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, _: EntryMeta, number: u64) -> u64 {
        self.0 += number;
        self.0
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(self.0.to_string()))
    }

    fn restore(&mut self, from: &mut dyn Read) -> Result<(), StateMachineError> {
        self.0 = (io::read_to_string(from)?.parse()).map_err(StateMachineError::new)?;
        Ok(())
    }

    fn may_block(&self) -> bool {
        false
    }
}

/// Needs no thread, for which simulated time would not wait.
struct Machines;

impl StateMachines for Machines {
    fn open(&self, _: &GroupInfo) -> Result<Box<dyn StateMachine>, StateMachineError> {
        Ok(Box::new(TypedAdapter(Sum(0))))
    }

    fn may_block(&self) -> bool {
        false
    }
}

/// For tests in real time: no stall of the machine lasts for an election timeout.
async fn start(hosts: u64, groups: u64) -> (Network, Vec<Host>) {
    let mut config = Config::default();
    (config.election_timeout, config.disk_stall_timeout) = (DEADLINE / 4, DEADLINE);
    start_with(hosts, groups, config).await
}

/// Hosts with ids from 1. Host 1 has created the groups from 0, with the first three hosts as voters.
async fn start_with(hosts: u64, groups: u64, config: Config) -> (Network, Vec<Host>) {
    let (network, mut all) = (Network::new(), Vec::new());
    for id in 1..=hosts {
        let store = MemoryHostStores::new().open();
        let builder = Host::builder(id, store, network.transport(id), Machines);
        let builder = builder.config(config.clone()).runtime(Handle::current());
        all.push(builder.start().await.unwrap());
    }
    let voters = (1..=hosts.min(3)).map(|id| (id, format!("host-{id}:1")));
    let voters = Membership::of_voters(voters).unwrap();
    let each = (0..groups).map(|group| all[0].create(GroupId::new(group), voters.clone()));
    try_join_all(each.map(IntoFuture::into_future))
        .await
        .unwrap();
    (network, all)
}

async fn until(mut condition: impl AsyncFnMut() -> bool) {
    let mut ticks = interval(Duration::from_millis(20));
    let waiting = async {
        while !condition().await {
            ticks.tick().await;
        }
    };
    timeout(DEADLINE, waiting).await.unwrap();
}

async fn add(host: &Host, group: u64, number: u64) -> u64 {
    let node = host.node(GroupId::new(group)).unwrap();
    let command = codec::encode("command", &number).unwrap();
    codec::decode("response", &node.propose(command).await.unwrap().response).unwrap()
}

/// Four hosts. Host 4 is a learner in the groups below `spares`.
async fn with_spares(spares: u64) -> (Network, Vec<Host>) {
    let (network, hosts) = start_with(4, GROUPS, Config::default()).await;
    for group in (0..spares).map(GroupId::new) {
        let change = MembershipChange::new().add_learner(4, "host-4:1");
        let leader = hosts[0].node(group).unwrap();
        leader.change_membership(change).await.unwrap();
    }
    (network, hosts)
}

fn pilots(mode: Mode) -> [Sweep; 2] {
    [(); 2].map(|()| {
        Sweep::new(Autopilot {
            mode,
            dead_after: HumanDuration(Duration::from_secs(60)),
            ..Autopilot::default()
        })
    })
}

/// The looks of hosts 1 and 2 during this many seconds.
async fn looks(hosts: &[Host], pilots: &mut [Sweep; 2], seconds: u64) -> Vec<String> {
    let mut news = Vec::new();
    for _ in 0..seconds / LOOK_EVERY.as_secs() {
        let mut seen = Vec::new();
        for host in hosts {
            seen.push(HostObservation::of(&HostReport::of(
                &host.status().await.unwrap(),
            )));
        }
        for (own, pilot) in pilots.iter_mut().enumerate() {
            let others = [seen[1 - own].clone(), seen[3].clone()];
            for told in pilot
                .look(&hosts[own], None, &seen[own], &others)
                .await
                .unwrap()
            {
                assert_eq!(told.group.is_some(), told.text.contains("such as group "));
                news.push(told.text);
            }
        }
    }
    news
}

/// Waits until the leader of every group, which is host 1, counts host 3 as silent.
async fn until_silent(hosts: &[Host]) {
    for group in (0..GROUPS).map(GroupId::new) {
        let leader = hosts[0].node(group).unwrap();
        until(async || {
            let peers = leader.status().await.unwrap().raft.peers;
            let peer = peers.iter().find(|peer| peer.id.get() == 3);
            peer.unwrap().last_contact >= Duration::from_millis(SILENT_MILLIS)
        })
        .await;
    }
}

/// The number of groups in which host 3 is a member.
async fn with_host_3(host: &Host) -> usize {
    let mut query = GroupQuery::default();
    query.member = Some(NodeId::new(3));
    host.groups(query).await.unwrap().groups.len()
}

#[tokio::test(start_paused = true)]
async fn a_dead_host_is_replaced_in_each_group_with_a_spare_unless_the_autopilot_only_advises() {
    let (network, hosts) = with_spares(3).await;
    network.isolate(3);
    until_silent(&hosts).await;

    let mut advisers = pilots(Mode::Advise);
    assert_eq!(looks(&hosts, &mut advisers, 60).await, [""; 0]);
    let advice = looks(&hosts, &mut advisers, 10).await;
    assert!(
        advice[0].starts_with("groups that need an operator"),
        "{advice:?}"
    );
    assert!(advice.len() <= 2, "each host advises once: {advice:?}");
    assert_eq!(with_host_3(&hosts[0]).await, 5);

    let (mut pilots, mut news) = (pilots(Mode::On), Vec::new());
    until(async || {
        news.extend(looks(&hosts, &mut pilots, 2).await);
        with_host_3(&hosts[0]).await == 2
    })
    .await;
    let news = news.join("\n");
    assert!(
        news.contains("node 4, which has caught up, replaces it"),
        "{news}"
    );
    assert!(news.contains("the group needs another node"), "{news}");
    for group in 0..GROUPS {
        let summary = hosts[0].group(GroupId::new(group)).await.unwrap().unwrap();
        let third = NodeId::new(if group < 3 { 4 } else { 3 });
        assert!(summary.membership.unwrap().is_voter(third));
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_that_only_the_leaders_host_does_not_hear_stays_in_its_groups() {
    let (network, hosts) = with_spares(GROUPS).await;
    network.cut(1, 3);
    until_silent(&hosts).await;
    let news = looks(&hosts, &mut pilots(Mode::On), 100).await;
    assert_eq!(news.len(), 1, "{news:?}");
    assert!(news[0].contains("because node 2 hears it"), "{news:?}");
    assert_eq!(with_host_3(&hosts[0]).await, 5);
}

#[tokio::test(start_paused = true)]
async fn a_spare_replaces_nobody_if_its_disk_is_full_or_its_host_does_not_answer() {
    let (network, hosts) = with_spares(GROUPS).await;
    network.isolate(3);
    until_silent(&hosts).await;
    let own = HostObservation::of(&HostReport::of(&hosts[0].status().await.unwrap()));
    let mut witness = own.clone();
    witness.id = 2;
    let mut full = own.clone();
    full.id = 4;
    full.disk_is_full = true;
    for others in [vec![witness.clone(), full], vec![witness]] {
        let [mut pilot, _] = pilots(Mode::On);
        for _ in 0..40 {
            pilot.look(&hosts[0], None, &own, &others).await.unwrap();
        }
        assert_eq!(with_host_3(&hosts[0]).await, 5, "{others:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_that_rebalances_at_an_interval_gives_leaderships_away() {
    let (_network, hosts) = start_with(3, 12, Config::default()).await;
    assert_eq!(hosts[0].status().await.unwrap().groups.leader, 12);
    let options = AdminOptions::new(Access::Loopback).rebalance_every(Duration::ZERO);
    let _api = host_router(hosts[0].clone(), options);
    until(async || hosts[0].status().await.unwrap().groups.leader < 12).await;
}

fn schedule(place: &TempDir) -> Schedule {
    let config = BackupConfig {
        directory: Some(place.path().into()),
        every: HumanDuration(Duration::from_secs(EVERY)),
        keep: 2,
        ..BackupConfig::default()
    };
    Schedule::new(&config, Some("orders".into())).unwrap()
}

/// The number of backups that a round in this interval writes.
async fn written(schedule: &mut Schedule, host: &Host, interval: u64) -> usize {
    let replicas = Replicas::Hosted(host.clone());
    let round = schedule
        .round(&replicas, || interval * EVERY)
        .await
        .unwrap();
    assert_eq!(round.failure, None);
    round.written
}

/// The backups of a group, the newest last.
fn files(place: &TempDir, group: u64) -> Vec<PathBuf> {
    let entries = fs::read_dir(place.path().join(format!("g{group}"))).unwrap();
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files
}

fn open(file: &Path) -> (Header, BufReader<File>) {
    let mut data = BufReader::new(File::open(file).unwrap());
    (Header::read(&mut data).unwrap(), data)
}

#[tokio::test]
async fn only_changed_groups_are_backed_up_once_in_an_interval_and_a_backup_can_be_restored() {
    let (place, (_network, hosts)) = (tempdir().unwrap(), start(1, 3).await);
    let (host, mut schedule) = (&hosts[0], schedule(&place));
    assert_eq!(written(&mut schedule, host, 1).await, 3);
    for interval in 2..5 {
        add(host, 1, 10).await;
        assert_eq!(written(&mut schedule, host, interval - 1).await, 0);
        assert_eq!(written(&mut schedule, host, interval).await, 1);
    }
    assert_eq!([0, 1, 2].map(|group| files(&place, group).len()), [1, 2, 1]);
    let mut restarted = self::schedule(&place);
    assert_eq!(written(&mut restarted, host, 5).await, 0);

    assert_eq!(add(host, 1, 5).await, 35);
    let (header, state) = open(&files(&place, 1)[1]);
    let node = host.node(GroupId::new(1)).unwrap();
    node.restore_backup(header.backup, state).await.unwrap();
    assert_eq!(add(host, 1, 0).await, 30);
}

#[tokio::test]
async fn an_unchanged_group_is_backed_up_again_if_its_backup_is_missing_corrupt_or_of_a_different_state()
 {
    let (place, (_network, hosts)) = (tempdir().unwrap(), start(1, 1).await);
    add(&hosts[0], 0, 1).await;
    let mut first = schedule(&place);
    assert_eq!(written(&mut first, &hosts[0], 1).await, 1);
    fs::remove_file(&files(&place, 0)[0]).unwrap();
    assert_eq!(written(&mut first, &hosts[0], 2).await, 1);

    let file = &files(&place, 0)[0];
    let mut bytes = fs::read(file).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(file, bytes).unwrap();
    assert_eq!(written(&mut schedule(&place), &hosts[0], 3).await, 1);

    let (_network, again) = start(1, 1).await;
    add(&again[0], 0, 2).await;
    assert_eq!(written(&mut schedule(&place), &again[0], 4).await, 1);
    let index = |file: &PathBuf| open(file).0.backup.snapshot.id().index;
    let indexes: Vec<_> = files(&place, 0).iter().map(index).collect();
    assert_eq!(indexes[0], indexes[1]);
}

#[tokio::test]
async fn each_group_is_backed_up_only_by_the_host_that_leads_it() {
    let (_network, hosts) = start(3, GROUPS).await;
    hosts[0].rebalance().await.unwrap();
    until(async || {
        let mut sum = 0;
        for host in &hosts {
            sum += written(&mut schedule(&tempdir().unwrap()), host, 1).await;
        }
        sum == 5
    })
    .await;
}

#[tokio::test]
async fn groups_whose_backups_keep_failing_starve_no_others() {
    let (place, (_network, hosts)) = (tempdir().unwrap(), start(1, 260).await);
    let blocked = |group| place.path().join(format!("g{group}"));
    for group in 0..256 {
        fs::write(blocked(group), "not a directory").unwrap();
    }
    let mut schedule = schedule(&place);
    let replicas = Replicas::Hosted(hosts[0].clone());
    let first = schedule.round(&replicas, || EVERY).await.unwrap();
    assert_eq!((first.written, first.failed), (0, 256));
    assert!(first.failure.unwrap().1.contains(": cannot write "));
    fs::remove_file(blocked(7)).unwrap();
    let second = schedule.round(&replicas, || EVERY).await.unwrap();
    assert_eq!((second.written, second.failed), (5, 255));
}
