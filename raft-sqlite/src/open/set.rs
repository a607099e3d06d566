//! Keeps a host's open databases within its limit of file descriptors, however many groups it has.
//!
//! Each use of a database takes a [`Lease`], which reserves its file descriptors. To make room, the
//! thread that needs it closes the least recently used database without a lease. Reads and copies
//! may take long, so only a limited number of each has leases, which leaves room for commands. A
//! database that was opened only for a copy is closed right after it, so that a backup of all
//! databases does not displace those in use.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::gate::{Gate, Permit};

/// A database, as the set sees it. Neither method is called while it has a lease.
pub(super) trait Member: Send + Sync {
    /// Closes all files. The database may soon be used again.
    fn close(&self);

    /// Lets the next start skip this closed database. That takes an fsync, so it waits until the
    /// database is idle.
    fn cache(&self);
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Write,
    /// A batch without commands. With one, the node records its position before a snapshot.
    Records,
    Read,
    /// A snapshot, a digest, or the loading of a snapshot.
    Copy,
}

pub(super) struct OpenSet {
    files_max: usize,
    reads: Arc<Gate>,
    copies: Arc<Gate>,
    state: Mutex<Usage>,
    changed: Condvar,
}

/// Keeps a database from being closed.
pub(crate) struct Lease {
    set: Arc<OpenSet>,
    key: Key,
    purpose: Purpose,
    _permit: Option<Arc<Permit>>,
}

/// The address of a member, which its entry keeps alive. A group's id would not tell a replica from
/// its predecessor.
type Key = usize;

#[derive(Default)]
struct Usage {
    /// A closed database keeps its entry until a sweep has cached it.
    entries: BTreeMap<Key, DatabaseUsage>,
    /// The open databases without a lease, by their last use.
    unused: BTreeMap<u64, Key>,
    /// The sum of the descriptors that the entries have reserved.
    files: usize,
    /// Counts the leases that have ended.
    clock: u64,
    /// The clock at the beginning of the last sweep.
    swept_at: u64,
    waiting_threads: usize,
}

struct DatabaseUsage {
    member: Arc<dyn Member>,
    leases: Leases,
    /// The most leases at once since the database was opened. SQLite keeps a descriptor of each
    /// connection that it has closed, until it closes the last one.
    peak: Leases,
    /// All copies of a database share a permit, because one transfer takes two frozen states before
    /// it uses either.
    copy_permit: Weak<Permit>,
    /// Whether the database had a command or a read since it was opened.
    has_clients: bool,
    last_use: u64,
    is_closing: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Leases {
    writes: usize,
    reads: usize,
    copies: usize,
}

/// The main file, the WAL and its index.
const FILES_OF_WRITER: usize = 3;
const FILES_OF_READ: usize = 2;
/// A connection, and descriptors for the pages of the main file and the WAL.
const FILES_OF_COPY: usize = 4;

/// The limit has this many descriptors for each read that may run, and for each database that may
/// be copied.
const FILES_PER_READ_PERMIT: usize = 12;
const FILES_PER_COPY_PERMIT: usize = 32;

impl OpenSet {
    pub(super) fn new(files_max: usize) -> Arc<Self> {
        Arc::new(Self {
            files_max,
            reads: Gate::new(files_max / FILES_PER_READ_PERMIT),
            copies: Gate::new(files_max / FILES_PER_COPY_PERMIT),
            state: Mutex::default(),
            changed: Condvar::new(),
        })
    }

    /// Blocks until there is room for this use of `member`.
    pub(super) fn lease(self: &Arc<Self>, member: Arc<dyn Member>, purpose: Purpose) -> Lease {
        let key = key_of(member.as_ref());
        let permit = self.permit(key, purpose);

        let mut state = self.make_room(key, purpose);
        let entry = state.begin_lease(member, purpose);
        if let (Purpose::Copy, Some(permit)) = (purpose, &permit) {
            entry.copy_permit = Arc::downgrade(permit);
        }

        Lease {
            set: Arc::clone(self),
            key,
            purpose,
            _permit: permit,
        }
    }

    /// Closes and caches the databases that were not used since the last sweep began, for as long
    /// as `may_continue` holds.
    pub(super) fn sweep(&self, may_continue: impl Fn() -> bool) {
        let mut state = self.lock();
        let unused_since = state.swept_at;
        state.swept_at = state.clock;
        let keys: Vec<Key> = state.entries.keys().copied().collect();
        drop(state);

        for key in keys.into_iter().take_while(|_| may_continue()) {
            let state = self.lock();
            let entry = state.entries.get(&key);
            if entry.is_some_and(|entry| entry.is_unused() && entry.last_use <= unused_since) {
                let mut state = self.close(state, key, |member| {
                    member.close();
                    member.cache();
                });
                state.entries.remove(&key);
            }
        }
    }

