//! Change data capture: streams the applied commands in order, from any index, to an index, a cache
//! or a different system.

use std::fmt;
use std::sync::Arc;

use tokio::sync::oneshot;

use super::handle::Node;
use crate::consensus::{Gathered, Gathering};
use crate::entry::{Entries, Entry, Payload};
use crate::id::{LogId, LogIndex};
use crate::replica::api::error::{StopReason, SubscriptionError};
use crate::replica::requests::feed::FeedReader;
use crate::replica::requests::request::Request;
use crate::replica::requests::retention::Hold;
use crate::replica::workers::log_reader::LogRead;
use crate::replica::workers::replay_start::{ReplayStart, Started};
use crate::replica::workers::shared_replay::{Decision, SharedReplay};
use crate::restoration::Restoration;
use crate::state_machine::{BeginReplay, Committed};

/// The commands that the state machine has applied, in log order. See [`Node::subscribe`].
///
/// It holds a handle to its node, and so keeps the node running.
#[doc(alias("CDC", "change_data_capture", "changefeed"))]
pub struct Subscription {
    /// The first entry that was neither returned nor skipped.
    next: LogIndex,
    /// After an error, the hold and the copy of the session table are gone.
    cursor: Result<Cursor, SubscriptionError>,
}

/// Reads the log. It may have to begin before the first entry that the subscriber wants.
struct Cursor {
    node: Node,
    /// Keeps the node from removing the entries and snapshots that the cursor needs.
    hold: Arc<Hold>,
    /// The cursor has begun after this entry.
    start: LogIndex,
    /// The last entry that the cursor has processed.
    taken: LogIndex,
    /// The entries after `taken` that were read and are not processed yet.
    entries: Entries,
    /// Tracks a backup restore in the entries.
    gathering: Gathering,
    /// The last entry of a backup restore that began before `start`. The cursor has moved back to
    /// the restore's first entry, to find out whether it was complete.
    doubtful_end: Option<LogId>,
    sessions: SessionReplay,
    /// The node's in-memory cache of newly applied entries.
    feed: FeedReader,
    reading: PendingRequest<Result<Entries, LogIndex>>,
    starting: PendingRequest<Started>,
}

/// A request that survives the cancellation of the call that made it. Otherwise a caller who
/// cancels faster than the node answers would never advance, and would flood the node with
/// requests.
struct PendingRequest<T>(Option<oneshot::Receiver<T>>);

/// The cursor's copy of the session table, which tells which commands were really applied.
enum SessionReplay {
    /// The state machine has no sessions.
    Unused,
    /// The table must be loaded, from a snapshot that ends at this index or later.
    Needed(BeginReplay, LogIndex),
    Replayed(BeginReplay, Arc<SharedReplay>),
}

/// # Following the log
impl Node {
    /// Subscribes to the commands at `from` and later. Works on every member, and every member returns the same
    /// commands with the same indexes. A command is returned once this node has applied it.
    ///
    /// With [sessions](crate::sessions), the subscription returns exactly the commands that the
    /// wrapped state machine has applied: no retries, and none that the session layer has rejected.
    /// To tell which, it replays a copy of the session table from the last snapshot before `from`.
    /// So unless the log was never purged, `from` must be after a stored snapshot that the log
    /// continues. A state machine that wraps `Sessions` must return its
    /// [`restore_check`](crate::state_machine::StateMachine::restore_check).
    ///
    /// The node defers the removal of entries and snapshots that the subscription needs. Once a removal is due, the stores
    /// may grow by `held_bytes_max` bytes of entries and snapshots. Beyond that, or if the disk is nearly full, the
    /// subscription ends with [`SubscriptionError::TooSlow`]. The node does not store subscriptions. A subscriber that is away
    /// can continue within the [trailing entries](crate::config::Config::trailing_entries), also after restarts of the node.
    ///
    /// A subscriber never delays writes, and only its own node keeps anything for it. With sessions, that node also keeps the last
    /// snapshot before the unread entries and all later ones, so allow for several snapshots in `held_bytes_max`. The subscriptions of a
    /// node share one copy of the session table in memory. One that begins before all others has its own until it has caught up. Loading a
    /// copy reads the table of that snapshot, or the whole snapshot if it has no table. Each subscription then reads the log up to `from`.
    ///
    /// Subscriptions that keep up share the new entries in memory, and read nothing from the log store. For those that lag, the node keeps
    /// up to 1 MiB of entries per subscription, and at most [`cached_bytes_max`](crate::config::Config::cached_bytes_max) in all.
    ///
    /// A node that is removed or cut off gets no further commands, and its subscriptions wait. Watch [`Node::last_contact`] to notice that.
    pub fn subscribe(&self, from: LogIndex, held_bytes_max: u64) -> Subscription {
        let next = from.max(LogIndex::FIRST);
        let check = self.shared.loan.restore_check();
        let begin = check.and_then(|check| check.capabilities.replay);
        let hold = Hold::new(next.previous(), begin.is_some(), held_bytes_max);
        let feed = self.shared.published.feed.get_or_init(Arc::default);
        let feed = FeedReader::new(Arc::clone(feed), next);
        // If the node has stopped, the first call of `next` says so.
        self.send(Request::Hold(Arc::downgrade(&hold)));
        let cursor = Ok(Cursor {
            node: self.clone(),
            hold,
            start: next.previous(),
            taken: next.previous(),
            entries: Entries::default(),
            gathering: Gathering::default(),
            doubtful_end: None,
            sessions: begin.map_or(SessionReplay::Unused, |begin| {
                SessionReplay::Needed(begin, LogIndex::ZERO)
            }),
            feed,
            reading: PendingRequest(None),
            starting: PendingRequest(None),
        });
        Subscription { next, cursor }
    }
}

