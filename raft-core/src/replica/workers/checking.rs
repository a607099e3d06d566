//! Checks a backup in one pass, however large it is.
//!
//! The state machine's restore check reads the bytes, and their size and checksum are verified as
//! they pass.

use std::fmt;
use std::io::{self, Read};
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::{Buf, Bytes};

use crate::replica::api::error::panic_message;
use crate::snapshot::{ContentDigest, SnapshotMeta};
use crate::state_machine::{RestoreCheck, StateMachineError};

/// The size of the pieces in which a backup is checked.
pub(crate) const PIECE_BYTES: usize = 64 << 10;

/// Reads pieces from `next` until an empty one, and streams them through `check`. `unreadable`
/// converts the check's error into the caller's error type.
pub(crate) fn take_all<E: fmt::Display>(
    meta: &SnapshotMeta,
    check: Option<&RestoreCheck>,
    next: impl FnMut() -> Result<Bytes, E>,
    unreadable: impl FnOnce(String) -> E,
) -> Result<(), E> {
    let check = |from: &mut dyn Read| check.map_or(Ok(()), |check| check.check(meta, from));
    pass_all(check, next, unreadable)
}

/// As [`take_all`], for a check that has a result.
pub(crate) fn pass_all<T, E: fmt::Display>(
    check: impl FnOnce(&mut dyn Read) -> Result<T, StateMachineError>,
    mut next: impl FnMut() -> Result<Bytes, E>,
    unreadable: impl FnOnce(String) -> E,
) -> Result<T, E> {
    let mut passing = VerifyingReader {
        next: &mut next,
        rest: Bytes::new(),
        failed: None,
    };
    let checked = catch_unwind(AssertUnwindSafe(|| check(&mut passing)));

    // A read error takes precedence over whatever the check says about the truncated data.
    if let Some(error) = passing.failed {
        return Err(error);
    }
    let result = match checked {
        Ok(Ok(result)) => result,
        Ok(Err(error)) => return Err(unreadable(error.to_string())),
        Err(panic) => {
            let text = panic_message(panic.as_ref());
            return Err(unreadable(format!("checking it panicked: {text}")));
        }
    };

    // A check need not read to the end.
    while !next()?.is_empty() {}
    Ok(result)
}

/// Reads the next piece of `bytes_max` bytes; only the last one is shorter. Returns an empty piece
/// at the end, and fails if the size or checksum differs from `meta`. `read` accumulates the size
/// and checksum so far.
pub(crate) fn next_piece(
    data: &mut dyn Read,
    meta: &SnapshotMeta,
    read: &mut ContentDigest,
    bytes_max: usize,
) -> Result<Bytes, String> {
    let mut piece = Vec::with_capacity(bytes_max);
    let mut data = data.take(bytes_max as u64);
    // After a panic the reader is not called again.
    match catch_unwind(AssertUnwindSafe(|| data.read_to_end(&mut piece))) {
        Ok(Ok(_)) => {}
        Ok(Err(error)) => return Err(error.to_string()),
        Err(panic) => {
            let text = panic_message(panic.as_ref());
            return Err(format!("reading it panicked: {text}"));
        }
    }

    read.add(&piece);
    let is_wrong = match piece.is_empty() {
        true => !read.is_all_of(meta),
        false => read.size > meta.size,
    };
    match is_wrong {
        true => Err(format!(
            "{} bytes with checksum {:08x} were read of {meta} with checksum {:08x}",
            read.size, read.checksum, meta.checksum
        )),
        false => Ok(piece.into()),
    }
}

/// The reader that the check gets.
struct VerifyingReader<'a, N, E> {
    next: &'a mut N,
    /// The part of the last piece that the check has not read.
    rest: Bytes,
    /// The error that has ended the data, if there was one.
    failed: Option<E>,
}

impl<N: FnMut() -> Result<Bytes, E>, E: fmt::Display> Read for VerifyingReader<'_, N, E> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.rest.is_empty() && self.failed.is_none() {
            match (self.next)() {
                Ok(data) => self.rest = data,
                Err(error) => self.failed = Some(error),
            }
        }
        if let Some(error) = &self.failed {
            return Err(io::Error::other(error.to_string()));
        }
        let size = out.len().min(self.rest.len());
        let (taken, _) = out.split_at_mut(size);
        self.rest.copy_to_slice(taken);
        Ok(size)
    }
}
