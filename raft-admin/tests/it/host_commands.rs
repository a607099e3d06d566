//! `raftctl` on hosts with many groups.

use std::process::Output;

use raft_core::membership::Membership;
use raft_test_support::cluster_test;
use serde_json::{Value, json};

use crate::common::{says, until};
use crate::site::Site;

pub(crate) fn json_of(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| unreachable!("{output:?}"))
}

#[cluster_test(host = "only a host has many groups")]
async fn an_operator_creates_a_group_changes_it_through_any_host_and_destroys_it() {
    let site = &Site::with_hosts(3).await;
    let run = async |words| site.raftctl(3, words).await;

    says(
        &run("create-group 7 1=a:1 2=b:1 --label a&b\u{202e}").await,
        0,
        "group 7 is created",
    );

    says(&run("create-group 7 3=c:1").await, 1, "exists on host 1");
    says(
        &run("create-group 7 3=c:1 --if-absent").await,
        1,
        "with the label",
    );
    says(
        &run("create-group 7 3=c:1 --if-absent --label a&b\u{202e}").await,
        0,
        "group 7 exists",
    );
    says(
        &run("create-group 7 2=b:1 --if-absent --label a&b\u{202e}").await,
        0,
        "group 7 exists",
    );
    says(&run("create-group 8 9=i:1").await, 1, "host 9 is not known");

    says(&run("groups --label a&b").await, 0, r"a&b\u{202e}");
    assert_eq!(json_of(&run("groups --label a&c --json").await), json!([]));

    // Host 3 has no replica of the group.
    site.await_output(3, "status --group 7", 0, "membership of entry")
        .await;
    says(&run("add 3 c:1 --group 7").await, 0, "node 3 is a member");
    says(&run("snapshot --group 9").await, 1, "no replica of group 9");
    says(&run("snapshot").await, 1, "--group");
    says(&run("groups --group 7").await, 2, "--group");

    says(&run("restart-group 7 --host 2").await, 0, "on host 2 runs");
    says(&run("discard-group 7 --yes").await, 2, "--host");

    says(&run("destroy-group 7").await, 1, "add --yes");
    assert_eq!(site.ids(1, "").await, [7]);
    says(
        &run("destroy-group 7 --yes").await,
        0,
        "on every host of group 7",
    );
    site.await_ids(3, "", &[]).await;
}

#[cluster_test(host = "only a host has many groups")]
async fn all_pages_of_all_hosts_are_listed() {
    let site = Site::with_hosts(2).await;
    site.create(0..1_001, 1).await;
    let second = Membership::of_voters([(2, "b:1")]).unwrap();
    site.create_on(2, [u64::MAX], &second).await;
    let all = json_of(&site.raftctl(2, "groups --json").await);
    assert_eq!(all.as_array().unwrap().len(), 1_002);
    assert_eq!(
        (&all[1_000]["id"], &all[1_000]["host"]),
        (&json!(1_000), &json!(1))
    );
    let own = json_of(&site.raftctl(1, "groups --json --host 2").await);
    assert_eq!(own[0]["id"], u64::MAX);
}

#[cluster_test(host = "only a host has many groups")]
async fn a_host_is_drained_and_stopped_and_the_status_shows_what_is_missing() {
    let mut site = Site::with_hosts(3).await;
    site.create(1..=9, 3).await;
    says(
        &site.raftctl(2, "wait").await,
        0,
        "healthy: 3 of 3 hosts answer",
    );

    says(&site.raftctl(2, "drain 1").await, 0, "resume 1");
    site.await_output(2, "status", 0, "drained").await;
    site.await_ids(1, "state=leader", &[]).await;

    says(&site.raftctl(2, "resume 1").await, 0, "may lead again");
    let leaders = async || {
        says(
            &site.raftctl(2, "rebalance").await,
            0,
            "leadership transfers",
        );
        site.ids(1, "state=leader").await
    };
    until(leaders, |led| !led.is_empty()).await;

    says(
        &site.raftctl(2, "can-stop 3 --within 60s").await,
        0,
        "keeps its quorum",
    );

    site.stop(&[3]).await;
    says(
        &site.raftctl(1, "can-stop 2").await,
        1,
        "do not stop host 2",
    );
    site.await_output(1, "hosts", 0, "host 3 does not answer")
        .await;
    site.await_output(1, "status", 0, "not every group can lose")
        .await;

    site.stop(&[2]).await;
    site.await_output(1, "status", 1, "9 replicas without a leader")
        .await;
}

