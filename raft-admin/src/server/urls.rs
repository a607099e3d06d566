//! The table of the nodes' admin API URLs, which `tasks::announce` fills by gossip.
//!
//! A node's URL may change when it restarts. So each entry has the start time of its node, and the
//! later one wins.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use axum::http::Uri;
use parking_lot::{Mutex, MutexGuard};
use raft_core::id::NodeId;
use raft_transport_stream::dns::Resolver;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::api::now;
use crate::erased::IntoTree as _;
use crate::http::host_and_port;

/// The known URLs.
#[derive(Debug)]
pub(super) struct Urls {
    /// This node, if it has a URL.
    own: Option<u64>,
    known: Mutex<BTreeMap<u64, UrlEntry>>,
    /// The configured URLs. One of them may stand for several nodes.
    pub(super) others: Vec<String>,
}

/// The URL of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct UrlEntry {
    pub(super) url: String,
    /// When the node's API started, by the clock of its machine. An entry with a later time
    /// replaces one with an earlier time.
    since: u64,
    /// Whether the URL is that of a host, which serves each group below it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_host: bool,
}

impl UrlEntry {
    /// The entry as a lone node of `group` needs it: a host's URL then points to that group.
    pub(super) fn for_group(&self, group: u64) -> Self {
        Self {
            url: match self.is_host {
                true => format!("{}/groups/{group}", self.url),
                false => self.url.clone(),
            },
            since: self.since,
            is_host: false,
        }
    }

    /// Reverses [`UrlEntry::for_group`].
    pub(super) fn for_host(mut self, group: u64) -> Self {
        if let Some(url) = self.url.strip_suffix(&format!("/groups/{group}")) {
            (self.url, self.is_host) = (url.to_owned(), true);
        }
        self
    }
}

/// The number of URLs that a node remembers. No group is as large.
const KNOWN_MAX: usize = 1000;
/// The time of a URL that comes from storage and not from an announcement. Any announcement
/// replaces it.
const RECALLED: u64 = 0;

impl Urls {
    pub(super) fn new(own: NodeId, url: Option<String>, others: Vec<String>) -> Self {
        let trimmed = |url: String| url.trim_end_matches('/').to_owned();
        let own = url.map(|url| {
            let (url, since) = (trimmed(url), now());
            let is_host = false;
            (
                own.get(),
                UrlEntry {
                    url,
                    since,
                    is_host,
                },
            )
        });
        Self {
            own: own.as_ref().map(|(own, _)| *own),
            known: Mutex::new(own.into_map()),
            others: others.into_iter().map(trimmed).collect(),
        }
    }

    pub(super) fn url(&self, node: u64) -> Option<String> {
        self.known().get(&node).map(|entry| entry.url.clone())
    }

    /// Whether the node has announced its URL, to this process or to one that has passed it on.
    pub(super) fn is_announced(&self, node: u64) -> bool {
        let known = self.known();
        known.get(&node).is_some_and(|it| it.since != RECALLED)
    }

    /// Adds a URL that the node once had, unless one is known.
    pub(super) fn recall(&self, node: u64, url: String, is_host: bool) {
        let entry = UrlEntry {
            url,
            since: RECALLED,
            is_host,
        };
        self.learn([(node, entry)].into_map());
    }

    /// The URL at which a host or a lone node serves a group.
    pub(super) fn url_of_group(&self, node: u64, group: u64) -> Option<String> {
        Some(self.known().get(&node)?.for_group(group).url)
    }

    /// Whether a node is known to be a host. A lone node of `group` knows a host only by the URL of that group there.
    pub(super) fn is_host(&self, node: u64, group: u64) -> bool {
        let entry = self.known().get(&node).cloned();
        entry.is_some_and(|entry| entry.for_host(group).is_host)
    }

    /// The hosts whose URLs are known.
    pub(super) fn hosts(&self) -> Vec<u64> {
        let known = self.known();
        let hosts = known.iter().filter(|(_, entry)| entry.is_host);
        hosts.map(|(node, _)| *node).collect()
    }

