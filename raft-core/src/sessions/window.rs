//! The concurrent commands of a client. Callers beyond the window are admitted in the order of their arrival.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::{Semaphore, SemaphorePermit};

use super::Sequence;

/// The client's side of the window.
#[derive(Debug)]
pub(super) struct Window {
    /// A permit for each free place. A freed one goes straight to the caller that has waited longest.
    free: Semaphore,
    taken: Mutex<Taken>,
}

/// The places from the oldest command that is not settled to the newest.
#[derive(Debug)]
struct Taken {
    /// The sequence of the first place.
    floor: u64,
    is_settled: VecDeque<bool>,
}

/// A command in the window. When this is dropped, the command is settled: the client will not repeat it.
#[derive(Debug)]
pub(super) struct Ticket<'a> {
    window: &'a Window,
    sequence: u64,
}

impl Window {
    /// An empty window with this many places.
    pub(super) fn new(places: u32) -> Self {
        Self {
            free: Semaphore::new(places as usize),
            taken: Mutex::new(Taken {
                floor: 1,
                is_settled: VecDeque::new(),
            }),
        }
    }

    /// Takes a place, unless the caller would have to wait.
    pub(super) fn try_enter(&self) -> Option<Ticket<'_>> {
        Some(self.ticket(self.free.try_acquire().ok()?))
    }

    /// Waits for a place.
    pub(super) async fn enter(&self) -> Ticket<'_> {
        let permit = self.free.acquire().await;
        self.ticket(permit.expect("the semaphore is never closed"))
    }

    fn ticket(&self, permit: SemaphorePermit<'_>) -> Ticket<'_> {
        // The place is free again only when all earlier commands are settled too.
        permit.forget();
        let mut taken = self.taken();
        let sequence = taken.floor + taken.is_settled.len() as u64;
        taken.is_settled.push_back(false);
        Ticket {
            window: self,
            sequence,
        }
    }

    fn taken(&self) -> MutexGuard<'_, Taken> {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Taken {
    /// Returns the number of places that have become free.
    fn settle(&mut self, sequence: u64) -> usize {
        let position = usize::try_from(sequence - self.floor).ok();
        let place = position.and_then(|position| self.is_settled.get_mut(position));
        *place.expect("a ticket keeps its place") = true;
        let mut freed = 0;
        while self.is_settled.front() == Some(&true) {
            self.is_settled.pop_front();
            self.floor += 1;
            freed += 1;
        }
        freed
    }
}

impl Ticket<'_> {
    pub(super) fn sequence(&self) -> Sequence {
        Sequence(self.sequence)
    }

    /// Every command below this number is settled.
    pub(super) fn acknowledged_below(&self) -> Sequence {
        Sequence(self.window.taken().floor)
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        let freed = self.window.taken().settle(self.sequence);
        self.window.free.add_permits(freed);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::task::{Context, Waker};

    use super::*;

    fn waits(caller: &mut Pin<Box<impl Future>>) -> bool {
        let mut context = Context::from_waker(Waker::noop());
        caller.as_mut().poll(&mut context).is_pending()
    }

    #[tokio::test]
    async fn the_window_moves_when_its_oldest_command_is_settled() {
        let window = Window::new(2);
        let first = window.enter().await;
        let second = window.enter().await;
        assert_eq!(second.sequence(), Sequence(2));
        drop(second);
        assert_eq!(first.acknowledged_below(), Sequence(1));
        assert!(window.try_enter().is_none(), "the oldest is under way");
        let (third, ()) = tokio::join!(window.enter(), async { drop(first) });
        assert_eq!(third.sequence(), Sequence(3));
        assert_eq!(third.acknowledged_below(), Sequence(3));
        assert!(window.try_enter().is_some(), "both places were freed");
    }

    #[tokio::test]
    async fn a_free_place_goes_to_the_caller_that_has_waited_longest() {
        let window = Window::new(1);
        let first = window.enter().await;
        let mut second = Box::pin(window.enter());
        let mut third = Box::pin(window.enter());
        assert!(waits(&mut second) && waits(&mut third));
        drop(first);
        assert!(window.try_enter().is_none(), "a new caller has overtaken");
        assert!(waits(&mut third));
        assert_eq!(second.await.sequence(), Sequence(2));
        assert_eq!(third.await.sequence(), Sequence(3));
    }

    #[tokio::test]
    async fn a_caller_that_gives_up_passes_its_place_on() {
        let window = Window::new(1);
        let first = window.enter().await;
        let mut second = Box::pin(window.enter());
        assert!(waits(&mut second));
        drop(first);
        drop(second);
        assert_eq!(window.try_enter().unwrap().sequence(), Sequence(2));
    }
}
