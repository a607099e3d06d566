//! Sends a request to the group's leader.
//!
//! The given nodes are tried in turn, and again after a pause, until one accepts the request. That
//! covers an election, and a node that cannot forward to the leader.

use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::response::Response;
use futures_util::future::join;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::sleep;

use super::miss::Answer;
use super::request::encode;
use super::{Miss, PAUSE, Retries, Session};
use crate::api::NodeReport;
use crate::cli::failure::{Failure, OrFail as _};
use crate::cli::online::response::parse;
use crate::erased::join_all;
use crate::health::ClusterReport;
use crate::http::watchdog::while_alive;

impl Session<'_> {
    /// Posts `request` to the leader, and retries until there is one.
    ///
    /// Fails if the request was rejected, if its outcome is unknown, or if no leader was found in
    /// time.
    pub(crate) async fn command<T: DeserializeOwned>(
        &self,
        path: &str,
        request: &impl Serialize,
    ) -> Result<T, Failure> {
        let (node, answer) = self.post_to_leader(path, encode(request)?).await?;
        parse(&node, &answer)
    }

    /// Returns the node that has answered, and the body.
    async fn post_to_leader(&self, path: &str, json: Bytes) -> Result<(String, Bytes), Failure> {
        let exchange = async |node: &str| {
            let answer = self.post_json(node, path, json.clone()).await?;
            Ok((node.to_owned(), answer))
        };
        self.at_the_leader(exchange).await
    }

    /// Lets `receive` read the answer of the first node that gives one. Fails if that node freezes meanwhile.
    pub(crate) async fn download<T>(
        &self,
        path: &str,
        receive: impl AsyncFnOnce(Response) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let begin = async |node: &str| {
            let answer = self.send(node, Request::get(path), Body::empty()).await;
            Ok((node.to_owned(), answer?))
        };
        let (node, answer) = self.at_the_leader(begin).await?;
        let (node, _) = self.routes.resolve(&node);
        let received = while_alive(&self.http, &node, receive(answer)).await;
        received.or_fail(|| "the response was interrupted".into())?
    }

    /// The given nodes, except those that a recovery has left out. Those may still elect a leader
    /// among themselves, and serve a state that is no longer the group's.
    ///
    /// Fails if only such nodes were given, or if the nodes belong to different clusters.
    pub(crate) async fn nodes_of_newest_epoch(&self) -> Result<Vec<&str>, Failure> {
        let own = self.nodes.iter().map(async |node| {
            let report = self.look::<NodeReport>(node, "/status").await;
            (node.as_str(), report.ok().map(|it| it.recovery_epoch))
        });
        let (cluster, own) = join(self.sole_cluster(), join_all(own)).await;
        let cluster = cluster?;
        let newest = cluster.as_ref().and_then(ClusterReport::newest);
        let epochs = own.iter().filter_map(|(_, epoch)| *epoch);
        let epoch = epochs
            .chain(newest.map(|it| it.recovery_epoch))
            .max()
            .unwrap_or(0);
        let all_are_older = own
            .iter()
            .all(|(_, own)| own.is_some_and(|own| own < epoch));
        if let Some(newest) = newest.filter(|_| all_are_older) {
            return Err(Failure::new(format!(
                "nothing was done: a recovery of the group has given these nodes up. Name node {}, which is of \
                 recovery epoch {epoch}, in --nodes",
                newest.id
            )));
        }
        let current = own.into_iter().filter(|(_, own)| own.unwrap_or(0) == epoch);
        Ok(current.map(|(node, _)| node).collect())
    }

    async fn at_the_leader<T>(
        &self,
        act: impl AsyncFnMut(&str) -> Answer<T>,
    ) -> Result<T, Failure> {
        let retries = Retries::within(self.wait_max());
        self.at_the_leader_with(retries, act).await
    }

    /// Tries `act` on one node after another, for as long as it is known to have had no effect. A
    /// round of all nodes counts as one attempt.
    pub(crate) async fn at_the_leader_with<T>(
        &self,
        mut retries: Retries,
        mut act: impl AsyncFnMut(&str) -> Answer<T>,
    ) -> Result<T, Failure> {
        loop {
            let mut last = None;
            let mut no_replica = None;
            for node in self.nodes_of_newest_epoch().await? {
                match act(node).await {
                    Ok(value) => return Ok(value),
                    Err(Miss::Rejected(failure) | Miss::Unknown(failure)) => return Err(failure),
                    Err(Miss::NoReplica(failure)) => no_replica = Some(failure),
                    Err(miss) => last = Some(miss.failure()),
                }
            }
            if let Some(failure) = no_replica.filter(|_| last.is_none()) {
                return Err(failure);
            }
            if !retries.admit_next() {
                let last = last.map_or(String::new(), |last| format!(" ({last})"));
                return Err(Failure::new(format!(
                    "nothing was done: none of these nodes leads, or its leader is not ready{last}"
                )));
            }
            sleep(PAUSE).await;
        }
    }
}
