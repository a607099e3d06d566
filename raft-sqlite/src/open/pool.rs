//! A bounded pool of connections for reads.
//!
//! Overlapping reads keep SQLite from reusing its WAL, and a restore replaces the file under them.
//! So the pool can pause, wait for running reads or interrupt them, and discard the connections to
//! an old file.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};
use rusqlite::{Connection, InterruptHandle};

use super::files::Files;
use crate::connection;
use crate::error::Error;
use crate::guard::Guard;
use crate::options::Options;
use crate::statements::cached;

pub(crate) struct Pool {
    files: Arc<Files>,
    options: Arc<Options>,
    state: Mutex<PoolState>,
    changed: Condvar,
}

#[derive(Default)]
struct PoolState {
    mode: Mode,
    idle: Vec<Pooled>,
    /// The reads in progress. Reads are numbered in the order in which they begin.
    running: BTreeMap<u64, InterruptHandle>,
    next_read: u64,
    /// The number of threads that may wait for the end of a read.
    waiters: usize,
    /// Earlier reads have connections to a file that was replaced or closed.
    reusable_from: u64,
    /// Earlier reads were interrupted, unless they had ended.
    uninterrupted_from: u64,
    /// The corruption that a read has found in the current file.
    corruption: Option<String>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Mode {
    #[default]
    Open,
    Paused,
    Closed,
}

/// The way by which the node learns of corruption that a read finds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reporter {
    /// The next command fails, which stops the node.
    NextCommand,
    /// The caller reports it, so the node can first find out whether a different member is intact.
    #[cfg(feature = "service")]
    Caller,
}

struct Pooled {
    sql: Connection,
    guard: Guard,
    /// That of the latest read.
    schema_version: i64,
}

/// A running read's slot in the pool. It is released on drop, and so also after a panic.
struct ReadSlot {
    pool: Arc<Pool>,
    read: u64,
}

/// A read-only transaction on a connection of the pool. It ends when this is dropped.
pub(crate) struct Transaction {
    /// `None` while a read runs, so that its panic closes the connection.
    pooled: Option<Pooled>,
    slot: ReadSlot,
}

/// An interrupt has no effect between two statements, so it is repeated.
const INTERRUPTS_MAX: u32 = 20;
const INTERRUPT_INTERVAL: Duration = Duration::from_millis(50);

pub(super) const STOPPED: &str = "the replica has stopped: read at a different node";

impl Pooled {
    fn begin(&mut self) -> Result<(), Error> {
        // `BEGIN` alone reads nothing. A statement on a table fixes the state, and makes SQLite
        // reload a schema that has changed.
        cached(&self.sql, "BEGIN")?.execute([])?;
        cached(&self.sql, "SELECT 1 FROM sqlite_schema LIMIT 0")?.exists([])?;

        // A cached statement would report its former columns until it has run.
        let version =
            cached(&self.sql, "PRAGMA schema_version")?.query_one([], |row| row.get(0))?;
        if self.schema_version != version {
            self.schema_version = version;
            self.sql.flush_prepared_statement_cache();
        }
        Ok(())
    }
}

impl Pool {
    pub(super) fn new(files: Arc<Files>, options: Arc<Options>) -> Self {
        Self {
            files,
            options,
            state: Mutex::default(),
            changed: Condvar::new(),
        }
    }

    /// Begins a transaction. Waits for a connection, and while the pool is paused.
    pub(crate) fn begin(self: &Arc<Self>, reporter: Reporter) -> Result<Transaction, Error> {
        let (slot, mut pooled) = self.take()?;
        let begun = pooled
            .begin()
            .map_err(|error| slot.on_error(error, reporter));

        let transaction = Transaction {
            pooled: Some(pooled),
            slot,
        };
        begun.map(|()| transaction)
    }

    /// Lets the next command fail if `error`, of a read outside of the pool, is corruption.
    pub(crate) fn note_corruption(&self, error: &Error) {
        if let Error::Corrupt(cause) = error {
            self.lock().corruption = Some(cause.to_string());
        }
    }

    /// Fails if a read has found corruption.
    pub(crate) fn check_intact(&self) -> Result<(), Error> {
        match self.lock().corruption.as_deref() {
            Some(detail) => Err(Error::Corrupt(detail.into())),
            None => Ok(()),
        }
    }

    /// Makes new reads wait.
    pub(crate) fn pause(&self) {
        self.lock().mode = Mode::Paused;
    }

    pub(crate) fn resume(&self) {
        self.lock().mode = Mode::Open;
        self.changed.notify_all();
    }

    /// Makes new reads fail.
    pub(crate) fn close(&self) {
        self.lock().mode = Mode::Closed;
        self.changed.notify_all();
        self.forget_file();
    }

    /// Closes the idle connections.
    pub(crate) fn disconnect(&self) {
        self.lock().idle = Vec::new();
    }

