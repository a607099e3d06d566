//! Keeps requests that have arrived together in one batch.
//!
//! A node begins a round of messages and an fsync for whatever it finds in its queue. If each handler called it at
//! once, the calls would be as far apart as parsing a request takes, and few would share a round.

use std::future::poll_fn;
use std::task::Poll;

/// Lets the other ready tasks of this thread run, so that they reach their calls too. It waits for nothing else.
///
/// [`tokio::task::yield_now`] would add a system call, and resume the callers in reverse order.
pub(crate) async fn gather() {
    let mut has_yielded = false;
    let once = poll_fn(|context| {
        if has_yielded {
            return Poll::Ready(());
        }
        has_yielded = true;
        context.waker().wake_by_ref();
        Poll::Pending
    });
    once.await;
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use tokio::task::JoinSet;

    use super::*;

    #[tokio::test]
    async fn ready_requests_are_all_parsed_before_the_first_call_and_keep_their_order() {
        let (steps, seen) = channel();
        let mut requests = JoinSet::new();
        for number in 1..=2 {
            let steps = steps.clone();
            requests.spawn(async move {
                steps.send(("parse", number)).unwrap();
                gather().await;
                steps.send(("call", number)).unwrap();
            });
        }
        requests.join_all().await;
        let expected = [("parse", 1), ("parse", 2), ("call", 1), ("call", 2)];
        assert_eq!(Vec::from_iter(seen.try_iter()), expected);
    }
}
