//! The number of commits that calls take.

use raft_conformance::cost::commits_of_a_vote_with_an_entry;
use raft_conformance::directory;

use crate::store::open;

#[test]
fn a_vote_with_an_entry_is_one_commit() {
    let directory = directory();
    let stores = open(directory.path()).expect("open");
    let watermark = directory.path().join("floor");
    assert_eq!(commits_of_a_vote_with_an_entry(stores, &watermark), 1);
}
