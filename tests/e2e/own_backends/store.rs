//! The sample file store passes every suite for stores.

use raft_conformance::RegisteredStore;
use raft_examples::own::file_store::FileStore;
use raft_service::backends::register_store;

raft_conformance::full_store_conformance!({
    let name = register_store("file", FileStore::default()).expect("the name is free");
    RegisteredStore::new(name).runs(20)
});
