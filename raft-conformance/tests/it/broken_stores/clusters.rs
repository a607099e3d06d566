//! The cluster finds stores that work until a member restarts.

use raft_conformance::cluster::{self, Parts};

use super::broken::{Broken, Fault};
use super::host::{Fault as HostFault, broken_host};
use crate::quiet::quietly;

#[test]
fn a_cluster_of_lone_nodes_finds_indexes_of_32_bits() {
    let mut parts =
        Parts::in_memory().stores(|| Broken::new(Some(Fault::BoundsHaveIndexesOf32Bits)));

    let found = quietly(|| cluster::lone_nodes_keep_their_writes_under_faults(&mut parts));
    let message = found.unwrap_err();
    assert!(
        message.contains("a restore") || message.contains("the restart"),
        "{message}"
    );
}

#[test]
fn a_cluster_of_hosts_finds_a_catalog_that_cannot_be_read_again() {
    let mut parts =
        Parts::in_memory().host_stores(|| broken_host(Some(HostFault::RejectsItsOwnCatalog)));

    let found = quietly(|| cluster::hosts_keep_their_writes_under_faults(&mut parts));
    let message = found.unwrap_err();
    assert!(message.contains("does not start"), "{message}");
}
