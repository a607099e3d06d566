//! The state machine.

use std::fmt;
use std::io::Read;
use std::marker::PhantomData;
use std::path::Path;

use raft_core::SnapshotView;
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{DigestView, RestoreCheck};
use raft_core::typed::{Batch, DurableError, DurableStateMachine, Records};

use crate::command::Command;
use crate::error::{Error, Rejection};
use crate::open::files::Files;
use crate::open::writer::Writer;
use crate::options::Options;
use crate::reader::Reader;
use crate::{check, digest, staged};

const CANNOT_LOAD: &str = "cannot load the new database";

/// A SQLite database that commands of type `C` change. The proposer of a command gets its response or its [`Rejection`].
///
/// A service opens it through `raft_sqlite::group` or `raft_sqlite::groups`. For a node that you start yourself, pass
/// it to [`Durable::open`](raft_core::typed::Durable::open).
///
/// The node purges its log behind [placeholders](SnapshotView::placeholder), so the files are the node's only copy of the state.
pub struct Database<C> {
    writer: Writer,
    commands: PhantomData<fn(C)>,
}

impl<C: Command> Database<C> {
    /// Opens or creates the database `file`, and its directory. Names that begin with that of `file` and a hyphen belong to
    /// the database too. Blocks, but does not read the whole file.
    ///
    /// # Errors
    /// [`Error::Rejected`] for a database that was not made by this crate: import that through a restore. [`Error::Corrupt`]
    /// if the schema cannot be read. [`Error::Failed`] if the database is in use, or the disk fails.
    pub fn open(file: impl AsRef<Path>, options: Options) -> Result<Self, Error> {
        let file = file.as_ref();
        let files = Files::of(file).map_err(|error| error.at(file))?;
        let writer = Writer::open(files.clone(), options).map_err(|error| files.blame(error))?;
        Ok(Self {
            writer,
            commands: PhantomData,
        })
    }

    /// The handle for reads. It follows restores, and works until this database is dropped.
    pub fn reader(&self) -> Reader {
        self.writer.reader.clone()
    }

    fn blame(&self, error: Error) -> DurableError {
        self.writer.files.blame(error).into()
    }
}

impl<C: Command> DurableStateMachine for Database<C> {
    type Command = C;
    type Response = Result<C::Response, Rejection>;

    const COMMAND_VERSION: u16 = C::LATEST_VERSION;

    fn apply(&mut self, batch: Batch<'_, Self>) -> Result<(), DurableError> {
        self.writer.apply(batch).map_err(|error| self.blame(error))
    }

    fn records(&self) -> Result<Vec<(u64, Vec<u8>)>, DurableError> {
        self.writer.records().map_err(|error| self.blame(error))
    }

    fn snapshot_for_purge(&mut self) -> Result<SnapshotView, DurableError> {
        self.writer.fsync().map_err(|error| self.blame(error))?;
        Ok(SnapshotView::placeholder())
    }

    fn snapshot(&mut self) -> Result<SnapshotView, DurableError> {
        let frozen = self.writer.freeze();
        let files = self.writer.files.clone();
        // An error of the view, such as a lack of file descriptors, fails only this snapshot, unless it is corruption.
        Ok(SnapshotView::new(move |out| {
            let frozen = frozen.map_err(|error| files.blame(error))?;
            check::integrity(&frozen.sql).map_err(|error| files.blame(error))?;
            frozen.write(out)
        }))
    }

    fn digest_view(&mut self) -> Result<Option<DigestView>, DurableError> {
        let frozen = self.writer.freeze().map_err(|error| self.blame(error))?;
        let files = self.writer.files.clone();
        Ok(Some(DigestView::new(move |hasher| {
            let hashed =
                check::integrity(&frozen.sql).and_then(|()| digest::add_all(&frozen.sql, hasher));
            drop(frozen); // Otherwise the closure would own only the connection.
            Ok(hashed.map_err(|error| files.blame(error))?)
        })))
    }

    fn restore_check(&self) -> Option<RestoreCheck> {
        let scratch = self.writer.scratch.clone();
        let options = self.writer.options.clone();
        Some(RestoreCheck::new(move |_, from| {
            let tried = staged::try_out(&scratch, &options, from);
            Ok(tried.map_err(|error| error.context(CANNOT_LOAD))?)
        }))
    }

    fn restore(
        &mut self,
        _: &SnapshotMeta,
        from: &mut dyn Read,
        records: Records,
    ) -> Result<(), DurableError> {
        let staged = staged::prepare(&self.writer.scratch, &self.writer.options, from, records);
        let staged = staged.map_err(|error| error.context(CANNOT_LOAD))?;
        let switched = self.writer.switch_to(&staged);
        switched.map_err(|error| self.blame(error))
    }

    fn version_of(command: &C) -> u16 {
        command.version()
    }

    fn backup_kind(&self) -> String {
        self.writer.options.kind.clone()
    }
}

impl<C> fmt::Debug for Database<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Database")
            .field(&self.writer.files.main)
            .finish()
    }
}
