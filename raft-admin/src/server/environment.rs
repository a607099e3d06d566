//! Implements the cluster directory's `Environment`: it reaches other hosts through their admin
//! APIs, and records the directory's events.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::http::Method;
use futures_util::future::BoxFuture;
use raft_core::id::GroupId;

use super::endpoint::Endpoint;
use super::events::RecentEvents;
use super::options::StateBytes;
use super::urls::Location;
use crate::api::now;
use crate::cluster::{Answer, Environment, Request};
use crate::erased::{IntoTree as _, spawn_blocking};

pub(super) struct OverHttp {
    pub(super) endpoint: Arc<Endpoint>,
    pub(super) recent: Arc<RecentEvents>,
    pub(super) state_bytes: Option<StateBytes>,
}

impl Environment for OverHttp {
    fn ask<'a>(
        &'a self,
        url: &'a str,
        request: &'a Request,
        within: Duration,
    ) -> BoxFuture<'a, Result<Answer, String>> {
        Box::pin(async move {
            let host = Location::from(url.to_owned());
            self.endpoint
                .ask(&host, (Method::POST, "/directory/peer"), request, within)
                .await
        })
    }

    fn own_url(&self) -> Option<String> {
        self.endpoint.urls.url(self.endpoint.id.get())
    }

    fn configured_urls(&self) -> Vec<String> {
        self.endpoint.urls.others.clone()
    }

    fn announced_urls(&self) -> Vec<String> {
        let urls = &self.endpoint.urls;
        urls.hosts()
            .into_iter()
            .filter_map(|id| urls.url(id))
            .collect()
    }

    fn state_bytes(&self, groups: Vec<u64>) -> BoxFuture<'_, BTreeMap<u64, u64>> {
        Box::pin(async move {
            let Some(StateBytes(size_of)) = self.state_bytes.clone() else {
                return BTreeMap::new();
            };

            let sizes = groups
                .into_iter()
                .map(move |id| (id, size_of(GroupId::new(id))));
            // Fails if the function panics.
            spawn_blocking(|| sizes.into_map())
                .await
                .unwrap_or_default()
        })
    }

    fn date(&self) -> u64 {
        now() / 1000
    }

    fn tell(&self, kind: &'static str, text: String) {
        tracing::info!(node = %self.endpoint.id, "{kind}: {text}");
        self.recent.add(self.endpoint.id.get(), kind, text);
    }
}
