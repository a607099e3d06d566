//! Reads and writes the files, and replaces existing ones only on request.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use crate::cli::failure::{Failure, OrFail};
use crate::cli::private_file;

/// A file to write.
pub(super) struct New {
    pub(super) path: PathBuf,
    text: String,
    is_secret: bool,
}

impl New {
    /// A file that everyone may read.
    pub(super) fn public(path: PathBuf, text: String) -> Self {
        Self {
            path,
            text,
            is_secret: false,
        }
    }

    /// A file that only its owner may read.
    pub(super) fn secret(path: PathBuf, text: String) -> Self {
        Self {
            path,
            text,
            is_secret: true,
        }
    }
}

/// The text of a file. `None` if it does not exist.
pub(super) fn read_if_exists(path: &Path) -> Result<Option<String>, Failure> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).or_fail(|| format!("cannot read {}", path.display())),
    }
}

/// Writes all files, or none if one of them exists.
pub(super) fn write_new(news: &[New]) -> Result<(), Failure> {
    if let Some(there) = news.iter().find(|new| new.path.exists()) {
        return Err(Failure::new(format!(
            "{} already exists, and is not overwritten: remove it, or choose a different directory",
            there.path.display()
        )));
    }
    news.iter().try_for_each(|new| write(new, &new.path))
}

/// Puts the files in the place of those that exist. Each is written aside first, so that a running node never reads
/// a part of one.
pub(super) fn replace(news: &[New]) -> Result<(), Failure> {
    let aside = |new: &New| {
        let mut name = new.path.clone().into_os_string();
        name.push(".new");
        PathBuf::from(name)
    };
    for new in news {
        // One may be left from an attempt that was interrupted.
        let _ = fs::remove_file(aside(new));
        write(new, &aside(new))?;
    }
    for new in news {
        let cannot = || format!("cannot replace {}", new.path.display());
        fs::rename(aside(new), &new.path).or_fail(cannot)?;
    }
    Ok(())
}

fn write(new: &New, path: &Path) -> Result<(), Failure> {
    let cannot = || format!("cannot write {}", path.display());
    let file = if new.is_secret {
        private_file::create(path)
    } else {
        create_public(path)
    };
    let mut file = file.or_fail(cannot)?;
    file.write_all(new.text.as_bytes())
        .and_then(|()| file.sync_all())
        .or_fail(cannot)
}

/// Never opens an existing file.
fn create_public(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o644);
    options.write(true).create_new(true).open(path)
}
