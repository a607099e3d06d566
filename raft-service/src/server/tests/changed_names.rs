//! Rollouts that add or retire a field in `ByName` and in the state.

use std::time::Duration;

use raft_core::MembershipChange;
use raft_core::id::{LogIndex, NodeId};
use raft_core::internal::program::announce;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::rollouts::{Command, Fleet, Tally};
use super::until;
use crate::edits::by_name::tests::round_trips::present;
use crate::{ByName, EntryMeta, Group, Replicated};

#[derive(Serialize, Deserialize)]
struct Plain {}

#[derive(Serialize, Deserialize)]
struct Job {
    #[serde(default)]
    urgent: bool,
}

/// No made-up sample is valid.
#[derive(Serialize, Deserialize)]
#[serde(try_from = "u8")]
struct Seven(u8);

/// Keeps its commands.
#[derive(Serialize, Deserialize)]
struct Queue<J, const RETIRES: bool = false>(Vec<J>);

impl TryFrom<u8> for Seven {
    type Error = &'static str;

    fn try_from(number: u8) -> Result<Self, Self::Error> {
        (number == 7).then_some(Self(7)).ok_or("it is not 7")
    }
}

impl<J, const RETIRES: bool> Default for Queue<J, RETIRES> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<J: Command, const RETIRES: bool> Replicated for Queue<J, RETIRES> {
    type Command = ByName<J>;
    type Response = ();
    const RETIRED_FIELDS: &'static [&'static str] = if RETIRES { &["urgent"] } else { &[] };

    fn apply(&mut self, _: EntryMeta, job: ByName<J>) {
        self.0.push(job.into_inner());
    }
}

#[tokio::test]
async fn a_new_field_passes_at_its_default_and_waits_otherwise_also_after_a_validated_value() {
    type Jobs<J> = Tally<(Seven, ByName<J>)>;
    let job = |urgent| (Seven(7), ByName::new(Job { urgent }));

    for is_hosted in [false, true] {
        let (mut fleet, old) = Fleet::of::<Jobs<Plain>>(is_hosted).await;
        old[0].execute((Seven(7), Plain {}.into())).await.unwrap();
        for id in 1..=3 {
            until(async || {
                fleet
                    .cluster
                    .send(id, "GET", "/raft/shape")
                    .await
                    .1
                    .matches("wrappers")
                    .count()
                    == 2
            })
            .await;
        }

        let new = fleet.start::<Jobs<Job>>(1).await.group().await;
        assert_eq!(new.execute(job(false)).await, Ok(2));
        assert_eq!(old[1].execute((Seven(7), Plain {}.into())).await, Ok(3));

        let hasty = new.with_timeout(Duration::from_millis(500));
        until(async || {
            hasty
                .execute(job(true))
                .await
                .unwrap_err()
                .message
                .contains("Job.urgent")
        })
        .await;

        fleet.start_all::<Jobs<Job>>([2, 3]).await;
        assert_eq!(new.execute(job(true)).await, Ok(4));
    }
}

#[tokio::test]
async fn a_host_without_a_replica_leaves_a_default_out_for_older_members() {
    let mut fleet = Fleet::new(4, true);
    let handles = fleet.start_all::<Queue<Plain>>(1..=4).await;
    let group = handles[0].groups().get_or_create("acme").await.unwrap();
    group.execute(Plain {}.into()).await.unwrap();

    // One of them has no replica.
    for id in 1..=4 {
        let new = fleet.start::<Queue<Job>>(id).await;
        let group = new.groups().get("acme").await.unwrap();
        group.execute(Job { urgent: false }.into()).await.unwrap();
        fleet.start::<Queue<Plain>>(id).await;
    }
}

#[tokio::test]
async fn a_retired_field_is_dropped_from_the_commands_that_a_member_has_missed() {
    for is_hosted in [false, true] {
        let (mut fleet, old) = Fleet::of::<Queue<Job>>(is_hosted).await;
        fleet.stop(1).await;
        old[1].execute(Job { urgent: true }.into()).await.unwrap();

        let new = fleet.start::<Queue<Plain, true>>(1).await.group().await;
        assert_eq!(new.read(|state| state.0.len()).await, Ok(1));

        let mut commands = new.subscribe(LogIndex::new(1), 1 << 20).await.unwrap();
        commands.next().await.unwrap();
    }
}

#[tokio::test]
async fn an_idle_group_stores_that_it_has_dropped_a_field() {
    for is_hosted in [false, true] {
        let (mut fleet, old) = Fleet::of::<Queue<Job>>(is_hosted).await;
        old[0].execute(Job { urgent: true }.into()).await.unwrap();
        for group in &old {
            group.read(|_| ()).await.unwrap();
            group.node().await.unwrap().snapshot().await.unwrap();
        }

        let before = old[1]
            .node()
            .await
            .unwrap()
            .status()
            .await
            .unwrap()
            .raft
            .snapshot;

        let mut new = Vec::new();
        for handle in fleet.start_all::<Queue<Plain, true>>(1..=3).await {
            new.push(handle.group().await);
        }

        // Node 1 does so when it stops, and node 2 while it runs.
        let forgetful = fleet.start::<Queue<Plain>>(1).await.group().await;
        assert_eq!(forgetful.read(|state| state.0.len()).await, Ok(1));

        let node = new[1].node().await.unwrap();
        until(async || node.status().await.unwrap().raft.snapshot > before).await;
    }
}

