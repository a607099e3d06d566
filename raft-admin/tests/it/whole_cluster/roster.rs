//! Hosts join and leave a cluster with a directory.

use crate::host_directories::create;
use crate::site::Site;

const TENANTS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

async fn voters_of_tenants(site: &Site) -> Vec<Vec<u64>> {
    let list = site.directory().groups(None, 100).await.unwrap();
    let named = list.groups.into_iter().filter(|it| it.name.is_some());
    named.map(|it| it.voters).collect()
}

#[tokio::test]
async fn a_host_gets_the_share_that_the_dry_run_has_shown_and_a_dead_one_is_retired() {
    let mut site = Site::with_tenants(&[1, 2, 3], &TENANTS).await;
    create(site.host(1), 7, 3).await;
    site.record(7).await;
    site.run("hosts remove 3 --dry-run", 1, "too few hosts")
        .await;
    site.run("hosts remove 3 9", 1, "has no host 9").await;
    site.run("remove 3", 1, "use `hosts remove 3`").await;
    site.run("hosts add 44 --dry-run", 0, "no host 44 has contacted")
        .await;
    let foreseen = site
        .run("hosts add 4 --dry-run --json", 0, "to host 4")
        .await;
    assert_eq!(site.directory().hosts().len(), 3);

    site.start(&[4]).await;
    site.run("hosts add 4", 0, "has its share").await;
    let share = voters_of_tenants(&site)
        .await
        .iter()
        .filter(|it| it.contains(&4))
        .count();
    assert_eq!(share, foreseen.matches("to host 4").count());

    site.await_directory_voters(3).await;
    site.stop(&[3]).await;
    site.run("hosts remove 3 --dry-run", 1, "group 7: it is pinned")
        .await;
    site.run("hosts remove 3 --no-wait", 0, "recorded").await;
    site.run("hosts plan", 0, "leaving").await;
    // The directory may still be electing a leader.
    site.comes_to(
        "hosts plan --wait --within 1s",
        1,
        "group 7: the group is pinned",
    )
    .await;
    site.run("hosts remove 3 --move-pinned", 0, "retired").await;
    assert_eq!(voters_of_tenants(&site).await, [[1, 2, 4]; 6]);
    site.run("hosts plan", 0, "moves left: 0").await;
    site.run("hosts rebuild", 1, "needs no rebuild").await;
}

#[tokio::test]
async fn a_dry_run_warns_if_groups_could_no_longer_lose_a_zone() {
    let mut site = Site::with_tenants(&[1, 2, 3], &TENANTS).await;
    site.start(&[4]).await;
    for (host, zone) in [(1, "a"), (2, "b"), (3, "c"), (4, "a")] {
        site.run(
            &format!("hosts add {host} --zone {zone}"),
            0,
            "has its share",
        )
        .await;
    }
    site.run("hosts plan --wait", 0, "groups moved").await;

    let warning = "with zone \"a\" afterwards: 6";
    site.run("hosts remove 3 --dry-run", 0, warning).await;
    site.run("hosts add 3 --zone a --dry-run", 0, warning).await;
    site.run("replace 3 4 --dry-run --json", 0, "\"warnings\"")
        .await;
    let harmless = site.run("hosts remove 4 --dry-run", 0, "groups").await;
    assert!(!harmless.contains("warning"), "{harmless}");
}

#[tokio::test]
async fn replace_moves_pinned_and_placed_groups_and_can_be_reversed() {
    let mut site = Site::with_tenants(&[1, 2, 3], &TENANTS).await;
    create(site.host(1), 7, 2).await;
    site.start(&[4]).await;
    site.run("replace 2 4 --dry-run", 0, "group 7: would move to host 4")
        .await;
    site.run("replace 2 4", 0, "replicas moved").await;
    assert_eq!(site.record(7).await.voters, [1, 4]);
    assert_eq!(voters_of_tenants(&site).await, [[1, 3, 4]; 6]);
    site.run("hosts plan", 0, "retired").await;
    site.run("replace 4 2", 0, "replicas moved").await;
    assert_eq!(site.record(7).await.voters, [1, 2]);
}

