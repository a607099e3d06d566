//! Creates files for secrets: keys and backups.

use std::fs::File;
use std::io;
use std::path::Path;

/// Creates a file that only its owner may read, from the moment it exists. Fails if the file exists
/// already.
///
/// On Windows the file inherits the permissions of its directory, and a warning says so.
pub(crate) fn create(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let file = options.write(true).create_new(true).open(path)?;
    if !cfg!(unix) {
        crate::cli::terminal::complain(format_args!(
            "warning: {} inherits the permissions of its directory: make sure that other users cannot read it",
            path.display()
        ));
    }
    Ok(file)
}
