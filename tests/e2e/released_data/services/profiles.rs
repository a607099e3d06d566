//! Three nodes with a stored first state, and with `Some(None)` in a `ByName` command and in a snapshot.
//!
//! The types here are part of the fixture, so they must not change.

use axum::Router;
use raft_core::internal::cluster::EntryKind;
use raft_service::{ByName, EntryMeta, Group, Replicated, Service};
use raft_test_support::PATIENCE;
use serde::{Deserialize, Serialize};

use super::{Nodes, catch_up};

const NAME: &str = "profiles";
const NINTH: &str = "67e167e";
/// The writer's initial state has this key. That of the reader has none.
const KEY: u64 = 0x5eed;

#[tokio::test]
async fn the_first_state_and_nested_options_are_kept_by_the_log_and_by_the_snapshot() {
    let mut nodes = Nodes::unpacked(3, NINTH, NAME);
    assert!(has_first_state(&nodes, "2"));

    // The second start reads what the first one has written.
    for build in ["second", "third"] {
        for group in nodes.start_all::<Profiles>(NAME, build).await {
            let profiles = group.read(Profiles::clone).await.unwrap();
            assert_eq!(profiles.key, KEY);
            assert_eq!(profiles.updates, [updates(), updates()].concat());
        }
    }
    nodes.stop_all().await;
}

#[tokio::test]
#[ignore = "writes the fixtures of a release; see tests/fixtures/README.md"]
async fn fixtures_are_written() {
    let mut nodes = Nodes::empty(3);
    let mut groups = Vec::new();
    for id in 1..=3 {
        groups.push(start_writer(&mut nodes, id).await);
    }
    send_updates(&groups).await;

    // A stop takes a snapshot, so only node 1 has one.
    groups[0] = start_writer(&mut nodes, 1).await;
    send_updates(&groups).await;

    nodes.publish(NAME, &["1", "2", "3"]);
    nodes.stop_all().await;
}

async fn start_writer(nodes: &mut Nodes, id: u64) -> Group<Profiles> {
    let group = Group::in_memory(|| Profiles {
        key: KEY,
        updates: Vec::new(),
    });
    let service = Service::one_group(NAME, group.clone(), Router::new());

    nodes.start(id, service.build_id("first")).await.unwrap();
    group.with_timeout(PATIENCE)
}

async fn send_updates(groups: &[Group<Profiles>]) {
    for update in updates() {
        let change = Change::Update(update.into());
        groups[1].execute(change).await.unwrap();
    }
    catch_up(groups).await;
}

/// Whether the log of this node, which must be stopped, has a part of a first state.
fn has_first_state(nodes: &Nodes, node: &str) -> bool {
    nodes.has_entry(node, |kind| matches!(kind, EntryKind::FirstState(_)))
}

/// Updates that set the phone number, leave it, and clear it.
fn updates() -> [Update; 3] {
    [Some(Some("555".to_owned())), None, Some(None)].map(|phone| Update { phone })
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Profiles {
    key: u64,
    updates: Vec<Update>,
}

#[derive(Serialize, Deserialize)]
enum Change {
    Update(ByName<Update>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Update {
    phone: Option<Option<String>>,
}

impl Replicated for Profiles {
    type Command = Change;
    type Response = ();

    fn apply(&mut self, _: EntryMeta, Change::Update(update): Change) {
        self.updates.push(update.into_inner());
    }
}
