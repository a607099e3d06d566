//! [`Build`]: one version of the service under test, so that a test can upgrade and roll back without a second
//! executable.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use raft_admin::failure::Failure;
use raft_core::Network;
use serde::de::DeserializeOwned;

use crate::boxed::Boxed;
use crate::server::Embedded;
use crate::service::Service;

/// One version of your service, which stands for its executable in a [`TestCluster`](super::TestCluster).
///
/// Each call of [`Build::new`] makes a different [build](Service::build_id), and clones are the same one. So make one for each
/// version, and give it to all nodes.
#[derive(Clone)]
pub struct Build {
    start: Arc<dyn Fn(PathBuf, Network) -> Starting + Send + Sync>,
}

type Starting = Boxed<'static, Result<Embedded, Failure>>;

impl Build {
    /// `service` is called at each start of a node. It must make a new [`Group`](crate::Group) or [`Groups`](crate::Groups) each
    /// time, as your `main` does.
    pub fn new<A>(service: impl Fn() -> Service<A> + Send + Sync + 'static) -> Self
    where
        A: DeserializeOwned + Send + Sync + 'static,
    {
        static BUILDS: AtomicU64 = AtomicU64::new(0);
        let number = BUILDS.fetch_add(1, Ordering::Relaxed);

        Self {
            start: Arc::new(move |file, network| start(service(), number, file, network)),
        }
    }

    pub(super) fn start(&self, file: PathBuf, network: Network) -> Starting {
        (self.start)(file, network)
    }
}

impl fmt::Debug for Build {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Build").finish_non_exhaustive()
    }
}

fn start<A>(mut service: Service<A>, build: u64, file: PathBuf, network: Network) -> Starting
where
    A: DeserializeOwned + Send + Sync + 'static,
{
    service.parts.is_under_test = true;
    service.parts.configuration = None;
    // The nodes have no certificates, so a different rule would keep them from calling each other.
    service.parts.access = None;

    let service = service.build_id(&build.to_string()).in_network(network);
    Box::pin(service.start(file))
}
