//! Services whose nodes each make a different initial state.

mod databases;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::Router;
use raft_service::testing::{Build, TestCluster};
use raft_service::{EntryMeta, Group, Groups, Replicated, Service, TypedState};
use raft_test_support::until;
use serde::{Deserialize, Serialize};

const TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Clone, Serialize, Deserialize)]
struct Shop {
    key: u64,
    balance: u64,
}

impl Replicated for Shop {
    type Command = u64;
    type Response = ();

    fn apply(&mut self, _: EntryMeta, amount: u64) {
        self.balance += amount;
    }

    fn frozen_copy(&self) -> Option<Self> {
        Some(self.clone())
    }
}

/// No two initial states have the same key.
fn shops(is_hosted: bool) -> Build {
    let keys = Arc::new(AtomicU64::new(0));
    Build::new(move || {
        let keys = Arc::clone(&keys);
        let initial = move || Shop {
            key: keys.fetch_add(1, Ordering::Relaxed),
            balance: 500,
        };

        if is_hosted {
            let groups = Groups::in_memory(move |_| initial()).with_timeout(TIMEOUT);
            Service::many_groups("shop", groups, Router::new())
        } else {
            let group = Group::in_memory(initial).with_timeout(TIMEOUT);
            Service::one_group("shop", group, Router::new())
        }
    })
}

async fn group<S: TypedState>(cluster: &TestCluster, node: usize, is_hosted: bool) -> Group<S> {
    if !is_hosted {
        return cluster.group(node).unwrap();
    }

    let groups = cluster.groups::<S>(node).unwrap();
    let group = until(
        async || groups.get_or_create("acme").await.ok(),
        Option::is_some,
    )
    .await;
    group.unwrap()
}

/// The key and the balance that each node serves.
async fn served(cluster: &TestCluster, is_hosted: bool) -> Vec<(u64, u64)> {
    let mut served = Vec::new();
    for node in 1..=3 {
        let group = group::<Shop>(cluster, node, is_hosted).await;
        let read = async || group.read(|shop| (shop.key, shop.balance)).await.ok();
        served.extend(until(read, Option::is_some).await);
    }
    served
}

async fn keeps_one_key(is_hosted: bool) {
    let mut cluster = TestCluster::start(3, &shops(is_hosted)).await.unwrap();
    let first = served(&cluster, is_hosted).await;
    let (key, _) = *first.first().unwrap();
    assert_eq!(first, [(key, 500); 3]);

    // Without a command, the stop takes no snapshot.
    for node in 1..=3 {
        cluster.stop(node).await.unwrap();
    }
    for node in 1..=3 {
        cluster.restart(node).await.unwrap();
    }
    assert_eq!(served(&cluster, is_hosted).await, first);

    let shop = group::<Shop>(&cluster, 1, is_hosted).await;
    shop.execute(100).await.unwrap();
    cluster.wipe(2).await.unwrap();
    cluster.restart(2).await.unwrap();
    assert_eq!(served(&cluster, is_hosted).await, [(key, 600); 3]);
    cluster.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_lone_group_keeps_the_random_key_of_its_first_state() {
    keeps_one_key(false).await;
}

#[tokio::test]
async fn a_tenant_keeps_the_random_key_of_its_first_state() {
    keeps_one_key(true).await;
}
