//! The cluster fixture with many groups on each host, and the waits that its tests need.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::ops::{Deref, DerefMut, Range, RangeInclusive};
use std::panic::Location;
use std::sync::OnceLock;
use std::time::Duration;

use raft_core::MembershipChange;
use raft_core::host::{
    GroupCounts, GroupQuery, GroupState, Host, HostBuilder, HostCounters, HostStatus,
};
use raft_core::node::Node;
use tokio::runtime::Handle;
use tokio::time::sleep;

use super::group::Cluster;
use crate::machines::Books;
use crate::nodes::{group, lines, members, write};
use crate::waits::{POLL, patiently, soon, succeeds};

/// The default election timeout.
pub const TIMEOUT: Duration = Duration::from_millis(300);

/// Hosts 1 to n. Their network, settings and disks are the fields of a [`Cluster`].
pub struct Hosts {
    cluster: Cluster,
    pub books: BTreeMap<u64, Books>,
    pub running: BTreeMap<u64, Host>,
}

impl Hosts {
    /// The parts of `size` hosts.
    pub fn unstarted(size: u64) -> Self {
        Self {
            cluster: Cluster::unstarted(size),
            books: (1..=size).map(|id| (id, Books::default())).collect(),
            running: BTreeMap::new(),
        }
    }

    /// `size` hosts, with idle groups 1 to `groups`. Hosts 1 to 3 are their voters, and host 1 leads them.
    pub async fn with_groups(size: u64, groups: u64) -> Self {
        Self::unstarted(size).and_groups(groups).await
    }

    /// As [`Hosts::with_groups`], on these parts.
    pub async fn and_groups(mut self, groups: u64) -> Self {
        self.start_all().await;
        let create = |number| self.host(1).create(group(number), members(3)).into_future();
        let created: Vec<_> = (1..=groups).map(create).map(tokio::spawn).collect();
        for created in created {
            succeeds(created).await.unwrap();
        }
        self.become_idle().await;
        assert_eq!(self.counts(1).await.leader as u64, groups);
        self
    }

    pub fn builder(&self, id: u64) -> HostBuilder {
        self.cluster.host_builder(id, self.books[&id].clone())
    }

    pub async fn start(&mut self, id: u64) {
        let host = succeeds(self.builder(id).runtime(Handle::current()).start()).await;
        self.running.insert(id, host);
    }

    pub async fn start_all(&mut self) {
        for id in 1..=self.disks.len() as u64 {
            self.start(id).await;
        }
    }

    pub async fn shut_down(&mut self, id: u64) {
        succeeds(self.running.remove(&id).unwrap().shutdown()).await;
    }

    /// Cuts the power of a host, which sends nothing more. Heals the network afterwards.
    pub async fn crash(&mut self, id: u64) {
        let host = self.running.remove(&id).unwrap();
        self.network.isolate(id);
        self.disks[&id].crash();
        // The host stops at its next write.
        drop(soon(host.create(group(u64::MAX), members(id)).into_future()).await);
        drop(soon(host.shutdown()).await);
        self.network.heal();
    }

    pub fn host(&self, id: u64) -> &Host {
        &self.running[&id]
    }

    #[track_caller]
    pub fn node(&self, id: u64, number: u64) -> Node {
        self.host(id).node(group(number)).unwrap()
    }

    pub async fn status(&self, id: u64) -> HostStatus {
        self.host(id).status().await.unwrap()
    }

    pub async fn counts(&self, id: u64) -> GroupCounts {
        self.status(id).await.groups
    }

    pub async fn state(&self, id: u64, number: u64) -> Option<GroupState> {
        let summary = self.host(id).group(group(number)).await.unwrap();
        summary.map(|summary| summary.state)
    }

    /// The sum of a counter over the running hosts.
    pub async fn total(&self, counter: fn(HostCounters) -> u64) -> u64 {
        let mut total = 0;
        for id in self.running.keys() {
            total += counter(self.status(*id).await.counters);
        }
        total
    }

    pub async fn change(&self, id: u64, number: u64, change: MembershipChange) {
        succeeds(self.node(id, number).change_membership(change)).await;
    }

