//! One `kv serve` child process, which never outlives its parent by accident: it stops when its
//! standard input closes.

use std::fs::{File, OpenOptions};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use raft_admin::failure::{Failure, OrFail};
use tokio::time::{Instant, sleep};

use crate::server::GO_ON;

/// A running server. It is killed when this is dropped. If this process ends in any other way, the
/// server notices the end of its standard input and stops.
#[derive(Debug)]
pub struct NodeProcess {
    child: Option<Child>,
    log: PathBuf,
}

impl NodeProcess {
    /// Starts `program serve --config CONFIG`. Its output is appended to the file `log`.
    ///
    /// # Errors
    /// [`Failure`] if the system does not start it.
    pub fn start(program: &Path, config: &Path, log: PathBuf) -> Result<Self, Failure> {
        let output = append_to(&log)?;
        let errors = output.try_clone().or_fail(|| log.display().to_string())?;
        let mut command = Command::new(program);
        // Ctrl-C at the terminal must reach only the parent, which then ends its children.
        #[cfg(unix)]
        std::os::unix::process::CommandExt::process_group(&mut command, 0);
        #[cfg(windows)]
        std::os::windows::process::CommandExt::creation_flags(
            &mut command,
            CREATE_NEW_PROCESS_GROUP,
        );
        let child = command
            .args(["serve", "--stop-with-parent", "--config"])
            .arg(config)
            .stdin(Stdio::piped())
            .stdout(output)
            .stderr(errors)
            .spawn()
            .or_fail(|| format!("cannot start {}", program.display()))?;
        Ok(Self {
            child: Some(child),
            log,
        })
    }

    /// The process ID.
    pub fn id(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// The exit status, if the process has ended.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        self.child.as_mut()?.try_wait().ok()?
    }

    /// Kills the process (SIGKILL).
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            // `kill` fails if the process has already ended. `wait` reaps it in either case.
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Waits for the process to end by itself. `None` if it still runs after `within`.
    pub async fn wait(&mut self, within: Duration) -> Option<ExitStatus> {
        let deadline = Instant::now() + within;
        loop {
            match self.ended() {
                Some(status) => return Some(status),
                None if Instant::now() > deadline => return None,
                None => sleep(LOOK_AGAIN).await,
            }
        }
    }

    /// Asks the process to stop, and waits for it. Kills it if it has not stopped in time.
    ///
    /// # Errors
    /// [`Failure`] if it had to be killed, or reports a failure.
    pub async fn stop(&mut self, within: Duration) -> Result<(), Failure> {
        let Some(child) = self.child.as_mut() else {
            return Ok(());
        };
        drop(child.stdin.take());
        match self.wait(within).await {
            Some(status) if status.success() => Ok(()),
            Some(status) => Err(self.failed(&format!("ended with {status}"))),
            None => {
                self.kill();
                Err(self.failed("did not stop when asked to"))
            }
        }
    }

    /// Detaches the process, so that it keeps running after this process ends.
    pub fn let_go(mut self) {
        if let Some(mut child) = self.child.take()
            && let Some(mut input) = child.stdin.take()
        {
            // Fails only if the process has ended.
            let _ = writeln!(input, "{GO_ON}");
        }
    }

    /// An error that says `what` the server did, followed by the last lines of its output.
    pub fn failed(&self, what: &str) -> Failure {
        let printed = std::fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = printed.lines().collect();
        let (_, tail) = lines.split_at(lines.len().saturating_sub(LINES_SHOWN));
        Failure::new(format!(
            "a server {what}; the end of {}:\n  {}",
            self.log.display(),
            tail.join("\n  ")
        ))
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        self.kill();
    }
}

fn append_to(log: &Path) -> Result<File, Failure> {
    OpenOptions::new()
        .create(true)
        .append(true)
        .open(log)
        .or_fail(|| format!("cannot write {}", log.display()))
}

const LOOK_AGAIN: Duration = Duration::from_millis(10);
const LINES_SHOWN: usize = 8;
#[cfg(windows)]
const CREATE_NEW_PROCESS_GROUP: u32 = 0x200;
