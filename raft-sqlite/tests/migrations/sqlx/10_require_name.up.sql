-- Leaves the tool's transaction, in which the pragma would have no effect.
COMMIT;
PRAGMA foreign_keys = OFF;
PRAGMA legacy_alter_table = ON;
BEGIN;
ALTER TABLE owners RENAME TO old_owners;
CREATE TABLE owners (id INTEGER PRIMARY KEY, name TEXT NOT NULL);
INSERT INTO owners SELECT * FROM old_owners;
DROP TABLE old_owners;
END;
PRAGMA optimize;
BEGIN;
