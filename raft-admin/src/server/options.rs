//! The options of the admin API.

use std::fmt;
use std::sync::{Arc, Weak};

use raft_core::Transport;
use raft_core::id::GroupId;
use raft_http::access::Access;
use raft_transport_stream::tls::Credentials;

use super::fence::Fence;
use super::known_members::KnownMembers;
use crate::api::MigrationFailures;
use crate::autopilot::Autopilot;
use crate::backup::BackupConfig;
use crate::cluster::DirectoryOptions;

/// The options of a [`router`](super::router). An [`Access`] converts into them, with defaults for
/// the rest.
///
/// Set [`url`](Self::url) and [`others`](Self::others) so that any node can answer any request: it
/// then forwards to the leader where needed, and `GET /cluster` shows all nodes. The nodes exchange
/// their URLs, so each needs only its own and that of one other node.
#[derive(Clone, Debug)]
pub struct AdminOptions {
    pub(super) access: Access,
    pub(super) cluster_name: Option<String>,
    pub(super) version: String,
    pub(super) engine: Option<String>,
    pub(super) migration_failures: Option<MigrationFailures>,
    pub(super) url: Option<String>,
    pub(super) others: Vec<String>,
    pub(super) credentials: Option<Arc<Credentials>>,
    pub(super) autopilot: Autopilot,
    pub(super) backups: BackupConfig,
    pub(super) directory: Option<DirectoryOptions>,
    pub(super) joins_at: Option<String>,
    pub(super) transport: Option<Weak<dyn Transport>>,
    pub(super) fence: Fence,
    pub(super) known_members: Option<KnownMembers>,
    pub(super) state_bytes: Option<StateBytes>,
    pub(super) rebalance_every: Option<std::time::Duration>,
    #[cfg(feature = "metrics")]
    pub(super) publish_every: Option<std::time::Duration>,
}

/// The function of [`AdminOptions::state_bytes`].
#[derive(Clone)]
pub(super) struct StateBytes(pub(super) Arc<dyn Fn(GroupId) -> u64 + Send + Sync>);

impl AdminOptions {
    /// Creates the options with this access rule.
    pub fn new(access: Access) -> Self {
        Self {
            access,
            cluster_name: None,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            engine: None,
            migration_failures: None,
            url: None,
            others: Vec::new(),
            credentials: None,
            autopilot: Autopilot::default(),
            backups: BackupConfig::default(),
            directory: None,
            joins_at: None,
            transport: None,
            fence: Fence::default(),
            known_members: None,
            state_bytes: None,
            rebalance_every: None,
            #[cfg(feature = "metrics")]
            publish_every: None,
        }
    }

    /// The name of the cluster, which `raftctl status`, the web UI, the metrics and backups show. Without it they show
    /// only the cluster's id, which is a hash of the name.
    #[must_use]
    pub fn cluster_name(mut self, name: impl Into<String>) -> Self {
        self.cluster_name = Some(name.into());
        self
    }

    /// The version of the service's program, which `raftctl status`, the web UI and the metrics show for this node. The
    /// default is the version of this crate.
    #[must_use]
    pub fn version(mut self, version: impl Into<String>) -> Self {
        self.version = version.into();
        self
    }

    /// The name and version of a library that the results of commands depend on, such as `SQLite
    /// 3.50.4`. The health reports a problem if members differ. The default is none.
    #[must_use]
    pub fn engine(mut self, engine: impl Into<String>) -> Self {
        self.engine = Some(engine.into());
        self
    }

    /// The failures that the health shows. With them, a lone node runs its migrations before it is ready. Only `raft-service` of
    /// the same version may call this.
    #[doc(hidden)]
    #[must_use]
    pub fn migration_failures(mut self, failures: MigrationFailures) -> Self {
        self.migration_failures = Some(failures);
        self
    }

    /// Lets a lone node exchange Raft addresses with the other APIs, and give them to this transport as fallbacks. Only
    /// `raft-service` of the same version may call this.
    #[doc(hidden)]
    #[must_use]
    pub fn transport(mut self, transport: Option<&Arc<dyn Transport>>) -> Self {
        self.transport = transport.map(Arc::downgrade);
        self
    }

    /// The API begins with these members, and records their changes here. Only `raft-service` of the same version may call this.
    #[doc(hidden)]
    #[must_use]
    pub fn known_members(mut self, members: KnownMembers) -> Self {
        self.known_members = Some(members);
        self
    }

    /// Sets the fence that the API closes while it knows that a recovery has left this node out.
    #[must_use]
    pub fn fence(mut self, fence: Fence) -> Self {
        self.fence = fence;
        self
    }

    /// The URL at which the other nodes reach this API, for example `https://10.0.0.1:9001/raft`.
    #[must_use]
    pub fn url(mut self, url: impl Into<String>) -> Self {
        self.url = Some(url.into());
        self
    }

