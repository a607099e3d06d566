PRAGMA journal_mode = WAL;
CREATE TABLE owners (id INTEGER PRIMARY KEY, name TEXT);
CREATE TABLE boats (owner INTEGER REFERENCES owners ON DELETE CASCADE, moored TEXT DEFAULT (datetime('now')));
