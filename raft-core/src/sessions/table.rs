//! The session table, which decides whether a command is new or a retry. It keeps each response
//! until the client acknowledges it. It is replicated state, so every decision depends only on the
//! log.
//!
//! ```text
//!  sequences of a session
//!  1 2 3 4 | 5 6 7 8 9 10 11 12 | 13 ..
//!  settled | the window          | rejected until the client has acknowledged more
//!          floor                 floor + window
//! ```

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::answers::Answers;
use super::limits::SessionLimits;
use super::named::{Fingerprint, Named, NamedRequests, NamedTable};
use super::origin::Origin;
use super::reply::{Answer, Reply};
use super::request::{Call, Once};
use super::{Sequence, SessionId};
use crate::id::LogIndex;
use crate::node::SessionUsage;
use crate::state_machine::meter::MeterReading;
use crate::state_machine::{StateHasher, StateMachineError};
use crate::time::ClusterTime;

/// Every open session and named request. Replicas that have applied the same entries have equal
/// tables.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Table {
    sessions: BTreeMap<SessionId, Session>,
    deadlines: BTreeSet<(ClusterTime, SessionId)>,
    named: NamedTable,
    /// The entries that have changed since the last `take_changed`, whose records a durable machine
    /// must rewrite.
    changed: BTreeSet<SessionId>,
}

/// The entries of a [`Table`] at one moment.
#[derive(Debug, Default)]
pub(super) struct FrozenTable {
    pub(super) sessions: BTreeMap<SessionId, Session>,
    pub(super) named: NamedRequests,
}

/// One entry of a table that was saved.
#[derive(Debug)]
pub(super) enum Saved {
    Session(Session),
    Named(Named),
}

/// One session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Session {
    pub(super) limits: SessionLimits,
    /// The time at which the session ends.
    pub(super) deadline: ClusterTime,
    /// The client knows the outcome of every command below this number. It is the `floor` in the
    /// module's diagram.
    pub(super) acknowledged_below: Sequence,
    pub(super) answers: Answers,
}

/// The decision about a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Apply it, unless the same batch applies it already.
    New,
    /// It was applied before.
    Repeated(Answer),
    /// The client has acknowledged it: it was applied before, or never will be.
    Settled,
    /// The session has too many concurrent commands.
    WindowFull,
    /// The session does not exist.
    Expired,
}

impl Session {
    pub(super) fn new(limits: SessionLimits, now: ClusterTime) -> Self {
        Self {
            limits,
            deadline: now.plus(limits.lifetime),
            acknowledged_below: Sequence(1),
            answers: Answers::default(),
        }
    }
}

impl FrozenTable {
    /// Adds to a state digest everything that decides whether a command is applied. Responses are
    /// left out, because equal ones may be encoded differently, as a `HashMap` is. So are the
    /// commands' fingerprints, which requests stored by old builds lack.
    pub(super) fn add_to(&self, hasher: &mut StateHasher<'_>) -> Result<(), StateMachineError> {
        for (id, session) in &self.sessions {
            let id = id.index().get().to_le_bytes();
            let deadline = session.deadline.as_micros().to_le_bytes();
            hasher.add(&[
                b"session",
                &id,
                &deadline,
                &session.acknowledged_below.0.to_le_bytes(),
            ])?;
            for sequence in session.answers.sequences() {
                hasher.add(&[b"answer", &id, &sequence.0.to_le_bytes()])?;
            }
        }
        for named in self.named.iter() {
            let deadline = named.deadline.as_micros().to_le_bytes();
            hasher.add(&[b"named request", &named.name.to_le_bytes(), &deadline])?;
        }
        Ok(())
    }
}

impl Table {
    /// Opens the session `id`. Returns false if the tables have too many entries.
    pub(super) fn open(&mut self, id: SessionId, limits: SessionLimits, now: ClusterTime) -> bool {
        let has_room = self.has_room(limits.sessions_max);
        if has_room {
            self.insert(id, Session::new(limits, now));
            self.changed.insert(id);
        }
        has_room
    }