    fn permit(&self, key: Key, purpose: Purpose) -> Option<Arc<Permit>> {
        match purpose {
            Purpose::Write | Purpose::Records => None,
            Purpose::Read => Some(Arc::new(self.reads.enter())),
            Purpose::Copy => {
                let shared = self
                    .lock()
                    .entries
                    .get(&key)
                    .and_then(|entry| entry.copy_permit.upgrade());
                Some(shared.unwrap_or_else(|| Arc::new(self.copies.enter())))
            }
        }
    }

    fn make_room(&self, key: Key, purpose: Purpose) -> MutexGuard<'_, Usage> {
        let mut state = self.lock();

        loop {
            let entry = state.entries.get(&key);
            if entry.is_some_and(|entry| entry.is_closing) {
                self.wait(&mut state);
                continue;
            }

            let leases = entry.map(|entry| entry.leases).unwrap_or_default();
            let peak = entry.map(|entry| entry.peak).unwrap_or_default();
            let needed = peak.max(leases.with(purpose)).files() - peak.files();
            if needed == 0 || state.files + needed <= self.files_max {
                return state;
            }

            match state.least_recently_used(key) {
                Some(unused) => state = self.close(state, unused, |member| member.close()),
                // The caller may hold the earlier copy, so waiting could be a deadlock.
                None if purpose == Purpose::Copy && leases.copies > 0 => return state,
                None => self.wait(&mut state),
            }
        }
    }

    /// Calls `close` without the lock, while new leases of that database wait.
    fn close<'a>(
        &'a self,
        mut state: MutexGuard<'a, Usage>,
        key: Key,
        close: fn(&dyn Member),
    ) -> MutexGuard<'a, Usage> {
        let entry = state.entry(key);
        entry.is_closing = true;
        let member = Arc::clone(&entry.member);
        state.dequeue(key);
        drop(state);

        close(member.as_ref());

        let mut state = self.lock();
        let entry = state.entry(key);
        entry.is_closing = false;
        entry.has_clients = false;
        let freed = std::mem::take(&mut entry.peak).files();
        state.files -= freed;
        self.wake(&state);
        state
    }

    fn wait(&self, state: &mut MutexGuard<'_, Usage>) {
        state.waiting_threads += 1;
        self.changed.wait(state);
        state.waiting_threads -= 1;
    }

    /// A notification is a system call even if nobody waits.
    fn wake(&self, state: &Usage) {
        if state.waiting_threads > 0 {
            self.changed.notify_all();
        }
    }

    fn lock(&self) -> MutexGuard<'_, Usage> {
        self.state.lock()
    }
}

impl Usage {
    fn begin_lease(&mut self, member: Arc<dyn Member>, purpose: Purpose) -> &mut DatabaseUsage {
        let key = key_of(member.as_ref());
        let entry = self
            .entries
            .entry(key)
            .or_insert_with(|| DatabaseUsage::of(member));

        entry.has_clients |= matches!(purpose, Purpose::Write | Purpose::Read);

        self.files -= entry.peak.files();
        entry.leases = entry.leases.with(purpose);
        entry.peak = entry.peak.max(entry.leases);
        self.files += entry.peak.files();

        self.dequeue(key);
        self.entry(key)
    }

    fn end_lease(&mut self, key: Key, purpose: Purpose) {
        self.clock += 1;
        let now = self.clock;

        let entry = self.entry(key);
        *entry.leases.count(purpose) -= 1;
        entry.last_use = now;
        if entry.is_unused() {
            self.unused.insert(now, key);
        }
    }

    fn least_recently_used(&self, except: Key) -> Option<Key> {
        self.unused.values().copied().find(|key| *key != except)
    }

    fn dequeue(&mut self, key: Key) {
        let last_use = self.entry(key).last_use;
        self.unused.remove(&last_use);
    }

    fn entry(&mut self, key: Key) -> &mut DatabaseUsage {
        self.entries
            .get_mut(&key)
            .expect("an entry stays while it is leased, queued or closing")
    }
}

impl DatabaseUsage {
    fn of(member: Arc<dyn Member>) -> Self {
        Self {
            member,
            leases: Leases::default(),
            peak: Leases::default(),
            copy_permit: Weak::new(),
            has_clients: false,
            last_use: 0,
            is_closing: false,
        }
    }

    fn is_unused(&self) -> bool {
        self.leases == Leases::default() && !self.is_closing
    }
}

