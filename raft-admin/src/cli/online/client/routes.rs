//! Reaches each node through a given one, if the URL that the nodes use among themselves does not work from here.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures_util::StreamExt as _;
use futures_util::stream::FuturesOrdered;

use super::{Session, for_node};
use crate::api::{HostReport, HostView, NodeReport, NodeView};

/// The way to the URLs of hosts, and to all below them. Clones share it.
#[derive(Clone, Default)]
pub(super) struct Routes(Arc<Mutex<BTreeMap<String, Route>>>);

#[derive(Clone, PartialEq, Eq)]
enum Route {
    Direct,
    Relayed { via: String, host: u64 },
}

/// The given URL that has told of a host.
pub(super) struct Gateway {
    pub(super) url: String,
    /// Whether the host itself has answered there. Behind a load balancer, a different one may answer next.
    pub(super) is_own: bool,
}

impl Routes {
    /// The URL to connect to in place of `url`, and the host that the request must name there.
    pub(super) fn resolve(&self, url: &str) -> (String, Option<u64>) {
        let relayed = self.all().iter().find_map(|(base, route)| {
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
        self.all()
            .insert(url.to_owned(), Route::Relayed { via, host });
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<String, Route>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Session<'_> {
    /// Makes the URL of a host that answers usable in this session.
    ///
    /// The direct way is tried once, and preferred: it outlasts the gateway, and a host up to 0.1.5 passes on only `?node=`.
    pub(super) async fn find_route(&self, host: &mut HostView, gateway: &Gateway) {
        let Some(report) = &host.report else {
            return;
        };

        let is_given = |url: &&String| self.nodes.iter().any(|it| it.trim_end_matches('/') == *url);
        let Some(url) = host.url.as_ref().filter(|url| !is_given(url)) else {
            // A given URL keeps its meaning.
            if gateway.is_own {
                host.url = Some(gateway.url.clone());
            }
            return;
        };

        let known = self.routes.all().get(url).cloned();
        let is_direct = match known {
            _ if gateway.is_own => false,
            Some(route) => route == Route::Direct,
            None => self
                .look::<HostReport>(url, "/host")
                .await
                .is_ok_and(|it| it.id == report.id && it.cluster == report.cluster),
        };

        if is_direct {
            self.routes.all().insert(url.clone(), Route::Direct);
        } else {
            self.routes.relay(url, &gateway.url, host.id);
        }
    }

    /// A URL for requests [`for_node`]: that of the node itself, or else a given one. `None` if none reaches it.
    pub(crate) async fn url_of_node(&self, node: &NodeView) -> Option<String> {
        let path = for_node(node.id, "/status");
        let mut answers: FuturesOrdered<_> = node
            .url
            .iter()
            .chain(&self.nodes)
            .map(async |url| (url, self.look::<NodeReport>(url, &path).await))
            .collect();

        let is_node = |found: NodeReport| {
            found.id == node.id
                && node
                    .report
                    .as_ref()
                    .is_none_or(|it| it.cluster == found.cluster)
        };
        loop {
            let (url, answer) = answers.next().await?;
            if answer.is_ok_and(is_node) {
                return Some(url.clone());
            }
        }
    }
}
