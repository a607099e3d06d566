//! Properties of broken connections. A node that restarts, moves or starts late is reached again, and
//! nothing remains of the connection before.

use std::fs;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::Instant;

use super::backend::{TransportBackend, Verdict};
use super::hanging::Hanging;
use super::make::{append, heartbeat};
use super::running::run;
use super::test_node::{Setup, TestNode};

/// The receiver has the same address and a new inbox.
pub fn a_receiver_that_restarts_is_reached_again(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let mut one = net.node(1);
        let mut two = net.node(2);
        for _ in 0..5 {
            both_ways(&mut one, &mut two).await;
            two = net.restart(two).await;
        }
        both_ways(&mut one, &mut two).await;
        Verdict::Held
    })
}

/// The receiver restarts on another machine, and the sender is given the new address.
pub fn a_receiver_that_restarts_elsewhere_is_reached_there(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    run(backend, async |net| {
        let mut one = net.node(1);
        let mut two = net.node(2);
        for _ in 0..5 {
            both_ways(&mut one, &mut two).await;
            let new = net.start(Setup::as_before(&two));
            two.stop().await;
            two = new;
        }
        both_ways(&mut one, &mut two).await;
        Verdict::Held
    })
}

/// The receiver accepts the new connection in place of the old one.
pub fn a_sender_that_restarts_is_heard_again(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let mut one = net.node(1);
        let mut two = net.node(2);
        for round in 0..5 {
            both_ways(&mut one, &mut two).await;
            if round % 2 == 0 {
                one = net.restart(one).await;
            } else {
                // The sender does not close its connection, so the old one still seems to be open.
                let new = net.start(Setup::as_before(&one));
                new.outbox.deliver(&mut two, heartbeat()).await;
                one = new;
            }
        }
        both_ways(&mut one, &mut two).await;
        Verdict::Held
    })
}

/// The node must learn that its messages may have been lost.
pub fn a_lost_connection_is_told(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let mut one = net.node(1);
        let mut two = net.node(2);
        both_ways(&mut one, &mut two).await;
        two.stop().await;
        one.told_unreachable(&two.peer()).await;
        Verdict::Held
    })
}

/// Both addresses answer, but only the new one is used.
pub fn a_changed_address_is_used_and_the_old_one_is_left(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    run(backend, async |net| {
        let one = net.node(1);
        let mut old = net.node(2);
        one.outbox.deliver(&mut old, heartbeat()).await;
        one.outbox.deliver(&mut old, append(10)).await;
        let mut new = net.start(Setup::as_before(&old));
        let moved = one.outbox.newest();
        for _ in 0..20 {
            one.outbox.deliver(&mut new, heartbeat()).await;
            one.outbox.deliver(&mut new, append(10)).await;
        }
        let late = old.drain();
        let late = late.iter().find(|message| message.term > moved);
        let late = late.map(|message| message.body.name());
        assert_eq!(
            late, None,
            "the old address was sent a message after the change"
        );
        Verdict::Held
    })
}

/// Messages to the absent peer may be lost. If the transport uses ports or Unix sockets, many
/// further peers hang.
pub fn an_absent_peer_holds_up_no_other_and_is_reached_when_it_comes(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    run(backend, async |net| {
        let one = net.node(1);
        let two = net.node(2);
        let mut three = net.node(3);
        let hanging = Hanging::beside(&three);
        two.stop().await;
        hanging.are_called_by(&one).await;
        for _ in 0..50 {
            one.outbox.send_new(&two.peer(), heartbeat());
            one.outbox.send_new(&two.peer(), append(10_000));
            one.outbox.deliver(&mut three, heartbeat()).await;
        }
        one.outbox.deliver(&mut three, append(10_000)).await;
        let mut two = net.restart(two).await;
        one.outbox.deliver(&mut two, heartbeat()).await;
        one.outbox.deliver(&mut two, append(10_000)).await;
        Verdict::Held
    })
}

