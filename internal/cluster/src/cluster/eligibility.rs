//! Decides whether this host and its replicas belong to the cluster, and so may serve.
//!
//! A host may have been removed, or may have bootstrapped a second cluster of the same name.
//! Serving from it would be a split brain.

use raft_core::id::{FoundingId, GroupId};

use super::local::LocalContext;
use super::messages::Hello;
use super::state::{Phase, was_removed};
use crate::api::Problem;
use crate::api::directory::HostState;
use crate::directory_id::are_related;
use crate::group_name::may_be_named;

/// The reason why clients must not be sent to this host, with the remedy.
pub(super) fn outsider_reason(local: &LocalContext) -> Option<String> {
    if let Some(exclusion) = local.outranked() {
        return Some(exclusion.reason);
    }

    let view = local.view();
    let Some(disk) = local.contacts.lock().disk else {
        return Some("it has not read its cluster from its disk yet".to_owned());
    };
    if view.leader().is_none() && !disk.is_in_use {
        if view.directory.is_none() && (disk.was_removed || local.options.only_joins) {
            return Some(local.absence());
        }
        if let Some(exclusion) = &local.contacts.lock().exclusion {
            return Some(exclusion.reason.clone());
        }
    }

    local
        .copy()?
        .read()
        .is_retired(local.id)
        .then(|| was_removed(local.id))
}

/// Whether the configuration or any greeting shows that this host's cluster has, or has had, a
/// directory.
pub(super) fn expects_directory(local: &LocalContext) -> bool {
    let own = local.hello();
    let contacts = local.contacts.lock();
    let mut all = contacts.hellos.values().chain([&own]);
    own.ties.only_joins || all.any(|it| it.recorded_directory().is_some())
}

/// Fails while this host is in contact with a second cluster of the same name. A group that is
/// unknown here may exist there, so it must be neither created nor reported as absent.
pub(super) fn check_sole_cluster(local: &LocalContext) -> Result<(), Problem> {
    let mut foreign = Vec::from_iter(local.contacts.lock().foreign.values().cloned());
    foreign.retain(|it| it.is_led && !is_retired_here(local, it));

    match foreign.first().filter(|_| local.view().directory.is_some()) {
        None => Ok(()),
        Some(other) => Err(Problem::unavailable(&format!(
            "two clusters have the same name: host {} and host {} at {} have different cluster directories. Stop the hosts of the \
             wrong cluster, correct their `join` or `[peers]`, and move their data directories aside if they are to join",
            local.id, other.id, other.profile.address
        ))),
    }
}

/// Whether this cluster has retired the host that sent `hello`. Such a host stops serving as soon
/// as it learns that, so it is not a second cluster.
fn is_retired_here(local: &LocalContext, hello: &Hello) -> bool {
    let is_outranked = hello.directory < local.view().directory_id();
    is_outranked
        && local.roster().iter().any(|host| {
            host.id == hello.id
                && host.address == hello.profile.address
                && host.state == HostState::Retired
        })
}

/// The bootstrap id of a live group, according to this host's copy of the directory.
pub(super) fn recorded_bootstrap(local: &LocalContext, group: GroupId) -> Option<FoundingId> {
    let copy = local.copy()?;
    let state = copy.read();
    let entry = state.groups.get(&group.get())?;
    entry.bootstrap.filter(|_| entry.phase == Phase::Live)
}

/// Whether this host's replica may have a different history than the cluster's group with that id.
pub(super) fn must_not_serve(local: &LocalContext, group: GroupId, bootstrap: FoundingId) -> bool {
    let view = local.view();
    let Some(own) = view.directory_id() else {
        return false;
    };

    // A name maps to the same group ids in every cluster. So a host that changes clusters must not
    // serve a named group until it has the new cluster's records.
    let is_of_other_cluster = |directory| may_be_named(group.get()) && !are_related(own, directory);
    if local
        .outranked()
        .is_some_and(|it| is_of_other_cluster(it.directory))
    {
        return true;
    }

    match recorded_bootstrap(local, group) {
        Some(recorded) => recorded != bootstrap,
        None => view.superseded.iter().copied().any(is_of_other_cluster),
    }
}
