//! Makes tokio's paused clock wait for the threads of nodes.
//!
//! The clock jumps to the next timer whenever no task is ready. If the system preempts a worker thread for some
//! milliseconds, a minute passes meanwhile: its node seems to stall, and loses the leadership.

#![expect(
    clippy::disallowed_methods,
    reason = "threads run in real time, which only bounds the wait for them"
)]

use std::cell::{Cell, RefCell};
use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use tokio::task::JoinHandle;

/// The most time that passes while a thread works. Well below the election timeout.
const STEP: Duration = Duration::from_millis(100);

/// Bounds the wait for a thread that never blocks, which may belong to a different test.
const WAIT_MAX: Duration = Duration::from_secs(5);
const LOOK_INTERVAL: Duration = Duration::from_micros(50);

/// A thread's `stat` file begins with `ID (NAME) STATE`. The ID has at most 7 digits, and the name 15 bytes.
const STAT_HEAD_BYTES: usize = 32;

thread_local! {
    static PACER: RefCell<Option<JoinHandle<()>>> = const { RefCell::new(None) };
    /// Whether the runtime calls [`block_while_threads_work`], so that the pacer only limits the steps of the clock.
    static WAITS_FOR_ALL: Cell<bool> = const { Cell::new(false) };
}

/// From now on the paused clock of this runtime advances only while the threads of all nodes are blocked.
/// Does nothing if the clock is not paused, or if the system has no `/proc`.
pub fn wait_for_threads() {
    PACER.with_borrow_mut(|pacer| {
        if pacer.as_ref().is_none_or(JoinHandle::is_finished) && is_paused() {
            *pacer = Some(tokio::spawn(pace()));
        }
    });
}

/// Blocks until every other thread of the process is blocked. A runtime that calls this before it advances its clock lets no
/// time pass during an fsync.
pub fn block_while_threads_work() {
    WAITS_FOR_ALL.set(true);
    let Ok(own) = fs::read_link("/proc/thread-self") else {
        return;
    };
    let others_work = || {
        let mut others = threads().filter(|it| it.file_name() != own.file_name());
        others.any(|thread| name_if_working(&thread).is_some())
    };
    let began = Instant::now();
    // One look can miss a thread that a later one in the list wakes.
    while (0..2).any(|_| others_work()) && began.elapsed() < WAIT_MAX {
        std::thread::park_timeout(LOOK_INTERVAL + began.elapsed() / 2);
    }
}

/// Whether the clock of the current runtime is paused.
pub(crate) fn is_paused() -> bool {
    let before = tokio::time::Instant::now();
    let real = Instant::now();
    while real.elapsed().is_zero() {}
    tokio::time::Instant::now() == before
}

async fn pace() {
    loop {
        let began = Instant::now();
        for thread in threads().take_while(|_| !WAITS_FOR_ALL.get()) {
            let is_of_node = |name: String| name.contains("(raft-");
            while name_if_working(&thread).is_some_and(is_of_node) && began.elapsed() < WAIT_MAX {
                // Tasks go on meanwhile. The clock stands still, because this one stays ready.
                std::thread::park_timeout(LOOK_INTERVAL);
                tokio::task::yield_now().await;
            }
        }
        tokio::time::sleep(STEP).await;
    }
}

fn threads() -> impl Iterator<Item = PathBuf> {
    let threads = fs::read_dir("/proc/self/task").into_iter().flatten();
    threads.flatten().map(|thread| thread.path())
}

/// The id and the name of a thread that runs, waits for a core, or waits for the disk.
fn name_if_working(thread: &Path) -> Option<String> {
    // A test looks thousands of times a second, and reading the whole file takes several more system calls.
    let mut head = [0; STAT_HEAD_BYTES];
    let mut stat = File::open(thread.join("stat")).ok()?;
    let length = stat.read(&mut head).ok()?;

    let head = String::from_utf8_lossy(head.get(..length)?);
    let (name, state) = head.rsplit_once(')')?;
    let works = state.starts_with(" R") || state.starts_with(" D");
    works.then(|| name.to_owned())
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