    /// Closes each connection as soon as it is idle, because its file is no longer the state.
    pub(crate) fn forget_file(&self) {
        let mut state = self.lock();
        state.idle.clear();
        state.corruption = None;
        state.reusable_from = state.next_read;
    }

    /// Waits for the running reads of a paused pool, and interrupts those that outlast the grace
    /// period. A read that blocks outside of SQLite may still run afterwards.
    pub(crate) fn drain(&self) {
        let mut state = self.lock();
        let mut timeout = self.options.read_grace;
        for _ in 0..INTERRUPTS_MAX {
            state.waiters += 1;
            self.changed
                .wait_while_for(&mut state, |state| !state.running.is_empty(), timeout);
            state.waiters -= 1;

            if state.running.is_empty() {
                return;
            }
            state.uninterrupted_from = state.next_read;
            state.running.values().for_each(InterruptHandle::interrupt);
            timeout = INTERRUPT_INTERVAL;
        }
    }

    fn take(self: &Arc<Self>) -> Result<(ReadSlot, Pooled), Error> {
        let mut state = self.lock();
        state.waiters += 1;
        self.changed
            .wait_while(&mut state, |state| match state.mode {
                Mode::Open => state.running.len() >= self.options.readers_max.get(),
                Mode::Paused => true,
                Mode::Closed => false,
            });
        state.waiters -= 1;

        if state.mode == Mode::Closed {
            return Err(Error::Failed(STOPPED.into()));
        }
        // Under the lock, so that a restore cannot pair the old file with the new WAL.
        let pooled = state.idle.pop().map_or_else(|| self.connect(), Ok)?;
        let read = state.next_read;
        state.next_read += 1;
        state
            .running
            .insert(read, pooled.sql.get_interrupt_handle());
        let pool = Arc::clone(self);
        Ok((ReadSlot { pool, read }, pooled))
    }

    fn connect(&self) -> Result<Pooled, Error> {
        let mut sql = connection::for_reads(&self.files.main, &self.options)?;
        let guard = Guard::install(&mut sql, &self.options)?;
        Ok(Pooled {
            sql,
            guard,
            schema_version: 0,
        })
    }

    fn lock(&self) -> MutexGuard<'_, PoolState> {
        self.state.lock()
    }
}

impl Transaction {
    /// Calls `read` under the rules for reads.
    pub(crate) fn run<T>(
        &mut self,
        read: impl FnOnce(&mut Connection) -> Result<T, Error>,
        reporter: Reporter,
    ) -> Result<T, Error> {
        let mut pooled = self.pooled.take().expect("a panic ends the transaction");
        let (result, _) = pooled.guard.run(|| read(&mut pooled.sql));
        self.pooled = Some(pooled);

        result.map_err(|error| self.slot.on_error(error, reporter))
    }

    /// Whether a further read may use it: it is still open, its file is the state, and nobody waits
    /// for its end.
    pub(crate) fn is_reusable(&self) -> bool {
        let is_open = |pooled: &Pooled| !pooled.sql.is_autocommit();
        let state = self.slot.pool.lock();
        let is_current = self.slot.read >= state.reusable_from.max(state.uninterrupted_from);

        state.mode == Mode::Open && is_current && self.pooled.as_ref().is_some_and(is_open)
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        if let Some(pooled) = self.pooled.take() {
            self.slot.give_back(pooled);
        }
    }
}

impl ReadSlot {
    fn on_error(&self, error: Error, reporter: Reporter) -> Error {
        let mut state = self.pool.lock();
        match error {
            // That file is not the state any more.
            Error::Corrupt(cause) if self.read < state.reusable_from => Error::Failed(cause),
            Error::Corrupt(cause) if reporter == Reporter::NextCommand => {
                state.corruption = Some(cause.to_string());
                Error::Corrupt(cause)
            }
            // To SQLite, the pool's interrupt looks like that of a progress handler, which is a
            // rejection.
            Error::Rejected(_) if self.read < state.uninterrupted_from => Error::Failed(
                "the read was interrupted to empty the WAL: retry, or raise wal_bytes_max".into(),
            ),
            error => error,
        }
    }

    fn give_back(&self, pooled: Pooled) {
        let rollback = cached(&pooled.sql, "ROLLBACK");
        let has_ended = rollback.and_then(|mut end| end.execute([])).is_ok();

        let mut state = self.pool.lock();
        if has_ended && self.read >= state.reusable_from {
            // A later interrupt must not reach the next user of the connection.
            state.running.remove(&self.read);
            state.idle.push(pooled);
        }
    }
}

impl Drop for ReadSlot {
    fn drop(&mut self) {
        let mut state = self.pool.lock();
        state.running.remove(&self.read);
        let has_waiters = state.waiters > 0;
        drop(state);

        // A notification is a system call even if nobody waits.
        if has_waiters {
            self.pool.changed.notify_all();
        }
    }
}
