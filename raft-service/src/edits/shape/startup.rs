//! Rejects a starting program that would misread the cluster's commands, by comparing its shape with the recorded one.
//!
//! A node without a record asks its peers for theirs. It uses HTTP, because once Raft's transport runs, the node
//! already applies entries.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::routing::get;
use axum::{Json, Router};
use raft_admin::failure::Failure;
use raft_base::erased::spawn_blocking;
use raft_core::codec::CONTROL_BYTES_MAX;
use raft_core::internal::program::{Mismatch, RealSamples};
use raft_http::{AsLocalOperator, HttpClient};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::file;
use super::program::Program;
use super::record::{Profile, Record};
use super::sampled::Sampled;
use super::types::{Shape, to_json};
use crate::checked_file::LoadError;
use crate::config::ServiceConfig;

/// The shapes with which the cluster's data was written, as far as a node knows them before its start.
pub(crate) struct StoredShapes<'a> {
    pub(super) config: &'a ServiceConfig,
    /// `None` if the node stores nothing.
    pub(super) path: Option<PathBuf>,
    pub(super) stored: Option<Record>,
    sampled: Option<Sampled>,
    of_peer: Option<Answer>,
    /// Whether the command `dev` runs, which has no file for an override.
    pub(crate) is_for_dev: bool,
}

/// The body of `GET /raft/shape`.
#[derive(Serialize, Deserialize)]
struct Answer {
    /// A different cluster may have taken over the address.
    cluster: String,
    node: u64,
    profile: Profile,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sampled: Option<Sampled>,
}

const PATH: &str = "/shape";
/// With the profile, an answer must stay below [`CONTROL_BYTES_MAX`].
const SAMPLED_BYTES_MAX: usize = 256 << 10;
/// The longest delay of a start without a record.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

