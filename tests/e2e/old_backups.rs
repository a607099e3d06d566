//! The restore of a backup with a field that the running program lacks.

use std::path::Path;
use std::process::Command;

use axum::Router;
use raft_service::testing::{Build, TestCluster};
use raft_service::{EntryMeta, Group, Groups, Replicated, Service};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::common::{mentions, raftctl_program, succeeds};

#[derive(Default, Serialize, Deserialize)]
struct Desk<T> {
    count: u64,
    more: T,
}

#[derive(Default, Serialize, Deserialize)]
struct Visits {
    visits: u64,
}

#[derive(Default, Serialize, Deserialize)]
struct Owner {
    owner: Option<String>,
}

trait More: Default + Serialize + DeserializeOwned + Send + Sync + 'static {}

impl More for Visits {}
impl More for Owner {}

impl<T: More> Replicated for Desk<T> {
    type Command = ();
    type Response = u64;

    fn apply(&mut self, _: EntryMeta, (): ()) -> u64 {
        self.count += 1;
        self.count
    }
}

async fn start<T: More>(is_hosted: bool) -> TestCluster {
    let build = Build::new(move || {
        if is_hosted {
            let desks = Groups::in_memory(|_| Desk::<T>::default());
            Service::many_groups("desks", desks, Router::new())
        } else {
            let desk = Group::in_memory(Desk::<T>::default);
            Service::one_group("desks", desk, Router::new())
        }
    });

    let keys = if is_hosted {
        "placement.replicas = 1"
    } else {
        ""
    };
    TestCluster::start_with(1, &build, keys).await.unwrap()
}

async fn count_up<T: More>(cluster: &TestCluster) -> u64 {
    let desk = match cluster.groups::<Desk<T>>(1) {
        Ok(desks) => desks.get_or_create("front").await.unwrap(),
        Err(_) => cluster.group(1).unwrap(),
    };
    desk.execute(()).await.unwrap()
}

fn raftctl(cluster: &TestCluster, place: &Path, arguments: &[&str]) -> String {
    let output = Command::new(raftctl_program())
        .args(arguments)
        .env("RAFT_NODES", format!("{}/raft", cluster.url(1).unwrap()))
        .current_dir(place)
        .output();
    succeeds(&output.unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_plan_lists_the_dropped_field_and_the_restore_succeeds() {
    for is_hosted in [false, true] {
        let place = tempfile::tempdir().unwrap();
        let old = Box::pin(start::<Visits>(is_hosted)).await;
        count_up::<Visits>(&old).await;
        raftctl(&old, place.path(), &["backup", "saved"]);
        old.shutdown().await.unwrap();

        let new = Box::pin(start::<Owner>(is_hosted)).await;
        let plan = raftctl(&new, place.path(), &["restore", "saved", "--dry-run"]);
        mentions(&plan, &[r#"drops the fields ["visits"]"#]);

        raftctl(&new, place.path(), &["restore", "saved", "--yes"]);
        assert_eq!(count_up::<Owner>(&new).await, 2);
        new.shutdown().await.unwrap();
    }
}