impl Subscription {
    /// Waits for the next command. The indexes rise, with gaps. The node keeps the command until the following call.
    /// If the future is dropped, no command is lost, and the following call continues its work.
    ///
    /// # Errors
    /// [`SubscriptionError`]. It is final: every later call returns it again.
    pub async fn next(&mut self) -> Result<Committed, SubscriptionError> {
        let cursor = self.cursor.as_mut().map_err(|error| error.clone())?;
        let mut result = cursor.next(&mut self.next).await;
        if let Err(SubscriptionError::Purged { .. }) = result
            && let Some(at) = cursor.hold.landing_from(self.next)
        {
            result = Err(SubscriptionError::Restored { at });
        }
        if let Err(error) = &result {
            self.cursor = Err(error.clone());
        }
        result
    }

    /// The index from which a new subscription continues this one, on any member. It also advances over entries without
    /// a command while [`Subscription::next`] waits. So store it now and then if commands are rare.
    pub fn next_index(&self) -> LogIndex {
        self.next
    }
}

impl Cursor {
    /// The first command at `next` or later. Advances `next`.
    async fn next(&mut self, next: &mut LogIndex) -> Result<Committed, SubscriptionError> {
        loop {
            if let SessionReplay::Needed(begin, at_least) = self.sessions {
                self.load_sessions(begin, at_least, *next).await?;
            }
            self.hold.move_to(self.taken);
            if self.entries.is_empty() {
                self.read(*next).await?;
                continue;
            }

            let command = self.take_first(*next)?;
            if self.taken == *next {
                *next = next.next();
                if let Some(command) = command {
                    return Ok(command);
                }
            }
        }
    }

    /// Processes the first of the entries that were read. Borrows it, because a clone would contend
    /// with all other subscriptions for its reference count.
    fn take_first(&mut self, next: LogIndex) -> Result<Option<Committed>, SubscriptionError> {
        let mut entries = std::mem::take(&mut self.entries);
        let Some((entry, rest)) = entries.split_first() else {
            return Ok(None);
        };

        let command = self.take(entry, next)?;
        let has_moved_back = self.taken != entry.index();
        if !has_moved_back && !rest.is_empty() {
            entries.advance(1);
            self.entries = entries;
        }
        Ok(command)
    }

    /// Takes the next entry, and returns its command if that was applied. May move the cursor back instead.
    fn take(
        &mut self,
        entry: &Entry,
        next: LogIndex,
    ) -> Result<Option<Committed>, SubscriptionError> {
        self.taken = entry.index();
        let is_wanted = entry.index() >= next;
        match (self.gathering.take(entry), entry.payload().as_restoration()) {
            (Gathered::Whole(_), _) if is_wanted => {
                return Err(SubscriptionError::Restored { at: entry.id() });
            }
            // The backup has replaced the session table too.
            (Gathered::Whole(_), _) => self.sessions.reload(entry.index()),
            // Whether this restore was complete shows only from its first entry on, so move back
            // there.
            (_, Some(Restoration::End { begin, .. }))
                if is_wanted
                    && begin.previous() < self.start
                    && matches!(self.sessions, SessionReplay::Unused) =>
            {
                self.doubtful_end = Some(entry.id());
                self.move_to(begin.previous());
            }
            _ => {}
        }

        let command = match (&mut self.sessions, entry.payload()) {
            (SessionReplay::Replayed(_, replay), _) => {
                match replay.take(entry).map_err(SubscriptionError::Unreadable)? {
                    Decision::Applied(command) => Some(command),
                    Decision::Skipped => None,
                    Decision::Forgotten => {
                        self.move_to(entry.index().previous());
                        self.sessions.reload(LogIndex::ZERO);
                        None
                    }
                }
            }
            (SessionReplay::Unused, Payload::Command(command)) => Some(command.clone()),
            (SessionReplay::Unused | SessionReplay::Needed(..), _) => None,
        };
        let (id, time) = (entry.id(), entry.time());
        Ok(command.map(|command| Committed { id, time, command }))
    }

