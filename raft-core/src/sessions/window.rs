//! Bounds a session's commands in flight, because the group must keep a response for each.
//!
//! It is a sliding window of sequence numbers. A command is *settled* when its client will not
//! retry it, and the window advances past the settled commands at its start. Callers that find it
//! full wait in a [queue](crate::replica::requests::waiting_line).

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::request::Call;
use super::{Sequence, SessionId};
use crate::replica::requests::waiting_line::{Origin, QueueTicket, WaitingLine};
use crate::time::Timestamp;

/// The client's side of the window of one session.
#[derive(Debug)]
pub struct Window {
    session: SessionId,
    slots: Mutex<Slots>,
    /// The zero point of the queue's timestamps.
    start: Instant,
}

/// The slots in use: from the oldest unsettled command to the newest command.
#[derive(Debug)]
struct Slots {
    /// The sequence number of the first slot.
    first_sequence: u64,
    /// For each slot in use, whether its command is settled.
    is_settled: VecDeque<bool>,
    slots_max: usize,
    /// The callers that wait for a slot. Each is sent its sequence number when it gets one.
    waiting: WaitingLine<oneshot::Sender<u64>>,
}

/// A command in the window. When this is dropped, the command is settled: the client will not
/// repeat it.
#[derive(Debug)]
pub struct Ticket {
    window: Arc<Window>,
    sequence: u64,
    is_settled: bool,
    /// The caller's place in the queue if it had to wait, until the command is answered. If the
    /// caller gives up after it has got its slot, the queue is told. Otherwise overload could go
    /// unnoticed: every caller might get a slot just before its deadline, and none would time out
    /// in the queue.
    waited: Option<QueueTicket>,
}

/// A caller in the queue. Dropping it leaves the queue.
struct Waiter<'a> {
    window: &'a Window,
    place: QueueTicket,
    /// Receives the sequence number when the caller gets a slot.
    turn: oneshot::Receiver<u64>,
}

impl Window {
    /// An empty window with this many slots.
    pub fn new(session: SessionId, places: u32) -> Arc<Self> {
        Arc::new(Self {
            session,
            slots: Mutex::new(Slots {
                first_sequence: 1,
                is_settled: VecDeque::new(),
                slots_max: places as usize,
                waiting: WaitingLine::default(),
            }),
            start: Instant::now(),
        })
    }

    /// The session of its commands.
    pub fn session(&self) -> SessionId {
        self.session
    }

    /// Takes a slot. `None` if the caller would have to wait.
    pub fn try_enter(self: &Arc<Self>) -> Option<Ticket> {
        let sequence = self.slots.lock().take()?;
        Some(self.ticket(sequence))
    }

    /// Waits for a slot.
    pub async fn enter(self: &Arc<Self>) -> Ticket {
        let origin = Origin::current();
        let mut waiter = {
            let mut slots = self.slots.lock();
            if let Some(sequence) = slots.take() {
                return self.ticket(sequence);
            }

            let (tell, turn) = oneshot::channel();
            let place = slots.waiting.join(origin, tell, self.now());
            Waiter {
                window: self,
                place,
                turn,
            }
        };

        let sequence = (&mut waiter.turn).await;
        let mut ticket =
            self.ticket(sequence.expect("a caller leaves the line only with a sequence"));
        ticket.waited = Some(waiter.place);
        ticket
    }

    /// Settles a command, and gives the slots that become free to waiting callers.
    fn settle(&self, sequence: u64) {
        let mut slots = self.slots.lock();
        slots.settle(sequence);
        if slots.waiting.is_empty() {
            return;
        }

        let now = self.now();
        while let Some((place, _)) = slots.waiting.next(now)
            && let Some(sequence) = slots.take()
            && let Some(tell) = slots.waiting.serve(place)
        {
            // Cannot fail, because a waiter leaves the queue before it drops its receiver.
            let _ = tell.send(sequence);
        }
    }

    fn ticket(self: &Arc<Self>, sequence: u64) -> Ticket {
        Ticket {
            window: Arc::clone(self),
            sequence,
            is_settled: false,
            waited: None,
        }
    }

    fn now(&self) -> Timestamp {
        Timestamp::ZERO + self.start.elapsed()
    }
}

impl Slots {
    /// Takes a slot, and returns its sequence number. `None` if the window is full.
    fn take(&mut self) -> Option<u64> {
        if self.is_settled.len() >= self.slots_max {
            return None;
        }

        let sequence = self.first_sequence + self.is_settled.len() as u64;
        self.is_settled.push_back(false);
        Some(sequence)
    }

