//! Draws schemas, statements and migrations. Many statements fail, which is compared too.

use rand_core::{Rng as _, SeedableRng as _};
use rand_pcg::Pcg64;

pub(crate) struct Generator(Pcg64);

/// In these templates `{a|b}` is a choice, `#` a digit, `$` a word, and `@` a value.
const SCHEMA: &str = "
    CREATE TABLE authors(id INTEGER PRIMARY KEY {AUTOINCREMENT|}, name {TEXT|COLLATE NOCASE|UNIQUE|UNIQUE ON CONFLICT ROLLBACK},
        joined DEFAULT {CURRENT_TIMESTAMP|(unixepoch('now'))|(date('now', '-# days'))});
    CREATE TABLE posts(id INTEGER PRIMARY KEY, author REFERENCES authors ON DELETE {CASCADE|SET NULL|RESTRICT}, body TEXT,
        score {REAL|INTEGER|CHECK (score != 3)}, edited, day AS (date(edited)) {STORED|VIRTUAL}, token DEFAULT ({random()|randomblob(9)}));
    CREATE TABLE tags(name PRIMARY KEY NOT NULL, uses) {WITHOUT ROWID|};
    CREATE TABLE likes(post REFERENCES posts {ON DELETE CASCADE|} DEFERRABLE INITIALLY DEFERRED);
    CREATE VIRTUAL TABLE search USING fts5(body{|, content = posts, content_rowid = id|, prefix = 2|, tokenize = porter|, detail = column});
    INSERT INTO search(search, rank) VALUES {('automerge', 2)|('pgsz', 64)|('secure-delete', 1)|('crisismerge', 3)};
    CREATE TRIGGER added AFTER INSERT ON posts BEGIN INSERT INTO search(rowid, body) VALUES (new.id, new.body); END;
    CREATE TRIGGER removed BEFORE DELETE ON posts BEGIN DELETE FROM search WHERE rowid = old.id; END;
    CREATE TRIGGER touched AFTER UPDATE OF score ON posts BEGIN UPDATE posts SET edited = datetime('now') WHERE id = new.id; END";

const WRITES: &[&str] = &[
    "INSERT {|OR IGNORE|OR ROLLBACK|OR FAIL} INTO authors(id, name) VALUES ({#|NULL}, '$#') RETURNING id, joined",
    "INSERT INTO authors(name) VALUES ('$##'); INSERT INTO posts(author, body) VALUES (last_insert_rowid(), '$ $')",
    "INSERT INTO posts(author, body, score) VALUES ({#|NULL}, '$ $ $', @), (NULL, '$ $#', #) RETURNING id",
    "INSERT INTO tags(name, uses) VALUES (@, 1) ON CONFLICT DO UPDATE SET uses = uses + 1 RETURNING uses",
    "UPDATE posts SET {score|edited} = @ WHERE id % 10 = #; SELECT changes()",
    "DELETE FROM {authors|posts} WHERE id % 20 = #",
    "INSERT INTO likes SELECT {#|##|max(id) + 1} FROM posts LIMIT 1{|; INSERT INTO posts(body) VALUES ('$')}",
    "SELECT rowid FROM search WHERE {search|body} MATCH '$' LIMIT 2",
    "SAVEPOINT own; INSERT INTO posts(body) VALUES ('$'); {ROLLBACK TO|RELEASE} own",
    "SELECT rowid, bm25(search), highlight(search, 0, '<', '>') FROM search('$') ORDER BY rank LIMIT 3",
    "SELECT last_insert_rowid(), changes(), @",
    "SELECT id, day FROM posts WHERE score > # LIMIT 2",
];

const CHANGES: &[&str] = &[
    "ALTER TABLE {tags|posts} ADD c# {DEFAULT # CHECK (uses < 9)|NOT NULL DEFAULT '$'|REFERENCES authors|AS (#) NOT NULL|DEFAULT CURRENT_TIMESTAMP}",
    "ALTER TABLE {tags|posts} {DROP c#|RENAME c# TO c#}",
    "ALTER TABLE tags {ALTER uses SET NOT NULL|ALTER uses DROP NOT NULL|ADD CONSTRAINT few CHECK (uses < #0)|DROP CONSTRAINT few}",
    "ALTER TABLE search RENAME TO moved; INSERT INTO posts(body) VALUES ('$'); ALTER TABLE moved RENAME TO search",
    "CREATE INDEX i# ON posts({score|score DESC|day|julianday(score)}) {|WHERE score > #}",
    "DROP INDEX IF EXISTS i#",
    "CREATE VIRTUAL TABLE IF NOT EXISTS notes USING fts5(text); INSERT INTO notes VALUES ('$'){|; DROP TABLE notes}",
    "INSERT INTO search(search) VALUES ('{optimize|rebuild|integrity-check}')",
];

const MIGRATIONS: &[&str] = &[
    "PRAGMA foreign_keys = OFF; CREATE TABLE rebuilt(id INTEGER PRIMARY KEY, name {UNIQUE|NOT NULL}, joined DEFAULT CURRENT_TIMESTAMP);
     INSERT INTO rebuilt SELECT * FROM authors {||WHERE id > #}; DROP TABLE authors; ALTER TABLE rebuilt RENAME TO authors",
    "CREATE TEMP TABLE saved AS SELECT name, uses FROM tags; DROP TABLE tags;
     CREATE TABLE tags(name PRIMARY KEY NOT NULL, uses) {WITHOUT ROWID|}; INSERT INTO tags SELECT * FROM saved",
    "INSERT INTO posts(body, score) SELECT name, @ FROM authors LIMIT #",
];

const WORD: &str = "{tea|teas|milk|sugar|lemon|größe}";
// The test replaces only 'now' in lower case for plain SQLite, so 'NOW' is a user's text.
const VALUE: &str = "{#|#.5|NULL|'$'|x'0#'|'NOW'|'202#-01-31'|date('now', '+# months', 'weekday 3')|julianday('now')|strftime('%j %f', 'now', '-#.25 seconds')}";

impl Generator {
    pub(crate) fn new(seed: u64) -> Self {
        Self(Pcg64::seed_from_u64(seed))
    }

    pub(crate) fn below(&mut self, bound: usize) -> usize {
        self.0.next_u32() as usize % bound
    }

    pub(super) fn schema(&mut self) -> String {
        self.expand(SCHEMA)
    }

    pub(super) fn command(&mut self) -> String {
        let statements: Vec<_> = (0..=self.below(3))
            .map(|_| {
                let templates = if self.below(7) == 0 { CHANGES } else { WRITES };
                self.one_of(templates)
            })
            .collect();
        statements.join("; ")
    }

    pub(super) fn migration(&mut self) -> String {
        format!("{}; {}", self.one_of(MIGRATIONS), self.one_of(CHANGES))
    }

    pub(super) fn one_of(&mut self, templates: &[&str]) -> String {
        let template = templates.get(self.below(templates.len())).unwrap();
        self.expand(template)
    }

    fn expand(&mut self, template: &str) -> String {
        let mut text = String::new();
        let mut characters = template.chars();

        while let Some(character) = characters.next() {
            text += &match character {
                '#' => self.below(10).to_string(),
                '$' => self.expand(WORD),
                '@' => self.expand(VALUE),
                '{' => {
                    let choices: String = characters.by_ref().take_while(|it| *it != '}').collect();
                    self.one_of(&Vec::from_iter(choices.split('|')))
                }
                other => other.into(),
            };
        }
        text
    }
}
