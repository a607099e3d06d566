//! [`Reader`], the public handle for reads. It queues each read for a blocking thread, which runs
//! it on a pooled connection.

use std::fmt;
use std::sync::Arc;

use rusqlite::Connection;

use crate::error::Error;
pub(crate) use crate::open::pool::Reporter;
use crate::open::pool::Transaction;
use crate::open::set::Lease;
use crate::open::slot::Slot;
use crate::read_queue::ReadQueue;

/// Reads this node's copy of a [`Database`](crate::Database), while commands are applied. Clones
/// share a pool of connections.
///
/// For a linearizable read, await `Node::read_barrier` or `Replica::read_point` first. Then call
/// [`migrate`](crate::migrate), or the read may see an older schema.
#[derive(Clone)]
pub struct Reader {
    slot: Arc<Slot>,
    /// Lets tasks wait for a connection without a thread each.
    queue: Arc<ReadQueue<OpenRead>>,
}

/// A transaction, in a database that stays open until the transaction has ended.
struct OpenRead {
    transaction: Transaction,
    _lease: Option<Lease>,
}

impl Reader {
    pub(crate) fn new(slot: Arc<Slot>) -> Self {
        let queue = ReadQueue::new(slot.options.readers_max.get());
        Self { slot, queue }
    }

    /// Calls `read` on a blocking thread of tokio, in a read-only transaction: all of its
    /// statements see the same state. The rules for [commands](crate::Command::apply) apply, except
    /// that all functions are allowed.
    ///
    /// # Errors
    /// Those of `read`. [`Error::Failed`] if the replica has stopped, or if the read has outlasted
    /// [`read_grace`](crate::Options::read_grace).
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
        self.in_background(move |open| reader.run(open, read, reporter))
            .await
    }

    /// Runs a short read of the library's own between two batches, on the connection for writes.
    /// That one has loaded the schema already, and no rule of the user restricts it.
    pub(crate) async fn inspect<T, F>(&self, read: F) -> Result<T, Error>
    where
        T: Send + 'static,
        F: FnOnce(&Connection) -> Result<T, Error> + Send + 'static,
    {
        let slot = Arc::clone(&self.slot);
        let inspect = move |open: &mut Option<OpenRead>| {
            // The writer may be waiting for the end of that read.
            *open = None;

            let result = slot.write(|writer| {
                read(writer.committed()?).inspect_err(|error| slot.pool.note_corruption(error))
            });
            result.map_err(|error| slot.files.blame(error))
        };
        self.in_background(inspect).await
    }

    async fn in_background<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Option<OpenRead>) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let result = self.queue.run(work).await;
        result.unwrap_or_else(|| Err(Error::Failed("the runtime is shutting down".into())))
    }

    /// As [`Reader::read`], on the current thread. Do not call it within a different read, which
    /// may have the last connection.
    ///
    /// # Errors
    /// As [`Reader::read`].
    pub fn blocking_read<T>(
        &self,
        read: impl FnOnce(&mut Connection) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.run(&mut None, read, Reporter::NextCommand)
    }

    /// Calls `read` in the `open` transaction, or in a new one. Leaves that there after a success.
    fn run<T>(
        &self,
        open: &mut Option<OpenRead>,
        read: impl FnOnce(&mut Connection) -> Result<T, Error>,
        reporter: Reporter,
    ) -> Result<T, Error> {
        let reusable = open.take().filter(|open| open.transaction.is_reusable());
        let current = reusable.map_or_else(|| self.begin(reporter), Ok);
        let result = current.and_then(|mut current| {
            let value = current.transaction.run(read, reporter)?;
            *open = Some(current);
            Ok(value)
        });

        result.map_err(|error| match error {
            Error::Rejected(_) => error,
            Error::Corrupt(_) | Error::Failed(_) => self.slot.files.blame(error),
        })
    }

    fn begin(&self, reporter: Reporter) -> Result<OpenRead, Error> {
        let lease = self.slot.prepare_read()?;
        Ok(OpenRead {
            transaction: self.slot.pool.begin(reporter)?,
            _lease: lease,
        })
    }
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Reader")
            .field(&self.slot.files.main)
            .finish()
    }
}
