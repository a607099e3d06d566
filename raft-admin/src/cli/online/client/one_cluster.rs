//! Rejects backups and changes during a split brain, when the given nodes or hosts belong to
//! different clusters.
//!
//! Nothing shows which cluster is the right one, so the command must not pick whichever answers
//! first.

use futures_util::future::{BoxFuture, join};

use super::Session;
use crate::cli::failure::Failure;
use crate::health::{ClusterReport, two_clusters};

impl Session<'_> {
    /// The group as all the given nodes see it. `None` if they cannot be asked, in which case the
    /// caller's own request will report why.
    ///
    /// Fails if the nodes, or the hosts of the chosen group, belong to different clusters.
    pub(super) fn sole_cluster(&self) -> BoxFuture<'_, Result<Option<ClusterReport>, Failure>> {
        Box::pin(async {
            let (cluster, ()) = join(self.cluster(), self.compare_hosts_of_group()).await;
            self.require_one_cluster_of_hosts()?;

            let Ok((cluster, _)) = cluster else {
                return Ok(None);
            };
            require_one_cluster(&cluster)?;
            Ok(Some(cluster))
        })
    }

    /// Fails if the hosts were of different clusters when the command began. Later answers do not count, because a host that
    /// the command adds may still have a cluster directory of its own.
    pub(crate) fn require_one_cluster_of_hosts(&self) -> Result<(), Failure> {
        reject(self.second_cluster.get().and_then(Option::as_deref))
    }

    /// Checks the chosen group's hosts for a second cluster. The group's own views do not show one,
    /// because a host hides the replicas of a different cluster.
    async fn compare_hosts_of_group(&self) {
        if self.group.is_some()
            && self.second_cluster.get().is_none()
            && let Ok(hosts) = self.with_whole_hosts()
        {
            drop(hosts.ask_for_hosts().await);
        }
    }
}

/// Fails if the nodes that answer are of different clusters.
pub(crate) fn require_one_cluster(cluster: &ClusterReport) -> Result<(), Failure> {
    reject(two_clusters(&cluster.nodes).as_deref())
}

fn reject(trouble: Option<&str>) -> Result<(), Failure> {
    match trouble {
        Some(trouble) => Err(Failure::new(format!("nothing was done: {trouble}"))),
        None => Ok(()),
    }
}