    /// Marks a command as settled. Its slot is freed only when all earlier commands are settled
    /// too.
    fn settle(&mut self, sequence: u64) {
        let position = usize::try_from(sequence - self.first_sequence).ok();
        let place = position.and_then(|position| self.is_settled.get_mut(position));
        *place.expect("a ticket keeps its place") = true;

        while self.is_settled.front() == Some(&true) {
            self.is_settled.pop_front();
            self.first_sequence += 1;
        }
    }
}

impl Ticket {
    /// The session of its window.
    pub fn session(&self) -> SessionId {
        self.window.session
    }

    /// The header for the next attempt of the command.
    pub(super) fn call(&self) -> Call {
        let first_sequence = self.window.slots.lock().first_sequence;
        Call {
            session: self.window.session,
            sequence: Sequence(self.sequence),
            acknowledged_below: Sequence(first_sequence.min(self.sequence)),
        }
    }

    /// Records that the caller has got its answer.
    pub(super) fn note_answer(&mut self) {
        self.waited = None;
    }

    /// Frees the slot, as dropping does. A further attempt is still applied at most once, but its
    /// reply may not tell whether it was.
    pub fn settle(&mut self) {
        if let Some(place) = self.waited.take() {
            let now = self.window.now();
            let mut slots = self.window.slots.lock();
            slots.waiting.note_late_turn(place, now);
        }
        if !std::mem::replace(&mut self.is_settled, true) {
            self.window.settle(self.sequence);
        }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.settle();
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        if self.turn.is_terminated() {
            return;
        }

        let now = self.window.now();
        self.window.slots.lock().waiting.give_up(self.place, now);
        if let Ok(sequence) = self.turn.try_recv() {
            self.window.settle(sequence);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::task::{Context, Waker};

    use super::*;
    use crate::id::LogIndex;

    fn window_of(places: u32) -> Arc<Window> {
        Window::new(SessionId::new(LogIndex::new(1)), places)
    }

    fn waits(caller: &mut Pin<Box<impl Future>>) -> bool {
        let mut context = Context::from_waker(Waker::noop());
        caller.as_mut().poll(&mut context).is_pending()
    }

    #[tokio::test]
    async fn the_window_moves_when_its_oldest_command_is_settled() {
        let window = window_of(2);
        let first = window.enter().await;
        let second = window.enter().await;
        assert_eq!(second.call().sequence, Sequence(2));
        drop(second);
        assert_eq!(first.call().acknowledged_below, Sequence(1));
        assert!(window.try_enter().is_none(), "the oldest is under way");
        let (third, ()) = tokio::join!(window.enter(), async { drop(first) });
        assert_eq!(third.call().sequence, Sequence(3));
        assert_eq!(third.call().acknowledged_below, Sequence(3));
        assert!(window.try_enter().is_some(), "both places were freed");
    }

    #[tokio::test]
    async fn a_free_place_goes_to_the_caller_that_has_waited_longest() {
        let window = window_of(1);
        let first = window.enter().await;
        let mut second = Box::pin(window.enter());
        let mut third = Box::pin(window.enter());
        assert!(waits(&mut second) && waits(&mut third));
        drop(first);
        assert!(window.try_enter().is_none(), "a new caller has overtaken");
        assert!(waits(&mut third));
        let mut second = second.await;
        assert_eq!(second.call().sequence, Sequence(2));
        second.note_answer();
        drop(second);
        assert_eq!(third.await.call().sequence, Sequence(3));
    }

    #[tokio::test]
    async fn a_caller_that_gives_up_passes_its_place_on() {
        let window = window_of(1);
        let first = window.enter().await;
        let mut second = Box::pin(window.enter());
        assert!(waits(&mut second));
        drop(first);
        drop(second);
        assert_eq!(window.try_enter().unwrap().call().sequence, Sequence(3));
    }

    #[tokio::test(start_paused = true)]
    async fn after_a_caller_has_given_up_a_free_place_goes_to_one_with_time_left() {
        let window = window_of(1);
        let first = window.enter().await;
        let mut quitter = Box::pin(window.enter());
        let mut old = Box::pin(window.enter());
        assert!(waits(&mut quitter) && waits(&mut old));

        tokio::time::advance(std::time::Duration::from_secs(2)).await;
        drop(quitter);
        // The calls of this task would keep their order.
        let other_task = Arc::clone(&window);
        let fresh = tokio::spawn(async move { other_task.enter().await.call().sequence });
        tokio::task::yield_now().await;

        drop(first);
        assert!(waits(&mut old));
        assert_eq!(fresh.await.unwrap(), Sequence(2));
        assert_eq!(old.await.call().sequence, Sequence(3));
    }
}
