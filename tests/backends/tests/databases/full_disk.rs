//! The error messages of a store whose files cannot grow. The disk suite tests that no data is lost
//! then.

use std::env;
use std::path::Path;
use std::process::Command;

use raft_conformance::{directory, sized};
use raft_core::store::{StableKey, StoreError, Stores};

use crate::store::{FULL_DISK_FILE_KIB, MAIN, open_small};

/// The data directory. It is set only in the child process.
const DIRECTORY: &str = "RAFT_FULL_DISK_DIRECTORY";

/// The limit on the size of files applies to a whole process, so this test starts itself again as a
/// child.
#[test]
fn a_failed_write_names_the_file_and_the_next_one_names_the_failure() {
    if let Some(directory) = env::var_os(DIRECTORY) {
        return write_until_full(Path::new(&directory));
    }

    let directory = directory();
    drop(open_small(directory.path()).expect("create"));

    // The signal of the limit is ignored, so that the write fails instead.
    let blocks = FULL_DISK_FILE_KIB * 2;
    let script = format!("trap '' XFSZ; ulimit -f {blocks}; exec \"$0\" \"$@\"");
    let child = Command::new("sh")
        .args(["-c", &script])
        .arg(env::current_exe().expect("this program"))
        .arg("databases::full_disk::")
        .env(DIRECTORY, directory.path())
        .output()
        .expect("run the child");
    let printed = String::from_utf8_lossy(&child.stdout);
    assert!(child.status.success(), "{}\n{printed}", child.status);

    let stores = open_small(directory.path()).expect("it opens where files may grow");
    let last = stores.log.bounds().expect("the bounds").last;
    assert!(last.id.index.get() > 10, "{last}\n{printed}");
}

fn write_until_full(directory: &Path) {
    let mut stores = open_small(directory).expect("open");

    let written = (0..20_000).try_for_each(|_| commit(&mut stores));
    let error = written.expect_err("the files cannot grow");
    assert!(matches!(error, StoreError::Io { .. }), "{error}");
    assert!(error.to_string().contains(MAIN), "{error}");

    let again = stores.stable.set(StableKey::HardState, b"again");
    let again = again.expect_err("the store's use has ended").to_string();
    assert!(again.contains("an earlier commit failed"), "{again}");
}

fn commit(stores: &mut Stores) -> Result<(), StoreError> {
    let last = stores.log.bounds()?.last;
    stores.log.append(&[sized(last, 1, 2_000)])?;
    stores.log.sync()
}
