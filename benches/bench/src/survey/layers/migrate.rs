//! `raftctl migrate` from the write-ahead log, beside a copy of the files.

use std::path::Path;
use std::{fs, io};

use axum::Router;
use raft_admin::failure::{Failure, OrFail as _};
use raft_service::testing::{Build, TestCluster};
use raft_service::{Groups, ReadMode, Service};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::tally::{self, Command, PAYLOAD_BYTES, Tally};
use crate::survey::kind::{Outcome, Pair, Trial, check};
use crate::survey::nodes::{NAME, start};
use crate::survey::raftctl::Raftctl;

/// What `migrate` prints for a host.
#[derive(Deserialize)]
struct HostReport {
    /// The groups, with that of the cluster directory.
    done: u64,
}

/// What `migrate` prints for a lone node.
#[derive(Deserialize)]
struct NodeReport {
    first_entry: u64,
    last_entry: u64,
}

const WRITERS: u64 = 1_024;
const WITHOUT_SNAPSHOTS: &str =
    "raft.tuning = { snapshot_entries = 1_000_000_000, snapshot_bytes = '1024GiB' }";

pub(super) async fn groups(trial: &Trial, store: &str) -> Outcome {
    let raftctl = Raftctl::find(trial)?;
    let build = Build::new(|| {
        let groups = Groups::in_memory(|_| Tally::default());
        Service::many_groups(NAME, groups, Router::new())
    });
    let cluster = start(1, &build, "").await?;

    let groups = cluster.groups::<Tally>(1)?;
    let command = Command::payload(PAYLOAD_BYTES);
    for number in 0..trial.size {
        let failed = || format!("cannot fill group {number}");
        let group = groups.get_or_create(&format!("tenant-{number}")).await;
        let group = group.or_fail(failed)?;
        group.execute(command.clone()).await.or_fail(failed)?;
    }
    drop(groups);

    let (pair, report) = migrate::<HostReport>(trial, &raftctl, cluster, store).await?;
    let moved = report.done.min(trial.size);
    check("the number of moved groups", &moved, &trial.size)?;
    Ok(pair)
}

pub(super) async fn entries(trial: &Trial, store: &str) -> Outcome {
    let raftctl = Raftctl::find(trial)?;
    let cluster = start(1, &tally::build(), WITHOUT_SNAPSHOTS).await?;

    let group = cluster.group::<Tally>(1)?;
    let command = Command::payload(PAYLOAD_BYTES);
    tally::write(&group, WRITERS, trial.size, &command).await?;
    let last = group.read_with(ReadMode::Linearizable, |_, point| point.index.get());
    let last = last.await.or_fail(|| "cannot read the last index".into())?;
    drop(group);

    let (pair, report) = migrate::<NodeReport>(trial, &raftctl, cluster, store).await?;
    let moved = (report.last_entry.min(last) + 1).saturating_sub(report.first_entry);
    let moved = moved.min(trial.size);
    check("the number of moved entries", &moved, &trial.size)?;
    Ok(pair)
}

/// Stops the node, and measures both sides. The command itself reads the data back, and compares it.
async fn migrate<R: DeserializeOwned>(
    trial: &Trial,
    raftctl: &Raftctl,
    mut cluster: TestCluster,
    store: &str,
) -> Result<(Pair, R), Failure> {
    cluster.stop(1).await?;
    let from = cluster.data_directory(1)?;

    let failed = || format!("cannot copy {}", from.display());
    let copy = async { copy_directory(&from, &trial.path("copy")).or_fail(failed) };
    let reference = trial.cost.of(copy).await?;

    let to = trial.path("moved");
    let done = raftctl
        .run(&[
            &"migrate",
            &"--from",
            &from,
            &"--to",
            &to,
            &"--to-store",
            &store,
            &"--json",
        ])
        .await?;
    let report = serde_json::from_slice(&done.output);
    let report = report.or_fail(|| "cannot parse the report of `migrate`".into())?;

    cluster.shutdown().await?;
    let ours = done.cpu_seconds;
    Ok((Pair { ours, reference }, report))
}

fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_directory(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}
