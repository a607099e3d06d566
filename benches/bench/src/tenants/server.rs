//! The process of a server, and its costs.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use raft_admin::failure::{Failure, OrFail};
use tokio::time::{Instant, sleep};

use crate::service::http::connect;
use crate::service::servers::cpu_time;
use crate::usage::number;

/// The server stops when its standard input ends, so it does not outlive the benchmark. Dropping this value kills it.
pub(super) struct Server {
    pub(super) address: SocketAddr,
    command: Command,
    child: Child,
    log: PathBuf,
}

/// The sums over some servers.
#[derive(Clone, Copy, Default)]
pub(super) struct Costs {
    pub(super) cpu: Duration,
    /// The resident memory, without that of the program's file.
    pub(super) memory_kib: u64,
    pub(super) open_files: usize,
    /// The descriptors of main files of databases.
    pub(super) database_files: usize,
}

const LISTENS_WITHIN: Duration = Duration::from_secs(120);
const LOOK_AGAIN: Duration = Duration::from_millis(50);

/// A command for `program` in `directory`, which variables for the user's own cluster do not reach.
pub(super) fn isolated(program: &Path, directory: &Path) -> Command {
    let kept = ["PATH", "LD_LIBRARY_PATH", "TOKIO_WORKER_THREADS"]
        .into_iter()
        .filter_map(|name| Some((name, std::env::var_os(name)?)));

    let mut command = Command::new(program);
    command
        .current_dir(directory)
        .env_clear()
        .envs(kept)
        .stdout(Stdio::null());
    command
}

impl Server {
    /// Without a limit of `open_files`, the server gets the highest that the system allows.
    pub(super) fn start(
        program: &Path,
        arguments: &[&str],
        directory: &Path,
        address: SocketAddr,
        open_files: Option<u32>,
    ) -> Result<Self, Failure> {
        let cannot = || format!("cannot start {}", program.display());
        let log = directory.join(format!("{}.log", address.port()));
        let limit = open_files.map_or("$(ulimit -Hn)".into(), |files| files.to_string());

        let mut command = isolated(Path::new("sh"), directory);
        command
            .args(["-c", &format!(r#"ulimit -n {limit} && exec "$0" "$@""#)])
            .arg(program)
            .args(arguments)
            .stdin(Stdio::piped())
            .stderr(File::create(&log).or_fail(cannot)?);

        Ok(Self {
            address,
            child: command.spawn().or_fail(cannot)?,
            command,
            log,
        })
    }

    pub(super) async fn await_port(&mut self) -> Result<(), Failure> {
        let began = Instant::now();
        while let Err(failure) = connect(self.address).await {
            self.check_running()?;
            if began.elapsed() > LISTENS_WITHIN {
                return Err(failure);
            }
            sleep(LOOK_AGAIN).await;
        }
        Ok(())
    }

    pub(super) fn check_running(&mut self) -> Result<(), Failure> {
        let Ok(Some(status)) = self.child.try_wait() else {
            return Ok(());
        };

        let log = fs::read_to_string(&self.log).unwrap_or_default();
        let last = log.lines().next_back().unwrap_or_default();
        Err(Failure::new(format!(
            "the server at {} has ended ({status}): {last}",
            self.address
        )))
    }

    pub(super) fn kill(&mut self) {
        // Fails if the process has ended by itself.
        let _ = self.child.kill();
    }

    /// Stops the server in order, unless it was killed, and starts it again. Blocks.
    pub(super) fn restart(&mut self) -> Result<(), Failure> {
        let cannot = || format!("cannot restart the server at {}", self.address);
        // This closes the standard input.
        self.child.wait().or_fail(cannot)?;
        self.child = self.command.spawn().or_fail(cannot)?;
        Ok(())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
        let _ = self.child.wait();
    }
}

impl Costs {
    pub(super) fn of<'a>(servers: impl IntoIterator<Item = &'a Server>) -> Result<Self, Failure> {
        let mut sum = Self::default();
        for server in servers {
            let process = format!("/proc/{}", server.child.id());
            let cannot = || format!("cannot read the costs in {process}");
            let stat = fs::read_to_string(format!("{process}/stat")).or_fail(cannot)?;
            let status = fs::read_to_string(format!("{process}/status")).or_fail(cannot)?;

            sum.cpu += cpu_time(&stat).ok_or_else(|| Failure::new(cannot()))?;
            sum.memory_kib += number(&status, "RssAnon");

            for descriptor in fs::read_dir(format!("{process}/fd")).or_fail(cannot)? {
                let file = descriptor.and_then(|descriptor| fs::read_link(descriptor.path()));
                sum.open_files += 1;
                sum.database_files +=
                    usize::from(file.is_ok_and(|file| file.ends_with("sqlite.db")));
            }
        }
        Ok(sum)
    }
}
