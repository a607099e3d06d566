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
    /// Whether revisions change the name instead of the text. With a new number, name and text, it would be a new script.
    is_renamed: bool,
    /// Otherwise it changes only rows, which no schema shows.
    pub(super) adds_column: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Release {
    /// Ordered by number. The first one creates the tables, and never changes.
    pub(super) scripts: Vec<Script>,
    pub(super) baseline: i64,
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
pub(super) const RISKY_EDITS: &[Edit] = &[Edit::ReuseNumber, Edit::Renumber, Edit::SwapNumbers];

/// The distance between the numbers of appended scripts, which leaves room for merges.
const SPACING: i64 = 1_000;

impl Script {
    pub(super) fn name(&self) -> String {
        let revision = if self.is_renamed { self.revision } else { 0 };
        format!("{}_step{}v{revision}", self.number, self.id)
    }

    fn text(&self) -> String {
        let id = self.id;
        let revision = if self.is_renamed { 0 } else { self.revision };
        let change = match id {
            0 => "CREATE TABLE runs(id); CREATE TABLE notes(value);".to_owned(),
            _ if self.adds_column => format!("ALTER TABLE notes ADD c{id};"),
            _ => String::new(),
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
            adds_column: true,
        };
        Self {
            scripts: vec![script],
            baseline: 0,
        }
    }

    pub(super) fn options(&self) -> Options {
        let files: Vec<_> = self
            .scripts
            .iter()
            .map(|script| (script.name() + ".sql", script.text()))
            .collect();

        let mut options = program_with_folder(&files);
        options.migrations = options.migrations.baseline(self.baseline);
        options
    }

    /// `serial` is greater with each call.
    pub(super) fn edit(&mut self, edit: Edit, serial: i64, generator: &mut Generator) {
        let mut new = Script {
            id: serial,
            number: serial * SPACING,
            revision: 0,
            is_renamed: generator.below(3) == 0,
            adds_column: generator.below(3) == 0,
        };
        if self.scripts.len() == 1 {
            self.put(new);
            return;
        }

        let mut last = *self.scripts.last().unwrap();
        let position = 1 + generator.below(self.scripts.len() - 1);
        let mut chosen = *self.scripts.get(position).unwrap();
        match edit {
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

/// The database of an application that has run these scripts, and has stored `value`. Prisma lists them in a table.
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
