//! A release that appends a command, and declares no version.

use std::collections::BTreeSet;
use std::marker::PhantomData;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use raft_core::node::NodeEvent;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::rollouts::{Fleet, Tally};
use super::{DEADLINE, until};
use crate::{EntryMeta, IdempotencyKey, Replicated};

#[derive(Serialize, Deserialize)]
enum First {
    Add,
}

#[derive(Serialize, Deserialize)]
enum Second {
    Add,
    /// Its fallback is `Add`.
    AddTen,
    /// Its fallback is itself.
    Clear,
    /// Its fallback is the next number, without an end.
    Set(u64),
    /// It has a different result on each replica.
    Stamp,
}

/// It reads the state of a `Tally`.
#[derive(Default, Serialize, Deserialize)]
struct Sum(u64, PhantomData<Second>);

impl Replicated for Sum {
    type Command = Second;
    type Response = u64;

    fn apply(&mut self, _: EntryMeta, command: Second) -> u64 {
        static CLOCK: AtomicU64 = AtomicU64::new(100);

        self.0 = match command {
            Second::Add => self.0 + 1,
            Second::AddTen => self.0 + 10,
            Second::Clear => 0,
            Second::Set(value) => value,
            Second::Stamp => CLOCK.fetch_add(1, Ordering::Relaxed),
        };
        self.0
    }

    fn fallback(command: Second) -> Option<Second> {
        match command {
            Second::AddTen => Some(Second::Add),
            Second::Clear => Some(Second::Clear),
            Second::Set(value) => Some(Second::Set(value + 1)),
            Second::Add | Second::Stamp => None,
        }
    }
}

#[tokio::test]
async fn a_fallback_takes_the_place_of_a_new_variant_until_the_rollout_ends() {
    for is_hosted in [false, true] {
        let (mut fleet, _old) = Fleet::of::<Tally<First>>(is_hosted).await;
        let new = fleet.start::<Sum>(1).await.group().await;
        let keyed = || new.execute_keyed(IdempotencyKey::new("early"), Second::AddTen);
        assert_eq!(keyed().await, Ok(1));

        let hurried = new.with_timeout(Duration::from_secs(1));
        for command in [|| Second::Clear, || Second::Set(0), || Second::Stamp] {
            until(async || {
                let problem = hurried.execute(command()).await.unwrap_err();
                problem.message.contains("Fix a bug in apply")
            })
            .await;
        }

        for upgraded in fleet.start_all::<Sum>([2, 3]).await {
            upgraded.group().await;
        }
        assert_eq!(keyed().await, Ok(1), "a retry is not applied again");

        // This command has no fallback, so it waits until the node knows of the upgrades.
        new.execute(Second::Clear).await.unwrap();
        assert_eq!(new.execute(Second::AddTen).await, Ok(10));
    }
}

#[tokio::test]
async fn concurrent_commands_with_a_new_variant_share_the_decision_on_it() {
    const CALLS: u64 = 250;
    let (mut fleet, _old) = Fleet::of::<Tally<First>>(false).await;
    let new = fleet.start::<Sum>(1).await.group().await;
    let node = new.node().await.unwrap();
    let turns = async || node.status().await.unwrap().counters.wake_ups;

    // A decision of its own would take two turns for each. Heartbeats add some, so one good round is enough.
    until(async || {
        let before = turns().await;
        let call = |_| {
            let new = new.clone();
            async move { new.execute(Second::AddTen).await.unwrap() }
        };
        (0..CALLS)
            .map(call)
            .collect::<JoinSet<_>>()
            .join_all()
            .await;
        turns().await - before < CALLS
    })
    .await;
}

#[tokio::test]
async fn a_new_command_that_is_not_deterministic_is_healed() {
    let (mut fleet, old) = Fleet::of::<Tally<First>>(false).await;
    old[0].execute(First::Add).await.unwrap();

    let mut groups = Vec::new();
    let mut verified = JoinSet::new();
    for id in 1..=3 {
        let group = fleet.start::<Sum>(id).await.group().await;
        let mut events = group.node().await.unwrap().events();
        verified.spawn(async move {
            while !matches!(events.next().await.unwrap(), NodeEvent::Verified(_)) {}
        });
        groups.push(group);
    }

    // The verification of the new build must not be the one that finds it.
    let first = timeout(DEADLINE, verified.join_next()).await;
    first.unwrap().unwrap().unwrap();

    let node = groups[0].node().await.unwrap();
    groups[0].execute(Second::Stamp).await.unwrap();
    until(async || node.status().await.unwrap().healed.len() == 2).await;
    until(async || {
        let mut sums = BTreeSet::new();
        for group in &groups {
            sums.insert(group.read(|sum| sum.0).await.ok());
        }
        sums.len() == 1 && sums.first().is_some_and(|sum| *sum >= Some(100))
    })
    .await;
}
