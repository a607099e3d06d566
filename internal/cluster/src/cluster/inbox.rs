//! Wakes the directory's background tasks, and tells them which groups to examine.
//!
//! Changes that arrive while a task is busy accumulate in its inbox, so none is lost and each is
//! handled once.

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::state::Backlog;

/// The wake-up signal and the pending groups of each background task.
#[derive(Default)]
pub(super) struct Inboxes {
    pub(super) formation: Inbox,
    pub(super) roster: Inbox,
    pub(super) records: Inbox,
    pub(super) moves: Inbox,
    pub(super) orphans: Inbox,
    pub(super) snapshots: Inbox,
    pub(super) votes: Inbox,
}

#[derive(Default)]
pub(super) struct Inbox {
    pub(super) signal: Notify,
    backlog: Mutex<Backlog>,
}

impl Inbox {
    pub(super) fn wake(&self) {
        self.signal.notify_one();
    }

    /// Adds the groups in `news` to the pending ones, and wakes the task if `news` has any.
    pub(super) fn add(&self, news: &Backlog) {
        let mut backlog = self.backlog.lock();
        backlog.has_all |= news.has_all;
        backlog.groups.extend(&news.groups);
        if news.has_all || !news.groups.is_empty() {
            self.wake();
        }
    }

    /// Moves the pending groups into the task's own backlog.
    pub(super) fn drain_into(&self, own: &mut Backlog) {
        let news = std::mem::take(&mut *self.backlog.lock());
        own.has_all |= news.has_all;
        own.groups.extend(news.groups);
    }
}