impl<'a> StoredShapes<'a> {
    /// Reads the record in the data directory, if the node `is_durable`. Writes nothing.
    pub(crate) fn load(
        config: &'a ServiceConfig,
        is_durable: bool,
        repairs_itself: bool,
    ) -> Result<Self, Failure> {
        let path = file::path_in(&config.raft.directory);
        let name = path.display();
        let loaded = if is_durable {
            file::load(&path)
        } else {
            Ok(None)
        };

        let stored = match loaded {
            Ok(stored) => stored,
            Err(LoadError::Corrupt) if repairs_itself => {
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
        let sampled = stored
            .as_ref()
            .and_then(|_| Sampled::load(&config.raft.directory));
        Ok(Self {
            config,
            path: is_durable.then_some(path),
            stored,
            sampled,
            of_peer: None,
            is_for_dev: false,
        })
    }

    /// Asks the peers at these HTTP URLs for their shapes and samples. Does nothing if the node has compared with a
    /// peer before, and lacks no samples. No peer needs to answer.
    pub(crate) async fn ask_peers(&mut self, client: &HttpClient, urls: BTreeSet<String>) {
        if self.has_compared() && !self.may_lack_samples() {
            return;
        }

        let mut questions: JoinSet<_> = urls
            .into_iter()
            .map(|url| timeout(ANSWER_WITHIN, ask(client.clone(), url)))
            .collect();
        while let Some(ended) = questions.join_next().await {
            let answer = match ended {
                Ok(Ok(Some(answer))) if answer.cluster == self.config.cluster => answer,
                _ => continue,
            };

            if self.has_compared() {
                let answers = self.of_peer.take().into_iter().chain([answer]);
                self.of_peer = answers.max_by_key(|answer| {
                    answer.sampled.as_ref().map(|sampled| sampled.samples.len())
                });
            } else if !self.of_peer.insert(answer).profile.is_assumed {
                return;
            }
        }
    }

    /// The real samples that this node and its peer have.
    pub(crate) fn samples(&self) -> RealSamples {
        let of_peer = self
            .of_peer
            .as_ref()
            .and_then(|answer| answer.sampled.as_ref());
        let both = of_peer.into_iter().chain(&self.sampled);
        both.flat_map(|sampled| sampled.samples.clone()).collect()
    }

    /// Fails if a program of this shape would misread the data.
    pub(crate) fn check(&self, shape: &Shape) -> Result<(), Failure> {
        self.record_for(&Program::new(shape.clone(), None))?;

        if let Some(mismatch) = shape.first_shifted() {
            tracing::warn!("{mismatch}");
        }
        Ok(())
    }

    /// The record with which `program` starts.
    pub(super) fn record_for(&self, program: &Program) -> Result<Record, Failure> {
        let accepted = self.config.accept_shape.as_deref();

        // Without the samples of peers, so that the ID of a change does not depend on their answers.
        let opened = match &self.sampled {
            Some(sampled) => program.opened(&sampled.samples),
            None => program.clone(),
        };

        let mut record = match self.stored.clone() {
            Some(stored) => stored
                .replace(opened, accepted)
                .map_err(|conflict| self.rejection(None, &conflict.mismatch, &conflict))?,
            None => Record::assume(opened),
        };
        record.open(&self.samples());

        if let Some(peer) = self.of_peer.as_ref().filter(|_| !self.has_compared()) {
            record.merge(&peer.profile, accepted).map_err(|conflict| {
                self.rejection(Some(peer.node), &conflict.mismatch, &conflict)
            })?;
        }

        self.check_sampled(&program.shape)?;
        Ok(record)
    }

    /// Compares the parts of the commands that only samples reveal. `accept_shape` can accept one change, so only the
    /// first conflict counts.
    fn check_sampled(&self, shape: &Shape) -> Result<(), Failure> {
        let own = || {
            let profile = &self.stored.as_ref()?.own;
            Some((None, self.sampled.as_ref()?.conflict(profile, shape)?))
        };
        let of_peer = || {
            let peer = self.of_peer.as_ref()?;
            let conflict = peer.sampled.as_ref()?.conflict(&peer.profile, shape)?;
            Some((Some(peer.node), conflict))
        };

        let Some((node, (mismatch, change_id))) = own().or_else(of_peer) else {
            return Ok(());
        };
        if self.config.accept_shape.as_ref() == Some(&change_id) {
            return Ok(());
        }

        let conflict =
            format!("{mismatch}. If no such command is left, set accept_shape = \"{change_id}\"");
        Err(self.rejection(node, &mismatch, &conflict))
    }

    /// `peer` is `None` for this node's own data. `with_override` is the mismatch with the key that accepts it.
    fn rejection(
        &self,
        peer: Option<u64>,
        mismatch: &Mismatch,
        with_override: &dyn Display,
    ) -> Failure {
        let directory = self.config.raft.directory.display();
        let place = match peer {
            Some(node) => format!("of node {node}"),
            None => format!("in {directory}"),
        };
        let reason = if self.is_for_dev {
            format!(
                "{mismatch}. Or begin with an empty state: delete {directory}, or pass a different --data"
            )
        } else {
            with_override.to_string()
        };

        Failure::new(format!(
            "node {} cannot start: this program would misread the data {place}: {reason}",
            self.config.id
        ))
    }

    fn has_compared(&self) -> bool {
        self.stored
            .as_ref()
            .is_some_and(|record| !record.own.is_assumed)
    }

    /// Whether a peer may have further samples. A host has applied only the commands of its own groups, and a node that
    /// was down has missed some.
    fn may_lack_samples(&self) -> bool {
        match (&self.sampled, &self.stored) {
            (Some(sampled), _) => sampled.command.has_opaque_part(),
            (None, Some(stored)) => stored.own.program.shape.0.command.has_opaque_part(),
            (None, None) => true,
        }
    }
}

/// `None` if the peer is down, rejects the request, or lacks the route.
async fn ask(client: HttpClient, url: String) -> Option<Answer> {
    let request = Request::get(format!("{url}/raft{PATH}"))
        .extension(AsLocalOperator::default())
        .body(Body::empty())
        .ok()?;
    let response = client.send(request).await.ok()?;
    let body = to_bytes(response.into_body(), CONTROL_BYTES_MAX)
        .await
        .ok()?;
    serde_json::from_slice(&body).ok()
}

/// The route `GET /raft/shape`, without a check of the permission. The caller adds that.
pub(super) fn routes(config: &ServiceConfig, profile: watch::Receiver<Profile>) -> Router {
    let cluster = config.cluster.clone();
    let node = config.id;
    let directory = config.raft.directory.clone();

    let answer = move || {
        let profile = profile.borrow().clone();
        async move {
            let loaded = spawn_blocking(move || Sampled::load(&directory)).await;
            let sampled = loaded.ok().flatten();

            Json(Answer {
                cluster,
                node,
                profile,
                sampled: sampled.filter(|sampled| to_json(sampled).len() <= SAMPLED_BYTES_MAX),
            })
        }
    };
    Router::new().route(PATH, get(answer))
}
