//! Resolves the relative paths in a configuration file against the file's directory.

use std::path::{Path, PathBuf};

use raft_admin::backup::BackupConfig;
use raft_admin::failure::Failure;
use raft_backends::{BackendConfig, StoreConfig};

/// Makes relative paths begin at `base`, the directory of the file.
pub(super) fn resolve(
    raft: &mut BackendConfig,
    backup: &mut BackupConfig,
    base: &Path,
) -> Result<(), Failure> {
    // An empty directory stays empty, so that it is rejected.
    let backups = backup.directory.iter_mut();
    let backups = backups.filter(|path| !path.as_os_str().is_empty());
    all(raft)
        .chain(backups)
        .try_for_each(|path| resolve_one(path, base))
}

fn resolve_one(path: &mut PathBuf, base: &Path) -> Result<(), Failure> {
    let text = path.to_string_lossy();
    let is_variable = |part: &str| part.starts_with(['$', '%']) || part.contains("${");
    let needs_shell = text.starts_with('~') || text.split(['/', '\\']).any(is_variable);
    let resolved = base.join(&path);
    // A node may have its data under such a name already.
    if needs_shell && !resolved.exists() {
        return Err(Failure::new(format!(
            "{text:?} does not exist, and `~` and variables in a path are not expanded: write an absolute path, or \
             one that is relative to this file"
        )));
    }
    *path = resolved;
    Ok(())
}

/// Keeps a relative path pointing into the working directory if data or a certificate exists there. Deployments with
/// `founders` or `others` may rely on that, and a node that missed its data would bootstrap a new cluster.
pub(super) fn keep_in_working_directory(raft: &mut BackendConfig, base: &Path) {
    for path in all(raft) {
        let is_there = path.is_file() || StoreConfig::detect(&*path).is_some();
        if let Some(found) = path.canonicalize().ok().filter(|_| is_there)
            && base.join(&path).canonicalize().ok().as_ref() != Some(&found)
        {
            tracing::warn!(
                "{path:?} was found in the working directory, but paths are relative to the configuration file: \
                 write {found:?} there"
            );
            *path = found;
        }
    }
}

fn all(raft: &mut BackendConfig) -> impl Iterator<Item = &mut PathBuf> {
    let paths = [&mut raft.directory].into_iter();
    #[cfg(any(feature = "tls", feature = "quic"))]
    let paths = paths.chain(
        raft.tls
            .iter_mut()
            .flat_map(raft_backends::TlsSection::paths_mut),
    );
    paths
}