impl Leases {
    fn count(&mut self, purpose: Purpose) -> &mut usize {
        match purpose {
            Purpose::Write | Purpose::Records => &mut self.writes,
            Purpose::Read => &mut self.reads,
            Purpose::Copy => &mut self.copies,
        }
    }

    fn with(mut self, purpose: Purpose) -> Self {
        *self.count(purpose) += 1;
        self
    }

    fn max(self, other: Self) -> Self {
        Self {
            writes: self.writes.max(other.writes),
            reads: self.reads.max(other.reads),
            copies: self.copies.max(other.copies),
        }
    }

    /// Any use opens the writer's connection.
    fn files(self) -> usize {
        if self == Self::default() {
            return 0;
        }
        FILES_OF_WRITER + self.reads * FILES_OF_READ + self.copies * FILES_OF_COPY
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut state = self.set.lock();
        state.end_lease(self.key, self.purpose);

        let entry = state.entry(self.key);
        if self.purpose == Purpose::Copy && entry.is_unused() && !entry.has_clients {
            state = self.set.close(state, self.key, |member| member.close());
        }
        self.set.wake(&state);
    }
}

fn key_of(member: &dyn Member) -> Key {
    std::ptr::from_ref(member).addr()
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, Sender, channel};
    use std::thread;

    use super::*;

    const CACHED: usize = 1_000;

    /// Sends its number when it is closed, and that plus `CACHED` when it is cached.
    struct Numbered(usize, Sender<usize>);

    impl Member for Numbered {
        fn close(&self) {
            self.1.send(self.0).unwrap();
        }

        fn cache(&self) {
            self.1.send(CACHED + self.0).unwrap();
        }
    }

    struct Fixture {
        set: Arc<OpenSet>,
        members: Vec<Arc<Numbered>>,
    }

    impl Fixture {
        fn with_room_for(writers: usize) -> (Self, Receiver<usize>) {
            let (note, closed) = channel();
            let fixture = Self {
                set: OpenSet::new(writers * FILES_OF_WRITER),
                members: (0..1_000)
                    .map(|number| Arc::new(Numbered(number, note.clone())))
                    .collect(),
            };
            (fixture, closed)
        }

        fn lease(&self, number: usize, purpose: Purpose) -> Lease {
            self.set.lease(self.members[number].clone(), purpose)
        }

        fn write(&self, numbers: impl IntoIterator<Item = usize>) {
            for number in numbers {
                self.lease(number, Purpose::Write);
            }
        }
    }

    #[test]
    fn the_least_recently_used_database_without_a_lease_is_closed() {
        let (fixture, closed) = Fixture::with_room_for(3);
        let _held = fixture.lease(0, Purpose::Write);

        fixture.write([1, 2, 1, 3, 4]);
        assert_eq!(Vec::from_iter(closed.try_iter()), [2, 1]);
    }

    #[test]
    fn no_database_is_closed_while_there_is_room() {
        let (fixture, closed) = Fixture::with_room_for(1_000);
        fixture.write((0..1_000).chain(0..1_000));
        assert_eq!(closed.try_iter().count(), 0);
    }

    #[test]
    fn a_copy_leaves_open_only_the_databases_that_were_in_use() {
        let (fixture, closed) = Fixture::with_room_for(20);
        fixture.write([0]);
        fixture.lease(1, Purpose::Read);

        for number in 0..20 {
            let _first = fixture.lease(number, Purpose::Copy);
            fixture.lease(number, Purpose::Copy);
        }
        assert_eq!(Vec::from_iter(closed.try_iter()), Vec::from_iter(2..20));
    }

    #[test]
    fn a_sweep_takes_the_databases_that_were_unused_since_the_last_one() {
        let (fixture, closed) = Fixture::with_room_for(3);
        let _held = fixture.lease(0, Purpose::Write);
        fixture.write([1, 2]);
        fixture.set.sweep(|| true);

        fixture.write([1]);
        fixture.set.sweep(|| true);
        assert_eq!(Vec::from_iter(closed.try_iter()), [2, CACHED + 2]);
    }

    #[test]
    fn a_full_set_makes_a_command_wait_but_not_the_second_copy_of_a_database() {
        let (fixture, _closed) = Fixture::with_room_for(11);
        let _first = fixture.lease(0, Purpose::Copy);
        let held = Vec::from_iter((1..=8).map(|number| fixture.lease(number, Purpose::Write)));
        let _second = fixture.lease(0, Purpose::Copy);

        thread::scope(|scope| {
            let command = scope.spawn(|| fixture.write([9]));
            while fixture.set.lock().waiting_threads == 0 {
                assert!(!command.is_finished());
                thread::yield_now();
            }
            drop(held);
        });
        assert!(fixture.set.lock().files <= fixture.set.files_max);
    }
}
