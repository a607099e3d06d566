//! Draws small databases with foreign keys, and the statements of migrations.

use rand_core::{Rng as _, SeedableRng as _};
use rand_pcg::Pcg64;

pub(super) struct Generator(Pcg64);

const TABLES: [&str; 5] = ["t0", "t1", "T2", "t3", "t4"];

/// In these templates `{a/b}` is a choice, `#` a small number, `@` a table that exists at first,
/// and `?` the name of any table.
const DEFINITION: &str = "(id {INTEGER PRIMARY KEY/INTEGER PRIMARY KEY/INT PRIMARY KEY/TEXT PRIMARY KEY},
    a {/TEXT/COLLATE NOCASE} {/UNIQUE/UNIQUE/UNIQUE ON CONFLICT REPLACE},
    b {/REFERENCES @/REFERENCES @(id)/REFERENCES @(a)/REFERENCES @ ON DELETE {CASCADE/SET NULL/SET DEFAULT} ON UPDATE CASCADE DEFAULT #/
        REFERENCES @ DEFERRABLE INITIALLY DEFERRED}
    {/////, UNIQUE (a, b)/, UNIQUE (a, b), FOREIGN KEY (a, b) REFERENCES @(a, b)/, FOREIGN KEY (id) REFERENCES @ ON DELETE CASCADE/
        , FOREIGN KEY (a) REFERENCES ?}
    ) {////WITHOUT ROWID}";

const WRITES: &[&str] = &[
    "INSERT OR {IGNORE/REPLACE} INTO @(id, a, b) VALUES (#, #, {#/NULL})",
    "INSERT INTO @(id, a, b) VALUES (#, #, #) ON CONFLICT DO UPDATE SET b = #",
    "UPDATE OR {IGNORE/REPLACE} @ SET {id/a/b} = # WHERE id {=/>} #",
    "DELETE FROM @ {/WHERE id = #/WHERE id > #}",
];

/// In these and the next ones, `%` is one of the `WRITES`, and `&` is a `DEFINITION`.
const OBJECTS: &[&str] = &[
    "CREATE {UNIQUE/UNIQUE/} INDEX i# ON @({a/a/id/b/a, b/b, a/a, a/a COLLATE NOCASE/v}) {////WHERE b > #}",
    "CREATE TRIGGER g# {AFTER/BEFORE} {INSERT/UPDATE/DELETE} ON @ BEGIN %; END",
    "CREATE VIEW w AS SELECT 1 AS a; CREATE TRIGGER instead INSTEAD OF INSERT ON w BEGIN %; END",
    "ALTER TABLE @ ADD {COLUMN/} {x/y} {/DEFAULT #/REFERENCES ?/REFERENCES @ DEFAULT #/CHECK (id > 0)/-- a comment\n}",
    "ALTER TABLE @ ADD v AS ({id + #/\"x\"/iif(id = 4, 'no JSON', '[1]') ->> 0}) {/REFERENCES @}",
    "CREATE VIRTUAL TABLE search USING fts5(body); INSERT INTO search VALUES ('a'), ('b')",
    "CREATE TRIGGER shadowed AFTER {INSERT/DELETE} ON search_content BEGIN %; END;
        PRAGMA writable_schema = ON; UPDATE sqlite_schema SET rowid = 1000 WHERE name = 'search'",
    "CREATE TABLE extra{&/(a REFERENCES @(v))}",
];

const CHANGES: &[&str] = &[
    "DROP INDEX i#",
    "DROP {TABLE ?/TRIGGER g#/VIEW w}",
    "CREATE {/TEMP} TABLE ?&",
    "CREATE VIEW ? AS SELECT 1 AS id",
    "CREATE TEMP TRIGGER local AFTER {INSERT/UPDATE/DELETE} ON @ BEGIN %; END",
    "ALTER TABLE ? RENAME TO ?",
    "ALTER TABLE @ RENAME {id/a/b} TO {x/\"add\"}",
    "ALTER TABLE @ DROP {a/b/x/v}",
    "CREATE TABLE next&; INSERT OR IGNORE INTO next(id, a, b) SELECT id, a, b FROM t1 WHERE id != #; DROP TABLE t1;
        ALTER TABLE next RENAME TO t1",
    "PRAGMA legacy_alter_table = ON; ALTER TABLE @ RENAME TO next",
    "PRAGMA foreign_keys = ON; %",
    "PRAGMA {foreign_keys/recursive_triggers/legacy_alter_table/defer_foreign_keys/writable_schema} = {ON/OFF}",
    "UPDATE sqlite_schema SET sql = replace(sql, 'UNIQUE', '')",
    "{SAVEPOINT s/ROLLBACK TO s/SAVEPOINT s; %; ROLLBACK TO s}",
    "{INSERT INTO w VALUES (1)/INSERT INTO search VALUES ('c')/DELETE FROM search}",
    "{REINDEX/ANALYZE/VACUUM}",
];

impl Generator {
    pub(super) fn new(seed: u64) -> Self {
        Self(Pcg64::seed_from_u64(seed))
    }

    /// Statements that create and fill a database, which usually has violations.
    pub(super) fn schema(&mut self) -> Vec<String> {
        let mut statements = Vec::new();

        for table in TABLES {
            statements.push(self.expand(&format!("CREATE TABLE {table}&")));
            statements.push(self.expand(&format!(
                "INSERT OR IGNORE INTO {table} VALUES (1, #, #), (2, #, #), (#, #, #), (#, #, NULL)"
            )));
        }
        for _ in 0..self.below(9) {
            statements.push(self.draw(OBJECTS));
        }
        statements
    }

    /// The next statements of a migration. A `|` after them ends a script.
    pub(super) fn step(&mut self) -> String {
        let templates = self.pick(&[WRITES, OBJECTS, CHANGES, CHANGES]);
        let end = self.pick(&[";", ";", ";", ";", ";", ";|"]);
        self.draw(templates) + end
    }

    fn draw(&mut self, templates: &[&str]) -> String {
        let template = self.pick(templates);
        self.expand(template)
    }

    fn expand(&mut self, template: &str) -> String {
        let mut text = template.to_owned();

        // The last opening brace belongs to an innermost choice.
        while let Some((head, rest)) = text.rsplit_once('{') {
            let (choices, tail) = rest.split_once('}').unwrap();
            let choices: Vec<_> = choices.split('/').collect();
            text = format!("{head}{}{tail}", self.pick(&choices));
        }

        text.chars()
            .map(|symbol| match symbol {
                '#' => (1 + self.below(4)).to_string(),
                '@' => self.pick(&TABLES).to_owned(),
                '?' => self.expand("{@/@/@/next/extra/search/search_content}"),
                '%' => self.draw(WRITES),
                '&' => self.expand(DEFINITION),
                other => other.to_string(),
            })
            .collect()
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        *choices.get(self.below(choices.len())).unwrap()
    }

    fn below(&mut self, limit: usize) -> usize {
        usize::try_from(self.0.next_u32()).unwrap() % limit
    }
}