    /// Waits for a condition. A failure names the line of the caller, and describes the hosts.
    #[track_caller]
    pub fn until(&self, holds: impl AsyncFn() -> bool) -> impl Future<Output = ()> {
        let caller = Location::caller();
        async move {
            let polled = patiently(async {
                while !holds().await {
                    sleep(POLL).await;
                }
            });
            let has_held = polled.await.is_some();
            assert!(has_held, "{caller}: never held\n{}", self.describe().await);
        }
    }

    /// Waits until no group has sent a message for longer than any election timeout.
    #[track_caller]
    pub fn become_idle(&self) -> impl Future<Output = ()> {
        self.until(async || self.messages_during(3 * TIMEOUT).await == 0)
    }

    /// Waits until these hosts together lead this number of groups.
    #[track_caller]
    pub fn lead(&self, ids: RangeInclusive<u64>, count: usize) -> impl Future<Output = ()> {
        self.until(async move || {
            let mut led = 0;
            for id in ids.clone() {
                led += self.counts(id).await.leader;
            }
            led == count
        })
    }

    /// Waits until a replica is in this state, or with `None` until there is none.
    #[track_caller]
    pub fn reaches(
        &self,
        id: u64,
        number: u64,
        state: impl Into<Option<GroupState>>,
    ) -> impl Future<Output = ()> {
        let state = state.into();
        self.until(async move || self.state(id, number).await == state)
    }

    /// Waits until a replica's machine has exactly these lines.
    #[track_caller]
    pub fn holds(&self, id: u64, number: u64, numbers: Range<usize>) -> impl Future<Output = ()> {
        let expected = Some(lines(numbers));
        self.until(async move || self.books[&id].lines(number) == expected)
    }

    /// The number of messages that the groups send in this time.
    pub async fn messages_during(&self, time: Duration) -> u64 {
        let before = self.total(|it| it.messages_sent).await;
        sleep(time).await;
        self.total(|it| it.messages_sent).await - before
    }

    /// Waits until exactly one running host leads the group, and returns it. The replicas that a recovery has given up
    /// do not count, because they may elect a leader of their own, and do so first.
    pub async fn leader(&self, number: u64) -> u64 {
        let epoch = |host: &Host| Some(host.node(group(number))?.identity().epoch);
        let found = OnceLock::new();
        self.until(async || {
            let latest = self.running.values().filter_map(epoch).max();
            let mut leaders = Vec::new();
            for (id, host) in &self.running {
                let leads = self.state(*id, number).await == Some(GroupState::Leader);
                leaders.extend((leads && epoch(host) == latest).then_some(*id));
            }
            matches!(leaders[..], [leader] if found.set(leader).is_ok())
        })
        .await;
        found.into_inner().unwrap()
    }

    /// Proposes lines at the leader of each of these groups.
    pub async fn write(&self, groups: RangeInclusive<u64>, numbers: Range<usize>) {
        for number in groups {
            let leader = self.leader(number).await;
            write(&self.node(leader, number), numbers.clone()).await;
        }
    }

    async fn describe(&self) -> String {
        let mut text = String::new();
        let mut query = GroupQuery::default();
        query.limit = 3;
        for (id, host) in &self.running {
            let status = host.status().await;
            let status = status.map(|it| (it.groups, it.peers, it.counters));
            writeln!(text, "host {id}: {status:?}").unwrap();
            for it in host.groups(query.clone()).await.unwrap_or_default().groups {
                let members = it.membership.map(|it| it.to_string());
                let facts = (it.state, it.problem, it.leadership, it.committed, members);
                writeln!(text, "  group {}: {facts:?}", it.info.id).unwrap();
            }
        }
        text
    }
}

impl Deref for Hosts {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl DerefMut for Hosts {
    fn deref_mut(&mut self) -> &mut Cluster {
        &mut self.cluster
    }
}

#[tokio::test(start_paused = true)]
async fn a_crash_in_these_tests_hands_nothing_over() {
    let mut hosts = Hosts::with_groups(3, 1).await;
    let leadership = *hosts.node(2, 1).watch().borrow();
    hosts.crash(1).await;
    assert!(!hosts.network.is_attached(1));
    assert_eq!(hosts.node(2, 1).watch().borrow().term, leadership.term);
}
