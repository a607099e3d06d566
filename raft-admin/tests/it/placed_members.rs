//! The server rejects a membership change that placement would undo, whatever the client.

use raft_test_support::cluster_test;

use crate::common::{says, until};
use crate::site::Site;

#[cluster_test(host = "only hosts place groups")]
async fn the_members_of_a_placed_group_change_only_after_it_is_pinned() {
    let site = Site::in_zones(&["", "", ""]).await;
    let directory = site.admin(1).directory().unwrap();
    let acme = directory.get_or_create("acme").await.unwrap();
    for host in 1..=3 {
        let directory = site.admin(host).directory().unwrap();
        directory.refresh().await.unwrap();
    }
    let run = async |words: &str| site.raftctl(1, &format!("{words} --group acme")).await;

    for words in [
        "remove 3",
        "demote 3 --accept-loss",
        "add 4 d:1",
        "add 4 d:1 --learner",
        "replace 3 4 d:1",
    ] {
        says(&run(words).await, 1, "`raftctl pin --groups acme`");
    }
    let rejection = run("remove 3").await;
    says(&rejection, 1, "the members of group acme, and");
    says(&rejection, 1, "`raftctl place` undoes");

    says(&run("priority 3 7").await, 0, "node 3 has priority 7");

    let members = format!("/groups/{}/members", acme.id);
    let (status, problem) = site.post(2, &members, r#"{"remove": [3]}"#).await;
    assert_eq!((status, problem["code"].as_str()), (409, Some("refused")));

    says(&site.raftctl(1, "pin --groups acme").await, 0, "pinned");
    says(&run("remove 3").await, 0, "is removed from this group");
}

#[cluster_test(host = "only hosts place groups")]
async fn the_advice_for_a_placed_group_names_commands_that_work_for_it() {
    let mut site = Site::in_zones(&["", "", ""]).await;
    let directory = site.admin(1).directory().unwrap();
    let acme = directory.get_or_create("acme").await.unwrap();

    let undo = "priority 3 100 --group acme";
    site.await_output(1, "drain 3 --group acme", 0, undo).await;
    let members = format!("/groups/{}/members", acme.id);
    let drain = async || {
        site.post(1, &members, r#"{"set_priority": [[3, 0]]}"#)
            .await
            .1
    };
    until(drain, |response| response.to_string().contains(undo)).await;

    site.stop(&[3]).await;
    site.await_output(1, "status --group acme", 0, "raftctl hosts remove 3")
        .await;
}
