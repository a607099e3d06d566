//! Makes tokio's paused clock wait for the threads of nodes.
//!
//! The clock jumps to the next timer whenever no task is ready. If the system preempts a worker thread for some
//! milliseconds, a minute passes meanwhile: its node seems to stall, and loses the leadership.

#![expect(
    clippy::disallowed_methods,
    reason = "threads run in real time, which only bounds the wait for them"
)]

use std::cell::RefCell;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use tokio::task::JoinHandle;

/// The most time that passes while a thread works. Well below the election timeout.
const STEP: Duration = Duration::from_millis(100);

/// Bounds the wait for a thread that never blocks, which may belong to a different test.
const WAIT_MAX: Duration = Duration::from_secs(5);

thread_local! {
    static PACER: RefCell<Option<JoinHandle<()>>> = const { RefCell::new(None) };
}

/// From now on the paused clock of this runtime advances only while the threads of all nodes are blocked.
/// Does nothing if the clock is not paused, or if the system has no `/proc`.
pub(crate) fn wait_for_threads() {
    PACER.with_borrow_mut(|pacer| {
        if pacer.as_ref().is_none_or(JoinHandle::is_finished) && is_paused() {
            *pacer = Some(tokio::spawn(pace()));
        }
    });
}

fn is_paused() -> bool {
    let (before, real) = (tokio::time::Instant::now(), Instant::now());
    while real.elapsed().is_zero() {}
    tokio::time::Instant::now() == before
}

async fn pace() {
    loop {
        let began = Instant::now();
        let threads = fs::read_dir("/proc/self/task").into_iter().flatten();
        for thread in threads.flatten() {
            let stat = thread.path().join("stat");
            while is_working(&stat) && began.elapsed() < WAIT_MAX {
                // Tasks go on meanwhile. The clock stands still, because this one stays ready.
                std::thread::park_timeout(Duration::from_micros(50));
                tokio::task::yield_now().await;
            }
        }
        tokio::time::sleep(STEP).await;
    }
}

/// Whether this is a node's thread that runs, waits for a core, or waits for the disk.
fn is_working(stat: &Path) -> bool {
    let stat = fs::read_to_string(stat).unwrap_or_default();
    let (name, state) = stat.rsplit_once(") ").unwrap_or_default();
    name.contains("(raft-") && state.starts_with(['R', 'D'])
}

#[cfg(target_os = "linux")]
#[tokio::test(start_paused = true)]
async fn the_clock_waits_for_a_thread_that_works() {
    wait_for_threads();
    let (started, has_started) = std::sync::mpsc::channel();
    let (done, is_done) = tokio::sync::oneshot::channel();
    let worker = std::thread::Builder::new().name("raft-busy".into());
    let worker = worker.spawn(move || {
        started.send(()).unwrap();
        let began = Instant::now();
        while began.elapsed() < Duration::from_millis(30) {}
        done.send(()).unwrap();
    });
    has_started.recv().unwrap();
    let waited = tokio::time::timeout(STEP * 5, is_done).await;
    assert_eq!(waited, Ok(Ok(())));
    worker.unwrap().join().unwrap();
}
