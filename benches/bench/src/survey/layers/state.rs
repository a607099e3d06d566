//! The snapshot and the restart of a `Replicated` state with `Vec<u8>` values, beside bincode.

use std::collections::BTreeMap;

use axum::Router;
use raft_admin::failure::{Failure, OrFail as _};
use raft_core::codec;
use raft_service::testing::{Build, TestCluster};
use raft_service::{EntryMeta, Group, Replicated, Service};
use serde::{Deserialize, Serialize};

use super::tally::noise;
use crate::survey::kind::{Outcome, Pair, Trial, Unmeasured, check};
use crate::survey::nodes::{NAME, settle, start};

#[derive(Default, Deserialize, PartialEq, Serialize)]
struct Files {
    contents: BTreeMap<u64, Vec<u8>>,
}

const FILE_KB: u16 = 4;

pub(super) async fn snapshot(trial: &Trial) -> Outcome {
    let files = Files::of(trial.size);
    let mut cluster = filled(trial).await?;

    let ours = trial.cost.of(take_snapshot(&cluster)).await?;
    let (_, reference) = trial.cost.with_result(async { files.encode() }).await?;

    cluster.restart(1).await?;
    check_state(&cluster, &files).await?;
    cluster.shutdown().await?;
    Ok(Pair { ours, reference })
}

pub(super) async fn restart(trial: &Trial) -> Outcome {
    let files = Files::of(trial.size);
    let mut cluster = filled(trial).await?;
    take_snapshot(&cluster).await?;
    cluster.stop(1).await?;

    let restart = async {
        cluster.restart(1).await?;
        let read = cluster.group::<Files>(1)?.read(|_| ()).await;
        read.or_fail(|| "cannot read after the restart".into())
    };
    let ours = trial.cost.of(restart).await?;
    check_state(&cluster, &files).await?;
    cluster.shutdown().await?;

    let encoded = files.encode()?;
    let decode = async { Files::decode(&encoded) };
    let (decoded, reference) = trial.cost.with_result(decode).await?;
    check("the decoded state's equality", &(decoded == files), &true)?;
    Ok(Pair { ours, reference })
}

/// A node that has the state, and no snapshot of it.
async fn filled(trial: &Trial) -> Result<TestCluster, Unmeasured> {
    let service = || Service::one_group(NAME, Group::in_memory(Files::default), Router::new());
    let cluster = start(1, &Build::new(service), "").await?;

    let filled = cluster.group::<Files>(1)?.execute(trial.size).await;
    filled.or_fail(|| "cannot fill the state".into())?;
    settle(trial).await;
    Ok(cluster)
}

async fn take_snapshot(cluster: &TestCluster) -> Result<(), Failure> {
    let failed = || "the snapshot failed".to_owned();
    let node = cluster.group::<Files>(1)?.node().await.or_fail(failed)?;
    node.snapshot().await.or_fail(failed)?;
    Ok(())
}

async fn check_state(cluster: &TestCluster, files: &Files) -> Result<(), Failure> {
    let group = cluster.group::<Files>(1)?;
    let is_equal = group.read(|state| state == files).await;
    let is_equal = is_equal.or_fail(|| "cannot read the state".into())?;
    check("the restored state's equality", &is_equal, &true)
}

impl Files {
    fn of(kilobytes: u64) -> Self {
        let keys = 0..kilobytes.div_ceil(FILE_KB.into());
        let contents = keys.map(|key| (key, noise(key, usize::from(FILE_KB) * 1_000)));
        Self {
            contents: contents.collect(),
        }
    }

    /// Encodes each file by itself, because the codec limits the size of a value.
    fn encode(&self) -> Result<Vec<Vec<u8>>, Failure> {
        let files = self.contents.iter();
        let encoded = files.map(|file| codec::encode("file", &file));
        let encoded = encoded.collect::<Result<_, _>>();
        encoded.or_fail(|| "cannot encode the state".into())
    }

    fn decode(encoded: &[Vec<u8>]) -> Result<Self, Failure> {
        let files = encoded.iter();
        let files = files.map(|file| codec::decode::<(u64, Vec<u8>)>("file", file));
        let contents = files.collect::<Result<_, _>>();
        let contents = contents.or_fail(|| "cannot decode the state".into())?;
        Ok(Self { contents })
    }
}

impl Replicated for Files {
    /// The size of the new state, in kB.
    type Command = u64;
    type Response = ();

    fn apply(&mut self, _: EntryMeta, kilobytes: u64) {
        *self = Self::of(kilobytes);
    }
}