    /// Waits for more entries.
    async fn read(&mut self, next: LogIndex) -> Result<(), SubscriptionError> {
        let from = self.taken.next();
        let request = |reply| Request::ReadLog(LogRead { from, reply });
        let fed = match self.reading.is_open() {
            true => None,
            false => self.feed.read(from).await,
        };
        let read = match fed {
            Some(entries) => Ok(entries),
            None => self.reading.ask(&self.node, request).await?,
        };
        self.check_hold(next)?;
        match (read, &self.sessions) {
            (Ok(entries), _) => {
                self.entries = entries;
                self.join_replay_ahead();
            }
            (Err(purged), SessionReplay::Unused) => {
                // The restore's first entries are purged, so it cannot be checked. But a leader
                // proposes the last entry only after all chunks, so the restore has almost
                // certainly taken effect.
                if let Some(at) = self.doubtful_end.filter(|end| end.index == next) {
                    return Err(SubscriptionError::Restored { at });
                }
                let first = purged.max(next).next();
                return Err(SubscriptionError::Purged { next, first });
            }
            (Err(purged), _) => self.sessions.reload(purged),
        }
        Ok(())
    }

    /// Switches to the shared copy of the session table that is furthest ahead and covers this
    /// position, so that a second copy can be freed.
    fn join_replay_ahead(&mut self) {
        if let SessionReplay::Replayed(_, replay) = &mut self.sessions
            && let Some(replays) = self.node.shared.replays.get()
            && let Some(ahead) = replays.covering(self.taken)
        {
            *replay = ahead;
        }
    }

    /// Moves the cursor to the newest snapshot before `next`.
    async fn load_sessions(
        &mut self,
        begin: BeginReplay,
        at_least: LogIndex,
        next: LogIndex,
    ) -> Result<(), SubscriptionError> {
        let replays = Arc::clone(self.node.shared.replays.get_or_init(Arc::default));
        let request = |reply| {
            Request::StartReplay(ReplayStart {
                within: at_least..next,
                begin,
                replays,
                reply,
            })
        };
        let started = self.starting.ask(&self.node, request).await?;
        self.check_hold(next)?;
        let (after, gathering, replay) = started?;
        self.move_to(after);
        self.gathering = gathering;
        self.sessions = SessionReplay::Replayed(begin, replay);
        Ok(())
    }

    fn move_to(&mut self, after: LogIndex) {
        (self.start, self.taken) = (after, after);
        self.entries = Entries::default();
        self.gathering = Gathering::default();
    }

    fn check_hold(&self, next: LogIndex) -> Result<(), SubscriptionError> {
        let held_bytes_max = self.hold.bytes_max;
        match self.hold.is_overrun() {
            true => Err(SubscriptionError::TooSlow {
                next,
                held_bytes_max,
            }),
            false => Ok(()),
        }
    }
}

impl Drop for Cursor {
    /// Lets the node do the removals that have waited for this subscription.
    fn drop(&mut self) {
        self.hold.give_up();
        self.node.send(Request::Turn);
    }
}

impl<T> PendingRequest<T> {
    fn is_open(&self) -> bool {
        self.0.is_some()
    }

    /// Sends the request unless it is open, and waits for its answer.
    async fn ask(
        &mut self,
        node: &Node,
        request: impl FnOnce(oneshot::Sender<T>) -> Request,
    ) -> Result<T, StopReason> {
        let open = self.0.get_or_insert_with(|| {
            let (reply, answer) = oneshot::channel();
            // If the node has stopped, the reply is dropped.
            node.send(request(reply));
            answer
        });
        let answer = open.await;
        self.0 = None;
        match answer {
            Ok(answer) => Ok(answer),
            Err(_) => Err(node.stopped().await),
        }
    }
}

impl SessionReplay {
    /// Drops the session table. It is loaded again from a snapshot that ends at `at_least` or
    /// later.
    fn reload(&mut self, at_least: LogIndex) {
        if let Self::Replayed(begin, _) = self {
            *self = Self::Needed(*begin, at_least);
        }
    }
}

impl fmt::Debug for Subscription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription")
            .field("next", &self.next)
            .field("error", &self.cursor.as_ref().err())
            .finish_non_exhaustive()
    }
}
