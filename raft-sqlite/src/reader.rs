//! A bounded pool of connections for reads.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rusqlite::{Connection, InterruptHandle};

use crate::connection;
use crate::error::Error;
use crate::guard::Guard;
use crate::open::files::Files;
use crate::options::Options;
use crate::read_queue::ReadQueue;

/// Reads this node's copy of a [`Database`](crate::Database), while commands are applied. Clones share a pool of connections.
///
/// For a linearizable read, await `Node::read_barrier` or `Replica::read_point` first.
#[derive(Clone)]
pub struct Reader(Arc<Pool>);

struct Pool {
    files: Files,
    options: Options,
    /// Lets tasks wait for a connection without a thread each.
    queue: Arc<ReadQueue>,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    mode: Mode,
    idle: Vec<Pooled>,
    /// The reads in progress. Reads are numbered in the order in which they begin.
    running: BTreeMap<u64, InterruptHandle>,
    next_read: u64,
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
}

/// A place in the pool, which a panic gives back too.
struct Place<'a> {
    pool: &'a Pool,
    read: u64,
}

/// An interrupt has no effect between two statements, so it is repeated.
const INTERRUPTS_MAX: u32 = 20;
const INTERRUPT_INTERVAL: Duration = Duration::from_millis(50);

impl Reader {
    pub(crate) fn new(files: Files, options: Options) -> Self {
        let queue = ReadQueue::new(options.readers_max.get());
        Self(Arc::new(Pool {
            files,
            options,
            queue,
            state: Mutex::default(),
            changed: Condvar::new(),
        }))
    }

    /// Calls `read` on a blocking thread of tokio, in a read-only transaction: all of its statements see the same state.
    /// The rules for [commands](crate::Command::apply) apply, except that all functions are allowed.
    ///
    /// # Errors
    /// Those of `read`. [`Error::Failed`] if the database is closed, or if the read has outlasted [`Options::read_grace`].
    pub async fn read<T, F>(&self, read: F) -> Result<T, Error>
    where
        T: Send + 'static,
        F: FnOnce(&mut Connection) -> Result<T, Error> + Send + 'static,
    {
        self.queue(read, Reporter::NextCommand).await
    }

    pub(crate) async fn queue<T, F>(&self, read: F, reporter: Reporter) -> Result<T, Error>
    where
        T: Send + 'static,
        F: FnOnce(&mut Connection) -> Result<T, Error> + Send + 'static,
    {
        let reader = self.clone();
        let result = self.0.queue.run(move || reader.run(read, reporter)).await;
        result.unwrap_or_else(|| Err(Error::Failed("the runtime is shutting down".into())))
    }

    /// As [`Reader::read`], on the current thread. Do not call it within a different read, which may have the last connection.
    ///
    /// # Errors
    /// As [`Reader::read`].
    pub fn blocking_read<T>(
        &self,
        read: impl FnOnce(&mut Connection) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.run(read, Reporter::NextCommand)
    }

    fn run<T>(
        &self,
        read: impl FnOnce(&mut Connection) -> Result<T, Error>,
        reporter: Reporter,
    ) -> Result<T, Error> {
        let result = self.0.take().and_then(|(place, mut pooled)| {
            let begun = pooled.sql.execute_batch("BEGIN").map_err(Error::from);
            let result = begun.and_then(|()| pooled.guard.run(|| read(&mut pooled.sql)).0);
            let result = result.map_err(|error| place.on_error(error, reporter));
            place.give_back(pooled);
            result
        });
        result.map_err(|error| self.0.report(error))
    }

    /// Fails if a read has found corruption.
    pub(crate) fn check_intact(&self) -> Result<(), Error> {
        match self.0.lock().corruption.as_deref() {
            Some(detail) => Err(Error::Corrupt(detail.into())),
            None => Ok(()),
        }
    }

    /// Makes new reads wait.
    pub(crate) fn pause(&self) {
        self.0.lock().mode = Mode::Paused;
    }

