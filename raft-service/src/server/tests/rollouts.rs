//! Rollouts of correct programs, which must take no group down.

use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::Router;
use raft_core::id::NodeId;
use raft_core::node::{ProposeError, ProposeOptions};
use raft_core::{Membership, Node, codec};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::application::Application;
use super::{Cluster, DEADLINE, until};
use crate::{EntryMeta, Group, GroupId, Groups, IdempotencyKey, Replicated, Service};

/// A code of at most `LENGTH` characters.
#[derive(Serialize, Deserialize)]
#[serde(try_from = "String")]
struct Code<const LENGTH: usize>(String);

#[derive(Serialize, Deserialize)]
enum First {
    Add,
}

#[derive(Serialize, Deserialize)]
enum Second {
    Add,
    Clear,
}

pub(super) trait Command: Serialize + DeserializeOwned + Send + Sync + 'static {}

/// Counts its commands.
#[derive(Serialize, Deserialize)]
pub(super) struct Tally<C>(u64, PhantomData<C>);

/// Keeps its commands.
#[derive(Default, Serialize, Deserialize)]
struct Codes<const LENGTH: usize>(Vec<Code<LENGTH>>);

/// Each start gives it a different value, as a default from the clock does.
#[derive(Default, Serialize, Deserialize)]
struct Stamped {
    #[serde(default = "next_stamp")]
    stamp: u64,
}

#[derive(Default, Serialize, Deserialize)]
struct Unstamped {}

/// Counts its commands, and answers `true` with a response that bincode cannot encode.
#[derive(Default, Serialize, Deserialize)]
struct Bookings(u64);

#[derive(Debug, Serialize, Deserialize)]
struct Conflict {
    #[serde(flatten)]
    details: BTreeMap<String, u64>,
}

/// The nodes or hosts that run.
pub(super) struct Fleet {
    running: BTreeMap<usize, Application>,
    pub(super) cluster: Cluster,
    is_hosted: bool,
}

pub(super) enum Handle<S> {
    Lone(Group<S>),
    Host(Groups<S>),
}

impl<const LENGTH: usize> TryFrom<String> for Code<LENGTH> {
    type Error = &'static str;

    fn try_from(code: String) -> Result<Self, Self::Error> {
        if code.len() > LENGTH {
            return Err("the code is too long");
        }
        Ok(Self(code))
    }
}

impl<C: Serialize + DeserializeOwned + Send + Sync + 'static> Command for C {}

impl<C> Default for Tally<C> {
    fn default() -> Self {
        Self(0, PhantomData)
    }
}

impl<C: Command> Replicated for Tally<C> {
    type Command = C;
    type Response = u64;

    fn apply(&mut self, _: EntryMeta, _: C) -> u64 {
        self.0 += 1;
        self.0
    }
}

impl<const LENGTH: usize> Replicated for Codes<LENGTH> {
    type Command = Code<LENGTH>;
    type Response = ();

    fn apply(&mut self, _: EntryMeta, code: Self::Command) {
        self.0.push(code);
    }
}

impl Replicated for Stamped {
    type Command = ();
    type Response = ();

    fn apply(&mut self, _: EntryMeta, (): ()) {
        self.stamp = 0;
    }
}

impl Replicated for Unstamped {
    type Command = ();
    type Response = ();

    fn apply(&mut self, _: EntryMeta, (): ()) {}
}

impl Replicated for Bookings {
    type Command = bool;
    type Response = Result<u64, Conflict>;

    fn apply(&mut self, _: EntryMeta, is_conflict: bool) -> Self::Response {
        self.0 += 1;
        if is_conflict {
            let details = BTreeMap::new();
            return Err(Conflict { details });
        }
        Ok(self.0)
    }
}

impl Fleet {
    pub(super) fn new(size: usize, is_hosted: bool) -> Self {
        let keys = if is_hosted {
            "raft.wal.segment = '1MiB'\nplacement.move_delay = '0s'\n"
        } else {
            "raft.wal.segment = '1MiB'\n"
        };

        Self {
            running: BTreeMap::new(),
            cluster: Cluster::with_elections(size, keys),
            is_hosted,
        }
    }

    /// Three members that have a replica and a vote each.
    pub(super) async fn of<S: Replicated + Default>(is_hosted: bool) -> (Self, Vec<Group<S>>) {
        let mut fleet = Self::new(3, is_hosted);
        let groups = fleet.found().await;
        (fleet, groups)
    }

