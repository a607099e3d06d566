//! Three nodes with a `Replicated` state: its snapshots, and the files `shape` and `build`.
//!
//! The types here are part of the fixture, so they must not change.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::num::NonZeroU8;

use axum::Router;
use raft_core::internal::cluster::{BuildId, BuildLedger, EntryKind};
use raft_core::node::NodeEvent;
use raft_service::{EntryMeta, Group, IdempotencyKey, Replicated, Service, Shape};
use raft_test_support::PATIENCE;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{FIFTH, Nodes};
use crate::common::mentions;

const NAME: &str = "flags";
/// The build that has last run on every node.
const BUILD: &str = "new";

#[tokio::test]
async fn the_state_and_a_keyed_request_are_kept_and_the_unverified_commands_are_compared() {
    let mut nodes = Nodes::unpacked(3, FIFTH, NAME);
    assert!(!has_verified(&nodes));

    let mut groups = Vec::new();
    for id in 1..=3 {
        groups.push(start::<Flags>(&mut nodes, id, BUILD).await);
    }

    // No command has been applied yet, so only the stored log can cause the verification.
    let mut verified = JoinSet::new();
    for group in &groups {
        let mut events = group.node().await.unwrap().events();
        verified.spawn(async move {
            while !matches!(events.next().await.unwrap(), NodeEvent::Verified(_)) {}
        });
    }
    let first = timeout(PATIENCE, verified.join_next()).await;
    first.unwrap().unwrap().unwrap();
    verified.shutdown().await;

    // Only the stored hash of the request identifies a retry with a different command.
    let retry = groups[2].execute_keyed(key(), set("search", Rule::Always));
    assert_eq!(retry.await.unwrap(), Some(Rule::Always));

    let expected = BTreeMap::from([("mail".into(), Rule::Always), ("search".into(), rule())]);
    for group in &groups {
        let flags = group.read(|state| state.flags.clone()).await;
        assert_eq!(flags.unwrap(), expected);
    }

    for id in 1..=3 {
        nodes.stop(id).await;
    }
    assert!(has_verified(&nodes));
}

#[test]
fn the_file_build_names_the_build_and_is_written_as_it_was() {
    let nodes = Nodes::unpacked(3, FIFTH, NAME);
    for id in 1..=3 {
        let stored = fs::read(nodes.path(&format!("{id}/build"))).unwrap();
        let ledger = BuildLedger::decode(BuildId::of(BUILD.as_bytes()), &stored).unwrap();

        assert!(ledger.is_saved(), "node {id} seems to have a new build");
        assert_eq!(ledger.encode(), stored);
    }
}

#[test]
fn the_file_shape_tells_safe_edits_from_unsafe_ones() {
    #[derive(Serialize, Deserialize)]
    enum WithoutUnused {
        Set { name: String, rule: Rule },
        Remove(String),
    }

    #[derive(Serialize, Deserialize)]
    enum Reordered {
        Set { name: String, rule: Rule },
        Invert(String),
        Remove(String),
    }

    fn shape<C: DeserializeOwned>() -> Shape {
        Shape::of::<C, Option<Rule>>()
    }

    let nodes = Nodes::unpacked(3, FIFTH, NAME);
    let config = nodes.configure(2);
    let check = |shape| {
        let service = Service::one_group(NAME, Group::in_memory(Flags::default), Router::new());
        service.shape(shape).check(&config)
    };

    check(shape::<Change>()).unwrap();
    check(shape::<WithoutUnused>()).unwrap();

    for edited in [
        shape::<FirstChange>(),
        shape::<Reordered>(),
        Shape::of::<Change, Option<u64>>(),
    ] {
        mentions(&check(edited).unwrap_err().to_string(), &["would misread"]);
    }
}

