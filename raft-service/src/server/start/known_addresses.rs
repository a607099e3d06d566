//! Explains to the operator how the `[peers]` tables differ from the cluster's membership.
//!
//! After the bootstrap the membership takes precedence, so an edit of another node's table has no effect on it. The
//! start logs a warning with this text.

use std::collections::BTreeSet;

use raft_core::id::NodeId;
use raft_core::membership::Membership;

use crate::config::{NodeName, ServerConfig};

/// The differences between the `[peers]` tables and the current membership, with the fix. `None` if they agree.
pub(super) fn difference(config: &ServerConfig, membership: &Membership) -> Option<String> {
    let members = membership.members();
    let listed = config.peers.keys().map(|name| name.0);
    let mut all: BTreeSet<u64> = members.keys().map(|id| id.get()).chain(listed).collect();
    if !config.join.is_empty() {
        // The file of a node that has joined says nothing of the others.
        all = [config.id].into();
    }

    let own_address = config.own().raft;
    let mut own = None;
    let mut others = Vec::new();
    for id in all {
        let known = members.get(&NodeId::new(id)).map(|member| &member.address);
        let said = match id == config.id {
            true => Some(own_address.as_str()),
            false => {
                let peer = config.peers.get(&NodeName(id));
                peer.map(|peer| peer.raft.as_str())
            }
        };
        match (known, said) {
            (Some(known), Some(said)) if known != said && id == config.id => {
                own = Some(format!(
                    "the cluster knows this node at {known}: changing its address to {said} now"
                ));
            }
            (Some(known), Some(said)) if known != said => {
                others.push(format!("node {id} is at {known}, not {said}"));
            }
            (Some(known), None) => others.push(format!("node {id} is a member, at {known}")),
            (None, Some(_)) => others.push(format!("node {id} is not a member")),
            (Some(_), Some(_)) | (None, None) => {}
        }
    }

    let others = (!others.is_empty()).then(|| {
        format!(
            "[peers] differs from the cluster's membership, which takes precedence: {}. To move a node, \
             change its address in its own configuration, and restart it",
            others.join("; ")
        )
    });
    let both: Vec<String> = own.into_iter().chain(others).collect();
    (!both.is_empty()).then(|| both.join(". "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(id: u64, addresses: &[(u64, &str)]) -> ServerConfig {
        let mut text = format!(
            "cluster = \"c\"\nid = {id}\nhttp = \"localhost:2\"\n\
             [raft]\nlisten = \"a:1\"\ndirectory = \"d\"\ntransport = \"tcp\"\n"
        );
        for (node, address) in addresses {
            let clients = format!("clients-{node}:1");
            text += &format!("[peers.{node}]\nraft = \"{address}\"\nhttp = \"{clients}\"\n");
        }
        ServerConfig::parse(&text).unwrap()
    }

    #[test]
    fn what_the_cluster_knows_better_is_named_with_what_to_do() {
        let members = [(1, "a:1"), (2, "b:1"), (3, "c:1")];
        let membership = Membership::of_voters(members).unwrap();
        assert_eq!(difference(&config(1, &members), &membership), None);
        let moved = difference(
            &config(1, &[(1, "x:1"), (2, "b:1"), (3, "c:1")]),
            &membership,
        );
        assert_eq!(
            moved.unwrap(),
            "the cluster knows this node at a:1: changing its address to x:1 now"
        );
        let others = difference(
            &config(1, &[(1, "a:1"), (2, "x:1"), (4, "d:1")]),
            &membership,
        );
        let others = others.unwrap();
        let differences =
            "node 2 is at b:1, not x:1; node 3 is a member, at c:1; node 4 is not a member";
        assert!(others.contains(differences), "{others}");
        assert!(others.contains("in its own configuration"), "{others}");
    }
}
