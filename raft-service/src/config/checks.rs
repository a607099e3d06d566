//! Rejects a configuration whose keys contradict each other, or under which the node would be unreachable or unprotected.

use std::collections::BTreeSet;

use super::server_config::{NodeName, ServerConfig, is_of_this_machine, is_wildcard};

impl ServerConfig {
    pub(super) fn check(&self) -> Result<(), String> {
        self.check_server()?;
        self.check_own_address()?;
        self.check_peers()
    }

    /// As [`Self::check`], for a host. Its `[peers]` are no membership, so they may be missing.
    pub(super) fn check_host(&self) -> Result<(), String> {
        self.check_server()?;
        let id = self.id;
        if !self.peers.is_empty() && !self.peers.contains_key(&NodeName(id)) {
            return Err(format!(
                "id is {id}, and there is no [peers.{id}]: list this host too, or correct the id"
            ));
        }
        self.check_reachable()?;
        self.check_peers()
    }

    /// Checks everything but the members.
    pub(super) fn check_server(&self) -> Result<(), String> {
        if self.cluster.trim().is_empty() {
            return Err("cluster is empty: give the cluster a name, the same on every node".into());
        }
        if self.raft.listen == self.http && !self.has_one_port() {
            return Err(format!(
                "raft.listen and http are both {}: nodes and clients need a port each, unless transport is \"grpc\"",
                self.http
            ));
        }
        if self.https && self.certificate_files().is_none() {
            return Err("https = true needs a certificate: add the section [raft.tls]".into());
        }
        self.access_rule()?;
        if !self.authenticates() && !self.open && !is_of_this_machine(&self.http) {
            return Err(format!(
                "http is {}, where others can reach it and change everything: use 127.0.0.1, or write https = \
                 true, or write open = true if anybody may do that",
                self.http
            ));
        }
        Ok(())
    }

    /// Checks that others can know where this node is.
    fn check_own_address(&self) -> Result<(), String> {
        let id = self.id;
        let is_listed = self.peers.contains_key(&NodeName(id));
        if self.join.is_empty() && !is_listed {
            return Err(format!(
                "id is {id}, and there is no [peers.{id}]: list every initial member, this node included, or correct the \
                 id. If the cluster runs already, write join = [\"HOST:PORT\"] with the address of any member for \
                 clients"
            ));
        }
        let other = self.peers.keys().find(|name| name.0 != id);
        if let Some(other) = other.filter(|_| !self.join.is_empty()) {
            return Err(format!(
                "join is for an existing cluster, and [peers.{}] for bootstrapping a new one: delete one \
                 of them",
                other.0
            ));
        }
        self.check_reachable()
    }

    fn check_reachable(&self) -> Result<(), String> {
        let (id, own) = (self.id, self.own());
        let vague = [&own.raft, &own.http]
            .into_iter()
            .find(|own| is_wildcard(own));
        let raft = if self.has_one_port() {
            ""
        } else {
            "raft = \"HOST:PORT\"\n"
        };
        vague.map_or(Ok(()), |vague| {
            Err(format!(
                "others cannot reach this node at {vague}: add its addresses, with the name of this machine:\n\
                 [peers.{id}]\n{raft}http = \"HOST:PORT\""
            ))
        })
    }

    fn check_peers(&self) -> Result<(), String> {
        let mut taken = BTreeSet::new();
        for (name, peer) in &self.peers {
            self.raft
                .check_address(peer.raft.as_str())
                .map_err(|error| format!("[peers.{}] raft: {error}", name.0))?;

            let has_one_port = self.raft.can_mount_transport() && peer.raft == peer.http;
            if has_one_port && name.0 == self.id && !self.has_one_port() {
                return Err(format!(
                    "raft.listen is {}, but [peers.{}] sends the other nodes to the HTTP port: remove raft.listen, or add its address there as `raft`",
                    self.raft.listen, self.id
                ));
            }

            let raft = (!has_one_port).then_some(&peer.raft);
            for address in raft.into_iter().chain([&peer.http]) {
                if is_wildcard(address) {
                    return Err(format!(
                        "[peers.{}] has {address}, at which a node can listen but not be reached: write the name or the IP \
                         address of its machine",
                        name.0
                    ));
                }
                if !taken.insert(address) {
                    return Err(format!(
                        "[peers.{}] uses {address} again: every address must be unique",
                        name.0
                    ));
                }
            }
        }
        Ok(())
    }
}
