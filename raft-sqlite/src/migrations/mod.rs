//! [`Migrations`], the numbered scripts that create and change a schema. The modules here read
//! scripts and compare them with a database's history; `execution` runs them.

mod checksum;
mod folder;
pub(crate) mod gap;
pub(crate) mod history;
pub(crate) mod identity;
mod misreading;
mod names;
pub(crate) mod schemas;
mod script;
mod sections;
mod statements;
pub(crate) mod timeline;
pub(crate) mod tools;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use include_dir::Dir;
use parking_lot::Mutex;
use rusqlite::Connection;

use self::folder::Contents;
use self::identity::Verdict;
use self::schemas::Schemas;
pub(crate) use self::script::Script;
use self::timeline::Timeline;
use crate::error::Error;
use crate::schema::tables;

/// The SQL scripts that create and change the schema, for
/// [`Options::migrations`](crate::Options::migrations).
///
/// A database gets its missing migrations before its next command or query, in the order of their
/// numbers. They share one entry of the log with their whole text, so a member with an older
/// program applies them too. Each runs as one transaction, and must add no violation of a foreign
/// key. A [down section](#sections), such as `-- migrate:down`, never runs.
///
/// If a migration fails, that database is unavailable for commands and queries. See
/// [`Command::needs_migrations`](crate::Command::needs_migrations).
///
/// ```
/// let mut options = raft_sqlite::Options::new("shop");
/// options.migrations = raft_sqlite::Migrations::from_named([
///     ("1_orders", "CREATE TABLE orders(id INTEGER PRIMARY KEY, placed TEXT DEFAULT CURRENT_TIMESTAMP)"),
///     ("2_add_item", "ALTER TABLE orders ADD COLUMN item TEXT"),
/// ])?;
/// # Ok::<(), raft_sqlite::Error>(())
/// ```
///
/// The missing migrations take several entries if they exceed `entry_bytes_max`, and each must fit
/// into one. The table `_raft_migrations` lists those that a database has. Line ends do not count
/// as an edit of a script.
///
/// # A changed script
///
/// A database records the number, the name and a checksum of each migration. The name is the part
/// after the number; its case and punctuation do not count.
///
/// | a script and a recorded migration share | result |
/// |---|---|
/// | number and name | The script does not run again, and the status warns of the edit. |
/// | number and text | The script does not run again. |
/// | only the number | The script fails. Give a new script a new number. |
/// | name and text, and no script stands between the two numbers | The script does not run again. If the program has it under two numbers, each runs once. |
/// | otherwise the name or the text, and no other script stands for that migration | The schema decides. |
///
/// Such a script may be a renumbered one, or a new one that follows a withdrawal. It is tried on an
/// empty copy of the schema:
///
/// | script | result |
/// |---|---|
/// | It has the same text, cannot run again, and the schema shows its whole effect. | It does not run. |
/// | It has the same text, and can run only because that effect was undone. | It runs, if no later one has. |
/// | It can run, only adds to the schema, and drops nothing but views, indexes and triggers. | It runs, if no later one has. |
/// | any other, such as one that changes only rows | It fails until you call [`Migrations::renumbered`] or [`Migrations::reapplied`]. |
///
/// After such a failure no script runs, and the former program still serves. An empty script never
/// fails.
///
/// A migration that was recorded without a name matches any name. So a different text under its
/// number counts as an edit, unless the former text has moved to a different number.
///
/// # Sections
///
/// Some tools keep the up and down directions in one file, separated by markers. A marker is a
/// comment on a line of its own, outside literals and block comments. Only whole words count, in
/// any case.
///
/// | a down section begins at | and ends at |
/// |---|---|
/// | `-- migrate:down`, `-- +goose Down` or `-- +migrate Down`, with any options | the same marker with `up` |
/// | `-- Down` or `-- Down Migration`, if the script begins with `-- Up`. Comments, pragmas and `BEGIN` may precede that | the end |
///
/// A script fails if a comment could be either a marker or a sentence, and statements follow it,
/// because a wrong guess could lose data. It also fails if it has a NUL character outside its down
/// sections. These comments are ambiguous:
///
/// | comment | result |
/// |---|---|
/// | `-- Migrate: down to one table`, `-- migrate:downgrade`, `-- migrate:down_a` | The script fails. |
/// | `-- Down` before a statement, where it is not a marker | The script fails if it has an up marker or begins with a comment such as `-- Up: users`, and no down marker follows. |
/// | a heading between two statements, such as `-- Down: drop it` or `-- Migration Down` | The same, except after the up marker of a tool. |
/// | a sentence there whose first word is `down` | As for a heading, except if the up comment is a sentence too, or if the first part only creates, adds and inserts, and the rest drops and deletes nothing. |
///
/// A heading begins with the direction and a colon, a parenthesis, a dash or `->`. Or its first two
/// words are the direction and one of `migrate`, `migration`, `migrations`, `script`, `section` and
/// `sql`. The hyphen in `Down-sample` and the minus sign in `Down -1` are not dashes.
///
/// The last three are mere comments if the whole script only creates, adds and inserts. In such a
/// script, `-- Down` is a marker only if `-- Up` is its first line.
///
/// If a database has run different lines of a script than these rules select, it keeps its result,
/// and the status names the lines. The command `check` of a service warns of each such script, and
/// of each that would fail for these reasons.
///
/// # The rules of a script
///
/// A script begins with foreign keys off. It fails if it leaves more violations of them than it has
/// found, unless [`Options::foreign_keys`](crate::Options::foreign_keys) is off. Scripts that share
/// an entry are checked together first, and one by one only if that fails. The [rules of
/// commands](crate::Command) hold, apart from `Options::forbid` and these:
///
/// | SQL | effect |
/// |---|---|
/// | `BEGIN`, `COMMIT`, `END`, `VACUUM`, `ANALYZE` | None. |
/// | `PRAGMA foreign_keys = ON` | The following statements that change rows fire `ON DELETE` and `ON UPDATE` actions. `DROP TABLE` never does, so a rebuild keeps the rows of other tables. |
/// | `PRAGMA defer_foreign_keys`, and tuning such as `journal_mode`, `synchronous` or `optimize` | None. |
/// | `PRAGMA legacy_alter_table`, `recursive_triggers` | They hold until the end of the script. |
/// | `SELECT diesel_manage_updated_at('orders')` | As in Diesel, a trigger sets the table's column `updated_at` at each update. |
/// | temporary tables, indexes, views and triggers | They are dropped at the end of the script. A temporary table cannot have `AUTOINCREMENT`. |
///
/// The check of the foreign keys reads a table that has any, before and after the change, if the
/// script writes to, alters or drops that table or one of its parents. Adding a column without a
/// reference, or an index that is not unique, needs no check. Every table with a foreign key is
/// read if the script changes rows after `PRAGMA foreign_keys = ON`. So is, in any migration, a
/// table whose key has a virtual column, or a parent that is missing or belongs to FTS5.
///
/// A migration keeps its undo data, sorts and temporary tables in files beside the database. While
/// it runs, SQLite's `temp_store_directory` of the whole process names that folder.
///
/// # A failed migration
///
/// Each member logs an error with the file, and the later migrations do not run. The database's
/// commands and queries get the status 503, or `ProposeError::Unprepared`. Such a command does not
/// reach the log, so a retry with its idempotency key can succeed later.
///
/// In a service, `raftctl status` has one line for each reason, up to 8, and names up to 8 groups
/// in each. A group is listed until it is migrated, restored or deleted. A host that restarts lists
/// it again at its next request. A node with one group runs its migrations at its start, and is not
/// ready until they succeed.
#[derive(Clone, Debug, Default)]
pub struct Migrations {
    /// Ordered by number. All databases of a host share them.
    scripts: Arc<Vec<Script>>,
    /// The number of the last script that `apply` used to run.
    formerly_in_apply: Option<i64>,
    /// Found when the first database is adopted.
    pub(crate) schemas: Arc<OnceLock<Schemas>>,
    /// Found when the first error or script needs it.
    pub(crate) timeline: Arc<OnceLock<Timeline>>,
    /// By the number of a recorded migration and that of a script.
    verdicts: BTreeMap<(i64, i64), Verdict>,
    /// The arguments of `accept_failure`.
    accepted_failures: BTreeSet<(i64, String)>,
    /// The warnings about the folder that are not logged yet.
    warnings: Arc<Mutex<Vec<String>>>,
}

