//! The longest write beside a snapshot and a verification of a large `Replicated` state.

use std::time::Duration;

use bytes::Bytes;
use raft_admin::failure::{Failure, OrFail};
use raft_core::{Node, codec};

use super::cluster::{Cluster, Machine, Shape};
use super::load::{CallError, Operation};
use super::options::BenchOptions;
use super::report::Report;
use super::setting::Setting;
use super::side_load::SideLoad;

/// Measures a state of `mib` MiB, with and without a frozen copy, and one whose values are `Vec<u8>`.
pub(super) async fn pauses(
    setting: Setting,
    mib: u64,
    options: &BenchOptions,
    report: &mut Report,
) -> Result<(), Failure> {
    let load = SideLoad::of(options);
    let figures = [
        ("longest write before", "ms"),
        ("longest write beside a snapshot", "ms"),
        ("time of the snapshot", "s"),
        ("longest write beside a verification", "ms"),
        ("time of the verification", "s"),
        ("failed writes", ""),
    ];

    let records = |offers_frozen_copy| Machine::Records { offers_frozen_copy };
    let states = [
        (records(true), "with"),
        (records(false), "without"),
        (Machine::RecordsOfVectors, "in `Vec<u8>` values, without"),
    ];

    for (machine, with) in states {
        let shape = Shape {
            machine,
            state_bytes: mib << 20,
            ..Shape::new(setting, 3, options).without_snapshots()
        };

        let mut runs = Vec::new();
        for _ in 0..options.runs {
            runs.push(one_run(shape.clone(), load).await?);
        }

        let about = format!("state of {mib} MiB {with} a frozen copy, {load}");
        report.add_facts(&about, setting, figures, &runs);
    }
    Ok(())
}

async fn one_run(shape: Shape, load: SideLoad) -> Result<[f64; 6], Failure> {
    let cluster = Cluster::start(shape).await?;
    let leader = cluster.leader().await?;
    let command = codec::encode("command", &load.payload()).or_fail(|| "the payload".into())?;
    let write = Write {
        leader: leader.clone(),
        command: command.into(),
    };

    let before = load.alone(write.clone()).await?;
    let (snapshotting, to_snapshot) = load.beside(write.clone(), snapshot(&leader)).await?;
    let (verifying, to_verify) = load.beside(write, verify(&leader)).await?;
    cluster.stop().await?;

    Ok([
        before.longest.as_secs_f64() * 1e3,
        snapshotting.longest.as_secs_f64() * 1e3,
        to_snapshot.as_secs_f64(),
        verifying.longest.as_secs_f64() * 1e3,
        to_verify.as_secs_f64(),
        (before.failed + snapshotting.failed + verifying.failed) as f64,
    ])
}

async fn snapshot(leader: &Node) -> Result<(), Failure> {
    leader.snapshot().await.or_fail(|| "the snapshot".into())?;
    Ok(())
}

async fn verify(leader: &Node) -> Result<(), Failure> {
    let verification = leader
        .verify(VERIFY_WITHIN)
        .await
        .or_fail(|| "the verification".into())?;

    if !verification.is_unanimous() {
        return Err(Failure::new(format!(
            "not all members agree: {verification:?}"
        )));
    }
    Ok(())
}

#[derive(Clone)]
struct Write {
    leader: Node,
    command: Bytes,
}

impl Operation for Write {
    async fn call(&self) -> Result<(), CallError> {
        self.leader
            .propose(self.command.clone())
            .await
            .map(drop)
            .map_err(|error| CallError::Retryable(error.to_string()))
    }
}

const VERIFY_WITHIN: Duration = Duration::from_secs(600);
