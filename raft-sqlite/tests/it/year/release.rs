//! The folder of migrations, and the edits that a team makes to it.

use raft_sqlite::Options;

use crate::fixture::foreign_file;
use crate::log::program_with_folder;
use crate::oracle::generator::Generator;

/// One version of a script. Each run adds its `id` to the table `runs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Script {
    /// No edit changes it.
    pub(super) id: i64,
    pub(super) number: i64,
    /// Counts the changes of its name or its text.
    pub(super) revision: i64,
    /// Whether revisions change the name instead of the text. With a new number, name and text, it
    /// would be a new script.
    is_renamed: bool,
    /// Grows each time that it returns after a different script has undone it.
    pub(super) landing: i64,
    pub(super) change: Change,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// No schema shows it.
    Rows,
    AddsIndex,
    AddsColumn,
    /// The program's `INSERT` names the new column.
    AddsUsedColumn,
    /// The program's `INSERT` no longer names the column `legacy`.
    DropsUsedColumn,
    /// Of the script with this ID.
    Undoes(i64),
}

#[derive(Clone, Debug)]
pub(super) struct Release {
    /// Ordered by number. The first one creates the tables, and never changes.
    pub(super) scripts: Vec<Script>,
    pub(super) baseline: i64,
    pub(super) declarations: Vec<Declaration>,
    /// The script that was last withdrawn and undone, until it returns.
    undone: Option<Script>,
    /// Whether the `INSERT` names only the column that every schema has.
    pub(super) has_plain_sql: bool,
}

/// A line from a rejection, which the team has added to its program.
#[derive(Clone, Copy, Debug)]
pub(super) struct Declaration {
    pub(super) from: i64,
    pub(super) to: i64,
    pub(super) is_reapplied: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Edit {
    Add,
    Revise,
    Revert,
    MergeOutOfOrder,
    RaiseBaseline,
    ReuseNumber,
    Renumber,
    SwapNumbers,
    UndoOrReturn,
    AddUsedColumn,
    DropUsedColumn,
}

/// The edits after which every database must keep serving.
pub(super) const SAFE_EDITS: &[Edit] = &[
    Edit::Add,
    Edit::Add,
    Edit::Revise,
    Edit::Revert,
    Edit::MergeOutOfOrder,
    Edit::RaiseBaseline,
];
pub(super) const RISKY_EDITS: &[Edit] = &[
    Edit::ReuseNumber,
    Edit::Renumber,
    Edit::SwapNumbers,
    Edit::UndoOrReturn,
    Edit::UndoOrReturn,
    Edit::UndoOrReturn,
    Edit::AddUsedColumn,
    Edit::DropUsedColumn,
];

/// The distance between the numbers of appended scripts, which leaves room for merges.
const SPACING: i64 = 1_000;
/// A column can be dropped only once, so all scripts that do so are versions of one.
const ID_OF_DROP: i64 = 9_999;

impl Script {
    pub(super) fn name(&self) -> String {
        let revision = if self.is_renamed { self.revision } else { 0 };
        format!("{}_step{}v{revision}", self.number, self.id)
    }

    pub(super) fn changes_columns(&self) -> bool {
        matches!(
            self.change,
            Change::AddsColumn | Change::AddsUsedColumn | Change::DropsUsedColumn
        )
    }

    /// Whether its place matters to a different script, so that nobody would move or withdraw it.
    fn is_pinned(&self) -> bool {
        self.landing > 0 || matches!(self.change, Change::Undoes(_))
    }

    fn text(&self) -> String {
        let id = self.id;
        let revision = if self.is_renamed { 0 } else { self.revision };
        let change = match self.change {
            _ if id == 0 => {
                "CREATE TABLE runs(id); CREATE TABLE notes(value INTEGER, legacy);".to_owned()
            }
            Change::Rows => String::new(),
            Change::AddsIndex => format!("CREATE INDEX IF NOT EXISTS i{id} ON notes(value);"),
            Change::AddsColumn | Change::AddsUsedColumn => format!("ALTER TABLE notes ADD c{id};"),
            Change::DropsUsedColumn => "ALTER TABLE notes DROP legacy;".to_owned(),
            Change::Undoes(other) => {
                format!("DROP INDEX IF EXISTS i{other}; DELETE FROM runs WHERE id = {other};")
            }
        };

        format!("/* {revision} */ {change} INSERT INTO runs VALUES ({id});")
    }
}

impl Release {
    pub(super) fn first() -> Self {
        let script = Script {
            id: 0,
            number: 0,
            revision: 0,
            is_renamed: false,
            landing: 0,
            change: Change::AddsColumn,
        };
        Self {
            scripts: vec![script],
            baseline: 0,
            declarations: Vec::new(),
            undone: None,
            has_plain_sql: false,
        }
    }