/// Embeds a folder of [`Migrations`] in the program:
/// `migrations!("$CARGO_MANIFEST_DIR/migrations")`.
///
/// A migration is a file `NUMBER_NAME.sql`, as Drizzle, sqlx, goose and dbmate write it, refinery's
/// `VNUMBER__NAME.sql`, or a folder `NUMBER_NAME` with one such file, as Prisma and Diesel write
/// it. `down.sql` and `*.down.sql` are ignored. So are files with other extensions; if one has a
/// number of its own, such as `3_rename.go`, the program logs a warning when it opens its first
/// database.
///
/// | tool | script | number |
/// |---|---|---|
/// | Prisma | `20240105090000_init/migration.sql` | 20240105090000 |
/// | Drizzle | `0003_init.sql` | 3 |
/// | Diesel | `2024-01-05-090000_init/up.sql` | 20240105090000 |
/// | sqlx | `3_init.sql` or `3_init.up.sql` | 3 |
/// | goose, dbmate | `20240105090000_init.sql` | 20240105090000 |
/// | refinery | `V3__init.sql` or `U3__init.sql` | 3 |
///
/// Cargo does not notice a new file. Let your `build.rs` print
/// `cargo::rerun-if-changed=migrations`.
///
/// # Errors
/// [`Error::Rejected`] if there is no script, a script has no number or is not UTF-8, or two have
/// the same number. Also if a script with a down section uses goose's `ENVSUB`; any other script
/// then runs without substitution, with a warning. A file `*.SQL` with such a fault is ignored,
/// with a warning.
#[macro_export]
macro_rules! migrations {
    ($folder:tt) => {{
        use $crate::include_dir;
        static FOLDER: include_dir::Dir<'static> = include_dir::include_dir!($folder);
        $crate::Migrations::from_folder(&FOLDER)
    }};
}

