//! Compares a starting program with the data that it is about to read.
//!
//! A node without a record asks its peers over HTTP, because by the time that its transport runs, it also applies entries.

use std::path::PathBuf;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::routing::get;
use axum::{Json, Router};
use raft_admin::failure::Failure;
use raft_admin::http::HttpClient;
use raft_core::codec::CONTROL_BYTES_MAX;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::file::{self, LoadError};
use super::program::{Program, Shape};
use super::record::{Profile, Record};
use crate::config::ServiceConfig;

/// The shapes with which the cluster's data was written, as far as a node knows them before its start.
pub(crate) struct History<'a> {
    pub(super) config: &'a ServiceConfig,
    /// `None` if the node stores nothing.
    pub(super) path: Option<PathBuf>,
    pub(super) stored: Option<Record>,
    of_peer: Option<Answer>,
}

/// The body of `GET /raft/shape`.
#[derive(Serialize, Deserialize)]
struct Answer {
    /// A different cluster may have taken over the address.
    cluster: String,
    node: u64,
    profile: Profile,
}

const PATH: &str = "/shape";
/// The longest delay of a start without a record.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

impl<'a> History<'a> {
    /// Reads the record in the data directory, if the node `is_durable`. Writes nothing.
    pub(crate) fn load(config: &'a ServiceConfig, is_durable: bool) -> Result<Self, Failure> {
        let path = file::path_in(&config.raft.directory);
        let name = path.display();
        let loaded = if is_durable {
            file::load(&path)
        } else {
            Ok(None)
        };

        let stored = match loaded {
            Ok(stored) => stored,
            Err(LoadError::Corrupt) if config.repairs_itself() => {
                tracing::warn!(
                    "{name} is corrupt: the node compares its commands with those of its peers instead"
                );
                None
            }
            Err(LoadError::Corrupt) => {
                return Err(Failure::new(format!(
                    "{name} is corrupt: delete it, and start the program that last ran on this data"
                )));
            }
            Err(LoadError::NewerFormat(format)) => {
                return Err(Failure::new(format!(
                    "{name} has format {format}, which a later release has written: start that release"
                )));
            }
            Err(LoadError::Io(error)) => {
                return Err(Failure::new(format!("cannot read {name}: {error}")));
            }
        };
        Ok(Self {
            config,
            path: is_durable.then_some(path),
            stored,
            of_peer: None,
        })
    }

    /// Asks the peers in the configuration, unless the node has compared with one before. None of them needs to answer.
    pub(crate) async fn ask_peers(&mut self, client: &HttpClient) {
        if self.stored.as_ref().is_some_and(|it| !it.own.is_assumed) {
            return;
        }

        let mut questions: JoinSet<_> = self
            .config
            .other_urls()
            .map(|url| timeout(ANSWER_WITHIN, ask(client.clone(), url)))
            .collect();
        while let Some(ended) = questions.join_next().await {
            if let Ok(Ok(Some(answer))) = ended
                && answer.cluster == self.config.cluster
                && !self.of_peer.insert(answer).profile.is_assumed
            {
                return;
            }
        }
    }

    /// Fails if a program of this shape would misread the data.
    pub(crate) fn check(&self, shape: &Shape) -> Result<(), Failure> {
        self.record_for(Program::new(shape.clone(), None)).map(drop)
    }

    /// The record with which `program` starts.
    pub(super) fn record_for(&self, program: Program) -> Result<Record, Failure> {
        let config = self.config;
        let accepted = config.accept_shape.as_deref();
        let rejection = |place: String, conflict| {
            Failure::new(format!(
                "node {} cannot start: this program would misread the data {place}: {conflict}",
                config.id
            ))
        };

        let mut record = match self.stored.clone() {
            Some(stored) => stored
                .replace(program, accepted)
                .map_err(|it| rejection(format!("in {}", config.raft.directory.display()), it))?,
            None => Record::assume(program),
        };
        if let Some(peer) = &self.of_peer {
            record
                .merge(&peer.profile, accepted)
                .map_err(|it| rejection(format!("of node {}", peer.node), it))?;
        }
        Ok(record)
    }
}

/// `None` if the peer is down, rejects the request, or runs a release before 0.1.4.
async fn ask(client: HttpClient, url: String) -> Option<Answer> {
    let request = Request::get(format!("{url}/raft{PATH}"))
        .body(Body::empty())
        .ok()?;
    let response = client.send(request).await.ok()?;
    let body = to_bytes(response.into_body(), CONTROL_BYTES_MAX)
        .await
        .ok()?;
    serde_json::from_slice(&body).ok()
}

/// The answering end, without a check of the permission.
pub(super) fn routes(config: &ServiceConfig, profile: watch::Receiver<Profile>) -> Router {
    let cluster = config.cluster.clone();
    let node = config.id;

    let answer = move || {
        let profile = profile.borrow().clone();
        std::future::ready(Json(Answer {
            cluster,
            node,
            profile,
        }))
    };
    Router::new().route(PATH, get(answer))
}
