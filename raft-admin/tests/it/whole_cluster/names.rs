//! A group's name works wherever its id does, and messages use it.

use raft_core::id::GroupId;
use raft_core::internal::stores::LOST_RECORD;

use crate::site::Site;

#[tokio::test]
async fn a_group_is_created_by_its_name() {
    let site = Site::with_tenants(&[1, 2], &[]).await;

    for (command, code, words) in [
        ("create-group acme --replicas 1", 0, "group acme is created"),
        ("create-group acme", 1, "add --if-absent"),
        ("create-group acme --if-absent", 0, "group acme exists"),
        (
            "create-group globex 1=a:1",
            2,
            "the cluster chooses the voters",
        ),
        ("create-group globex --label other", 2, "ID=HOST:PORT"),
        ("create-group 1042", 2, "write name=1042"),
    ] {
        site.run(command, code, words).await;
    }

    let acme = site.directory().find("acme").await.unwrap().unwrap();
    assert_eq!(acme.replicas, Some(1));
}

#[tokio::test]
async fn a_number_is_a_name_unless_a_group_has_or_had_that_id() {
    let mut site = Site::with_tenants(&[1], &["1042", "7"]).await;
    assert_eq!(site.state("1042").await, "1042");
    site.run("verify --groups 1042,7", 0, "2 of 2").await;

    site.run("create-group 7 1=a:1", 0, "is created").await;
    site.record(7).await;
    site.run("destroy-group 7 --yes", 0, "of group 7 (label")
        .await;
    site.run("destroy-group 7 --yes", 1, "group 7 was destroyed")
        .await;
    assert_eq!(site.state("name=7").await, "7");

    site.stop(&[1]).await;
    site.place
        .run("recover 1 --group 7", 1, "only a tombstone of group 7");
    site.place
        .run("inspect 1 --group 7", 1, "only a tombstone of group 7");
    assert_eq!(
        site.place.json("inspect 1 --group 1042 --json")["label"],
        "1042"
    );
    assert_eq!(
        site.place.json("inspect 1 --group name=7 --json")["label"],
        "7"
    );
}

#[tokio::test]
async fn a_copy_is_found_by_the_name_of_its_group() {
    let site = Site::with_tenants(&[1], &["acme", "globex"]).await;
    site.run(
        "discard-group acme --host 1 --yes",
        1,
        "only voter of group acme,",
    )
    .await;
    for name in ["acme", "globex"] {
        let discard = format!("discard-group {name} --host 1 --accept-loss --yes");
        site.run(&discard, 0, &format!("See `copies {name}`")).await;
    }

    let listed = site.run("copies acme", 0, "acme").await;
    assert!(!listed.contains("globex"), "{listed}");

    site.run(
        "drop-copy globex --host 1 --accept-loss --yes",
        0,
        r#"of group "globex""#,
    )
    .await;
    site.run(
        "bring-back globex --host 1",
        1,
        "no such copy of group globex",
    )
    .await;
    site.run("bring-back acme --host 1", 0, r#"of group "acme""#)
        .await;
    assert_eq!(site.state("acme").await, "acme");
}

#[tokio::test]
async fn advice_has_the_names_of_groups() {
    let mut site = Site::with_tenants(&[1, 2, 3], &["acme"]).await;
    site.await_directory_voters(3).await;
    site.run("wait --group acme --tolerance 1", 0, "healthy")
        .await;
    site.run("verify --groups acme", 0, "1 of 1").await;

    // The advice for a placed group names a host, and no group.
    site.run("pin --groups acme", 0, "").await;
    site.stop(&[3]).await;
    site.comes_to("status --group acme", 0, "ADDRESS --group acme)")
        .await;
    site.comes_to("can-stop 2", 1, "their members: acme").await;

    site.stop(&[2]).await;
    site.comes_to("status", 1, "1 group (acme)").await;
}

#[tokio::test]
async fn the_offline_commands_find_a_name_in_the_catalog() {
    let mut site = Site::with_tenants(&[1, 2, 3], &["acme"]).await;
    let globex = site.set("globex", "state").await;
    site.stop(&[1, 2, 3]).await;
    let place = &site.place;

    assert_eq!(place.json("inspect 1 --group acme --json")["label"], "acme");
    place.run("inspect 1 --group acne", 1, "no replica of group acne");
    place.run(
        "recover 1 --group acne --yes",
        1,
        "no replica of group acne",
    );
    place.run("recover 1 --group acme --yes", 0, "done: group acme begins");

    // A name also finds a replica whose record, and so its label, is lost.
    let mut store = place.store(1).open_host().unwrap();
    store.put(GroupId::new(globex), LOST_RECORD).unwrap();
    store.commit().unwrap();
    drop(store);
    place.run(
        "recover 1 --group globex --from 2 --yes",
        0,
        "done: group globex begins",
    );
}

#[tokio::test]
async fn a_name_that_is_also_a_pattern_selects_nothing_until_its_id_is_given() {
    let mut site = Site::with_tenants(&[1], &["A*", "all", "Acme", "Globex"]).await;
    site.run("backup saved", 0, "4 of 4").await;

    let star = site.set("A*", "later").await;
    let all = site.set("all", "later").await;
    site.set("Acme", "later").await;

    for (term, id) in [("name=A*", star), ("A*", star), ("all", all)] {
        for command in [
            "restore saved --yes",
            "backups saved",
            "backup other",
            "settings reads_max=7",
            "pin",
            "place --replicas 1",
            "verify",
            "events",
        ] {
            let advice = format!("`--groups {id}`");
            site.run(&format!("{command} --groups {term}"), 1, &advice)
                .await;
        }
    }

    // This tenant has no backup, so only the cluster knows its name.
    let unsaved = site.set("G*", "later").await;
    let advice = format!("`--groups {unsaved}`");
    site.run("restore saved --groups name=G* --yes", 1, &advice)
        .await;

    // The directory still knows it after its deletion.
    site.run("destroy-group G* --yes", 0, "").await;
    for command in ["restore saved --yes", "settings reads_max=7", "pin"] {
        site.run(&format!("{command} --groups name=G*"), 1, &advice)
            .await;
    }
    site.run("verify --groups all", 1, "leave --groups out")
        .await;

    for term in [star.to_string(), "name=all".to_owned()] {
        site.run(&format!("restore saved --groups {term} --yes"), 0, "1 of 1")
            .await;
    }
    for (name, state) in [("A*", "A*"), ("all", "all"), ("Acme", "later")] {
        assert_eq!(site.state(name).await, state);
    }

    site.stop(&[1]).await;
    let advice = format!("`--groups {star}`");
    site.place
        .run("recover 1 --lost 2 --groups name=A* --yes", 1, &advice);
}
