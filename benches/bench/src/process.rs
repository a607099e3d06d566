//! A node in a process of its own.
//!
//! The process runs until its standard input ends, so it does not outlive the benchmark. It answers each line there with
//! its costs so far.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use raft_admin::failure::{Failure, OrFail};
use raft_admin::terminal::say;
use raft_core::node::{Leadership, Node, RoleName, TransferTarget};
use tokio::time::sleep;

use super::cluster::{Place, counts};
use super::load::Counts;
use super::thread::RuntimeThread;
use super::usage::Usage;

/// The node in the process of the callers. The others transfer the leadership to it.
pub(super) const LEADER: u64 = 1;
const TRANSFER_AGAIN: Duration = Duration::from_millis(10);

/// The process of a node. Dropping this value kills the process.
pub(super) struct NodeProcess {
    child: Child,
}

impl NodeProcess {
    pub(super) fn start(place: &Place) -> Result<Self, Failure> {
        let place = serde_json::to_string(place).or_fail(|| "the node's place".into())?;
        let program = std::env::current_exe().or_fail(|| "this program".into())?;
        let child = Command::new(program)
            .args(["--node", &place])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn();
        let child = child.or_fail(|| "cannot start a process".into())?;
        Ok(Self { child })
    }

    /// Does not wait for the end of the process.
    pub(super) fn kill(&mut self) {
        // Fails if the process has ended by itself.
        let _ = self.child.kill();
    }

    /// The counters of the node, with the costs of its process. Blocks until the process has answered.
    pub(super) fn counts(&mut self) -> io::Result<Counts> {
        let pipes = self.child.stdin.as_mut().zip(self.child.stdout.as_mut());
        let (questions, answers) = pipes.ok_or(io::ErrorKind::BrokenPipe)?;
        questions.write_all(b"\n")?;
        let mut line = String::new();
        BufReader::new(answers).read_line(&mut line)?;
        Ok(serde_json::from_str(&line)?)
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        self.kill();
        let _ = self.child.wait();
    }
}

/// Runs a node until the standard input ends. The node has threads of its own, so this one may block.
pub(super) async fn run_node(place: &str) -> Result<(), Failure> {
    let place: Place = serde_json::from_str(place).or_fail(|| "the node's place".into())?;
    let node = place.start(place.on_sockets()?).await?;
    let thread = RuntimeThread::start("transfer").or_fail(|| "cannot start a thread".into())?;
    thread.handle().spawn(never_lead(node.clone()));
    for _ in io::stdin().lines().map_while(Result::ok) {
        let counts = Counts {
            other_processes: Usage::now(),
            ..counts(std::slice::from_ref(&node)).await
        };
        let line = serde_json::to_string(&counts).or_fail(|| "the node's costs".into())?;
        say(format_args!("{line}"));
    }
    thread.stop();
    node.shutdown().await.or_fail(|| "the node".into())
}

/// Transfers the leadership to [`LEADER`] whenever `node` is elected. A priority would not be enough: another node may
/// still win an election, and then leads for ten election timeouts.
async fn never_lead(node: Node) {
    let mut leadership = node.watch();
    let leads = |now: &Leadership| now.role == RoleName::Leader;
    while leadership.wait_for(leads).await.is_ok() {
        let successor = TransferTarget::Node(LEADER.into());
        if node.transfer_leadership(successor).await.is_err() {
            sleep(TRANSFER_AGAIN).await;
        }
    }
}
