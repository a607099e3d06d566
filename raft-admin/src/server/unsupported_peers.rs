//! Warns of peers whose release is too old for a rolling upgrade to this one.

use std::collections::BTreeSet;

use parking_lot::Mutex;

/// The IDs of the peers that the log has warned of.
#[derive(Default)]
pub(super) struct UnsupportedPeers(Mutex<BTreeSet<u64>>);

impl UnsupportedPeers {
    /// Warns once for each peer. `library` is that field of the peer's announcement.
    pub(super) fn check(&self, peer: u64, library: Option<&str>) {
        let release = match library {
            None => "0.1.6 or earlier",
            Some(release @ "0.1.7") => release,
            Some(_) => return,
        };

        let is_first = self.0.lock().insert(peer);
        if is_first {
            tracing::warn!(
                "node {peer} runs release {release} of the Raft library, and a rolling upgrade from it is not supported: \
                 upgrade all nodes to 0.1.8 first, or stop all nodes and upgrade them together"
            );
        }
    }
}
