//! Unix sockets pass every suite for transports.

use raft_conformance::RegisteredTransport;
use raft_examples::own::unix_transport::{self, UnixTransport};
use raft_service::backends::register_transport;
use raft_transport_stream::TransportConfig;
use tempfile::TempDir;

mod long {
    use super::*;

    raft_conformance::full_transport_conformance!({
        let name = register_transport("unix", UnixTransport::default()).expect("the name is free");
        RegisteredTransport::new(name).on_streams()
    });
}

/// Any file that is no socket belongs to someone else.
#[test]
fn a_file_in_the_way_is_left_alone() {
    let directory = TempDir::new().expect("a directory");
    let path = directory.path().join("log");
    std::fs::write(&path, "what was promised").expect("written");
    let refused = unix_transport::bind(&path, TransportConfig::default());
    let error = refused.expect_err("the file is in the way");
    assert_eq!(error.kind(), std::io::ErrorKind::AddrInUse);
    assert_eq!(std::fs::read(&path).expect("there"), b"what was promised");
}
