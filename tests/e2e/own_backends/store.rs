//! The sample file store passes every suite for a store on files.

use std::path::Path;

use raft_conformance::OnDirectory;
use raft_examples::own::file_store;
use tempfile::TempDir;

fn backend() -> OnDirectory<TempDir> {
    OnDirectory::new(directory, |directory| file_store::open(directory))
}

fn directory() -> TempDir {
    TempDir::new().expect("a directory")
}

mod log {
    raft_conformance::log_conformance!(raft_test_backends::ShortLog(super::backend()));
}

mod stable {
    raft_conformance::stable_conformance!(super::backend());
}

mod snapshot {
    raft_conformance::snapshot_conformance!(super::backend());
}

mod files {
    raft_conformance::file_conformance!(super::backend());
}

mod kill {
    raft_conformance::kill_conformance!(
        super::directory(),
        |directory: &super::Path| super::file_store::open(directory).expect("the store opens"),
        20
    );
}