    async fn found<S: Replicated + Default>(&mut self) -> Vec<Group<S>> {
        let mut groups = Vec::new();
        for handle in self.start_all::<S>(1..=3).await {
            groups.push(handle.group().await);
        }

        let node = groups[0].node().await.unwrap();
        until(async || membership(&node).await.voters().len() == 3).await;
        groups
    }

    pub(super) async fn start<S: Replicated + Default>(&mut self, id: usize) -> Handle<S> {
        self.stop(id).await;
        let (service, handle) = if self.is_hosted {
            let groups = Groups::in_memory(|_| S::default()).with_timeout(DEADLINE);
            let service = Service::many_groups("test-shops", groups.clone(), Router::new());
            (service, Handle::Host(groups))
        } else {
            let group = Group::in_memory(S::default).with_timeout(DEADLINE);
            let service = Service::one_group("test-shops", group.clone(), Router::new());
            (service, Handle::Lone(group))
        };

        let application = self.cluster.embed(id, service).await;
        self.running.insert(id, application);
        handle
    }

    pub(super) async fn start_all<S: Replicated + Default>(
        &mut self,
        ids: impl IntoIterator<Item = usize>,
    ) -> Vec<Handle<S>> {
        let mut handles = Vec::new();
        for id in ids {
            handles.push(self.start(id).await);
        }
        handles
    }

    pub(super) async fn stop(&mut self, id: usize) {
        if let Some(application) = self.running.remove(&id) {
            application.stop().await;
        }
    }

    /// Waits until the verdict on the whole cluster, as node 1 has it, contains all these words.
    async fn verdict_says(&self, words: &[&str]) {
        let path = if self.is_hosted {
            "/raft/hosts"
        } else {
            "/raft/cluster"
        };
        self.shows(path, words).await;
    }

    /// As [`Self::shows`], for a route of one group.
    async fn group_shows(&self, group: GroupId, route: &str, words: &[&str]) {
        let path = if self.is_hosted {
            format!("/raft/groups/{group}{route}")
        } else {
            format!("/raft{route}")
        };
        self.shows(&path, words).await;
    }

    pub(super) async fn shows(&self, path: &str, words: &[&str]) {
        until(async || {
            let (_, body) = self.cluster.send(1, "GET", path).await;
            words.iter().all(|word| body.contains(word))
        })
        .await;
    }
}

impl<S: Replicated> Handle<S> {
    /// The group, once its local replica serves.
    pub(super) async fn group(&self) -> Group<S> {
        let group = match self {
            Self::Lone(group) => group.clone(),
            Self::Host(groups) => groups.get_or_create("acme").await.unwrap(),
        };
        until(async || group.read(|_| ()).await.is_ok()).await;
        group
    }

    pub(super) fn groups(&self) -> &Groups<S> {
        let Self::Host(groups) = self else {
            panic!("a lone node has one group");
        };
        groups
    }
}

fn next_stamp() -> u64 {
    static CLOCK: AtomicU64 = AtomicU64::new(1);
    CLOCK.fetch_add(1, Ordering::Relaxed)
}

async fn membership(node: &Node) -> Membership {
    Membership::clone(&node.status().await.unwrap().raft.membership)
}

