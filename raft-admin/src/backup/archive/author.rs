//! Identifies the replica that writes scheduled backups, and recognizes the backups of its group.
//!
//! Retention must never delete another group's backup, and a file's name is no proof: another
//! cluster may have the same name. So ownership is decided by the file's header.

use std::collections::BTreeSet;

use raft_core::Identity;
use raft_core::id::{ClusterId, FoundingId, Incarnation};
use raft_core::membership::Membership;

use crate::backup::file::Header;

/// The first log format has no bootstrap id, so all groups that were bootstrapped in it have this one.
const SHARED_BOOTSTRAP_ID: FoundingId = FoundingId::new(1);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Author {
    pub(super) cluster: ClusterId,
    pub(super) cluster_name: Option<String>,
    pub(super) group: u64,
    pub(super) node: u64,
    pub(super) epoch: u64,
    pub(super) lineage: Lineage,
}

/// Distinguishes a group from another with the same cluster name and group id. Every backup records
/// it in its snapshot's membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Lineage {
    BootstrapId(FoundingId),
    /// The incarnations of the members, for a group without a bootstrap id of its own. A disk
    /// belongs to only one group, so one incarnation in common is proof enough.
    Disks(BTreeSet<Incarnation>),
}

impl Author {
    pub(crate) fn of(
        identity: Identity,
        membership: &Membership,
        cluster_name: Option<String>,
    ) -> Self {
        Self {
            cluster: identity.cluster,
            cluster_name,
            group: identity.group.get(),
            node: identity.node.get(),
            epoch: identity.epoch.get(),
            lineage: Lineage::of(membership),
        }
    }

    /// The beginning of every file name.
    pub(super) fn prefix(&self) -> String {
        let is_portable = |name: &String| {
            (1..=64).contains(&name.len())
                && name
                    .bytes()
                    .all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
        };
        let cluster = self.cluster_name.clone().filter(is_portable);
        let cluster = cluster.unwrap_or_else(|| self.cluster.to_string());
        format!("{cluster}_g{}", self.group)
    }

    /// Whether this group's schedule wrote the backup under the name `file`. The name alone does not prove that.
    pub(super) fn owns(&self, file: &str, header: &Header) -> bool {
        header.backup.cluster == Some(self.cluster)
            && header.scheduled_as.as_deref() == Some(file)
            && self
                .lineage
                .matches(&Lineage::of(&header.backup.snapshot.header.membership))
    }
}

impl Lineage {
    pub(super) fn of(membership: &Membership) -> Self {
        if let Some(id) = membership
            .founding()
            .filter(|id| *id != SHARED_BOOTSTRAP_ID)
        {
            return Self::BootstrapId(id);
        }
        let members = membership.members().values();
        Self::Disks(members.filter_map(|member| member.incarnation).collect())
    }

    fn matches(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Disks(own), Self::Disks(others)) => !own.is_disjoint(others),
            _ => self == other,
        }
    }
}