    /// The URLs of the same API on other nodes. One that works is enough. One host name may also stand for many
    /// nodes, as a headless service of Kubernetes does. Names are looked up again for each attempt.
    /// While DNS is slow or down, the last answer is used.
    #[must_use]
    pub fn others<U: Into<String>>(mut self, urls: impl IntoIterator<Item = U>) -> Self {
        self.others = urls.into_iter().map(Into::into).collect();
        self
    }

    /// The certificates with which this node authenticates to the other nodes. They are needed if
    /// the URLs begin with `https`. The API also warns before they expire. `None` changes nothing.
    #[must_use]
    pub fn credentials(mut self, credentials: impl Into<Option<Arc<Credentials>>>) -> Self {
        self.credentials = credentials.into().or(self.credentials);
        self
    }

    /// Lets a new node, which has no initial membership, ask the [other nodes](Self::others) to add
    /// it. It joins as a learner, and becomes a voter when it has caught up, even across a restart.
    /// The priority 97 marks such a learner: it stays a learner if an operator gives it a different
    /// priority, or aborts its promotion.
    ///
    /// `address` is where the other nodes will reach it. A member never asks to join. Nor does a
    /// node that was removed, until its data is deleted.
    #[must_use]
    pub fn join(mut self, address: impl Into<String>) -> Self {
        self.joins_at = Some(address.into());
        self
    }

    /// Lets a host take part in its [cluster's directory](crate::cluster). The options must have been
    /// [installed](DirectoryOptions::install) in that host, and the hosts need each other's [URLs](Self::url). A lone node
    /// ignores this.
    #[must_use]
    pub fn directory(mut self, directory: DirectoryOptions) -> Self {
        self.directory = Some(directory);
        self
    }

    /// Sets the autopilot, which replaces dead voters. By default it only advises.
    #[must_use]
    pub fn autopilot(mut self, autopilot: Autopilot) -> Self {
        self.autopilot = autopilot;
        self
    }

    /// Takes [backups on a schedule](crate::backup) while this node leads. By default it takes none.
    ///
    /// Call [`BackupConfig::check`] first. With invalid settings the node runs, and reports every backup as failed.
    #[must_use]
    pub fn backups(mut self, backups: BackupConfig) -> Self {
        self.backups = backups;
        self
    }

    /// Sets a function that returns the size in bytes of a group's state machine files. A host uses
    /// it for moves, and for the list of the largest groups. Without it, a group's size is that of
    /// its newest snapshot and the later entries, which is too little if that snapshot is a
    /// placeholder.
    ///
    /// The function may block. It is called for each group that the host leads, at most every 4 s,
    /// and only while somebody reads that list. It is also called twice a second for groups that
    /// are moving or about to move. A lone node ignores it.
    #[must_use]
    pub fn state_bytes(mut self, size_of: impl Fn(GroupId) -> u64 + Send + Sync + 'static) -> Self {
        self.state_bytes = Some(StateBytes(Arc::new(size_of)));
        self
    }

    /// Lets a host [rebalance](raft_core::host::Host::rebalance) its leaderships at this interval, of at least a second, so
    /// that they spread again after a restart. This also undoes an operator's transfers. By default it never does. A lone
    /// node ignores this.
    #[must_use]
    pub fn rebalance_every(mut self, interval: std::time::Duration) -> Self {
        self.rebalance_every = Some(interval.max(std::time::Duration::from_secs(1)));
        self
    }
}

#[cfg(feature = "metrics")]
impl AdminOptions {
    /// Also gives the metrics of `GET /metrics` to the recorder of the crate `metrics`, with the same names and labels.
    /// There are recorders for OpenTelemetry, StatsD, Prometheus and others. They must use the same version of
    /// `metrics` as this crate (`cargo tree -i metrics` shows one version).
    ///
    /// A recorder that keeps the last value of a gauge gets `NaN` when this node no longer has the metric. A duration
    /// is given as the middle of the bucket in which the node has counted it.
    ///
    /// ```no_run
    /// # async fn serve(node: raft_core::node::Node) {
    /// use std::time::Duration;
    ///
    /// use raft_admin::server::{Access, AdminOptions, router};
    ///
    /// // Before this, install the recorder as its documentation says.
    /// let options = AdminOptions::new(Access::Loopback).publish_metrics(Duration::from_secs(10));
    /// let api = axum::Router::new().nest("/raft", router(node, options));
    /// # }
    /// ```
    #[must_use]
    pub fn publish_metrics(mut self, every: std::time::Duration) -> Self {
        self.publish_every = Some(every);
        self
    }
}

impl From<Access> for AdminOptions {
    fn from(access: Access) -> Self {
        Self::new(access)
    }
}

impl fmt::Debug for StateBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StateBytes").finish_non_exhaustive()
    }
}
