//! The clients of the demo.

use std::time::Duration;

use futures_util::future::select_all;
use raft_admin::failure::Failure;
use rand_core::{Rng as _, SeedableRng as _};
use rand_pcg::Pcg32;
use tokio::time::sleep;

use super::super::store::client::{Client, Hosts};
use super::super::store::range::Key;
use super::history::History;

/// Half of all operations use one of the `hot` keys, and the others one of `all`.
pub(crate) struct Load {
    pub(crate) clients: u64,
    pub(crate) all: Vec<Key>,
    pub(crate) hot: Vec<Key>,
}

/// The pause between two operations of a client. It leaves a small machine time for the hosts.
const THINK_TIME: Duration = Duration::from_millis(10);

impl Load {
    /// Runs `work` while the clients write and read.
    pub(crate) async fn during<T>(
        &self,
        client: &Client<impl Hosts>,
        history: &History,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let clients = (0..self.clients).map(|seed| Box::pin(self.run(seed, client, history)));
        tokio::select! {
            result = Box::pin(work) => result,
            (failure, ..) = select_all(clients) => Err(failure),
        }
    }

    /// One client. It ends only if it fails.
    async fn run(&self, seed: u64, client: &Client<impl Hosts>, history: &History) -> Failure {
        let mut random = Pcg32::seed_from_u64(seed);
        let mut below = |bound: usize| random.next_u32() as usize % bound;
        loop {
            let keys = if below(2) == 0 { &self.hot } else { &self.all };
            let key = keys.get(below(keys.len())).copied().unwrap_or_default();
            let result = match below(2) {
                0 => history.put(client, key).await.map(drop),
                _ => history.get(client, key).await,
            };
            match result {
                Ok(()) => sleep(THINK_TIME).await,
                Err(failure) => return failure,
            }
        }
    }
}