impl Migrations {
    /// Takes the name and the SQL of each script. A name begins with the script's number, as that
    /// of a [file](crate::migrations!) does: `"2_add_item"`.
    ///
    /// # Errors
    /// [`Error::Rejected`] if a name has no number, or two have the same.
    pub fn from_named(
        scripts: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>,
    ) -> Result<Self, Error> {
        let mut named = Vec::new();
        for (name, sql) in scripts {
            let name = name.as_ref();
            let script = Script::named(name, sql.as_ref());
            named.push(script.map_err(|error| error.context(format_args!("{name:?}")))?);
        }
        Self::sorted(named)
    }

    #[doc(hidden)]
    pub fn from_folder(folder: &Dir<'_>) -> Result<Self, Error> {
        let Contents { scripts, warnings } = folder::read(folder)?;
        if scripts.is_empty() {
            return Err(Error::rejected(
                "the folder of the migrations has no .sql file",
            ));
        }

        Ok(Self {
            warnings: Arc::new(Mutex::new(warnings)),
            ..Self::sorted(scripts)?
        })
    }

    fn sorted(mut scripts: Vec<Script>) -> Result<Self, Error> {
        scripts.sort_by_key(|script| script.number);

        for pair in scripts.windows(2) {
            if let [first, second] = pair
                && first.number == second.number
            {
                return Err(Error::rejected(format!(
                    "{first} and {second} have the same number: rename one"
                )));
            }
        }

        Ok(Self {
            scripts: Arc::new(scripts),
            ..Self::default()
        })
    }

    /// Declares that existing databases already have the effect of the migrations through `number`,
    /// because commands or a different tool have created their tables. Such a database records
    /// those migrations once, without running them. An empty database runs them. A database that
    /// has a history ignores the baseline, so you may change the number for a later import, but
    /// cannot use it to squash migrations.
    ///
    /// An imported file gets its history from the leader's program, before it reaches the log. If
    /// the file has the table of a [known tool](crate::migrations!) that lists any of these
    /// scripts, that list is used instead of the baseline, and a script that it skips runs. The
    /// import is rejected if the list has a migration that the program lacks.
    ///
    /// The import is also rejected if its tables and columns differ from what the recorded scripts
    /// create. Those that no script creates are ignored. Indexes, triggers and views are compared
    /// only where tables and columns cannot tell two baselines apart. The comparison cannot detect
    /// a script that changes only rows or constraints.
    ///
    /// Any other database with tables gets its history at its first request, so keep the number
    /// until then. If its schema matches exactly one different number, that number is used. If
    /// several different numbers match, the database is unavailable until the baseline is one of
    /// them.
    ///
    /// As long as commands get no [stamp](crate::Command#determinism), as when a member is too old
    /// for stamps, they run only if every migration belongs to the baseline.
    #[must_use]
    pub fn baseline(mut self, number: i64) -> Self {
        for script in Arc::make_mut(&mut self.scripts) {
            script.is_baseline |= script.number <= number;
        }
        self
    }

