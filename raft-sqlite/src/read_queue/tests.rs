//! Each read here waits until the test releases it, so nothing depends on the speed of a thread.

use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;
use std::task::Poll;
use std::task::{Context, Waker};

use tokio::runtime::{Builder, Runtime};

use super::*;

/// Its number, and a clone that shows that it is open.
type Transaction = (u64, Arc<()>);

/// A queued read, which returns the number of its transaction.
struct Read<'a> {
    result: Pin<Box<dyn Future<Output = Option<u64>> + 'a>>,
    release: Option<mpsc::Sender<()>>,
    has_begun: oneshot::Receiver<()>,
}

impl<'a> Read<'a> {
    fn queue(queue: &'a Arc<ReadQueue<Transaction>>, open: &Arc<()>) -> Self {
        static NUMBERS: AtomicU64 = AtomicU64::new(0);
        let (release, released) = mpsc::channel();
        let (begin, has_begun) = oneshot::channel();
        let open = Arc::clone(open);

        let mut result = Box::pin(queue.run(move |shared| {
            let new = || (NUMBERS.fetch_add(1, Ordering::Relaxed), open);
            let (number, _) = shared.get_or_insert_with(new);
            let _ = begin.send(());
            let _ = released.recv();
            *number
        }));
        for _ in 0..2 {
            assert!(poll_once(&mut result).is_pending());
        }

        Self {
            result,
            release: Some(release),
            has_begun,
        }
    }

    async fn begins(&mut self) {
        (&mut self.has_begun).await.unwrap();
    }

    async fn finish(mut self) -> u64 {
        self.release = None;
        self.result.await.unwrap()
    }
}

fn poll_once<T>(future: impl Future<Output = T>) -> Poll<T> {
    pin!(future).poll(&mut Context::from_waker(Waker::noop()))
}

fn runtime_without_timers() -> Runtime {
    Builder::new_current_thread().build().unwrap()
}

#[tokio::test]
async fn a_worker_takes_the_waiting_reads_except_those_without_a_caller() {
    let queue = ReadQueue::<()>::new(1);
    let (release, released) = mpsc::channel();
    let (note, noted) = mpsc::channel();
    let mut first = pin!(queue.run(move |_| released.recv().map(|()| tokio::task::id())));
    let mut last = pin!(queue.run(|_| tokio::task::id()));

    assert!(poll_once(&mut first).is_pending());
    assert!(poll_once(queue.run(move |_| note.send(()))).is_pending());
    assert!(poll_once(&mut last).is_pending());

    release.send(()).unwrap();
    assert_eq!(first.await.unwrap().unwrap(), last.await.unwrap());
    assert!(noted.try_recv().is_err());
}

#[tokio::test]
async fn a_read_shares_only_a_transaction_that_began_after_it_was_queued() {
    let queue = ReadQueue::new(1);
    let open = Arc::new(());

    let mut first = Read::queue(&queue, &open);
    first.begins().await;
    let mut second = Read::queue(&queue, &open);
    let third = Read::queue(&queue, &open);
    let first = first.finish().await;

    second.begins().await;
    let fourth = Read::queue(&queue, &open);
    let second = second.finish().await;

    assert_ne!(first, second);
    assert_eq!(third.finish().await, second);
    assert_ne!(fourth.finish().await, second);
    assert_eq!(Arc::strong_count(&open), 1, "a transaction is left open");
}

#[test]
fn each_slow_read_gives_way_to_a_further_worker() {
    runtime_without_timers().block_on(async {
        let queue = ReadQueue::new(4);
        let open = Arc::new(());
        let _slow = [(); 3].map(|()| Read::queue(&queue, &open));

        assert_eq!(queue.run(|_| 7).await, Some(7));
    });
}

#[tokio::test]
async fn a_read_does_not_wait_for_a_worker_that_is_known_to_be_slow() {
    let queue = ReadQueue::with_wait_max(2, Duration::from_secs(3_600));
    let mut slow = Read::queue(&queue, &Arc::new(()));
    slow.begins().await;

    let job = Job {
        queued_at: now() + queue.wait_max,
        runtime: Handle::current(),
        run: Box::new(|_, _| ()),
    };
    queue.lock().jobs.push_back(job);
    assert!(queue.next_vacancy() == Some(Role::Worker));
}

#[tokio::test]
async fn long_reads_do_not_wait_for_each_other() {
    let queue = ReadQueue::with_wait_max(2, Duration::from_secs(3_600));
    let open = Arc::new(());
    let mut first = Read::queue(&queue, &open);
    first.begins().await;

    queue.lock().are_reads_long = true;
    Read::queue(&queue, &open).begins().await;
}

#[tokio::test]
async fn the_end_of_a_different_runtime_fails_no_read() {
    let queue = ReadQueue::<()>::new(1);
    queue.lock().workers = 1;
    let of_ended_runtime = Vacancy {
        queue: Some(Arc::clone(&queue)),
        role: Role::Worker,
        runtime: thread::scope(|scope| {
            scope
                .spawn(|| runtime_without_timers().handle().id())
                .join()
                .unwrap()
        }),
    };

    let mut read = pin!(queue.run(|_| 7));
    assert!(poll_once(&mut read).is_pending());
    drop(of_ended_runtime);
    assert_eq!(read.await, Some(7));
}

#[test]
fn a_runtime_that_has_shut_down_fails_its_read_and_keeps_no_worker() {
    let queue = ReadQueue::<()>::new(1);
    let ended = runtime_without_timers().handle().clone();

    assert_eq!(ended.block_on(queue.run(|_| 1)), None);
    assert_eq!(runtime_without_timers().block_on(queue.run(|_| 2)), Some(2));
}
