//! What an operator would do in the demo: run `kv` commands, follow the steps that they print, and
//! copy or erase data directories.

use std::path::{Path, PathBuf};
use std::process::Command;

use raft_admin::failure::{Failure, OrFail};
use raft_admin::terminal::say;
use raft_core::recover::RecoveryPlan;
use raft_service::config::{NodeName, ServerConfig};

use crate::local::LocalCluster;

/// An operator at a terminal.
#[derive(Debug)]
pub(super) struct Operator {
    /// The `kv` binary.
    pub(super) program: PathBuf,
}

impl Operator {
    /// Runs `kv` with these arguments, shows the command, and returns its standard output. The
    /// clients go on meanwhile.
    ///
    /// # Errors
    /// [`Failure`] if the command fails. It contains the command's output.
    pub(super) async fn kv(&self, arguments: &[&str]) -> Result<String, Failure> {
        let line = format!("kv {}", arguments.join(" "));
        say(format_args!("   $ {line}"));
        let mut command = Command::new(&self.program);
        command.args(arguments);
        let ran = tokio::task::spawn_blocking(move || command.output()).await;
        let ran = ran.or_fail(|| format!("cannot wait for `{line}`"))?;
        let ran = ran.or_fail(|| format!("cannot run `{line}`"))?;
        let [output, errors] =
            [&ran.stdout, &ran.stderr].map(|output| String::from_utf8_lossy(output));
        match ran.status.success() {
            true => Ok(output.into_owned()),
            false => Err(Failure::new(format!("`{line}` failed: {output}{errors}"))),
        }
    }

    /// Recovers the cluster on `survivor`, which is stopped. `members` are the new members, and
    /// those in `new_disks` begin with empty disks. Carries out the steps that the command names
    /// for the others, and returns the plan.
    pub(super) async fn recover(
        &self,
        cluster: &LocalCluster,
        survivor: u64,
        members: &[u64],
        new_disks: &[u64],
    ) -> Result<RecoveryPlan, Failure> {
        let config = cluster.config_path(survivor);
        let config = config.display().to_string();
        let file = Path::new(&config).with_file_name("members.json");
        write_members(&file, &ServerConfig::read(Path::new(&config))?, members)?;
        let file = file.display().to_string();

        let replaced: Vec<String> = new_disks.iter().map(u64::to_string).collect();
        let replaced = replaced.join(",");
        let data = cluster.data_directory(survivor).display().to_string();
        let mut arguments = vec!["recover", &data, "--membership", &file];
        if !new_disks.is_empty() {
            arguments.extend(["--new-disks", &replaced]);
        }

        // First without --yes, as the manual says. That only shows the plan.
        self.kv(&arguments).await?;
        arguments.push("--yes");
        let done = self.kv(&arguments).await?;

        for follower in members.iter().filter(|id| **id != survivor) {
            let plan = following(&done, *follower)?;
            let data = cluster.data_directory(*follower).display().to_string();
            let store = ServerConfig::read(&cluster.config_path(*follower))?
                .raft
                .store;
            let number = follower.to_string();
            // `--node` and `--store` are needed only if the node has lost its disk.
            let whose = ["--node", &number, "--store", store.as_str()];
            let follow = ["recover", &data, "--follow", plan, "--yes"];
            self.kv(&[follow.as_slice(), &whose].concat()).await?;
        }

        plan_beside(Path::new(&config))
    }
}

/// Writes the file with the new members, as an operator would.
fn write_members(file: &Path, config: &ServerConfig, members: &[u64]) -> Result<(), Failure> {
    let lines = members.iter().filter_map(|id| {
        let peer = config.peers.get(&NodeName(*id))?;
        Some(format!(r#"  {{ "id": {id}, "address": "{}" }}"#, peer.raft))
    });
    let text = format!("[\n{}\n]\n", lines.collect::<Vec<_>>().join(",\n"));
    std::fs::write(file, text).or_fail(|| format!("cannot write {}", file.display()))
}

/// Extracts the argument of `--follow` for this node from the steps that `kv recover` has printed.
fn following(steps: &str, node: u64) -> Result<&str, Failure> {
    let begin = format!("on node {node} ");
    let step = steps
        .lines()
        .find(|line| line.trim_start().starts_with(&begin));
    let plan = step.and_then(|step| step.split_once("--follow ")?.1.split_whitespace().next());
    plan.ok_or_else(|| {
        Failure::new(format!(
            "the recovery does not say what to do on node {node}:\n{steps}"
        ))
    })
}

/// The latest plan that a recovery has left beside this configuration.
fn plan_beside(config: &Path) -> Result<RecoveryPlan, Failure> {
    let directory = config.parent().unwrap_or(Path::new("."));
    let cannot = || format!("cannot read {}", directory.display());
    let mut plans = Vec::new();
    for file in std::fs::read_dir(directory).or_fail(cannot)? {
        let file = file.or_fail(cannot)?;
        if !file.file_name().to_string_lossy().starts_with("recovery-") {
            continue;
        }
        let path = file.path();
        let text = std::fs::read(&path).or_fail(|| format!("cannot read {}", path.display()))?;
        let plan = serde_json::from_slice::<RecoveryPlan>(&text);
        plans.push(plan.or_fail(|| format!("cannot use {}", path.display()))?);
    }
    let latest = plans.into_iter().max_by_key(|plan| plan.epoch);
    latest.ok_or_else(|| Failure::new("the recovery has left no plan"))
}

/// Copies a directory with everything in it.
pub(super) fn copy(from: &Path, to: &Path) -> Result<(), Failure> {
    let cannot = || format!("cannot copy {} to {}", from.display(), to.display());
    std::fs::create_dir_all(to).or_fail(cannot)?;
    for item in std::fs::read_dir(from).or_fail(cannot)? {
        let item = item.or_fail(cannot)?;
        let target = to.join(item.file_name());
        match item.file_type().or_fail(cannot)?.is_dir() {
            true => copy(&item.path(), &target)?,
            false => {
                std::fs::copy(item.path(), target).or_fail(cannot)?;
            }
        }
    }
    Ok(())
}

/// Removes a directory with everything in it, as if the machine had a new disk.
pub(super) fn empty(directory: &Path) -> Result<(), Failure> {
    std::fs::remove_dir_all(directory).or_fail(|| format!("cannot remove {}", directory.display()))
}
