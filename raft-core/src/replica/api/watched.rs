//! A value that tasks can watch. Most replicas of a host have no watcher, so the channel is made for the first one.

use parking_lot::Mutex;
use tokio::sync::watch;

/// A value with change notifications. It must have only one writer.
#[derive(Debug)]
pub(crate) struct Watched<T>(Mutex<WatchedValue<T>>);

#[derive(Debug)]
struct WatchedValue<T> {
    value: T,
    channel: Option<watch::Sender<T>>,
    has_changed: bool,
    is_closed: bool,
}

impl<T: Clone> Watched<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(Mutex::new(WatchedValue {
            value,
            channel: None,
            has_changed: false,
            is_closed: false,
        }))
    }

    pub(crate) fn get(&self) -> T {
        self.0.lock().value.clone()
    }

    /// Tells the watchers, and returns the former value.
    pub(crate) fn replace(&self, value: T) -> T {
        let mut state = self.0.lock();
        let channel = state.channel.clone();
        state.has_changed = true;
        let former = std::mem::replace(&mut state.value, value.clone());
        // Sending waits for a watcher that borrows the value, and that watcher may subscribe again meanwhile.
        drop(state);
        if let Some(channel) = channel {
            channel.send_replace(value);
        }
        former
    }

    /// A new receiver. It reports a change at once if the value was ever replaced.
    pub(crate) fn subscribe(&self) -> watch::Receiver<T> {
        let mut state = self.0.lock();
        let known = state.channel.take();
        let channel = known.unwrap_or_else(|| watch::Sender::new(state.value.clone()));
        let mut receiver = channel.subscribe();
        if state.has_changed {
            receiver.mark_changed();
        }
        state.channel = (!state.is_closed).then_some(channel);
        receiver
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.0.lock().is_closed
    }

    /// Tells present and future watchers that the value stays as it is.
    pub(crate) fn close(&self) {
        let mut state = self.0.lock();
        (state.channel, state.is_closed) = (None, true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watcher_sees_every_change_as_new_whenever_it_has_subscribed() {
        let watched = Watched::new(1);
        let early = watched.subscribe();
        assert!(!early.has_changed().unwrap());
        assert_eq!(watched.replace(2), 1);
        for watcher in [early, watched.subscribe()] {
            assert_eq!(
                (watcher.has_changed().unwrap(), *watcher.borrow()),
                (true, 2)
            );
        }
    }

    #[tokio::test]
    async fn after_the_close_every_watcher_gets_the_last_value_and_then_the_end() {
        let watched = Watched::new(1);
        let early = watched.subscribe();
        watched.replace(2);
        watched.close();
        for mut watcher in [early, watched.subscribe()] {
            assert!(watcher.changed().await.is_ok());
            assert!(watcher.changed().await.is_err());
            assert_eq!((*watcher.borrow(), watched.get()), (2, 2));
        }
    }
}
