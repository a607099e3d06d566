//! Tests that groups can be used by name at any host, with or without a replica.

use std::time::Duration;

use axum::extract::{Path, State};
use axum::routing::get;
use axum::{Json, Router};

use super::application::{CounterFile, Filed};
use super::{Cluster, DEADLINE, until};
use crate::{Access, GroupId, Groups, IdempotencyKey, Service};

const NAME: &str = "a b/ü";
const PATH: &str = "/counters/a%20b%2F%C3%BC";

fn handle() -> Groups<Filed> {
    Groups::on_disk(CounterFile::open).with_timeout(DEADLINE)
}

fn service(groups: &Groups<Filed>) -> Service {
    let read = async |groups: State<Groups<Filed>>, Path(name): Path<String>| {
        let group = groups.get(&name).await?;
        group.read(|path| Json(CounterFile::count(path))).await
    };
    let routes = Router::new().route("/counters/{name}", get(read));
    let routes = routes.with_state(groups.clone());
    Service::many_groups("test-counters", groups.clone(), routes).route_by_path("name")
}

#[tokio::test]
async fn a_group_is_created_used_and_destroyed_by_name_at_any_host() {
    let cluster = Cluster::with_elections(3, "placement.replicas = 1");
    let hosts = [handle(), handle(), handle()];
    let _applications = [
        cluster.embed(1, service(&hosts[0])).await,
        cluster.embed(2, service(&hosts[1])).await,
        cluster
            .embed(3, service(&hosts[2]).route_by(|_| Some(NAME.into())))
            .await,
    ];
    let create = async |at: usize| hosts[at].get_or_create(NAME).await.unwrap();
    let groups: [_; 3] = tokio::join!(create(0), create(1), create(2)).into();
    let key = IdempotencyKey::new("first").for_request("add");
    let mut files = Vec::new();
    for (count, group) in (11..).zip(&groups) {
        assert_eq!(group.execute_keyed(key, 10).await.unwrap(), 10);
        assert_eq!(group.execute_keyed(key, 8).await.unwrap(), 10);
        let reused = key.for_request("add again");
        assert_eq!(
            group.execute_keyed(reused, 9).await.unwrap_err().status(),
            422
        );
        assert_eq!(group.execute(1).await.unwrap(), count);
        match group.read(Clone::clone).await {
            Ok(file) => files.push(file),
            Err(problem) => assert_eq!(problem.status(), 503, "{problem}"),
        }
    }
    assert_eq!(files.len(), 1);
    for id in 1..=3 {
        until(async || cluster.send(id, "GET", PATH).await == (200, "13".into())).await;
    }
    until(async || cluster.send(1, "GET", "/counters/none").await.0 == 404).await;
    assert_eq!(
        hosts[0].get_or_create("a\nb").await.unwrap_err().status(),
        400
    );

    hosts[1].destroy(NAME).await.unwrap();
    until(async || !files[0].parent().unwrap().exists()).await;
    for group in &groups {
        assert_eq!(group.execute(1).await.unwrap_err().status(), 404);
    }
    assert_eq!(create(1).await.execute(1).await.unwrap(), 1);
}

#[tokio::test]
async fn a_request_that_has_got_the_former_group_of_a_name_does_not_deny_the_new_one() {
    // The handler has its group before the change, as it has at a host whose copy of the directory lags.
    let late = async |groups: State<Groups<Filed>>,
                      Path((change, call)): Path<(String, String)>| {
        let former = match call.as_str() {
            "read" => groups.get(NAME).await?,
            _ => groups.get_or_create(NAME).await?,
        };

        let other_client = tokio::spawn(async move {
            groups.destroy(NAME).await.unwrap();
            if change == "replace" {
                groups.get_or_create(NAME).await.unwrap();
            }
        });
        other_client.await.unwrap();

        match call.as_str() {
            "read" => former.read(|_| ()).await,
            _ => former.execute(1).await.map(drop),
        }
    };

    let cluster = Cluster::with_elections(1, "placement.replicas = 1");
    let groups = handle();
    let routes = Router::new().route("/{change}/{call}", get(late));
    let routes = routes.with_state(groups.clone());
    let service = Service::many_groups("test-counters", groups.clone(), routes);
    let _application = cluster.embed(1, service).await;
    let first = groups.get_or_create(NAME).await.unwrap();

    for path in ["/replace/read", "/replace/execute"] {
        let (status, text) = cluster.send(1, "GET", path).await;
        assert_eq!(status, 503, "{path}: {text}");
        assert!(text.contains("to a new group"), "{path}: {text}");
    }
    assert_eq!(first.execute(1).await.unwrap_err().status(), 404);
    assert_eq!(cluster.send(1, "GET", "/destroy/read").await.0, 404);

    // This request was to create the group, and its retry does.
    let (status, text) = cluster.send(1, "GET", "/destroy/execute").await;
    assert_eq!(status, 503, "{text}");
    assert!(text.contains("has just been destroyed"), "{text}");
}

