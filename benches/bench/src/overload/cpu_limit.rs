//! Limits the CPU time of servers, so that the load generator is not the bottleneck of a small machine.

use std::fs;
use std::path::{Path, PathBuf};

use raft_admin::failure::{Failure, OrFail};

const ROOT: &str = "/sys/fs/cgroup";
/// Short, so that a server which has used up its share does not pause for long.
const PERIOD_MICROS: u32 = 20_000;

/// A control group for each server. Drop it after the servers have ended, which removes the groups.
#[derive(Default)]
pub(super) struct CpuLimit {
    groups: Vec<PathBuf>,
}

impl CpuLimit {
    /// Gives each of these processes at most this percentage of a core.
    pub(super) fn apply(
        &mut self,
        percent: u32,
        processes: impl Iterator<Item = u32>,
    ) -> Result<(), Failure> {
        let quota = PERIOD_MICROS / 100 * percent;
        let first_version = Path::new(ROOT).join("cpu");
        let (parent, settings) = if first_version.join("cpu.cfs_quota_us").exists() {
            let period = ("cpu.cfs_period_us", PERIOD_MICROS.to_string());
            (
                first_version,
                vec![period, ("cpu.cfs_quota_us", quota.to_string())],
            )
        } else {
            (
                ROOT.into(),
                vec![("cpu.max", format!("{quota} {PERIOD_MICROS}"))],
            )
        };

        for process in processes {
            let group = parent.join(format!("raft-bench-{process}"));
            let failed = || {
                format!(
                    "cannot set up {}: --cpu-percent needs root, and the cgroup controller `cpu`",
                    group.display()
                )
            };
            fs::create_dir(&group).or_fail(failed)?;
            self.groups.push(group.clone());

            for (file, value) in &settings {
                fs::write(group.join(file), value).or_fail(failed)?;
            }
            fs::write(group.join("cgroup.procs"), process.to_string()).or_fail(failed)?;
        }
        Ok(())
    }
}

impl Drop for CpuLimit {
    fn drop(&mut self) {
        for group in &self.groups {
            // An empty group that is left over limits nothing.
            let _ = fs::remove_dir(group);
        }
    }
}
