//! Reads and writes certificate and key files. Existing files are replaced only on request,
//! atomically, and with their permissions.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use raft_core::internal::text::read_text;

use crate::cli::failure::{Failure, OrFail};
use crate::cli::private_file;

/// A file to write.
pub(super) struct NewFile {
    pub(super) path: PathBuf,
    text: String,
    is_secret: bool,
}

impl NewFile {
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
    match read_text(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).or_fail(|| format!("cannot read {}", path.display())),
    }
}

/// Writes all files, or none if one of them exists.
pub(super) fn write_new(files: &[NewFile]) -> Result<(), Failure> {
    if let Some(there) = files.iter().find(|new| new.path.exists()) {
        return Err(Failure::new(format!(
            "{} already exists, and is not overwritten: remove it, or choose a different directory",
            there.path.display()
        )));
    }
    files.iter().try_for_each(|new| write(new, &new.path))
}

/// Replaces existing files, keeping their permissions. Each is written under a temporary name and
/// then renamed, so that a running node never reads a partial file.
pub(super) fn replace(files: &[NewFile]) -> Result<(), Failure> {
    let aside = |new: &NewFile| {
        let mut name = new.path.clone().into_os_string();
        name.push(".new");
        PathBuf::from(name)
    };
    for new in files {
        // One may be left from an attempt that was interrupted.
        let _ = fs::remove_file(aside(new));
        write(new, &aside(new))?;
    }
    for new in files {
        let cannot = || format!("cannot replace {}", new.path.display());
        fs::rename(aside(new), &new.path).or_fail(cannot)?;
    }
    Ok(())
}

fn write(new: &NewFile, path: &Path) -> Result<(), Failure> {
    let cannot = || format!("cannot write {}", path.display());
    let file = if new.is_secret {
        private_file::create(path)
    } else {
        create_public(path)
    };
    let mut file = file.or_fail(cannot)?;
    #[cfg(unix)]
    if path != new.path {
        inherit_access(&file, &new.path).or_fail(cannot)?;
    }

    file.write_all(new.text.as_bytes())
        .and_then(|()| file.sync_all())
        .or_fail(cannot)
}

/// Gives `file` the owner, the group and the mode of the file at `old`, if there is one. A node often runs as a different user.
#[cfg(unix)]
fn inherit_access(file: &File, old: &Path) -> io::Result<()> {
    use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};

    let before = match fs::metadata(old) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        found => found?,
    };

    let group = fchown(file, None, Some(before.gid()));
    let mut mode = before.mode() & 0o777;
    if group.is_err() {
        // The file has a different group now, so give that group only the permissions that everyone
        // has.
        mode = (mode & 0o707) | ((mode & 0o007) << 3);
    }
    let permissions = file.set_permissions(fs::Permissions::from_mode(mode));
    let owner = fchown(file, Some(before.uid()), None);

    // Only root may give a file away, and some file systems have no permissions.
    if let Err(error) = group.and(permissions).and(owner) {
        crate::cli::terminal::complain(format_args!(
            "warning: cannot keep the owner and the permissions of {}: {error}. Make sure that its user can still read it",
            old.display()
        ));
    }
    Ok(())
}

/// Creates a world-readable file. Fails if it exists.
fn create_public(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o644);
    options.write(true).create_new(true).open(path)
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};

    use super::*;

    #[test]
    fn a_new_key_is_private_and_a_replaced_one_keeps_its_readers() {
        let place = tempfile::tempdir().unwrap();
        let path = place.path().join("node-1.key");
        let renew = || replace(&[NewFile::secret(path.clone(), "key".into())]).unwrap();
        let access = || {
            let found = fs::metadata(&path).unwrap();
            (found.mode() & 0o777, found.uid(), found.gid())
        };

        renew();
        assert_eq!(access().0, 0o600);

        // Fails unless the test runs as root.
        let _ = chown(&path, Some(1000), Some(1001));
        for mode in [0o644, 0o640, 0o400] {
            fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
            let before = access();
            renew();
            assert_eq!(access(), before);
        }
    }
}
