//! [`Database`], the state machine. It connects the node to the rest of the crate: `execution`
//! applies commands, `open` owns the files, `staged` loads snapshots, and `proposer` prepares
//! commands.

use std::fmt;
use std::io::Read;
use std::marker::PhantomData;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use raft_core::SnapshotView;
use raft_core::id::GroupId;
use raft_core::internal::stamps::{STAMP_VERSION, Stamper, with_import_rewrite};
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{DigestView, RestoreCheck};
use raft_core::typed::{Batch, DurableError, DurableStateMachine, Records};

use crate::command::Command;
use crate::error::{Error, Rejection};
use crate::execution::Effect;
use crate::open::host::Layout;
use crate::open::set::Purpose;
use crate::open::slot::Owner;
use crate::options::Options;
use crate::proposer::Proposer;
use crate::reader::Reader;
use crate::staged::compact;
use crate::{check, digest, extensions, staged, stamp};

const CANNOT_LOAD: &str = "cannot load the new database";
const NO_NODE: &str = "no node proposes the migrations of this database: set `Options::simulate_stamps` in the conformance \
    suite and the simulator, and let a state machine that wraps it forward `command_versions`";

/// A SQLite database that commands of type `C` change. The proposer of a command gets its response
/// or its [`Rejection`].
///
/// A service opens it through `raft_sqlite::group` or `raft_sqlite::groups`. For a node that you
/// start yourself, pass it to [`Durable::open`](raft_core::typed::Durable::open).
///
/// The node takes no snapshot of its own before it purges its log (see
/// [`SnapshotView::placeholder`]), so the database files are the node's only copy of the state.
///
/// # Transactions and snapshots
///
/// Each batch of commands is one transaction, with a savepoint for each command. The applied index
/// and the sessions go into the table `_raft` in the same transaction, so they always match the
/// data. Each connection caches 64 statements for `prepare_cached`.
///
/// The database runs in WAL mode with `synchronous=NORMAL`. Its commits are atomic but not fsynced,
/// because the Raft log has every command that a power failure loses. Before the node purges that
/// log, one commit with `synchronous=FULL` fsyncs all earlier ones, with `F_FULLFSYNC` on macOS.
///
/// For a snapshot or a backup, a read transaction freezes the state. It must pass
/// `PRAGMA integrity_check`, and is then streamed from the main file and the WAL, without a
/// temporary file. A backup or an import must pass the same check on each member, while commands
/// continue. A restore then writes the new file, runs only `PRAGMA quick_check`, adds the library's
/// records, and renames it. Running reads finish on the old file. Within a state machine that does
/// not forward `restore_check`, each restore runs the whole check.
///
/// The digest runs the integrity check, and hashes the schema and each row with its rowid. The page
/// layout does not count. SQLite has no checksums, so the integrity check finds corrupt pages and
/// indexes, but only the digest finds a changed value.
///
/// # Deleted rows
///
/// Each commit overwrites deleted rows with zeros, and removes the free pages from the database. So
/// later backups do not contain them, and the file shrinks at its next checkpoint. The Raft log has
/// the commands until it is purged. An FTS5 index keeps deleted words until it merges, unless you
/// set its option `secure-delete`.
///
/// # Imports
///
/// A restore imports a file with any page size, text encoding, journal mode and `auto_vacuum`, and
/// drops the statistics of `ANALYZE`. The file is loaded beside the database first, and these are
/// rejected with the reason, while the old state keeps serving:
///
/// - a file that is empty, compressed, encrypted, truncated, or fails the integrity check;
/// - a virtual table other than FTS5, an object named `_raft`, or the rowid 2^63 - 1;
/// - a table to which commands could not write, because it, its index or its trigger needs a
///   missing table, a function that commands may not call, or a function or a collation that
///   [`Options::on_connect`] does not register;
/// - a file that does not fit the [baseline or the list of its tool](crate::Migrations::baseline),
///   or on which a later migration fails.
pub struct Database<C> {
    slot: Owner,
    reader: Reader,
    pub(crate) proposer: Arc<Proposer>,
    /// Whether a node has asked for the proposer, which it does before it applies a command.
    has_node: AtomicBool,
    /// Whether the node checks backups and imports before it restores them. A state machine that
    /// wraps this one may not forward that check.
    is_tried_out: AtomicBool,
    /// Whether the file may keep its free pages, and no attempt to convert it has failed.
    may_need_compaction: bool,
    commands: PhantomData<fn(C)>,
}

