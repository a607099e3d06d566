//! Other Raft libraries. A program of its own measures them, so that nobody compiles them who does not
//! compare with them.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use raft_admin::failure::{Failure, OrFail};
use raft_admin::terminal::complain;

use super::load::Measured;
use super::report::Subject;
use super::setting::Setting;

/// The program that measures the peers.
pub(super) struct Peers {
    program: PathBuf,
}

/// The peers, as their program calls them.
pub(super) const PEERS: [&str; 2] = ["openraft-0.9", "openraft-0.10"];

impl Peers {
    /// Builds the program, which downloads the peers the first time.
    pub(super) fn build() -> Result<Self, Failure> {
        let manifest = Path::new(env!("CARGO_MANIFEST_DIR")).join("../peers/Cargo.toml");
        let this = std::env::current_exe().or_fail(|| "this program".into())?;
        // `target/release/bench` gives `target/peers`, wherever the target directory is.
        let target = this.ancestors().nth(2).unwrap_or(Path::new("target"));
        let target = target.join("peers");
        complain(format_args!("building {} ...", manifest.display()));
        let built = Command::new("cargo")
            .args([
                "build",
                "--quiet",
                "--locked",
                "--release",
                "--manifest-path",
            ])
            .arg(&manifest)
            .arg("--target-dir")
            .arg(&target)
            .status();
        match built.or_fail(|| "cannot start cargo".into())? {
            status if status.success() => Ok(Self {
                program: target.join("release/raft-bench-peers"),
            }),
            status => Err(Failure::new(format!("the peers cannot be built: {status}"))),
        }
    }

    /// Whether the peers can be measured under these circumstances.
    pub(super) fn take_part_in(subject: &Subject) -> bool {
        let settings = [Setting::Memory, Setting::MemoryTwoThreads];
        subject.calls == "writes" && settings.contains(&subject.setting)
    }

    /// Measures one run of a peer.
    pub(super) fn measure(
        &self,
        peer: &str,
        subject: &Subject,
        time: Duration,
    ) -> Result<Measured, Failure> {
        let load = serde_json::to_string(&subject.load).or_fail(|| "the load".into())?;
        let mut command = Command::new(&self.program);
        command.args(["--peer", peer, "--load", &load]);
        command.args(["--nodes", &subject.nodes.to_string()]);
        command.args(["--payload", &subject.payload.to_string()]);
        command.args(["--millis", &time.as_millis().to_string()]);
        if subject.setting == Setting::MemoryTwoThreads {
            command.arg("--two-threads");
        }
        let output = command.stderr(Stdio::inherit()).output();
        let output = output.or_fail(|| format!("cannot start {}", self.program.display()))?;
        match output.status.success() {
            true => serde_json::from_slice(&output.stdout).or_fail(|| format!("{peer}'s figures")),
            false => Err(Failure::new(format!("{peer}: {}", output.status))),
        }
    }
}
