//! Deterministic `random()` and `randomblob()`. They draw from the seed in the command's stamp, so
//! every member gets the same numbers.

use rusqlite::Connection;

use super::{VARYING, maths, moment, rejection};

/// A function cannot see the connection's own limit, which applies only to the finished blob.
const BLOB_BYTES_MAX: usize = 16 << 20;

pub(crate) fn register(sql: &Connection) -> rusqlite::Result<()> {
    sql.create_scalar_function("random", 0, VARYING, |_| {
        let mut bytes = [0; 8];
        moment::fill_randomly(&mut bytes)?;
        // `abs(random())` must not overflow.
        Ok(i64::from_le_bytes(bytes).max(-i64::MAX))
    })?;

    sql.create_scalar_function("randomblob", 1, VARYING, |call| {
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "SQLite truncates too"
        )]
        let length = maths::real(call.get_raw(0)).unwrap_or_default() as usize;
        if length > BLOB_BYTES_MAX {
            return Err(rejection(
                "the blob is too big: randomblob() returns at most 16 MiB",
            ));
        }

        let mut bytes = vec![0; length.max(1)];
        moment::fill_randomly(&mut bytes)?;
        Ok(bytes)
    })
}