    /// Announces this process as a host from now on.
    pub(super) fn mark_as_host(&self) {
        let mut known = self.known();
        if let Some(own) = self.own.and_then(|own| known.get_mut(&own)) {
            own.is_host = true;
        }
    }

    /// The nodes whose URLs are known.
    pub(super) fn nodes(&self) -> Vec<u64> {
        self.known().keys().copied().collect()
    }

    pub(super) fn learn(&self, news: BTreeMap<u64, UrlEntry>) {
        let mut known = self.known();
        for (node, entry) in news {
            if self.own == Some(node) {
                // This is our own entry from an earlier start. If the clock was ahead then, it
                // looks newer, so move our time past it.
                let own = known.get_mut(&node).filter(|own| **own != entry);
                if let Some(own) = own {
                    own.since = own.since.max(entry.since.saturating_add(1));
                }
                continue;
            }
            let is_news = match known.get(&node) {
                Some(old) => entry.since > old.since,
                None => known.len() < KNOWN_MAX,
            };
            if is_news {
                known.insert(node, entry);
            }
        }
    }

    pub(super) fn known(&self) -> MutexGuard<'_, BTreeMap<u64, UrlEntry>> {
        self.known.lock()
    }
}

/// The URL of an admin API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Location {
    pub(super) url: String,
    /// The address to connect to. `None` if any address of the URL's host will do.
    pub(super) address: Option<SocketAddr>,
}

const LOOK_UP_WITHIN: Duration = Duration::from_secs(2);

impl Location {
    /// The locations behind a configured URL. One name can stand for many nodes, as a headless
    /// service of Kubernetes does, so each address of the host is a location.
    ///
    /// The error is a human-readable message.
    pub(super) async fn all_of(url: &str) -> Result<Vec<Self>, String> {
        let parsed: Uri = url.parse().map_err(|error| format!("{url}: {error}"))?;
        let (host, port) = host_and_port(&parsed).map_err(|error| format!("{url}: {error}"))?;

        let (resolver, address) = (Resolver::shared(), format!("{host}:{port}"));
        let found = timeout(LOOK_UP_WITHIN, resolver.resolve(&address)).await;
        let found =
            found.map_err(|_| format!("{url}: {}", resolver.explain(&address, &"timed out")))?;
        let found = found.map_err(|error| format!("{url}: {error}"))?;

        let each = found.into_iter().map(|address| Self {
            url: url.to_owned(),
            address: Some(address),
        });
        Ok(each.collect())
    }
}

impl From<String> for Location {
    fn from(url: String) -> Self {
        Self { url, address: None }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(url: &str, since: u64) -> UrlEntry {
        UrlEntry {
            url: url.into(),
            since,
            is_host: false,
        }
    }

    #[test]
    fn the_latest_word_of_a_node_about_itself_counts() {
        let urls = Urls::new(NodeId::new(1), Some("http://a/raft/".into()), vec![]);
        assert_eq!(urls.url(1).unwrap(), "http://a/raft");
        urls.learn([(1, entry("http://old", 7)), (2, entry("http://b", 7))].into());
        urls.learn([(2, entry("http://c", 9))].into());
        urls.learn([(2, entry("http://b", 7))].into());
        // Node 1 has moved, and its clock was ahead before.
        let ahead = now() + 3_600_000;
        urls.learn([(1, entry("http://before", ahead))].into());
        assert_eq!(urls.known()[&1], entry("http://a/raft", ahead + 1));
        assert_eq!(urls.url(1).unwrap(), "http://a/raft");
        assert_eq!(urls.url(2).unwrap(), "http://c");
        assert_eq!(urls.nodes(), [1, 2]);
    }

    #[test]
    fn a_recalled_url_counts_only_until_one_is_announced() {
        let urls = Urls::new(NodeId::new(1), Some("http://a".into()), vec![]);
        urls.recall(2, "http://old".into(), false);
        assert_eq!(urls.url(2).unwrap(), "http://old");
        assert!(!urls.is_announced(2));

        urls.learn([(2, entry("http://new", 7))].into());
        urls.recall(2, "http://old".into(), false);
        assert_eq!(urls.url(2).unwrap(), "http://new");
        assert!(urls.is_announced(2));
    }
}