    /// The SQL of the program's only command.
    pub(super) fn insert(&self) -> String {
        let mut columns = vec!["legacy".to_owned()];
        for script in &self.scripts {
            if script.change == Change::AddsUsedColumn {
                columns.push(format!("c{}", script.id));
            }
            if script.change == Change::DropsUsedColumn {
                columns.retain(|column| column != "legacy");
            }
        }
        if self.has_plain_sql {
            columns.clear();
        }

        let nulls = ", NULL".repeat(columns.len());
        columns.insert(0, "value".to_owned());
        format!(
            "INSERT INTO notes({}) VALUES (?{nulls})",
            columns.join(", ")
        )
    }

    pub(super) fn options(&self) -> Options {
        let files: Vec<_> = self
            .scripts
            .iter()
            .map(|script| (script.name() + ".sql", script.text()))
            .collect();

        let mut options = program_with_folder(&files);
        options.migrations = options.migrations.baseline(self.baseline);
        for declaration in &self.declarations {
            let Declaration { from, to, .. } = *declaration;
            options.migrations = if declaration.is_reapplied {
                options.migrations.reapplied(from, to)
            } else {
                options.migrations.renumbered(from, to)
            };
        }
        options
    }

    /// `serial` is greater with each call.
    pub(super) fn edit(&mut self, edit: Edit, serial: i64, generator: &mut Generator) {
        let mut new = Script {
            id: serial,
            number: serial * SPACING,
            revision: 0,
            is_renamed: generator.below(3) == 0,
            landing: 0,
            change: match generator.below(4) {
                0 => Change::AddsColumn,
                1 => Change::AddsIndex,
                _ => Change::Rows,
            },
        };
        if self.scripts.len() == 1 {
            self.put(new);
            return;
        }

        let mut last = *self.scripts.last().unwrap();
        let position = 1 + generator.below(self.scripts.len() - 1);
        let mut chosen = *self.scripts.get(position).unwrap();
        match edit {
            Edit::Revert | Edit::ReuseNumber | Edit::SwapNumbers if last.is_pinned() => {}
            Edit::Renumber | Edit::SwapNumbers if chosen.is_pinned() => {}
            Edit::Add => self.put(new),
            Edit::Revise => {
                chosen.revision = serial;
                self.put(chosen);
            }
            Edit::Revert => self.remove(last),
            Edit::MergeOutOfOrder => {
                new.number = (chosen.number - 1) / SPACING * SPACING + serial;
                self.put(new);
            }
            Edit::RaiseBaseline => self.baseline = last.number,
            Edit::ReuseNumber => {
                new.number = last.number;
                self.remove(last);
                self.put(new);
            }
            Edit::Renumber => self.renumber(chosen, serial),
            Edit::SwapNumbers => {
                std::mem::swap(&mut chosen.number, &mut last.number);
                self.put(chosen);
                self.put(last);
            }
            Edit::UndoOrReturn => self.undo_or_return(new),
            Edit::AddUsedColumn => {
                new.change = Change::AddsUsedColumn;
                self.put(new);
            }
            Edit::DropUsedColumn => {
                new.id = ID_OF_DROP;
                new.is_renamed = false;
                new.change = Change::DropsUsedColumn;
                self.put(new);
            }
        }
    }

    /// Lets the undone script land again in the place of `new`. If there is none, `new` undoes a
    /// script, which is withdrawn.
    fn undo_or_return(&mut self, mut new: Script) {
        if let Some(mut returning) = self.undone.take() {
            returning.number = new.number;
            returning.landing = new.number;
            self.put(returning);
            return;
        }

        let can_be_undone = |it: &Script| matches!(it.change, Change::Rows | Change::AddsIndex);
        self.undone = self.scripts.iter().copied().rfind(can_be_undone);
        if let Some(undone) = self.undone {
            new.change = Change::Undoes(undone.id);
            self.remove(undone);
            self.put(new);
        }
    }

    pub(super) fn renumber(&mut self, mut script: Script, serial: i64) {
        script.number = serial * SPACING;
        self.put(script);
    }

    /// Adds the script, or replaces its former version.
    pub(super) fn put(&mut self, script: Script) {
        self.remove(script);
        self.scripts.push(script);
        self.scripts.sort_by_key(|script| script.number);
    }

    fn remove(&mut self, script: Script) {
        self.scripts.retain(|other| other.id != script.id);
    }
}

/// The database of an application that has run these scripts, and has stored `value`. Prisma lists
/// them in a table.
pub(super) fn file_with(scripts: &[Script], value: i64, is_of_prisma: bool) -> Vec<u8> {
    let mut sql: String = scripts.iter().map(Script::text).collect();
    sql += &format!("INSERT INTO notes(value) VALUES ({value});");

    if is_of_prisma {
        sql += "CREATE TABLE _prisma_migrations(migration_name, finished_at, rolled_back_at);";
        for name in scripts.iter().map(Script::name) {
            sql += &format!("INSERT INTO _prisma_migrations VALUES ('{name}', 1, NULL);");
        }
    }
    foreign_file(&format!("BEGIN; {sql} COMMIT"))
}
