//! Hashes the content of a database, so that a verification can compare replicas. Page layouts
//! differ between members, so it hashes the schema and the rows, and not the file. A different
//! encoding needs a new `DigestView::version`.

use raft_core::state_machine::StateHasher;
use rusqlite::Connection;
use rusqlite::types::ValueRef;

use crate::error::Error;
use crate::schema::tables;

/// Adds the schema, and each row with its rowid. The library's records are left out.
pub(crate) fn add_all(sql: &Connection, hasher: &mut StateHasher<'_>) -> Result<(), Error> {
    let mut queries = vec![
        "PRAGMA user_version".to_owned(),
        "PRAGMA application_id".to_owned(),
        "SELECT type, name, tbl_name, sql FROM sqlite_schema".to_owned(),
    ];
    for table in tables::list(sql)? {
        // A table may have as many columns as a result, which leaves no room for the rowid.
        for columns in table.columns.chunks(1_000) {
            let rowid = table.rowid.unwrap_or("NULL");
            let columns = columns.join(", ");
            queries.push(format!(
                "SELECT {rowid}, {columns} FROM {} NOT INDEXED",
                table.name
            ));
        }
    }

    let mut encoded = Vec::new();
    for (number, query) in (0_u64..).zip(queries) {
        let mut statement = sql.prepare(&query)?;
        let columns = statement.column_count();
        let mut rows = statement.query([])?;
        while let Some(row) = rows.next()? {
            encoded.clear();
            for column in 0..columns {
                encode(row.get_ref(column)?, &mut encoded);
            }
            let added = hasher.add(&[&number.to_le_bytes(), &encoded]);
            added.map_err(|stopping| Error::Failed(stopping.into()))?;
        }
    }
    Ok(())
}

fn encode(value: ValueRef<'_>, out: &mut Vec<u8>) {
    let mut add = |kind: u8, bytes: &[u8]| {
        out.push(kind);
        out.extend((bytes.len() as u64).to_le_bytes());
        out.extend(bytes);
    };
    match value {
        ValueRef::Null => add(b'n', &[]),
        ValueRef::Integer(number) => add(b'i', &number.to_le_bytes()),
        ValueRef::Real(number) => add(b'r', &number.to_le_bytes()),
        ValueRef::Text(text) => add(b't', text),
        ValueRef::Blob(bytes) => add(b'b', bytes),
    }
}
