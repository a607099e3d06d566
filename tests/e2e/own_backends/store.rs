//! The sample file store passes every suite for stores.

use raft_conformance::RegisteredStore;
use raft_examples::own::file_store::FileStore;
use raft_service::backends::register_store;
use raft_test_backends::shortened;

raft_conformance::full_store_conformance!({
    let name = register_store("file", FileStore::default()).expect("the name is free");
    shortened(RegisteredStore::new(name)).runs(20)
});