#[cluster_test(host = "only a host has many groups")]
async fn a_running_host_is_replaced_in_every_role() {
    let site = Site::with_hosts(4).await;
    site.create(1..=12, 3).await;
    site.create([13], 1).await;
    let as_learner = Membership::new([(2, "b:1")], [(1, "a:1")]).unwrap();
    site.create_on(2, [14], &as_learner).await;
    let without_it = Membership::of_voters([(2, "b:1")]).unwrap();
    site.create_on(2, [15], &without_it).await;
    says(
        &site.raftctl(1, "replace 1 5 e:1").await,
        1,
        "nothing was done",
    );
    says(
        &site.raftctl(1, "replace 1 4 --concurrency 3").await,
        0,
        "to host 4: 14",
    );
    site.await_ids(1, "", &[]).await;
    site.await_ids(4, "", &Vec::from_iter(1..=14)).await;
    let (_, page) = site.get(2, "/groups?after=13").await;
    let learner = &page["groups"][0]["members"][1];
    assert_eq!(
        (&learner["id"], &learner["voter"]),
        (&json!(4), &json!(false))
    );
}

#[cluster_test(host = "only a host has many groups")]
async fn the_replacement_of_a_dead_host_goes_on_where_it_was_interrupted() {
    let mut site = Site::with_hosts(4).await;
    site.create(1..=6, 3).await;
    site.create([7], 4).await;
    site.stop(&[1]).await;

    let moved = r#"{"add": [{"id": 4, "address": "d:1"}], "remove": [1]}"#;
    until(
        async || site.post(2, "/groups/1/members", moved).await,
        |it| it.0 == 200,
    )
    .await;
    let learner = r#"{"add_learners": [{"id": 4, "address": "d:1"}]}"#;
    until(
        async || site.post(2, "/groups/2/members", learner).await,
        |it| it.0 == 200,
    )
    .await;

    // The command gives up, and leaves changes that wait for the new host.
    site.network.isolate(4);
    says(
        &site.raftctl(2, "replace 1 4 --within 300ms").await,
        1,
        "repeat the command",
    );
    site.network.heal();

    let first = site.raftctl(2, "replace 1 4 --json").await;
    says(&first, 1, "group 7: host 4 is already a member");
    let failed = &json_of(&first)["failed"];
    assert_eq!(failed.as_object().unwrap().len(), 1, "{failed}");

    says(
        &site.raftctl(2, "remove 1 --group 7").await,
        0,
        "is removed",
    );
    says(&site.raftctl(2, "replace 1 4").await, 0, "replicas moved");
    site.await_ids(4, "member=1", &[]).await;
    let (_, page) = site.get(4, "/groups").await;
    let voters = page.to_string().matches(r#""voter":true"#).count();
    assert_eq!(voters, 7 * 3, "{page}");
    says(&site.raftctl(2, "wait").await, 0, "healthy: 3 of 3 hosts");
}

#[cluster_test(host = "only a host has many groups")]
async fn a_replacement_finds_the_leader_of_a_group_that_only_a_lagging_replica_lists() {
    let site = Site::with_hosts(4).await;
    let members = Membership::new([(2, "b:1")], [(1, "a:1"), (3, "c:1")]).unwrap();
    site.create_on(2, [1], &members).await;
    site.await_ids(3, "member=1", &[1]).await;
    site.network.isolate(3);
    says(
        &site.raftctl(2, "remove 1 --group 1").await,
        0,
        "is removed",
    );
    assert_eq!(site.ids(3, "member=1").await, [1]);
    says(&site.raftctl(2, "replace 1 4").await, 0, "replicas moved");
}

#[test]
fn a_program_that_flattens_the_client_keeps_its_own_group_flag() {
    #[derive(clap::Parser)]
    struct Options {
        #[arg(long)]
        group: String,
        #[command(flatten)]
        _client: raft_admin::online::AdminClient,
    }
    let words = ["program", "--nodes", "http://a:1", "--group", "orders"];
    let options = <Options as clap::Parser>::parse_from(words);
    assert_eq!(options.group, "orders");
}
