//! Compiles `shim.c`, the library that intercepts a child's system calls, in a directory from which
//! `LD_PRELOAD` can load it.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs};

use rustix::fs::{StatVfsMountFlags, statvfs};
use tempfile::TempDir;

use crate::environment::unsuitable;

/// The compiled library, which exists as long as this value does.
pub(super) struct Shim(TempDir);

impl Shim {
    /// Compiles with the C compiler that `CC` names, below `preferred` if possible.
    pub(super) fn compile(preferred: &Path) -> Self {
        let shim = Self(loadable_directory(preferred));
        let source = shim.0.path().join("shim.c");
        if let Err(error) = fs::write(&source, include_str!("shim.c")) {
            unsuitable(&format!("cannot write {}: {error}", source.display()));
        }

        let compiler = env::var("CC").unwrap_or_else(|_| "cc".to_owned());
        let mut words = compiler.split_whitespace();
        let output = Command::new(words.next().unwrap_or("cc"))
            .args(words)
            .args(["-std=gnu11", "-shared", "-fPIC", "-pthread", "-o"])
            .args([shim.path(), source])
            .stdin(Stdio::null())
            .output();

        match output {
            Ok(output) if output.status.success() => shim,
            Ok(output) => unsuitable(&format!(
                "`{compiler}` does not compile the shim:\n{}",
                String::from_utf8_lossy(&output.stderr)
            )),
            Err(error) => unsuitable(&format!(
                "the disk suite needs a C compiler, and `{compiler}` does not start: {error}. Install one, or name it by CC"
            )),
        }
    }

    pub(super) fn path(&self) -> PathBuf {
        self.0.path().join("shim.so")
    }
}

/// Containers mount `/dev/shm` with `noexec`, and some also `/tmp`. The directory of the running program cannot have that flag.
fn loadable_directory(preferred: &Path) -> TempDir {
    let mut places = vec![preferred.to_owned(), env::temp_dir()];
    if let Ok(program) = env::current_exe() {
        places.extend(program.parent().map(Path::to_owned));
    }

    places
        .iter()
        .filter(|place| can_preload_from(place))
        .find_map(|place| TempDir::new_in(place).ok())
        .unwrap_or_else(|| {
            unsuitable(&format!(
                "the disk suite cannot load a library from any of {places:?}. Set TMPDIR to a writable directory that is \
                 not mounted with noexec, and has no space or colon in its path"
            ))
        })
}

fn can_preload_from(directory: &Path) -> bool {
    // These characters separate the libraries of LD_PRELOAD.
    let is_one_word = !directory.to_string_lossy().contains([' ', ':']);
    let is_noexec =
        statvfs(directory).is_ok_and(|mount| mount.f_flag.contains(StatVfsMountFlags::NOEXEC));
    is_one_word && !is_noexec
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shim_avoids_a_directory_from_which_it_cannot_be_loaded() {
        let unfit = tempfile::Builder::new()
            .prefix("two words")
            .tempdir()
            .unwrap();

        let shim = Shim::compile(unfit.path()).0;
        assert!(!shim.path().starts_with(&unfit));
        assert!(shim.path().join("shim.so").is_file());
    }
}
