//! Passes requests and responses between two runtimes in batches.
//!
//! On a port shared with Raft, a connection and its handlers run on different runtimes. If each
//! request woke the other thread, it would cost two context switches, and would get a Raft round
//! trip and a system call to itself.

use std::sync::Arc;
use std::task::{Wake, Waker};

use futures_util::future::BoxFuture;
use raft_base::erased::boxed;
use raft_core::internal::tasks::go_to_end_of_queue;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

/// A waker that lets all ready handlers run before it wakes the connection. Called from outside the
/// application's runtime, it wakes the connection at once.
pub(super) struct AfterHandlers {
    application: Handle,
    connection: Waker,
}

/// Gives each request a task on the current runtime, and waits for all. Dropping the future aborts
/// them.
pub(super) async fn serve_together(requests: Vec<BoxFuture<'static, ()>>) {
    let mut tasks = JoinSet::from_iter(requests);
    while tasks.join_next().await.is_some() {}
}

impl AfterHandlers {
    pub(super) fn waker(application: Handle, connection: Waker) -> Waker {
        Waker::from(Arc::new(Self {
            application,
            connection,
        }))
    }
}

impl Wake for AfterHandlers {
    fn wake(self: Arc<Self>) {
        let is_handler =
            Handle::try_current().is_ok_and(|runtime| runtime.id() == self.application.id());
        if !is_handler {
            return self.connection.wake_by_ref();
        }

        let connection = self.connection.clone();
        self.application.spawn(boxed(async move {
            // A runtime of several threads runs a new task first.
            go_to_end_of_queue().await;
            connection.wake();
        }));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Sender, channel};

    use futures_util::FutureExt as _;
    use tokio::task::yield_now;

    use super::*;

    struct Connection(Sender<&'static str>);

    impl Wake for Connection {
        fn wake(self: Arc<Self>) {
            self.0.send("write").unwrap();
        }
    }

    #[tokio::test]
    async fn only_a_handler_lets_the_other_handlers_go_before_the_connection() {
        let (steps, seen) = channel();
        let connection = Waker::from(Arc::new(Connection(steps.clone())));
        let waker = AfterHandlers::waker(Handle::current(), connection);

        let of_socket = waker.clone();
        let socket = std::thread::Builder::new().spawn(|| of_socket.wake());
        socket.unwrap().join().unwrap();
        assert_eq!(Vec::from_iter(seen.try_iter()), ["write"]);

        let respond = |waker: Option<Waker>| {
            let steps = steps.clone();
            async move {
                steps.send("respond").unwrap();
                waker.into_iter().for_each(Waker::wake);
            }
            .boxed()
        };
        serve_together(vec![respond(Some(waker)), respond(None)]).await;
        while Handle::current().metrics().num_alive_tasks() > 0 {
            yield_now().await;
        }

        assert_eq!(
            Vec::from_iter(seen.try_iter()),
            ["respond", "respond", "write"]
        );
    }
}