#[tokio::test]
async fn an_old_majority_waits_at_a_relaxed_validation_and_may_be_upgraded() {
    for is_hosted in [false, true] {
        let (mut fleet, old) = Fleet::of::<Tally<Code<4>>>(is_hosted).await;
        let new = fleet.start::<Tally<Code<8>>>(1).await.group().await;

        assert_eq!(new.execute(Code("12345678".into())).await.unwrap(), 1);
        let unready = old[1].with_timeout(Duration::ZERO);
        until(async || {
            let read = unready.read(|_| ()).await;
            read.is_err_and(|problem| problem.message.contains("waits for an upgrade"))
        })
        .await;
        assert_eq!(new.execute(Code("1".into())).await.unwrap(), 2);

        let group = new.id();
        fleet.verdict_says(&["works", "waits for an upgrade"]).await;
        for (route, words) in [
            ("/cluster", "the code is too long"),
            ("/can-stop?node=1", r#""safe":false"#),
            ("/can-stop?node=2", r#""safe":true"#),
        ] {
            fleet.group_shows(group, route, &[words]).await;
        }

        for upgraded in fleet.start_all::<Tally<Code<8>>>([2, 3]).await {
            assert_eq!(upgraded.group().await.read(|state| state.0).await, Ok(2));
        }
        fleet.verdict_says(&["healthy"]).await;
    }
}

#[tokio::test]
async fn a_host_without_a_replica_finds_the_member_that_knows_its_command() {
    let mut fleet = Fleet::new(4, true);
    let old = fleet.start_all::<Tally<Code<4>>>(1..=4).await;
    let directory = old[0].groups().directory().await.unwrap();
    until(async || directory.hosts().len() == 4).await;

    let id = old[0].groups().get_or_create("acme").await.unwrap().id();
    let voters = directory.cached(id).unwrap().voters;
    let (members, others): (Vec<usize>, Vec<usize>) =
        (1..=4).partition(|host| voters.contains(&(*host as u64)));
    drop(directory);

    let outsider = fleet.start::<Tally<Code<8>>>(others[0]).await;
    let group = outsider.groups().by_id(id);
    let short = || Code("1".into());
    let long = || Code("12345678".into());

    let key = IdempotencyKey::new("no member knows it");
    assert_eq!(group.execute_or(key, long(), || Some(short())).await, Ok(1));

    // The restart leaves the leadership with an old member, which the outsider then prefers.
    fleet
        .start::<Tally<Code<8>>>(members[0])
        .await
        .group()
        .await;
    assert_eq!(group.execute(short()).await, Ok(2));
    assert_eq!(group.execute(long()).await, Ok(3));

    // The old members now wait for their upgrade.
    assert_eq!(group.execute(long()).await, Ok(4));
    assert_eq!(group.execute(short()).await, Ok(5));
}

#[tokio::test]
async fn an_old_member_waits_with_a_snapshot_that_it_cannot_decode_also_after_a_restart() {
    for is_hosted in [false, true] {
        let mut fleet = Fleet::new(3, is_hosted);
        for id in 1..=3 {
            let short_log = "raft.tuning = { snapshots_retained = 1, trailing_entries = 0,";
            fleet.cluster.edit(id, "raft.tuning = {", short_log);
        }
        fleet.found::<Codes<4>>().await;

        let mut new = Vec::new();
        for id in [1, 2] {
            new.push(fleet.start::<Codes<8>>(id).await.group().await);
        }
        fleet.stop(3).await;

        // Afterwards only the snapshots have the command.
        new[0].execute(Code("12345678".into())).await.unwrap();
        for group in &new {
            group.read(|_| ()).await.unwrap();
            let node = group.node().await.unwrap();
            let end = node.snapshot().await.unwrap().id().index;
            until(async || node.status().await.unwrap().raft.purged >= end).await;
        }

        let words = ["waits for an upgrade", "cannot read the stored state"];
        for _ in 0..2 {
            fleet.start::<Codes<4>>(3).await;
            fleet.group_shows(new[0].id(), "/cluster", &words).await;
        }

        let upgraded = fleet.start::<Codes<8>>(3).await.group().await;
        assert_eq!(upgraded.read(|state| state.0.len()).await, Ok(1));
    }
}

#[tokio::test]
async fn a_response_that_cannot_be_encoded_fails_only_its_request_and_its_retries() {
    for is_hosted in [false, true] {
        let (_fleet, groups) = Fleet::of::<Bookings>(is_hosted).await;

        for group in &groups {
            let booking = group.execute_keyed(IdempotencyKey::new("once"), true);
            let problem = booking.await.unwrap_err();
            assert!(problem.message.contains("ByName"), "{problem:?}");
        }
        for (count, group) in (2..).zip(&groups) {
            assert_eq!(group.execute(false).await.unwrap().unwrap(), count);
        }
    }
}

#[tokio::test]
async fn states_that_differ_after_an_idle_rollout_are_healed_under_a_warning() {
    for is_hosted in [false, true] {
        let (mut fleet, old) = Fleet::of::<Unstamped>(is_hosted).await;
        old[0].execute(()).await.unwrap();

        let mut new = Vec::new();
        for (id, group) in (1..).zip(&old) {
            group.read(|_| ()).await.unwrap();
            new.push(fleet.start::<Stamped>(id).await.group().await);
        }

        fleet
            .verdict_says(&[
                r#""state":"healthy""#,
                "was healed",
                "repair.md#after-a-mismatch",
            ])
            .await;
        let route = "/can-stop?node=2";
        fleet
            .group_shows(new[0].id(), route, &[r#""safe":true"#])
            .await;

        until(async || {
            let mut stamps = BTreeSet::new();
            for group in &new {
                stamps.insert(group.read(|state| state.stamp).await.ok());
            }
            stamps.len() == 1 && !stamps.contains(&None)
        })
        .await;
    }
}

#[tokio::test]
async fn a_new_command_waits_only_for_its_own_group_and_a_move_for_its_receiver() {
    let mut fleet = Fleet::new(4, true);
    let old = fleet.start_all::<Tally<First>>(1..=4).await;
    let directory = old[0].groups().directory().await.unwrap();
    until(async || directory.hosts().len() == 4).await;
    drop(directory);

    // One group does without the old host 4, and one has it. Both have a replica on host 1.
    let (mut without_old, mut with_old) = (None, None);
    for number in 0.. {
        let name = format!("shop-{number}");
        let group = old[0].groups().get_or_create(&name).await.unwrap();
        let directory = old[0].groups().directory().await.unwrap();
        let voters = directory.cached(group.id()).unwrap().voters;
        match (voters.contains(&1), voters.contains(&4)) {
            (true, false) => without_old = Some(group.id()),
            (true, true) => with_old = Some(group.id()),
            (false, _) => {}
        }
        if without_old.is_some() && with_old.is_some() {
            break;
        }
    }

    let new = fleet.start_all::<Tally<Second>>(1..=3).await;
    let groups = new[0].groups();
    let [free, held] = [without_old, with_old].map(|id| groups.by_id(id.unwrap()));
    assert_eq!(free.execute(Second::Clear).await.unwrap(), 1);

    // The first use in a different group opens nothing for this one.
    assert_eq!(held.execute(Second::Add).await.unwrap(), 1);
    let clear = codec::encode("command", &Second::Clear).unwrap();
    let node = held.node().await.unwrap();
    let proposed = node.propose_with(clear, ProposeOptions::new().forward());
    let error = proposed.await.unwrap_err();
    assert!(
        matches!(error, ProposeError::NewVariant { member, .. } if member == NodeId::new(4)),
        "{error}"
    );

    let directory = groups.directory().await.unwrap();
    until(async || directory.remove_host(NodeId::new(3), false).await.is_ok()).await;
    fleet.verdict_says(&["upgrade that host"]).await;
    let node = free.node().await.unwrap();
    assert!(!membership(&node).await.contains(NodeId::new(4)));

    fleet.start::<Tally<Second>>(4).await;
    until(async || membership(&node).await.is_voter(NodeId::new(4))).await;
    assert_eq!(held.execute(Second::Clear).await.unwrap(), 2);
}

#[tokio::test]
async fn a_new_command_needs_no_quorum_of_the_cluster_directory() {
    let mut fleet = Fleet::new(3, true);
    fleet.cluster.edit(
        1,
        "placement.move_delay",
        "placement.replicas = 1\nplacement.move_delay",
    );
    let old = fleet.start_all::<Tally<First>>(1..=3).await;
    let directory = old[0].groups().directory().await.unwrap();
    let replica = until_some(|| directory.replica()).await;
    until(async || membership(&replica).await.voters().len() == 3).await;

    let mut local = None;
    for number in 0.. {
        let name = format!("shop-{number}");
        let group = old[0].groups().get_or_create(&name).await.unwrap();
        if directory.cached(group.id()).unwrap().voters == [1] {
            local = Some(group.id());
            break;
        }
    }
    drop((directory, replica));

    let new = fleet.start::<Tally<Second>>(1).await;
    let group = new.groups().by_id(local.unwrap());
    group.execute(Second::Add).await.unwrap();
    for id in [2, 3] {
        fleet.stop(id).await;
    }
    assert_eq!(group.execute(Second::Clear).await.unwrap(), 2);
}

async fn until_some<T>(attempt: impl Fn() -> Option<T>) -> T {
    until(async || attempt().is_some()).await;
    attempt().unwrap()
}
