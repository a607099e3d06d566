//! Finds a URL at which the operator's machine can reach each node.
//!
//! The URLs that nodes announce to each other may be private to their network. A node that cannot
//! be reached directly is reached through one of the given URLs, whose node relays the request.

use futures_util::StreamExt as _;
use futures_util::stream::FuturesOrdered;

use super::routes::Gateway;
use super::{Session, for_node};
use crate::api::{HostReport, HostView, NodeReport, NodeView};
use crate::http::Probed;

impl Session<'_> {
    /// Chooses how this session reaches a host that has answered.
    ///
    /// The direct route is tried once, and preferred, because it keeps working if the gateway
    /// fails.
    pub(super) async fn find_route(&self, host: &mut HostView, gateway: &Gateway) {
        let Some(report) = &host.report else {
            return;
        };

        let is_given = |url: &&String| self.nodes.iter().any(|it| it.trim_end_matches('/') == *url);
        let Some(url) = host.url.as_ref().filter(|url| !is_given(url)) else {
            // The host has no URL, or one that the operator gave, so no relay is recorded. If the
            // host itself answered at the gateway, use the gateway's URL.
            if gateway.is_own {
                host.url = Some(gateway.url.clone());
            }
            return;
        };

        let is_direct = match self.routes.is_direct(url) {
            _ if gateway.is_own => false,
            Some(is_direct) => is_direct,
            None => {
                let found = self.look::<HostReport>(url, "/host").await;
                found.is_ok_and(|found| found.id == report.id && found.cluster == report.cluster)
                    && !self.rejects_token(url).await
            }
        };

        if is_direct {
            self.routes.note_direct(url);
        } else {
            self.routes.relay(url, &gateway.url, host.id);
        }
    }

    /// A URL for requests that are addressed with [`for_node`]: the node's own, or else a given
    /// one. `None` if none reaches the node.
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
            if answer.is_ok_and(is_node)
                && (self.nodes.contains(url) || !self.rejects_token(url).await)
            {
                return Some(url.clone());
            }
        }
    }

    /// Whether the node at `url` rejects the session's token. A local token is valid only at its
    /// own node. Other nodes still let a local client read, so a successful read proves nothing.
    async fn rejects_token(&self, url: &str) -> bool {
        let token = self.token.as_ref();
        token.is_some() && Probed::as_operator(&self.http, url, token).await == Probed::Unauthorized
    }
}
