//! A command makes the state machine panic on every replica of one group.

use raft_core::host::GroupState;
use raft_core::id::GroupId;
use raft_core::node::ProposeOptions;

use crate::common::until;
use crate::host_directories::{create, write};
use crate::site::Site;

const FATAL: &str = "divide by zero";

/// Three hosts with a backup of two tenants in the folder `saved`. After that, `acme` has committed [`FATAL`].
async fn with_stopped_tenant() -> Site {
    let mut site = Site::on_files();
    site.panics_at = Some(FATAL);
    site.start(&[1, 2, 3]).await;
    site.directory().ready().await.unwrap();
    site.await_directory_voters(3).await;

    let acme = GroupId::new(site.set("acme", "before").await);
    site.set("globex", "intact").await;
    site.run("wait --tolerance 1", 0, "healthy").await;
    site.run("backup saved", 0, "2 of 2").await;

    let propose = async || {
        if let Some(node) = site.host(1).node(acme) {
            let options = ProposeOptions::new().forward();
            node.propose_with(FATAL, options).await.unwrap_err();
        }
        site.host(1).group(acme).await.unwrap().unwrap().state
    };
    until(propose, |state| *state == GroupState::Stopped).await;
    site
}

#[tokio::test]
async fn a_stopped_group_does_not_hold_up_the_rollout_of_the_fixed_program() {
    let mut site = with_stopped_tenant().await;

    site.panics_at = None;
    for host in [3, 2, 1] {
        site.run(&format!("can-stop {host} --within 60s"), 0, "")
            .await;
        site.stop(&[host]).await;
        site.start(&[host]).await;
    }

    site.run("wait --within 60s", 0, "healthy").await;
    assert_eq!(site.state("acme").await, FATAL);
    assert_eq!(site.state("globex").await, "intact");
}

#[tokio::test]
async fn a_stopped_group_is_destroyed_and_restored_under_its_name() {
    let site = with_stopped_tenant().await;

    site.run("restore saved --groups name=acme --yes", 0, "1 of 1")
        .await;

    assert_eq!(site.state("acme").await, "before");
    site.run("wait --within 60s", 0, "healthy").await;
}

#[tokio::test]
async fn a_stopped_group_is_restored_from_a_single_file() {
    let site = with_stopped_tenant().await;
    let id = site.directory().cached_id("acme").unwrap();
    let running = async || (1..=3).filter_map(|host| site.host(host).node(id)).count();
    until(running, |count| *count < 2).await;
    let has_leader = async || {
        (1..=3)
            .filter_map(|host| site.host(host).node(id))
            .any(|node| node.watch().borrow().leader == Some(node.id()))
    };
    until(has_leader, |it| !it).await;

    site.run(
        &format!("restore saved/g{id}.backup --group acme --yes"),
        0,
        "is the state",
    )
    .await;
    assert_eq!(site.state("acme").await, "before");
    site.run("wait --within 60s", 0, "healthy").await;
}

#[tokio::test]
async fn a_stopped_group_without_a_name_keeps_its_replicas_because_its_id_cannot_be_used_again() {
    let mut site = Site::on_files();
    site.panics_at = Some(FATAL);
    site.start(&[1, 2]).await;
    create(site.host(1), 7, 2).await;
    write(site.host(1), 7, "before".into()).await;
    site.record(7).await;
    site.run("backup saved", 0, "1 of 1").await;

    let propose = async || {
        let nodes = Vec::from_iter((1..=2).filter_map(|id| site.host(id).node(GroupId::new(7))));
        if let [node, _] = nodes.as_slice() {
            let options = ProposeOptions::new().forward();
            node.propose_with(FATAL, options).await.unwrap_err();
        }
        nodes.len()
    };
    until(propose, |running| *running < 2).await;

    site.run("restore saved --yes", 1, "with a new id").await;
    assert_eq!(site.directory().report().await.restores, []);
    for id in 1..=2 {
        assert!(
            site.host(id)
                .group(GroupId::new(7))
                .await
                .unwrap()
                .is_some()
        );
    }
}