/// Hosts 1, 2 and 4 run, and a rebuilt directory waits for the dead host 3, which is a member of the pinned group 7.
async fn awaiting_a_dead_host(tenants: &[&str]) -> Site {
    let mut site = Site::with_tenants(&[1, 2, 3], tenants).await;
    create(site.host(1), 7, 3).await;
    site.record(7).await;
    site.await_directory_voters(3).await;
    site.stop(&[2, 3]).await;
    site.comes_to("hosts rebuild", 0, "is rebuilt").await;
    site.start(&[2, 4]).await;
    site.comes_to("hosts plan", 0, "tell their groups: 3.")
        .await;
    site
}

#[tokio::test]
async fn a_census_does_not_fail_the_replacement_of_a_host_with_only_pinned_groups() {
    let site = awaiting_a_dead_host(&[]).await;
    site.comes_to("replace 3 4", 0, "host 3 is not retired yet")
        .await;
    site.run("hosts remove 3 --lost", 0, "retired").await;
    assert_eq!(site.record(7).await.voters, [1, 2, 4]);
}

#[tokio::test]
async fn a_census_fails_the_replacement_of_a_host_with_placed_groups() {
    let site = awaiting_a_dead_host(&["acme"]).await;
    site.comes_to("replace 3 4 --within 2s", 1, "--lost").await;
}

#[tokio::test]
async fn groups_are_placed_and_pinned() {
    let site = Site::with_tenants(&[1, 2, 3], &["acme"]).await;
    create(site.host(1), 7, 1).await;
    site.record(7).await;
    site.run("place --replicas 3", 2, "--groups").await;
    site.run(
        "place --replicas 3 --groups all --dry-run",
        0,
        "group 7: would get a replica on host 2, 3",
    )
    .await;
    assert_eq!(site.record(7).await.replicas, None);
    site.run("place --replicas 3 --groups all", 0, "placed: 1 of 2")
        .await;
    assert_eq!(site.record(7).await.voters, [1, 2, 3]);
    site.run(
        "pin --groups name=ac* --dry-run",
        0,
        "group \"acme\": would stay",
    )
    .await;
    site.run("place --replicas 5 --groups 7", 1, "only 3 of the 5")
        .await;
    site.run("pin --groups 7", 0, "pinned: 1 of 1").await;
    assert_eq!(site.record(7).await.replicas, None);
}

#[tokio::test]
async fn a_recovered_host_spreads_its_groups_over_new_ones() {
    let mut site = Site::with_tenants(&[1, 2, 3], &TENANTS).await;
    site.await_directory_voters(3).await;
    site.stop(&[1, 2, 3]).await;
    site.place.run("recover 3 --lost 1,2", 0, "(directory)");
    site.place
        .run("recover 3 --lost 1,2 --yes", 0, "hosts remove 1 2 --lost");
    site.start(&[3, 4, 5]).await;
    site.comes_to(
        "hosts plan --wait --within 1s",
        1,
        "the moves are not known",
    )
    .await;
    site.run("hosts remove 1 2 --lost", 0, "retired").await;
    site.run("hosts plan --wait", 0, "groups moved").await;
    assert_eq!(voters_of_tenants(&site).await, [[3, 4, 5]; 6]);
    site.run("verify", 0, "6 of 6").await;
    assert_eq!(site.state("f").await, "f");
}

#[tokio::test]
async fn settings_show_tenants_by_name_and_a_dry_run_finds_a_typo() {
    let site = Site::with_tenants(&[1, 2], &["acme", "globex"]).await;
    site.run("settings read_max=7 --dry-run", 1, "read_max")
        .await;
    site.run("settings reads_max=7 --groups name=acme", 0, "1 of 1")
        .await;
    site.run("settings", 0, "\"acme\"").await;
}

#[tokio::test]
async fn a_directory_without_a_quorum_is_rebuilt() {
    let mut site = Site::with_tenants(&[1, 2, 3], &[]).await;
    site.await_directory_voters(3).await;
    site.stop(&[2, 3]).await;
    site.comes_to("hosts rebuild", 0, "is rebuilt").await;
    site.run("hosts remove 2 3 --within 1s", 1, "--lost").await;
    for mistake in ["hosts remove 2 1 --lost", "hosts remove 1 --lost --dry-run"] {
        site.run(mistake, 1, "nothing was done: host 1 is not lost")
            .await;
    }
    site.run("hosts remove 2 3 --lost", 0, "retired").await;
    site.set("acme", "new").await;
}
