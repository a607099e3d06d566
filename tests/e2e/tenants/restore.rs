//! Every machine is lost, and the restore from the scheduled backups is killed twice while the clients keep paying.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use axum::http::Method;
use futures_util::future::try_join_all;
use raft_admin::cluster::RestoreReport;
use raft_examples::local_demo::for_each;
use raft_test_support::sampled;

use super::clients::Clients;
use super::disasters::Cluster;
use crate::common::{Killed, mentions};
use crate::processes::Processes;

#[tokio::test]
async fn an_interrupted_restore_serves_no_empty_tenant_and_loses_no_payment() {
    let cluster = Cluster {
        processes: Processes::unstarted(7),
        clients: Clients::default(),
        tenants: (1..=sampled(8, 100)).collect(),
        settings: "backup = { directory = 'backups', every = '1s' }".to_owned(),
    };
    let clients = &cluster.clients;
    let backups = cluster.processes.root().join("backups");

    cluster.bootstrap(1..=3).await;
    for_each("creating", cluster.tenants.clone(), |it| clients.create(it))
        .await
        .unwrap();
    let are_saved = async || match tenants_with_saved_payment(&backups) {
        count if count == cluster.tenants.len() => Ok(()),
        count => Err(format!("only {count} tenants have a backup")),
    };
    cluster.processes.repeat(are_saved).await;

    for id in 1..=3 {
        cluster.destroy(id);
    }
    cluster.bootstrap(4..=7).await;

    // With one corrupt tenant, the restore cannot end before it is killed, however slow this test is.
    let corrupt = paths_in(&backups).find(|it| it.is_dir()).unwrap();
    flip_last_bytes(&corrupt);

    // A payment fails unless its balance counts all earlier ones. A client that creates its tenant must not get an empty one.
    let first = kill_when(&cluster, |it| it.is_sealed).await;
    let creations = cluster.tenants.iter().map(async |tenant| {
        clients
            .send(Method::PUT, &format!("/tenants/tenant-{tenant}"), None)
            .await
    });
    let operator = async {
        let mut status = cluster.processes.raftctl_command(7, "status");
        let status = status.output().unwrap();
        assert!(!status.status.success());
        mentions(
            &String::from_utf8_lossy(&status.stdout),
            &["a restore is unfinished", "restore --cancel"],
        );

        kill_when(&cluster, |it| it.done > first.done + 2 || it.left == 1).await;
        flip_last_bytes(&corrupt);
        cluster.processes.raftctl("restore backups --yes").await;
        Ok(())
    };
    tokio::try_join!(
        Box::pin(clients.pay_during(operator)),
        try_join_all(creations)
    )
    .unwrap();

    for_each("verifying", cluster.tenants.clone(), |it| {
        clients.verify(it)
    })
    .await
    .unwrap();
    cluster.processes.raftctl("wait --within 2m").await;
}

/// Runs a restore until the cluster directory shows this much progress.
async fn kill_when(
    cluster: &Cluster,
    is_far_enough: impl Fn(&RestoreReport) -> bool,
) -> RestoreReport {
    let words = "restore backups --yes --concurrency 1";
    let mut restore = cluster.processes.raftctl_command(7, words);
    let _restore = Killed(restore.stdout(Stdio::null()).spawn().unwrap());

    let progress = async || {
        let mut report = cluster.clients.directory().await.unwrap();
        report
            .restores
            .pop()
            .filter(&is_far_enough)
            .ok_or_else(|| "the restore makes no progress".to_owned())
    };
    cluster.processes.repeat(progress).await
}

fn tenants_with_saved_payment(destination: &Path) -> usize {
    let has_payment = |file: &Path| {
        let bytes = fs::read(file).unwrap_or_default();
        file.extension().is_some_and(|it| it == "backup")
            && bytes.windows(4).any(|it| it == b"cash")
    };

    paths_in(destination)
        .filter(|folder| paths_in(folder).any(|file| has_payment(&file)))
        .count()
}

fn flip_last_bytes(folder: &Path) {
    for file in paths_in(folder) {
        let mut bytes = fs::read(&file).unwrap();
        if let Some(last) = bytes.last_mut() {
            *last ^= 1;
        }
        fs::write(file, bytes).unwrap();
    }
}

/// Empty for a file.
fn paths_in(folder: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(folder)
        .into_iter()
        .flatten()
        .map(|entry| entry.unwrap().path())
}