#[tokio::test]
async fn the_revision_of_the_snapshot_rejects_a_renamed_field() {
    #[derive(Default, Serialize, Deserialize)]
    #[serde(default)]
    struct Renamed {
        switches: BTreeMap<String, Rule>,
    }

    impl Replicated for Renamed {
        type Command = Change;
        type Response = Option<Rule>;

        fn apply(&mut self, _: EntryMeta, _: Change) -> Option<Rule> {
            None
        }
    }

    let mut nodes = Nodes::unpacked(3, FIFTH, NAME);
    let service = Service::one_group(NAME, Group::in_memory(Renamed::default), Router::new());

    let failure = nodes.start(1, service).await.unwrap_err();
    mentions(&failure.to_string(), &[r#"rename = "flags""#]);
}

#[tokio::test]
#[ignore = "writes the fixtures of a release; see tests/fixtures/README.md"]
async fn fixtures_are_written() {
    let mut nodes = Nodes::empty(3);
    let mut first_groups = Vec::new();
    for id in 1..=3 {
        first_groups.push(start::<FirstFlags>(&mut nodes, id, "old").await);
    }
    for name in ["search", "gone"] {
        let change = FirstChange::Set {
            name: name.to_owned(),
            rule: Rule::Always,
        };
        first_groups[0].execute(change).await.unwrap();
    }

    // The build id stays, so that this upgrade is not verified.
    let mut groups = Vec::new();
    for id in 1..=3 {
        groups.push(start::<Flags>(&mut nodes, id, "old").await);
    }
    let removal = Change::Remove("gone".to_owned());
    groups[0].execute(removal).await.unwrap();
    let keyed = groups[0].execute_keyed(key(), set("search", rule()));
    keyed.await.unwrap();

    // Two builds apply this command, and never all nodes run the new one, so the verification stays due.
    groups[0] = start::<Flags>(&mut nodes, 1, BUILD).await;
    groups[1] = start::<Flags>(&mut nodes, 2, BUILD).await;
    groups[0].execute(set("mail", Rule::Always)).await.unwrap();
    for group in &groups {
        group.read(|_| ()).await.unwrap();
    }
    for id in 1..=3 {
        nodes.stop(id).await;
    }
    start::<Flags>(&mut nodes, 3, BUILD).await;
    nodes.stop(3).await;

    nodes.publish(NAME, &["1", "2", "3"]);
}

async fn start<S: Replicated + Default>(nodes: &mut Nodes, id: u64, build: &str) -> Group<S> {
    let group = Group::in_memory(S::default);
    let service = Service::one_group(NAME, group.clone(), Router::new());

    nodes.start(id, service.build_id(build)).await.unwrap();
    group.with_timeout(PATIENCE)
}

/// Whether the log of node 1, which must be stopped, has an entry of a verification.
fn has_verified(nodes: &Nodes) -> bool {
    nodes.has_entry("1", |kind| matches!(kind, EntryKind::Verification(_)))
}

fn key() -> IdempotencyKey {
    IdempotencyKey::new("once").for_request("request")
}

fn set(name: &str, rule: Rule) -> Change {
    Change::Set {
        name: name.to_owned(),
        rule,
    }
}

fn rule() -> Rule {
    let users = Rule::Users(["größe".to_owned()].into());
    Rule::All(vec![
        Rule::Percent(NonZeroU8::MIN),
        Rule::Not(Box::new(users)),
        Rule::Weight { value: Some(0.1) },
    ])
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Flags {
    flags: BTreeMap<String, Rule>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Rule {
    Always,
    Percent(NonZeroU8),
    Users(BTreeSet<String>),
    Weight { value: Option<f64> },
    All(Vec<Rule>),
    Not(Box<Rule>),
}

#[derive(Serialize, Deserialize)]
enum Change {
    Set {
        name: String,
        rule: Rule,
    },
    Remove(String),
    /// No log has one.
    Invert(String),
}

/// The program before the upgrade. A first program counts all its variants as used.
#[derive(Default, Serialize, Deserialize)]
#[serde(transparent)]
struct FirstFlags(Flags);

#[derive(Serialize, Deserialize)]
enum FirstChange {
    Set { name: String, rule: Rule },
}

impl Replicated for Flags {
    type Command = Change;
    /// The flag's former rule.
    type Response = Option<Rule>;

    fn apply(&mut self, _: EntryMeta, change: Change) -> Option<Rule> {
        match change {
            Change::Set { name, rule } => self.flags.insert(name, rule),
            Change::Remove(name) => self.flags.remove(&name),
            Change::Invert(name) => {
                let former = self.flags.remove(&name)?;
                self.flags.insert(name, Rule::Not(Box::new(former.clone())));
                Some(former)
            }
        }
    }

    fn frozen_copy(&self) -> Option<Self> {
        Some(self.clone())
    }
}

impl Replicated for FirstFlags {
    type Command = FirstChange;
    type Response = Option<Rule>;

    fn apply(&mut self, entry: EntryMeta, change: FirstChange) -> Option<Rule> {
        let FirstChange::Set { name, rule } = change;
        self.0.apply(entry, Change::Set { name, rule })
    }
}