    /// Finds or creates the table entry of a named request, and returns its ID. The request's first
    /// attempt in the log creates the entry under `id`. Retries find it, and so does a lookup with
    /// the same [`Origin`].
    ///
    /// # Errors
    /// The reply if it is too late for the request, if its name is in use for a different command,
    /// or if the tables have too many entries.
    pub(super) fn open_once(
        &mut self,
        id: SessionId,
        once: &Once,
        command: &[u8],
        now: ClusterTime,
    ) -> Result<SessionId, Reply> {
        if let Some(origin) = Origin::of_lookup(once)
            && let Some(first) = self.named.find(once.token)
            && Origin::of_deadline(first.deadline) == origin
        {
            return Ok(first.id);
        }

        if once.until <= now {
            return Err(Reply::Expired);
        }

        let fingerprint = match once.compares_commands() {
            true => Fingerprint::of(command),
            false => Fingerprint::UNKNOWN,
        };
        match self.named.find(once.token) {
            Some(first) if first.fingerprint.contradicts(fingerprint) => {
                return Err(Reply::NameReused);
            }
            Some(first) => return Ok(first.id),
            None if !self.has_room(once.sessions_max) => return Err(Reply::TooManySessions),
            None => {}
        }

        self.named.insert(Named {
            id,
            name: once.token,
            fingerprint,
            deadline: once.until,
            sessions_max: once.sessions_max,
            response_bytes_max: once.response_bytes_max,
            answer: None,
        });
        self.changed.insert(id);
        Ok(id)
    }

    /// Whether sessions and named requests together are fewer than `entries_max`. This rule must
    /// not change, because old log entries are replayed by it. Clients choose the limit accordingly
    /// (`room.rs`).
    fn has_room(&self, entries_max: u32) -> bool {
        self.len() < usize::try_from(entries_max).unwrap_or(usize::MAX)
    }

    /// Inserts an entry that was loaded from a snapshot or a database. Returns false if its ID or
    /// its name is taken, because a duplicate would leave a stale deadline that could never be
    /// removed.
    #[must_use]
    pub(super) fn insert_saved(&mut self, id: SessionId, saved: Saved) -> bool {
        if self.sessions.contains_key(&id) || self.named.get(id).is_some() {
            return false;
        }
        match saved {
            Saved::Session(session) => self.insert(id, session),
            Saved::Named(named) if self.named.find(named.name).is_some() => return false,
            Saved::Named(named) => self.named.insert(named),
        }
        true
    }

    /// Inserts a session whose id is new.
    fn insert(&mut self, id: SessionId, session: Session) {
        self.deadlines.insert((session.deadline, id));
        self.sessions.insert(id, session);
    }

    /// Ends a session. Returns false if it does not exist.
    pub(super) fn close(&mut self, id: SessionId) -> bool {
        let Some(session) = self.sessions.remove(&id) else {
            return false;
        };
        self.deadlines.remove(&(session.deadline, id));
        self.changed.insert(id);
        true
    }

    /// Removes the entries whose ID is an index after `last`. They come from a backup of a
    /// different log, and this log may still assign those indexes as IDs.
    pub(super) fn end_after(&mut self, last: LogIndex) {
        let first = SessionId::new(last.next());
        for (id, session) in self.sessions.split_off(&first) {
            self.deadlines.remove(&(session.deadline, id));
        }
        self.named.end_from(first);
    }

    /// Ends the entries whose deadline has come. Called with the time of every command.
    pub(super) fn expire(&mut self, now: ClusterTime) {
        while let Some((deadline, id)) = self.deadlines.first().copied()
            && deadline <= now
        {
            self.close(id);
        }
        while let Some(id) = self.named.expire_one(now) {
            self.changed.insert(id);
        }
    }

    /// Extends the lifetime of a session that is used. Returns false if it does not exist.
    pub(super) fn renew(&mut self, id: SessionId, now: ClusterTime) -> bool {
        let Some(session) = self.sessions.get_mut(&id) else {
            return false;
        };
        let deadline = now.plus(session.limits.lifetime);
        if deadline > session.deadline {
            self.deadlines.remove(&(session.deadline, id));
            self.deadlines.insert((deadline, id));
            session.deadline = deadline;
        }
        self.changed.insert(id);
        true
    }

