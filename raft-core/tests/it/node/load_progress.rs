//! A state machine that loads for long logs its progress. Each of these tests has its own process,
//! and so its own log.

use std::io::{self, Write};
use std::time::Duration;

use parking_lot::Mutex;
use raft_core::node::ReadMode;
use raft_test_support::{Altered, Book, Cluster, cluster_test, snapshot_of, succeeds};
use tokio::runtime::Handle;

/// The time that a slow machine takes for a command. It exceeds the pause between two lines.
const COMMAND_TAKES: Duration = Duration::from_secs(11);
/// The same for a piece of a snapshot. That load begins by the real clock, which may be ahead of
/// the paused one.
const PIECE_TAKES: Duration = Duration::from_secs(60);

static LINES: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// The lines that this process has logged at the default level.
pub(crate) struct Log;

impl Log {
    pub(crate) fn collect() -> Self {
        tracing_subscriber::fmt()
            .with_ansi(false)
            .with_writer(|| Self)
            .init();
        Self
    }

    pub(crate) fn lines_with(&self, words: &str) -> Vec<String> {
        let mut lines = LINES.lock().clone();
        lines.retain(|line| line.contains(words));
        lines
    }
}

impl Write for Log {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(line).into_owned();
        LINES.lock().push(text);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Blocks a machine's thread while this time passes on the paused clock.
fn work_for(time: Duration, runtime: &Handle) {
    runtime.block_on(async { tokio::time::sleep(time).await });
}

#[cluster_test(start_paused = true)]
async fn a_slow_replay_logs_its_progress_and_its_end() {
    let log = Log::collect();
    let (mut cluster, leader) = Cluster::with_lines(3, 0..1).await;
    let slow = cluster.other_than(leader);
    cluster.stop_node(slow).await;
    cluster.write(leader, 1..3).await;
    assert_eq!(log.lines_with("replay"), [""; 0]);

    let runtime = Handle::current();
    let mut machine = Altered::new(Book::that_may_block());
    machine.before_apply = Box::new(move |_| work_for(COMMAND_TAKES, &runtime));
    cluster.config.applying_bytes_max = 1;
    let node = cluster.start_machine(slow, machine).await;

    let last = succeeds(cluster.node(leader).status()).await.raft.applied;
    succeeds(node.wait_for(|status| status.raft.applied >= last)).await;

    let lines = log.lines_with("replaying the log group=0 applied=");
    assert!(lines.len() >= 2, "{lines:#?}");
    assert_ne!(log.lines_with("replayed the log group=0"), [""; 0]);
}

#[cluster_test(start_paused = true)]
async fn only_a_slow_load_of_a_snapshot_logs_its_progress_and_its_end() {
    const PIECE_BYTES: usize = 8 << 10;

    let log = Log::collect();
    let mut cluster = Cluster::start(1).await;
    succeeds(cluster.node(1).propose("x".repeat(3 * PIECE_BYTES))).await;
    snapshot_of(cluster.node(1)).await;

    cluster.stop_node(1).await;
    cluster.start_node(1).await;
    succeeds(cluster.node(1).read_barrier(ReadMode::Linearizable)).await;
    cluster.stop_node(1).await;
    assert_eq!(log.lines_with("total_bytes"), [""; 0]);

    let runtime = Handle::current();
    let mut machine = Altered::new(Book::that_may_block());
    machine.restore = Some(Box::new(move |_, data| {
        // The paused clock is visible only within the runtime.
        let _context = runtime.enter();
        for _ in 0..3 {
            work_for(PIECE_TAKES, &runtime);
            data.read_exact(&mut [0; PIECE_BYTES])?;
        }
        Ok(())
    }));
    cluster.start_machine(1, machine).await;

    for read_bytes in [8_192, 16_384, 24_576] {
        let words = format!("loading a snapshot group=0 read_bytes={read_bytes} total_bytes=24576");
        assert_eq!(log.lines_with(&words).len(), 1, "{words}");
    }
    assert_eq!(log.lines_with("loaded the snapshot group=0").len(), 1);
}
