//! The sample store on fjall passes every suite for stores.

use raft_conformance::RegisteredStore;
use raft_examples::own::fjall_store::Fjall;
use raft_service::backends::{KeyValueStore, register_store};
use raft_test_backends::shortened;
use raft_test_support::sampled;

mod long {
    use super::*;

    raft_conformance::full_store_conformance!({
        let name =
            register_store("fjall", KeyValueStore::<Fjall>::default()).expect("the name is free");
        shortened(RegisteredStore::new(name)).runs(sampled(16, 200))
    });
}