    /// Decides about a command, and forgets the responses that its client has acknowledged.
    pub(super) fn judge(&mut self, call: Call, now: ClusterTime) -> Verdict {
        if !self.renew(call.session, now) {
            return Verdict::Expired;
        }
        let Some(session) = self.sessions.get_mut(&call.session) else {
            return Verdict::Expired;
        };
        if call.acknowledged_below > session.acknowledged_below {
            session.acknowledged_below = call.acknowledged_below;
            session.answers.forget_below(session.acknowledged_below);
        }
        if call.sequence < session.acknowledged_below {
            Verdict::Settled
        } else if let Some(answer) = session.answers.get(call.sequence) {
            Verdict::Repeated(answer.clone())
        } else if call.sequence.0 - session.acknowledged_below.0
            >= u64::from(session.limits.window_max)
        {
            Verdict::WindowFull
        } else {
            Verdict::New
        }
    }

    /// Records the response to an applied command, unless the client has acknowledged it meanwhile.
    pub(super) fn applied(&mut self, id: SessionId, sequence: Sequence, response: &Bytes) {
        let Some(session) = self.sessions.get_mut(&id) else {
            if self.named.applied(id, response) {
                self.changed.insert(id);
            }
            return;
        };
        if sequence >= session.acknowledged_below {
            let answer = Answer::of(response, session.limits.response_bytes_max);
            session.answers.insert(sequence, answer);
            self.changed.insert(id);
        }
    }

    pub(super) fn get(&self, id: SessionId) -> Option<&Session> {
        self.sessions.get(&id)
    }

    pub(super) fn named(&self, id: SessionId) -> Option<&Named> {
        self.named.get(id)
    }

    /// The number of sessions and named requests.
    pub(super) fn len(&self) -> usize {
        self.sessions.len() + self.named.len()
    }

    pub(super) fn usage(&self) -> SessionUsage {
        SessionUsage {
            sessions: self.sessions.len() as u64,
            named_requests: self.named.len() as u64,
            named_bytes: self.named.bytes(),
        }
    }

    pub(super) fn reading(&self) -> MeterReading {
        MeterReading {
            usage: self.usage(),
            has_uncompared_names: self.named.has_uncompared(),
        }
    }

    /// The entries as they are now, for a snapshot.
    pub(super) fn frozen(&self) -> FrozenTable {
        FrozenTable {
            sessions: self.sessions.clone(),
            named: self.named.requests().clone(),
        }
    }

