//! The HTTP client of the online commands.
//!
//! An operator gives a few URLs, of which any may be down, may not be the leader, or may be a load
//! balancer. A [`Session`] hides that from the commands: it finds a node that can answer, and
//! retries where that is safe.

mod credentials;
mod groups;
mod leader;
mod miss;
mod one_cluster;
mod reach;
mod request;
mod retries;
mod routes;
mod survey;

use std::fmt::Display;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::http::HeaderValue;
use clap::Args;
use raft_core::units::HumanDuration;
use serde::Serialize;

pub use self::credentials::ClientProof;
pub(super) use self::miss::Miss;
pub(super) use self::one_cluster::require_one_cluster;
pub(super) use self::request::for_node;
pub(super) use self::retries::Retries;
use self::routes::Routes;
pub(super) use self::survey::Survey;
use super::names::Names;
use crate::cli::failure::{Failure, OrFail as _};
pub(super) use crate::cli::runtime::block_on;
use crate::cli::terminal::{say, say_text};
use crate::group_ref::GroupRef;
use crate::http::HttpClient;

/// The nodes to connect to, the client's credentials, and the timeout.
#[derive(Clone, Debug, Args)]
pub struct AdminClient {
    /// The admin API of any nodes: http://HOST:PORT/PATH,... Several are tried one after the other.
    #[arg(long, env = "RAFT_NODES", value_delimiter = ',', required = true)]
    nodes: Vec<String>,
    #[command(flatten)]
    proof: ClientProof,
    /// The timeout. By default the command waits 30s for a leader, and without limit for the operation to complete.
    #[arg(long)]
    within: Option<HumanDuration>,
    /// Print JSON, for programs.
    #[arg(long)]
    json: bool,
}

/// A client that is ready to send requests.
#[derive(Clone)]
pub(super) struct Session<'a> {
    options: &'a AdminClient,
    /// The URLs to ask: those that were given, or those of the chosen group on its hosts.
    nodes: Vec<String>,
    /// The chosen group, if the nodes are hosts.
    pub(super) group: Option<u64>,
    /// The names of the groups that the command line refers to.
    pub(super) names: Names,
    /// The number of groups that a command works on at the same time.
    pub(super) concurrency: usize,
    http: HttpClient,
    routes: Routes,
    token: Option<HeaderValue>,
    /// Whether `--within` limits each request that changes something.
    has_timeout: bool,
    /// The error message if the hosts belonged to different clusters when this command first asked
    /// them.
    second_cluster: Arc<OnceLock<Option<String>>>,
}

pub(super) const NEEDS_GROUP: &str =
    "these nodes are hosts with many groups: choose one with --group ID. `groups` lists them";
/// The default of `--concurrency`. Its help states this number too.
const CONCURRENCY_DEFAULT: usize = 32;
/// The timeout of a request that only reads a node's state.
pub(super) const LOOK_WITHIN: Duration = Duration::from_secs(3);
/// How long to wait for a leader by default.
pub(super) const LEADER_WITHIN: Duration = Duration::from_secs(30);
/// The pause between retries. An election takes a few of these.
pub(super) const PAUSE: Duration = Duration::from_millis(200);

impl AdminClient {
    /// A client of these nodes. Each is the URL of an admin API: http://HOST:PORT/PATH.
    pub fn new(nodes: Vec<String>, proof: ClientProof, within: Duration) -> Self {
        Self {
            nodes,
            proof,
            within: Some(HumanDuration(within)),
            json: false,
        }
    }

    /// Prints results as JSON.
    #[must_use]
    pub fn json(mut self, json: bool) -> Self {
        self.json = json;
        self
    }

    /// Opens a session with one group on the given hosts.
    pub(super) async fn open_group(&self, group: &GroupRef) -> Result<Session<'_>, Failure> {
        let mut session = self.open()?;
        let group = session.id_of(group).await?;
        session.nodes = session.urls_of_group(group).await;
        session.group = Some(group);
        Ok(session)
    }

    /// Opens a session with the given nodes or hosts themselves.
    pub(super) fn open(&self) -> Result<Session<'_>, Failure> {
        // Reject credentials in URLs, because error messages quote the URLs.
        let has_password = |url: &String| url.split('/').take(3).any(|part| part.contains('@'));
        if self.nodes.iter().any(has_password) {
            let text =
                "a URL in --nodes contains credentials: remove them, and use --token or RAFT_TOKEN";
            return Err(Failure::new(text));
        }
        Ok(Session {
            options: self,
            nodes: self.nodes.clone(),
            group: None,
            names: Names::default(),
            concurrency: CONCURRENCY_DEFAULT,
            has_timeout: true,
            second_cluster: Arc::default(),
            routes: Routes::default(),
            http: self.proof.http()?,
            token: self.proof.authorization()?,
        })
    }
}

impl Session<'_> {
    /// A session with the given hosts themselves, even if a group is chosen.
    pub(super) fn with_whole_hosts(&self) -> Result<Session<'_>, Failure> {
        Ok(Session {
            routes: self.routes.clone(),
            second_cluster: Arc::clone(&self.second_cluster),
            concurrency: self.concurrency,
            ..self.options.open()?
        })
    }

    /// The same session, for a caller that limits the time of its changes itself.
    pub(super) fn without_timeout(&self) -> Self {
        Self {
            has_timeout: false,
            ..self.clone()
        }
    }

    /// Whether the output is JSON.
    pub(super) fn is_for_program(&self) -> bool {
        self.options.json
    }

    /// Prints `result` as JSON if `--json` was given, and otherwise `text`.
    pub(super) fn tell(&self, result: &impl Serialize, text: &dyn Display) -> Result<(), Failure> {
        if !self.is_for_program() {
            say_text(text);
            return Ok(());
        }
        let json = serde_json::to_value(result).or_fail(|| "cannot encode the result".into())?;
        say(format_args!("{json:#}"));
        Ok(())
    }

    /// The timeout, if the command line has one.
    pub(super) fn within(&self) -> Option<Duration> {
        self.options.within.map(|HumanDuration(within)| within)
    }

    /// The time for which a command waits without progress, for instance for a leader.
    pub(super) fn wait_max(&self) -> Duration {
        self.within().unwrap_or(LEADER_WITHIN)
    }

    /// The URLs of the nodes that were given.
    pub(super) fn nodes(&self) -> &[String] {
        &self.nodes
    }
}
