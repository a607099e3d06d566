//! Reads the history that a different migration tool has kept in a database.

use rusqlite::Connection;

use super::folder::number_of;
use crate::error::Error;

/// For Prisma, Drizzle, Diesel, sqlx, goose, dbmate and refinery, the numbers or names of the applied migrations.
const APPLIED: [&str; 7] = [
    "migration_name FROM _prisma_migrations WHERE finished_at NOT NULL AND rolled_back_at IS NULL",
    "count(*) - 1 FROM __drizzle_migrations",
    "version FROM __diesel_schema_migrations",
    "version FROM _sqlx_migrations WHERE success",
    "version_id FROM goose_db_version WHERE is_applied",
    "version FROM schema_migrations",
    "version FROM refinery_schema_history",
];

/// The number of the last migration that any of these tools has applied.
pub(crate) fn last_number(sql: &Connection) -> Result<Option<i64>, Error> {
    let mut last = None;

    for applied in APPLIED {
        let query = format!(
            "WITH applied(name) AS (SELECT {applied}) SELECT CAST(name AS TEXT) FROM applied WHERE name NOT NULL"
        );
        let mut select = match sql.prepare(&query).map_err(Error::from) {
            Ok(select) => select,
            Err(Error::Rejected(_)) => continue, // The database has no such table.
            Err(error) => return Err(error),
        };

        for name in select.query_map([], |row| row.get::<_, String>(0))? {
            last = last.max(number_of(&name?));
        }
    }
    Ok(last)
}