impl<C: Command> Database<C> {
    /// Opens or creates the database `file`, and its directory. Names that begin with that of
    /// `file` and a hyphen belong to the database too. Blocks, but does not read the whole file.
    ///
    /// The files stay open. For many groups use [`Databases`](crate::Databases) or
    /// `raft_sqlite::groups`, which close idle ones.
    ///
    /// # Errors
    /// [`Error::Rejected`] for a database that was not made by this crate: import that through a
    /// restore. [`Error::Corrupt`] if the schema cannot be read. [`Error::Failed`] if the database
    /// is in use, or the disk fails.
    pub fn open(file: impl AsRef<Path>, options: Options) -> Result<Self, Error> {
        Owner::lone(file.as_ref(), options).map(Self::of)
    }

    /// The database of a group on a host, which is open only while it is used.
    pub(crate) fn hosted(
        layout: Layout<'_>,
        group: GroupId,
        options: &Arc<Options>,
    ) -> Result<Self, Error> {
        Owner::hosted(layout, group, Arc::clone(options)).map(Self::of)
    }

    fn of(slot: Owner) -> Self {
        slot.options.migrations.log_warnings();

        let reader = Reader::new(Arc::clone(&slot));
        Self {
            proposer: Arc::new(Proposer::new::<C>(
                Arc::clone(&slot.options),
                reader.clone(),
            )),
            has_node: AtomicBool::new(false),
            is_tried_out: AtomicBool::new(false),
            may_need_compaction: true,
            reader,
            slot,
            commands: PhantomData,
        }
    }

    /// The handle for reads. It follows restores, and works until this database is dropped.
    pub fn reader(&self) -> Reader {
        self.reader.clone()
    }

    /// Whether every command would be rejected for its missing tables, so that a test would pass
    /// without testing anything.
    fn never_gets_schema(&self) -> bool {
        let options = &self.slot.options;
        !self.has_node.load(Ordering::Relaxed)
            && !options.simulate_stamps
            && options.migrations.need_proposer()
    }

    fn compact_if_due(&mut self) -> Result<(), Error> {
        let slot = &self.slot;
        self.may_need_compaction = !slot.write(|writer| compact::shrinks(writer.committed()?))?;
        if !self.may_need_compaction
            || !slot.write(|writer| compact::is_due(writer.committed()?))?
        {
            return Ok(());
        }

        self.may_need_compaction = false;
        slot.stage(|scratch| {
            let copy = slot
                .write(|writer| Ok(compact::copy(writer.committed()?, scratch, &slot.options)))?;
            copy.map_or(Ok(()), |copy| slot.switch_to(&copy))
        })
    }

    fn blame(&self, error: Error) -> DurableError {
        self.slot.files.blame(error).into()
    }
}

impl<C: Command> DurableStateMachine for Database<C> {
    type Command = C;
    type Response = Result<C::Response, Rejection>;

    const COMMAND_VERSION: u16 =
        C::LATEST_VERSION + stamp::latest_format(C::LATEST_VERSION) * STAMP_VERSION;
    const BEGINS_EMPTY: bool = true;

    fn apply(&mut self, batch: Batch<'_, Self>) -> Result<(), DurableError> {
        if !batch.is_empty() && self.never_gets_schema() {
            return Err(NO_NODE.into());
        }

        let purpose = if batch.is_empty() {
            Purpose::Records
        } else {
            Purpose::Write
        };

        let slot = &self.slot;
        let applied = slot.write_for(purpose, |writer| {
            slot.pool.check_intact()?;
            let effect = writer.apply(batch, &slot.files, &slot.options)?;
            writer.limit_wal(&slot.files, &slot.options, &slot.pool)?;
            Ok(effect)
        });
        let effect = applied.map_err(|error| self.blame(error))?;

        if self.may_need_compaction && matches!(effect, Effect::Changed) {
            self.compact_if_due().map_err(|error| self.blame(error))?;
        }
        self.proposer.on_batch(effect);
        Ok(())
    }