    /// The sessions that have changed since the last call.
    pub(super) fn take_changed(&mut self) -> BTreeSet<SessionId> {
        std::mem::take(&mut self.changed)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::id::LogIndex;

    fn id(index: u64) -> SessionId {
        SessionId::new(LogIndex::new(index))
    }

    fn at(seconds: u64) -> ClusterTime {
        ClusterTime::ZERO.plus(Duration::from_secs(seconds))
    }

    fn limits() -> SessionLimits {
        SessionLimits {
            lifetime: Duration::from_secs(10),
            sessions_max: 2,
            window_max: 3,
            response_bytes_max: 4,
        }
    }

    fn call(session: u64, sequence: u64, acknowledged_below: u64) -> Call {
        Call {
            session: id(session),
            sequence: Sequence(sequence),
            acknowledged_below: Sequence(acknowledged_below),
        }
    }

    fn table() -> Table {
        let mut table = Table::default();
        assert!(table.open(id(1), limits(), at(0)));
        assert!(table.open(id(2), limits(), at(0)));
        table
    }

    fn apply(table: &mut Table, call: Call, response: &'static str) {
        assert_eq!(table.judge(call, at(0)), Verdict::New);
        table.applied(call.session, call.sequence, &response.into());
    }

    #[test]
    fn a_command_is_known_by_its_session_and_its_sequence() {
        let mut table = table();
        apply(&mut table, call(1, 1, 1), "one");
        apply(&mut table, call(2, 1, 1), "two");
        apply(&mut table, call(1, 2, 1), "more");
        let repeated = |text: &'static str| Verdict::Repeated(Answer::Response(text.into()));
        assert_eq!(table.judge(call(1, 1, 1), at(0)), repeated("one"));
        assert_eq!(table.judge(call(2, 1, 1), at(0)), repeated("two"));
        assert_eq!(table.judge(call(1, 2, 1), at(0)), repeated("more"));
    }

    #[test]
    fn the_window_holds_so_many_and_moves_with_the_acknowledgement() {
        let mut table = table();
        apply(&mut table, call(1, 3, 1), "c");
        assert_eq!(table.judge(call(1, 4, 1), at(0)), Verdict::WindowFull);
        apply(&mut table, call(1, 1, 1), "a");
        apply(&mut table, call(1, 4, 2), "d");
        assert_eq!(table.judge(call(1, 1, 1), at(0)), Verdict::Settled);
        assert_eq!(table.judge(call(1, 2, 1), at(0)), Verdict::New);
        let held = &table.get(id(1)).unwrap().answers;
        assert_eq!(held.sequences().map(|s| s.0).collect::<Vec<_>>(), [3, 4]);
    }

    #[test]
    fn an_acknowledgement_from_the_past_moves_nothing_back() {
        let mut table = table();
        apply(&mut table, call(1, 5, 5), "e");
        assert!(matches!(
            table.judge(call(1, 5, 2), at(0)),
            Verdict::Repeated(_)
        ));
        assert_eq!(table.get(id(1)).unwrap().acknowledged_below, Sequence(5));
    }

    #[test]
    fn a_session_that_is_used_stays_open_and_another_expires() {
        let mut table = table();
        table.expire(at(6));
        assert!(table.renew(id(1), at(6)));
        table.expire(at(10));
        assert!(table.get(id(1)).is_some());
        assert_eq!(table.judge(call(2, 1, 1), at(10)), Verdict::Expired);
        table.expire(at(16));
        assert!(!table.renew(id(1), at(16)), "it was not used for 10 s");
        assert!(table.deadlines.is_empty());
    }

    #[test]
    fn a_full_table_rejects_and_pushes_nobody_out() {
        let mut table = table();
        assert!(!table.open(id(3), limits(), at(1)));
        assert!(table.close(id(1)));
        assert!(!table.close(id(1)));
        assert!(table.open(id(3), limits(), at(1)));
        assert_eq!(table.judge(call(1, 1, 1), at(1)), Verdict::Expired);
    }

    #[test]
    fn nobody_else_uses_or_ends_the_session_of_a_command_that_is_executed_once() {
        let mut table = Table::default();
        let once = Once {
            token: 7,
            until: at(5),
            sessions_max: 1,
            response_bytes_max: 4,
        };
        let other = Once { token: 8, ..once };
        assert_eq!(table.open_once(id(1), &once, b"", at(0)), Ok(id(1)));
        assert_eq!(table.open_once(id(2), &once, b"", at(4)), Ok(id(1)));
        assert_eq!(table.judge(call(1, 1, 1), at(4)), Verdict::Expired);
        assert!(!table.close(id(1)) && !table.renew(id(1), at(4)));
        let full = Err(Reply::TooManySessions);
        assert_eq!(table.open_once(id(3), &other, b"", at(4)), full);
        table.expire(at(5));
        assert_eq!(
            table.open_once(id(4), &once, b"", at(5)),
            Err(Reply::Expired)
        );
        assert_eq!(table, {
            let mut empty = Table::default();
            empty.changed.insert(id(1));
            empty
        });
    }

    #[test]
    fn a_response_that_is_too_large_leaves_a_mark() {
        let mut table = table();
        apply(&mut table, call(1, 1, 1), "12345");
        let verdict = table.judge(call(1, 1, 1), at(0));
        assert_eq!(verdict, Verdict::Repeated(Answer::TooLarge));
    }
}
