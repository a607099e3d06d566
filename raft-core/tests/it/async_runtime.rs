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

/// A task from outside goes to the runtime's global queue, and wakes one of its threads.
#[test]
fn a_future_that_waits_often_spawns_no_task_from_outside_the_runtime_for_each_wait() {
    const QUESTIONS: usize = 100;

    let runtime = Builder::new_current_thread().build().unwrap();
    let handle = runtime.handle().clone();
    let (ask, questions) = mpsc::channel();
    let asking = async move {
        for _ in 0..QUESTIONS {
            let (reply, mut answer) = oneshot::channel();
            let mut reply = Some(reply);
            // The question leaves after the first poll, so that each one has to wait.
            let answered = poll_fn(|context| {
                let polled = Pin::new(&mut answer).poll(context);
                if let Some(reply) = reply.take() {
                    ask.send(reply).unwrap();
                }
                polled
            });
            answered.await.unwrap();
        }
    };

    thread::scope(|scope| {
        let machine = scope.spawn(move || block_on(&handle, asking).unwrap());
        // This never yields, so all tasks stay in their queues.
        runtime.block_on(async {
            for reply in questions {
                reply.send(()).unwrap();
            }
            machine.join().unwrap();

            // The sentinel, and the probe after the result.
            assert_eq!(runtime.metrics().global_queue_depth(), 2);
            assert!(runtime.metrics().num_alive_tasks() <= QUESTIONS + 2);
        });
    });
}