    fn records(&self) -> Result<Vec<(u64, Vec<u8>)>, DurableError> {
        self.slot.records().map_err(|error| self.blame(error))
    }

    fn snapshot_for_purge(&mut self) -> Result<SnapshotView, DurableError> {
        self.slot.fsync().map_err(|error| self.blame(error))?;
        Ok(SnapshotView::placeholder())
    }

    fn snapshot(&mut self) -> Result<SnapshotView, DurableError> {
        let frozen = self.slot.freeze();
        let files = Arc::clone(&self.slot.files);
        // An error of the view, such as a lack of file descriptors, fails only this snapshot,
        // unless it is corruption.
        Ok(SnapshotView::new(move |out| {
            let frozen = frozen.map_err(|error| files.blame(error))?;
            check::integrity(&frozen.sql).map_err(|error| files.blame(error))?;
            frozen.write(out)
        }))
    }

    fn digest_view(&mut self) -> Result<Option<DigestView>, DurableError> {
        let frozen = self.slot.freeze();
        let files = Arc::clone(&self.slot.files);
        Ok(Some(DigestView::new(move |hasher| {
            let frozen = frozen.map_err(|error| files.blame(error))?;
            let hashed =
                check::integrity(&frozen.sql).and_then(|()| digest::add_all(&frozen.sql, hasher));
            Ok(hashed.map_err(|error| files.blame(error))?)
        })))
    }

    fn restore_check(&self) -> Option<RestoreCheck> {
        self.is_tried_out.store(true, Ordering::Relaxed);

        let slot = Arc::clone(&self.slot);
        let check = RestoreCheck::new(move |_, from| {
            let tried = slot.stage(|scratch| staged::try_out(scratch, &slot.options, from));
            Ok(tried.map_err(|error| error.context(CANNOT_LOAD))?)
        });
        if self.slot.options.migrations.scripts().is_empty() {
            return Some(check);
        }

        let slot = Arc::clone(&self.slot);
        Some(with_import_rewrite(check, move |from| {
            let file = slot.stage(|scratch| staged::with_history(scratch, &slot.options, from));
            Ok(file.map_err(|error| error.context(CANNOT_LOAD))?)
        }))
    }

    fn restore(
        &mut self,
        _: &SnapshotMeta,
        from: &mut dyn Read,
        records: Records,
    ) -> Result<(), DurableError> {
        let (slot, is_checked) = (&self.slot, self.is_tried_out.load(Ordering::Relaxed));
        let restored = slot.stage(|scratch| {
            let staged = staged::prepare(scratch, &slot.options, from, records, is_checked)
                .map_err(|error| extensions::of_other_program(error.context(CANNOT_LOAD)))?;
            slot.switch_to(&staged)
                .map_err(|error| slot.files.blame(error))
        });

        self.proposer.on_restore();
        Ok(restored?)
    }

    fn stamper(&self) -> Option<Arc<dyn Stamper>> {
        self.has_node.store(true, Ordering::Relaxed);
        (C::LATEST_VERSION < STAMP_VERSION).then(|| Arc::clone(&self.proposer) as _)
    }

    fn version_of(command: &C) -> u16 {
        command.version()
    }

    fn backup_kind(&self) -> String {
        self.slot.options.kind.clone()
    }
}

impl<C> Drop for Database<C> {
    fn drop(&mut self) {
        // The handles of a deleted replica may keep its proposer alive.
        self.proposer.set_reporters(None);
    }
}

impl<C> fmt::Debug for Database<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Database")
            .field(&self.slot.files.main)
            .finish()
    }
}