#[tokio::test]
async fn the_former_program_loads_every_group_after_a_host_has_rejected_one() {
    macro_rules! counter {
        ($state:ident, $field:ident) => {
            #[derive(Default, Serialize, Deserialize)]
            #[serde(default)]
            struct $state {
                $field: u8,
            }

            impl Replicated for $state {
                type Command = ();
                type Response = ();

                fn apply(&mut self, _: EntryMeta, (): ()) {
                    self.$field += 1;
                }
            }
        };
    }
    counter!(Former, count);
    counter!(Renamed, total);

    let (mut fleet, old) = Fleet::of::<Former>(true).await;
    old[0].execute(()).await.unwrap();
    old[0].read(|_| ()).await.unwrap();
    old[0].node().await.unwrap().snapshot().await.unwrap();

    let renamed = fleet.start::<Renamed>(1).await;
    fleet
        .shows("/raft/groups?state=stopped", &["would lose"])
        .await;
    let young = renamed.groups().get_or_create("young").await.unwrap();
    young.execute(()).await.unwrap();
    until(async || young.read(|state| state.total).await == Ok(1)).await;

    let former = fleet.start::<Former>(1).await;
    for name in ["acme", "young"] {
        let group = former.groups().get(name).await.unwrap();
        until(async || group.read(|state| state.count).await == Ok(1)).await;
    }
}

#[tokio::test]
async fn a_partial_update_is_applied_as_it_was_built_and_survives_a_snapshot() {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Patch {
        limit: Option<Option<u8>>,
        #[serde(default, deserialize_with = "present")]
        phone: Option<Option<u8>>,
    }

    let patches = [None, Some(None), Some(Some(7))].map(|value| Patch {
        limit: value,
        phone: value,
    });

    for is_hosted in [false, true] {
        let (mut fleet, groups) = Fleet::of::<Queue<Patch>>(is_hosted).await;
        for patch in &patches {
            groups[1].execute(patch.clone().into()).await.unwrap();
        }
        for group in &groups {
            assert_eq!(group.read(|queue| queue.0.clone()).await.unwrap(), patches);
        }

        groups[0].node().await.unwrap().snapshot().await.unwrap();
        let restarted = fleet.start::<Queue<Patch>>(1).await.group().await;
        assert_eq!(
            restarted.read(|queue| queue.0.clone()).await.unwrap(),
            patches
        );
    }
}

#[tokio::test]
async fn a_command_that_would_change_is_rejected_with_its_field() {
    #[derive(Serialize, Deserialize)]
    struct Visit {
        #[serde(skip_deserializing)]
        guests: u8,
    }

    for is_hosted in [false, true] {
        let (_fleet, groups) = Fleet::of::<Tally<ByName<Visit>>>(is_hosted).await;

        let problem = groups[0]
            .execute(Visit { guests: 2 }.into())
            .await
            .unwrap_err();
        assert_eq!(problem.status(), 400);
        assert!(problem.message.contains("in `guests`"), "{problem}");
        assert_eq!(groups[0].execute(Visit { guests: 0 }.into()).await, Ok(1));
    }
}

#[tokio::test]
async fn a_command_with_a_mark_waits_for_a_former_library_only_while_that_is_a_member() {
    let (mut fleet, groups) = Fleet::of::<Tally<ByName<Option<Option<u8>>>>>(false).await;
    let clear = || ByName::new(Some(None));

    let (_, answer) = fleet.cluster.send(3, "GET", "/raft/shape").await;
    let mut profile = serde_json::from_str::<Value>(&answer).unwrap()["profile"].take();
    profile["program"]["reads_marks"] = false.into();
    let announcement = json!({"profile": profile, "round": 0, "is_answer": true}).to_string();

    let former = groups[2].node().await.unwrap();
    let hasty = groups[0].with_timeout(Duration::from_millis(500));
    until(async || {
        announce(&former, NodeId::new(1), announcement.clone().into());
        let result = hasty.execute(clear()).await;
        result.is_err_and(|problem| problem.message.contains("node 3 may not know it"))
    })
    .await;

    fleet.stop(3).await;
    let is_removed_by = async |group: &Group<_>| {
        let node = group.node().await.unwrap();
        let removal = node.ensure_membership(MembershipChange::new().remove(3));
        removal.await.is_ok()
    };
    until(async || is_removed_by(&groups[0]).await || is_removed_by(&groups[1]).await).await;
    groups[0].execute(clear()).await.unwrap();
}