    /// As [`Migrations::baseline`], if [`apply`](crate::Command::apply) used to run these scripts
    /// whenever it found the database empty. The library then does so for the commands of that
    /// earlier program, so that they keep their results.
    ///
    /// Each statement must have exactly its former text, because the schema stores it.
    #[must_use]
    pub fn formerly_in_apply(mut self, number: i64) -> Self {
        self.formerly_in_apply = Some(number);
        self.baseline(number)
    }

    /// Declares that the script `to` is the migration that some databases have applied as `from`,
    /// so they do not run it again.
    ///
    /// Call it if a [changed script](Migrations#a-changed-script) fails with that advice. Keep the
    /// call until each of those databases has had a request, and for as long as you may restore a
    /// backup of one.
    #[must_use]
    pub fn renumbered(mut self, from: i64, to: i64) -> Self {
        self.verdicts.insert((from, to), Verdict::Skip);
        self
    }

    /// As [`Migrations::renumbered`], but declares that those databases must run the script `to`
    /// nevertheless. That is so if it returns after a different script has undone it, or if it
    /// corrects the withdrawn migration `from`.
    #[must_use]
    pub fn reapplied(mut self, from: i64, to: i64) -> Self {
        self.verdicts.insert((from, to), Verdict::Run);
        self
    }

    /// Lets a member continue that [waits because its SQL does not fit the
    /// schema](crate::Command#sql-of-a-different-release). The SQL error then becomes the command's
    /// response. Copy both arguments from the member's message: the number of the database's last
    /// migration, and the part of the schema.
    ///
    /// Call it only if the entry has failed on every member, as after a release that has forgotten
    /// a migration. If a member has applied the entry, this one loses that write. Keep the call for
    /// as long as a log may have the entry.
    #[must_use]
    pub fn accept_failure(mut self, last_migration: i64, part: &str) -> Self {
        self.accepted_failures
            .insert((last_migration, part.to_owned()));
        self
    }

    /// The scripts in order, for a unit test that calls `apply` on a connection of its own.
    pub fn sql(&self) -> impl Iterator<Item = &str> {
        self.scripts.iter().map(|script| script.sql.as_str())
    }

    pub(crate) fn scripts(&self) -> &[Script] {
        &self.scripts
    }

    pub(crate) fn declared(&self, from: i64, to: i64) -> Option<Verdict> {
        self.verdicts.get(&(from, to)).copied()
    }

    pub(crate) fn accepts_failure(&self, last_migration: i64, part: &str) -> bool {
        self.accepted_failures
            .contains(&(last_migration, part.to_owned()))
    }

    /// Logs each warning once. A program reads its folder before it has set up its log.
    pub(crate) fn log_warnings(&self) {
        let mut warnings = self.warnings.lock();
        for warning in warnings.drain(..) {
            tracing::warn!("{warning}");
        }
    }

    /// Names each script that a new database would not run as an existing one may have.
    #[cfg(feature = "service")]
    pub(crate) fn doubts(&self) -> Vec<String> {
        let doubt = |script: &Script| match (&script.flaw, &script.misreading) {
            (Some(flaw), _) => Some(format!(
                "{script} fails in each database that has not run it, because {flaw}"
            )),
            (None, Some(misreading)) => Some(format!(
                "releases through 0.1.8 have misread {script} (they {misreading}), and new databases run it as written: if a later \
                 migration makes up for that, edit this one to do what it did, before you upgrade the first node"
            )),
            (None, None) => None,
        };
        self.scripts.iter().filter_map(doubt).collect()
    }

    /// The number of scripts that belong to the baseline.
    pub(crate) fn in_baseline(&self) -> usize {
        self.scripts.partition_point(|script| script.is_baseline)
    }

    /// Whether an empty database gets its schema only if a node proposes these scripts.
    pub(crate) fn need_proposer(&self) -> bool {
        !self.scripts.is_empty() && self.formerly_in_apply.is_none()
    }

    /// The SQL that the program without migrations would run on this database before a command.
    pub(crate) fn former_schema(&self, sql: &Connection) -> Result<Option<String>, Error> {
        let Some(last) = self.formerly_in_apply else {
            return Ok(None);
        };
        if !tables::is_empty(sql)? {
            return Ok(None);
        }

        let scripts: Vec<_> = self
            .scripts
            .iter()
            .filter(|script| script.number <= last)
            .map(|script| script.sql.as_str())
            .collect();
        Ok(Some(scripts.join(";\n;")))
    }
}