#[tokio::test]
async fn no_host_answers_from_a_diverged_replica() {
    let cluster = Cluster::with_elections(4, "");
    let hosts = [(); 4].map(|()| handle());
    let mut applications = Vec::new();
    for (id, groups) in (1..).zip(&hosts) {
        applications.push(cluster.embed(id, service(groups)).await);
    }
    let group = hosts[0].get_or_create(NAME).await.unwrap();
    group.execute(4200).await.unwrap();

    let directory = hosts[0].directory().await.unwrap();
    let voters = directory.group(group.id()).await.unwrap().unwrap().voters;
    let voter = usize::try_from(voters[0]).unwrap();
    let diverged = hosts[voter - 1].get(NAME).await.unwrap();
    let file = diverged.read(Clone::clone).await.unwrap();
    let node = diverged.node().await.unwrap();
    // A file in place of the folder for copies keeps the replica from being healed.
    std::fs::write(cluster.data_directory(voter).join("replaced"), "").unwrap();
    let verify = format!("/raft/groups/{}/verify", group.id());
    until(async || {
        let content = std::fs::read_to_string(&file).unwrap();
        std::fs::write(&file, content.replace("4200", "104")).unwrap();
        cluster
            .send(voter, "POST", &verify)
            .await
            .1
            .contains("diverged")
    })
    .await;
    until(async || !node.is_fit_to_serve()).await;

    for id in 1..=4 {
        until(async || {
            let (status, count) = cluster.send(id, "GET", PATH).await;
            assert!(status != 200 || count == "4200", "host {id}: {count}");
            status == 200
        })
        .await;
    }
    assert_eq!(diverged.execute(1).await.unwrap(), 4201);
}

#[tokio::test]
async fn the_size_of_a_group_includes_the_files_in_its_directory() {
    const SIZE: u64 = 1 << 20;
    let cluster = Cluster::with_elections(1, "placement.replicas = 1");
    let groups = handle();
    let _application = cluster.embed(1, service(&groups)).await;
    let group = groups.get_or_create(NAME).await.unwrap();
    let folder = group
        .read(|file| file.with_file_name("tables"))
        .await
        .unwrap();
    std::fs::create_dir(&folder).unwrap();
    let table = std::fs::File::create(folder.join("large")).unwrap();
    table.set_len(SIZE).unwrap();
    until(async || {
        let (_, usage) = cluster.send(1, "GET", "/raft/usage").await;
        let usage: serde_json::Value = serde_json::from_str(&usage).unwrap();
        usage["largest"][0]["size_bytes"].as_u64() >= Some(SIZE)
    })
    .await;
}

#[tokio::test]
async fn a_read_at_a_voter_waits_for_its_replica() {
    let cluster = Cluster::with_elections(1, "placement.replicas = 1");
    let groups = handle();
    let _application = cluster.embed(1, service(&groups)).await;
    let group = groups.get_or_create(NAME).await.unwrap();
    group.execute(7).await.unwrap();
    group.node().await.unwrap().shutdown().await.unwrap();
    let restart = async {
        let impatient = group.with_timeout(Duration::from_millis(100));
        let problem = impatient.read(|_| ()).await.unwrap_err();
        assert!(problem.message.contains("does not run"), "{problem}");
        let host = groups.host().await.unwrap();
        host.restart(group.id()).await.unwrap();
    };
    let (count, ()) = tokio::join!(group.read(|path| CounterFile::count(path)), restart);
    assert_eq!(count, Ok(7));
}

#[tokio::test]
async fn only_hosts_and_operators_may_submit_encoded_commands() {
    let cluster = Cluster::new(2, "open = true");
    let tokens = raft_admin::server::Tokens {
        operate: "secret".into(),
        ..Default::default()
    };
    let guarded = service(&handle())
        .permission(|_| None)
        .access(move |_| Access::Tokens(tokens.clone()));
    let _one = cluster.embed(1, guarded).await;
    let _two = cluster.embed(2, service(&handle())).await;
    assert_eq!(cluster.send(1, "POST", "/raft/commands").await.0, 401);
    assert_eq!(cluster.send(2, "POST", "/raft/commands").await.0, 400);
}

#[tokio::test]
async fn no_command_of_the_application_reaches_the_directory() {
    let cluster = Cluster::with_elections(1, "");
    let groups = handle();
    let _application = cluster.embed(1, service(&groups)).await;
    let directory = groups.directory().await.unwrap();
    directory.ready().await.unwrap();
    until(async || directory.report().await.group.is_some()).await;
    let group = groups.by_id(GroupId::new(directory.report().await.group.unwrap()));
    let impatient = group.with_timeout(Duration::from_secs(1));
    assert!(impatient.execute(1).await.is_err());
    assert!(group.node().await.is_err());
}

#[tokio::test]
async fn a_reserved_group_serves_neither_by_its_name_nor_through_an_earlier_handle() {
    use serde_json::{from_value, json};

    let cluster = Cluster::with_elections(1, "placement.replicas = 1");
    let groups = handle();
    let _application = cluster.embed(1, service(&groups)).await;
    let group = groups.get_or_create(NAME).await.unwrap();

    let directory = groups.directory().await.unwrap();
    let new = json!({ "key": "", "command": "", "is_whole": true });
    let restore = directory
        .restores()
        .begin(from_value(new).unwrap())
        .await
        .unwrap();
    let take = |step| directory.step_restore(restore.id, from_value(step).unwrap());
    let subject = json!({ "name": NAME });
    take(json!({ "reserve": [{ "subject": subject, "backup_time": 0 }] }))
        .await
        .unwrap();

    let once = group.with_timeout(Duration::ZERO);
    for problem in [
        groups.get(NAME).await.unwrap_err(),
        groups.get_or_create(NAME).await.unwrap_err(),
        groups.destroy(NAME).await.unwrap_err(),
        once.execute(1).await.unwrap_err(),
        once.read(Clone::clone).await.unwrap_err(),
    ] {
        assert!(problem.message.contains("is being restored"), "{problem}");
    }
    assert_eq!(cluster.send(1, "GET", PATH).await.0, 503);

    take(json!({ "cancel": [subject] })).await.unwrap();
    assert_eq!(group.execute(1).await.unwrap(), 1);
}
