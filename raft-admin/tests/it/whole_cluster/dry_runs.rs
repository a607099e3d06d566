//! Each command that needs `--yes` also takes `--dry-run`.

use crate::site::Site;

#[tokio::test]
async fn a_dry_run_succeeds_and_changes_nothing() {
    let mut site = Site::with_tenants(&[1], &["acme", "globex"]).await;
    site.run("backup file --group acme", 0, "wrote").await;
    site.run("backup folder --groups acme", 0, "1 of 1").await;
    site.set("acme", "newer").await;
    site.run(
        "discard-group globex --host 1 --accept-loss --yes",
        0,
        "set aside",
    )
    .await;

    for command in [
        "restore file --group acme",
        "restore folder",
        "discard-group acme --host 1 --accept-loss",
        "destroy-group acme",
        "drop-copy globex --host 1 --accept-loss",
        "forget-group globex",
    ] {
        site.run(&format!("{command} --dry-run"), 0, "nothing was changed")
            .await;
        site.run(
            &format!("{command} --dry-run --yes"),
            2,
            "cannot be used with",
        )
        .await;
    }
    site.run("destroy-group acme --dry-run --json", 0, "\"planned\"")
        .await;
    site.run("destroy-group acme", 1, "add --yes").await;
    assert_eq!(site.state("acme").await, "newer");
    site.run("copies", 0, "globex").await;

    site.stop(&[1]).await;
    for (command, code, words) in [
        ("recover 1 --group acme --dry-run", 0, "nothing was changed"),
        (
            "recover 1 --group acme --dry-run --yes",
            2,
            "cannot be used with",
        ),
        (
            "recover 1 --write-survey survey --dry-run",
            2,
            "cannot be used with",
        ),
    ] {
        site.place.run(command, code, words);
    }
}
