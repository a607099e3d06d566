//! The commands of `raftctl` that the kinds measure. It is a different process, so only the elapsed time includes it.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use raft_admin::failure::{Failure, OrFail as _};
use raft_service::testing::TestCluster;
use serde_json::Value;

use super::cluster::MEMBERS;
use crate::survey::kind::{Trial, Unmeasured, check};
use crate::survey::raftctl::Raftctl;

pub(super) struct Operator {
    raftctl: Raftctl,
    /// The file or the folder of the trial's backup.
    pub(super) backup: PathBuf,
}

impl Operator {
    /// Skips the kind if `raftctl` is missing, so call it before the set-up.
    pub(super) fn new(trial: &Trial) -> Result<Self, Unmeasured> {
        Ok(Self {
            raftctl: Raftctl::find(trial)?,
            backup: trial.path("backup"),
        })
    }

    pub(super) async fn back_up(&self, cluster: &TestCluster) -> Result<(), Failure> {
        self.run_at(cluster, &[&"backup", &self.backup]).await?;
        Ok(())
    }

    pub(super) async fn restore(&self, cluster: &TestCluster) -> Result<(), Failure> {
        self.run_at(cluster, &[&"restore", &self.backup, &"--yes"])
            .await?;
        Ok(())
    }

    /// Fails unless all members of the only group have compared their states, and found them equal.
    pub(super) async fn verify(&self, cluster: &TestCluster) -> Result<(), Failure> {
        let report = parse(&self.run_at(cluster, &[&"verify", &"--json"]).await?)?;
        let members = list_at(&report, "/members").len();
        check("the number of verified members", &members, &MEMBERS)
    }

    /// Returns the number of replicas on all hosts that lead or know their leader.
    pub(super) async fn status(&self, cluster: &TestCluster) -> Result<u64, Failure> {
        let report = parse(&self.run_at(cluster, &[&"status", &"--json"]).await?)?;
        let replicas = list_at(&report, "/hosts").iter().map(|host| {
            number_at(host, "/report/groups/leader") + number_at(host, "/report/groups/follower")
        });
        Ok(replicas.sum())
    }

    /// Returns the size of the entries in a data directory, in bytes.
    pub(super) async fn inspect(&self, directory: &Path) -> Result<u64, Failure> {
        let done = self
            .raftctl
            .run(&[&"inspect", &directory, &"--json"])
            .await?;
        Ok(number_at(&parse(&done.output)?, "/counts/bytes"))
    }

    /// Only starts the program, for a reference that would take less time than that.
    pub(super) async fn do_nothing(&self) -> Result<(), Failure> {
        self.raftctl.run(&[&"--version"]).await?;
        Ok(())
    }

    /// Returns the output of a command to the first node.
    async fn run_at(
        &self,
        cluster: &TestCluster,
        arguments: &[&dyn AsRef<OsStr>],
    ) -> Result<Vec<u8>, Failure> {
        let nodes = format!("--nodes={}/raft", cluster.url(1)?);
        let mut arguments = arguments.to_vec();
        arguments.push(&nodes);
        Ok(self.raftctl.run(&arguments).await?.output)
    }
}

pub(super) fn parse(json: &[u8]) -> Result<Value, Failure> {
    serde_json::from_slice(json).or_fail(|| "raftctl has written invalid JSON".into())
}

/// The elements of the list at a JSON pointer, or none.
pub(super) fn list_at<'a>(json: &'a Value, pointer: &str) -> &'a [Value] {
    let list = json.pointer(pointer).and_then(Value::as_array);
    list.map_or(&[], Vec::as_slice)
}

/// The number at a JSON pointer, or zero.
fn number_at(json: &Value, pointer: &str) -> u64 {
    let number = json.pointer(pointer).and_then(Value::as_u64);
    number.unwrap_or_default()
}
