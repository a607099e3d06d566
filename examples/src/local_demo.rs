//! The parts that the demos of `shards` and `tenants` share. A service of your own needs none of them.

use std::future::pending;
use std::path::Path;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use raft_admin::cluster::{DirectoryReport, DirectoryState, HostState};
use raft_admin::failure::{Failure, OrFail};
use raft_admin::signals::stop_signal;
use raft_admin::terminal::{progress, say};
use raft_kv::local::NodeProcess;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

/// The end of a configuration file, with timeouts that are long enough for a debug build on a busy machine. A connection that
/// is given up can end the link between two hosts, so those of the network grow with the election timeout.
pub const TIMEOUTS: &str = r#"
[raft.tuning]
election_timeout = "5s"
heartbeat_interval = "500ms"
disk_stall_timeout = "50s"

[raft.network]
answer_timeout = "5s"
connect_timeout = "5s"
"#;

/// The number of requests that a step has under way.
const CONCURRENCY: usize = 64;
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const DEADLINE: Duration = Duration::from_secs(120);

/// Runs `demo` in a temporary directory, which is kept only after a failure. The demo returns its processes. With `holds`,
/// they run until Ctrl-C.
///
/// # Errors
/// That of the demo, or its interruption.
pub async fn run<P>(
    name: &str,
    holds: bool,
    demo: impl AsyncFnOnce(&Path) -> Result<P, Failure>,
) -> Result<(), Failure> {
    let interrupted = stop_signal().or_fail(|| "cannot install the signal handlers".into())?;
    tokio::pin!(interrupted);
    let directory = tempfile::Builder::new()
        .prefix(&format!("raft-{name}-"))
        .tempdir();
    let directory = directory.or_fail(|| "cannot make a temporary directory".into())?;
    let processes = tokio::select! {
        result = Box::pin(demo(directory.path())) => result,
        () = &mut interrupted => {
            return Err(Failure::new("interrupted: the hosts are stopped, and their data is removed"));
        }
    };
    if processes.is_ok() && holds {
        say(format_args!("\nthe hosts run until you press Ctrl-C"));
        interrupted.await;
    }
    processes.map(drop).map_err(|failure| {
        let kept = directory.keep();
        let kept = kept.display();
        Failure::new(format!("{failure}\nthe hosts' data and logs are in {kept}"))
    })
}

/// Writes the file `path`, starts this program with it, and waits until `answers` succeeds.
///
/// # Errors
/// [`Failure`] with the end of the process's log, if it does not start.
pub async fn start_host<T, E>(
    path: &Path,
    text: &str,
    answers: impl Future<Output = Result<T, E>>,
) -> Result<NodeProcess, Failure> {
    std::fs::write(path, text).or_fail(|| format!("cannot write {}", path.display()))?;
    let program = std::env::current_exe().or_fail(|| "cannot find this program".into())?;
    let mut process = NodeProcess::start(&program, path, path.with_extension("log"))?;
    let has_started = tokio::select! {
        answer = answers => answer.is_ok(),
        _ = process.wait(DEADLINE) => false,
    };
    match has_started {
        true => Ok(process),
        false => Err(process.failed("did not start")),
    }
}

/// Waits until the cluster has this many hosts, each has its share of the replicas, and any host or zone can be lost.
///
/// # Errors
/// Those of `report`, or two minutes without progress.
pub async fn await_placement(
    hosts: usize,
    report: impl AsyncFn() -> Result<DirectoryReport, Failure>,
) -> Result<DirectoryReport, Failure> {
    let mut progressed = Instant::now();
    let mut moves = 0;
    loop {
        let report = report().await?;
        let count = |state| {
            report
                .hosts
                .iter()
                .filter(|host| host.state == state)
                .count()
        };

        if report.state == DirectoryState::Ready
            && count(HostState::Active) == hosts
            && count(HostState::Leaving) == 0
            && report.moves == 0
            && report.voters.len() >= 3
            && report.zones.iter().all(|zone| !zone.holds_directory)
        {
            return Ok(report);
        }

        if report.moves < moves {
            progressed = Instant::now();
        }
        moves = report.moves;
        pause(
            progressed,
            &format!("the replicas are not placed: {report:?}"),
        )
        .await?;
    }
}

/// Works on several items at once, with a progress bar. Returns the time that it took.
///
/// # Errors
/// The first one of `work`.
pub async fn for_each<T, F: Future<Output = Result<(), Failure>>>(
    what: &'static str,
    items: Vec<T>,
    work: impl Fn(T) -> F,
) -> Result<Duration, Failure> {
    say(format_args!("{what}"));
    let bar = progress("", items.len() as u64);
    let began = Instant::now();
    let mut results = stream::iter(items).map(work).buffer_unordered(CONCURRENCY);
    while let Some(result) = results.next().await {
        result?;
        bar.inc(1);
    }
    bar.finish_and_clear();
    Ok(began.elapsed())
}

/// Waits before the next look at a condition.
///
/// # Errors
/// `problem`, two minutes after `began`.
pub async fn pause(began: Instant, problem: &str) -> Result<(), Failure> {
    if began.elapsed() > DEADLINE {
        return Err(Failure::new(format!("after {DEADLINE:?}: {problem}")));
    }
    sleep(POLL_INTERVAL).await;
    Ok(())
}

/// Waits for the end of the standard input, which comes when the parent process ends in any way. Never ends unless `is_watched`.
pub async fn end_of_parent(is_watched: bool) {
    if !is_watched {
        pending::<()>().await;
    }
    let (running, ended) = oneshot::channel::<()>();
    // A thread of the runtime would keep it from stopping after a signal.
    let thread = std::thread::Builder::new().name("stdin".into());
    let spawned = thread.spawn(move || {
        let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        drop(running);
    });
    if let Err(error) = spawned {
        tracing::error!(%error, "cannot watch the standard input, so the server stops");
    }
    let _ = ended.await;
}