    pub(crate) fn resume(&self) {
        self.0.lock().mode = Mode::Open;
        self.0.changed.notify_all();
    }

    /// Makes new reads fail.
    pub(crate) fn close(&self) {
        self.0.lock().mode = Mode::Closed;
        self.0.changed.notify_all();
        self.disconnect();
    }

    /// Closes each connection as soon as it is idle.
    pub(crate) fn disconnect(&self) {
        let mut state = self.0.lock();
        state.idle.clear();
        state.corruption = None;
        state.reusable_from = state.next_read;
    }

    /// Waits for the running reads of a paused pool, and interrupts those that outlast the grace period. A read that blocks
    /// outside of SQLite may still run afterwards.
    pub(crate) fn drain(&self) {
        let mut state = self.0.lock();
        let mut timeout = self.0.options.read_grace;
        for _ in 0..INTERRUPTS_MAX {
            let waited = self
                .0
                .changed
                .wait_timeout_while(state, timeout, |state| !state.running.is_empty());
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
            if state.running.is_empty() {
                return;
            }
            state.uninterrupted_from = state.next_read;
            state.running.values().for_each(InterruptHandle::interrupt);
            timeout = INTERRUPT_INTERVAL;
        }
    }
}

impl Pool {
    fn take(&self) -> Result<(Place<'_>, Pooled), Error> {
        let waited = self
            .changed
            .wait_while(self.lock(), |state| match state.mode {
                Mode::Open => state.running.len() >= self.options.readers_max.get(),
                Mode::Paused => true,
                Mode::Closed => false,
            });
        let mut state = waited.unwrap_or_else(PoisonError::into_inner);
        if state.mode == Mode::Closed {
            return Err(Error::Failed(
                "the replica has stopped: read at a different node".into(),
            ));
        }
        // Under the lock, so that a restore cannot pair the old file with the new WAL.
        let pooled = state.idle.pop().map_or_else(|| self.connect(), Ok)?;
        let read = state.next_read;
        state.next_read += 1;
        state
            .running
            .insert(read, pooled.sql.get_interrupt_handle());
        Ok((Place { pool: self, read }, pooled))
    }

    fn connect(&self) -> Result<Pooled, Error> {
        let mut sql = connection::for_reads(&self.files.main, &self.options)?;
        let guard = Guard::install(&mut sql, &self.options)?;
        Ok(Pooled { sql, guard })
    }

    fn report(&self, error: Error) -> Error {
        match error {
            Error::Rejected(_) => error,
            Error::Corrupt(_) | Error::Failed(_) => self.files.blame(error),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Place<'_> {
    fn on_error(&self, error: Error, reporter: Reporter) -> Error {
        let mut state = self.pool.lock();
        match error {
            // That file is not the state any more.
            Error::Corrupt(cause) if self.read < state.reusable_from => Error::Failed(cause),
            Error::Corrupt(cause) if reporter == Reporter::NextCommand => {
                state.corruption = Some(cause.to_string());
                Error::Corrupt(cause)
            }
            // To SQLite, the pool's interrupt looks like that of a progress handler, which is a rejection.
            Error::Rejected(_) if self.read < state.uninterrupted_from => Error::Failed(
                "the read was interrupted to empty the WAL: retry, or raise wal_bytes_max".into(),
            ),
            error => error,
        }
    }

    fn give_back(self, pooled: Pooled) {
        let has_ended = pooled.sql.execute_batch("ROLLBACK").is_ok();
        let mut state = self.pool.lock();
        if has_ended && self.read >= state.reusable_from {
            // A later interrupt must not reach the next user of the connection.
            state.running.remove(&self.read);
            state.idle.push(pooled);
        }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.pool.lock().running.remove(&self.read);
        self.pool.changed.notify_all();
    }
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Reader").field(&self.0.files.main).finish()
    }
}
