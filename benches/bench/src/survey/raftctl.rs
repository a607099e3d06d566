//! Runs the program `raftctl`, and counts its CPU time.

use std::ffi::OsStr;
use std::fs::read_to_string;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use raft_admin::failure::{Failure, OrFail as _};
use tokio::task::spawn_blocking;

use crate::survey::kind::{Trial, Unmeasured};
use crate::usage::TICK_MILLIS;

pub(super) struct Raftctl(PathBuf);

/// A command that has succeeded.
pub(super) struct Done {
    pub(super) output: Vec<u8>,
    /// In steps of 10 ms.
    pub(super) cpu_seconds: f64,
}

const STAT: &str = "/proc/self/stat";

impl Raftctl {
    pub(super) fn find(trial: &Trial) -> Result<Self, Unmeasured> {
        Unmeasured::unless_linux()?;
        trial.program("raftctl").map(Self)
    }

    pub(super) async fn run(&self, arguments: &[&dyn AsRef<OsStr>]) -> Result<Done, Failure> {
        let mut command = Command::new(&self.0);
        command.args(arguments).stdin(Stdio::null());
        // The addresses and credentials of the user's own cluster must not reach this command.
        for (name, _) in std::env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"RAFT") {
                command.env_remove(name);
            }
        }

        let cannot = || format!("cannot run {}", self.0.display());
        let before = ticks_of_ended_children()?;
        let output = spawn_blocking(move || command.output()).await;
        let output = output.or_fail(cannot)?.or_fail(cannot)?;
        let ticks = ticks_of_ended_children()? - before;

        if !output.status.success() {
            let reason = String::from_utf8_lossy(&output.stderr);
            let status = output.status;
            return Err(Failure::new(format!("{} ({status})", reason.trim())));
        }
        Ok(Done {
            output: output.stdout,
            cpu_seconds: (ticks * TICK_MILLIS) as f64 / 1e3,
        })
    }
}

/// Their time in user and system mode.
fn ticks_of_ended_children() -> Result<u64, Failure> {
    const FIELDS_BEFORE: usize = 13;
    let cannot = || format!("cannot read the CPU time in {STAT}");
    let stat = read_to_string(STAT).or_fail(cannot)?;

    let (_, after_name) = stat.rsplit_once(')').unwrap_or_default();
    let times = after_name.split_whitespace().skip(FIELDS_BEFORE).take(2);
    let ticks = times.map(str::parse::<u64>).sum::<Result<u64, _>>();
    ticks.or_fail(cannot)
}
