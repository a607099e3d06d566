//! The end of the runtime, as a future sees it.

use std::future::{pending, poll_fn};
use std::pin::Pin;
use std::sync::mpsc;
use std::thread;

use raft_core::typed::block_on;
use raft_test_support::{PATIENCE, assert_says};
use tokio::runtime::Builder;
use tokio::sync::oneshot;

/// Holds up the shutdown within the drop of its task, until the sender is dropped.
struct SlowDrop {
    reply: Option<oneshot::Sender<()>>,
    release: mpsc::Receiver<()>,
}

impl Drop for SlowDrop {
    fn drop(&mut self) {
        self.reply = None;
        let _ = self.release.recv_timeout(PATIENCE);
    }
}

#[test]
fn a_future_never_sees_that_the_shutdown_has_dropped_a_task_which_it_awaits() {
    // The order in which a runtime drops its tasks depends on their IDs.
    for _ in 0..16 {
        let runtime = Builder::new_current_thread().build().unwrap();
        let handle = runtime.handle().clone();
        let (reply, mut answer) = oneshot::channel();
        let (returned, release) = mpsc::channel();
        let owner = SlowDrop {
            reply: Some(reply),
            release,
        };
        runtime.spawn(async move {
            pending::<()>().await;
            drop(owner);
        });

        let (waits, is_waiting) = mpsc::channel();
        let mut has_continued = false;
        let asking = poll_fn(|context| {
            let polled = Pin::new(&mut answer).poll(context);
            has_continued = polled.is_ready();
            let _ = waits.send(());
            polled
        });

        // A new thread has no wake-up left over from the round before.
        thread::scope(|scope| {
            scope.spawn(move || {
                assert_says(block_on(&handle, asking).unwrap_err(), "was shut down");
                drop(returned);
            });
            is_waiting.recv().unwrap();
            drop(runtime);
        });
        assert!(!has_continued);
    }
}