/// Breaks [`TransportBackend::reconnects`] connections, and checks that no task, thread or file
/// descriptor leaks.
///
/// Threads and descriptors are checked only if the system reports them. Other tests in the process
/// use some too, so one for every three reconnects is tolerated. Several nodes restart at once, so
/// that a transport that is slow to close connections delays the test only once for all of them.
pub fn thousands_of_reconnects_leave_nothing_behind(backend: &mut dyn TransportBackend) -> Verdict {
    const AT_ONCE: u64 = 32;
    const WARM_UP: usize = 2;
    run(backend, async |net| {
        let reconnects = net.backend.reconnects();
        let rounds = reconnects.div_ceil(usize::try_from(AT_ONCE).expect("a few"));
        let mut one = net.node(1);
        let mut others: Vec<TestNode> = (2..2 + AT_ONCE).map(|node| net.node(node)).collect();
        let mut before = ResourceCounts::now();
        for round in 0..rounds + WARM_UP {
            hear_each_other(&mut one, &mut others).await;
            if round == WARM_UP {
                before = ResourceCounts::now();
            }
            others = net.restart_all(others).await;
            one.drain();
        }
        hear_each_other(&mut one, &mut others).await;
        ResourceCounts::assert_near(&before, reconnects, net.time_limit().0).await;
        Verdict::Held
    })
}

/// All nodes begin to connect before the test waits for one of them.
async fn hear_each_other(one: &mut TestNode, others: &mut [TestNode]) {
    for other in &*others {
        one.outbox.send_new(&other.peer(), heartbeat());
        other.outbox.send_new(&one.peer(), heartbeat());
    }
    for other in others {
        one.outbox.deliver(other, heartbeat()).await;
        other.outbox.deliver(one, heartbeat()).await;
    }
}

async fn both_ways(one: &mut TestNode, two: &mut TestNode) {
    for body in [heartbeat(), append(1_000)] {
        one.outbox.deliver(two, body.clone()).await;
        two.outbox.deliver(one, body).await;
    }
}

/// The resources that a leak would use up.
struct ResourceCounts {
    tasks: usize,
    threads: Option<usize>,
    files: Option<usize>,
}

impl ResourceCounts {
    fn now() -> Self {
        let count = |folder: &str| fs::read_dir(folder).map(Iterator::count).ok();
        Self {
            tasks: Handle::current().metrics().num_alive_tasks(),
            threads: count("/proc/self/task"),
            files: count("/proc/self/fd"),
        }
    }

    /// Polls until the resource counts are near `before` again, and panics after `timeout`. A
    /// closed connection may keep its task until a timer ends, and other tests in the process hold
    /// threads and files for a while. No event reports either.
    async fn assert_near(before: &Self, reconnects: usize, timeout: Duration) {
        let deadline = Instant::now() + timeout;
        let mut looks = tokio::time::interval(Duration::from_millis(50));
        let left = loop {
            looks.tick().await;
            let left = Self::now().excess(before, reconnects);
            if left.is_none() || Instant::now() >= deadline {
                break left;
            }
        };
        let text = left.map(|(more, what)| format!("{more} {what} leaked"));
        assert!(
            text.is_none(),
            "{} after {reconnects} reconnects",
            text.unwrap_or_default()
        );
    }

    /// The first resource of which too much is left, with the amount.
    fn excess(&self, before: &Self, reconnects: usize) -> Option<(usize, &'static str)> {
        let more = |now: Option<usize>, before: Option<usize>| {
            now.unwrap_or(0).saturating_sub(before.unwrap_or(0))
        };
        // Only this test uses the runtime, so the bound for tasks is closer.
        let counts = [
            (self.tasks.saturating_sub(before.tasks), "tasks", 10),
            (more(self.threads, before.threads), "threads", 3),
            (more(self.files, before.files), "file descriptors", 3),
        ];
        let mut excessive = counts
            .into_iter()
            .filter(|(more, _, share)| *more > reconnects / share);
        excessive.next().map(|(more, what, _)| (more, what))
    }
}
