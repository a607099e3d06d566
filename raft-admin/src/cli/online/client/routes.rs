//! Remembers which hosts a session reaches directly, and which through a relay. `reach` makes that
//! choice.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// The route to each host's URL, which also covers the paths below it. Clones share the table.
#[derive(Clone, Default)]
pub(super) struct Routes(Arc<Mutex<BTreeMap<String, Route>>>);

enum Route {
    Direct,
    Relayed { via: String, host: u64 },
}

/// The given URL through which a host was found.
pub(super) struct Gateway {
    pub(super) url: String,
    /// Whether the host itself has answered there. Behind a load balancer, a different one may answer next.
    pub(super) is_own: bool,
}

impl Routes {
    /// The URL to connect to in place of `url`, and the host that the request must name there.
    pub(super) fn resolve(&self, url: &str) -> (String, Option<u64>) {
        let relayed = self.0.lock().iter().find_map(|(base, route)| {
            let Route::Relayed { via, host } = route else {
                return None;
            };
            let below = url.strip_prefix(base)?;
            (below.is_empty() || below.starts_with('/'))
                .then(|| (format!("{via}{below}"), Some(*host)))
        });
        relayed.unwrap_or_else(|| (url.to_owned(), None))
    }

    /// Sends the requests for `url` to `via`, which passes them on to `host`.
    pub(super) fn relay(&self, url: &str, via: &str, host: u64) {
        let via = via.to_owned();
        self.0
            .lock()
            .insert(url.to_owned(), Route::Relayed { via, host });
    }

    pub(super) fn note_direct(&self, url: &str) {
        self.0.lock().insert(url.to_owned(), Route::Direct);
    }

    /// `None` if the URL was not tried yet.
    pub(super) fn is_direct(&self, url: &str) -> Option<bool> {
        Some(matches!(self.0.lock().get(url)?, Route::Direct))
    }
}
