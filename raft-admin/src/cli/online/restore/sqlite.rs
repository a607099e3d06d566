//! Checks that a SQLite file to import is the whole database, with no commits left in its WAL and
//! no transaction to roll back.
//!
//! The files are read directly, because opening them with SQLite would change them.

use std::fs::File;
use std::io::{self, ErrorKind, Read as _};
use std::path::{Path, PathBuf};

const MAGIC: &[u8] = b"SQLite format 3\0";
/// The frames of a WAL follow its header.
const WAL_HEADER_BYTES: usize = 32;

/// Fails if `file` is a database whose WAL may have commits, or whose journal must undo a transaction.
pub(super) fn check_whole(file: &Path) -> io::Result<()> {
    if beginning(file, MAGIC.len())? != MAGIC {
        return Ok(());
    }

    // SQLite keeps those files beside the target of a symbolic link. Its older versions keep them beside the link.
    for database in [file.to_owned(), file.canonicalize()?] {
        let wal = with_suffix(&database, "-wal");
        if beginning(&wal, WAL_HEADER_BYTES + 1)?.len() > WAL_HEADER_BYTES {
            return Err(incomplete("it may lack the commits in", &wal));
        }

        // A journal that is not in use is empty, or begins with zeros.
        let journal = with_suffix(&database, "-journal");
        if beginning(&journal, 1)?.iter().any(|byte| *byte != 0) {
            return Err(incomplete(
                "it may have a part of the unfinished transaction in",
                &journal,
            ));
        }
    }
    Ok(())
}

/// The first bytes of a file. Empty if there is no such file.
fn beginning(file: &Path, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let read =
        File::open(file).and_then(|file| file.take(bytes_max as u64).read_to_end(&mut bytes));

    match read {
        Err(error)
            if !matches!(
                error.kind(),
                ErrorKind::NotFound | ErrorKind::InvalidFilename
            ) =>
        {
            let text = format!("cannot read {}: {error}", file.display());
            Err(io::Error::new(error.kind(), text))
        }
        Ok(_) | Err(_) => Ok(bytes),
    }
}

fn with_suffix(file: &Path, suffix: &str) -> PathBuf {
    let mut name = file.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

fn incomplete(problem: &str, file: &Path) -> io::Error {
    io::Error::other(format!(
        "{problem} {}. Do not delete that file: copy the database with sqlite3 and `VACUUM INTO 'copy.db'`, and import the copy",
        file.display()
    ))
}
