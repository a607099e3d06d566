//! The HTTP client of the online commands.
//!
//! An operator gives a few URLs, of which any may be down, may not be the leader, or may be a load
//! balancer. A [`Session`] hides that from the commands: it finds a node that can answer, and
//! retries where that is safe.

mod groups;
mod one_cluster;
mod reach;
mod retries;
mod routes;

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE};
use axum::http::request::Builder;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::Response;
use clap::Args;
use futures_util::StreamExt as _;
use futures_util::future::{BoxFuture, join};
use futures_util::stream::FuturesUnordered;
use raft_backends::TomlDocument;
use raft_core::units::HumanDuration;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{sleep, timeout};

pub(super) use self::one_cluster::require_one_cluster;
pub(super) use self::retries::Retries;
use self::routes::{Gateway, Routes};
use super::names::Names;
use super::response::{body, parse};
use crate::api::{HostReport, HostView, NodeReport, Problem, RELAY_TO};
use crate::cli::failure::{Failure, OrFail as _};
pub(super) use crate::cli::runtime::block_on;
use crate::cli::terminal::{say, say_text};
use crate::erased::{join_all, sort_by_key};
use crate::group_ref::GroupRef;
use crate::health::overview::Overview;
use crate::health::{ClusterReport, HostsReport, second_cluster};
use crate::http::watchdog::while_alive;
use crate::http::{AsLocalOperator, Credentials, HttpClient, TlsConfig};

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

/// A client's credentials, as command-line options.
#[derive(Clone, Default, Args)]
pub struct ClientProof {
    /// The token, if the API requires one.
    #[arg(
        long,
        env = "RAFT_TOKEN",
        hide_env_values = true,
        allow_hyphen_values = true
    )]
    pub token: Option<String>,
    /// The cluster's CA certificate (PEM), for https.
    // Otherwise a key in place of a path would be quoted as an unknown option.
    #[arg(
        long,
        env = "RAFT_CA",
        hide_env_values = true,
        allow_hyphen_values = true
    )]
    pub ca: Option<PathBuf>,
    /// Your certificate (PEM), if the API requires one.
    #[arg(long, env = "RAFT_CERT", requires_all = ["private_key", "ca"])]
    #[arg(hide_env_values = true, allow_hyphen_values = true)]
    pub cert: Option<PathBuf>,
    /// The private key of your certificate (PEM). Without --cert: the file with the cluster's secret. The variable
    /// `RAFT_TLS_SECRET` takes the secret itself.
    #[arg(id = "private_key", long = "key", env = "RAFT_KEY")]
    #[arg(value_name = "KEY", hide_env_values = true, allow_hyphen_values = true)]
    pub key: Option<PathBuf>,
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

/// The group as all the given nodes see it.
pub(super) struct Survey<'a> {
    pub(super) report: ClusterReport,
    /// The URLs that have not answered.
    pub(super) failures: Vec<(&'a str, Failure)>,
}

impl Survey<'_> {
    /// Whether no member of any group has answered. A mistyped host or port looks the same as a group that is down.
    pub(super) fn is_unknown(&self) -> bool {
        let mut reports = self.report.nodes.iter().flat_map(|node| &node.report);
        reports.all(|report| report.members.is_empty())
    }

    pub(super) fn overview(&self) -> Overview {
        Overview::new(&self.report)
    }
}

/// The result of one request to one node.
type Answer<T> = Result<T, Miss>;

pub(super) enum Miss {
    /// The request failed here, but another node may accept it.
    Elsewhere(Failure),
    /// As `Elsewhere`, and nothing responds at this URL.
    Down(Failure),
    /// As `Elsewhere`, and this host has no replica of the group. It may have been removed a moment ago.
    NoReplica(Failure),
    /// Every node would reject the request.
    Refused(Failure),
    /// The request may have been carried out, or may still be.
    Unknown(Failure),
}

impl Miss {
    fn of_problem(problem: Problem, only_reads: bool) -> Self {
        let lacks_permission = matches!(
            problem.status(),
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN
        );
        let kind = match problem.code.as_str() {
            "not_leader" | "stopped" | "unavailable" | "no_directory" => Self::Elsewhere,
            "no_replica" if !only_reads => Self::NoReplica,
            "unknown" if !only_reads => Self::Unknown,
            // One node may be unable to show what a different one can. Permissions are the same everywhere.
            _ if only_reads && !lacks_permission => Self::Elsewhere,
            _ => Self::Refused,
        };
        kind(Failure::of_problem(problem))
    }

    /// Whether an idempotent request may succeed if it is repeated later.
    pub(super) fn is_transient(&self) -> bool {
        !matches!(self, Self::Refused(_))
    }

    pub(super) fn failure(self) -> Failure {
        let (Self::Elsewhere(failure)
        | Self::Down(failure)
        | Self::NoReplica(failure)
        | Self::Refused(failure)
        | Self::Unknown(failure)) = self;
        failure
    }
}

pub(super) const NEEDS_GROUP: &str =
    "these nodes are hosts with many groups: choose one with --group ID. `groups` lists them";
/// The environment variable with the cluster's secret. It has no option, because other users can read a command line.
const SECRET_VARIABLE: &str = "RAFT_TLS_SECRET";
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

impl fmt::Debug for ClientProof {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientProof")
            .field("ca", &self.ca)
            .field("cert", &self.cert)
            .field("key", &self.key)
            .finish_non_exhaustive()
    }
}

impl ClientProof {
    /// Uses a node's own credentials: its secret file, or else its certificate. A secret that is
    /// not in a file is omitted, and [`Self::http`] then needs `RAFT_TLS_SECRET`.
    pub fn of_node(files: &TlsConfig) -> Self {
        let if_set = |path: &PathBuf| Some(path.clone()).filter(|path| path != Path::new(""));
        let (cert, key) = match &files.secret_file {
            Some(secret) => (None, Some(secret.clone())),
            None => (if_set(&files.certificate), if_set(&files.key)),
        };

        Self {
            token: None,
            ca: if_set(&files.authorities),
            cert,
            key,
        }
    }

    /// A client that presents the certificate, if there is one. Otherwise it proves the cluster's secret, if that is in the
    /// file `key` or in the environment variable `RAFT_TLS_SECRET`.
    ///
    /// # Errors
    /// [`Failure`] names the file that cannot be used.
    pub fn http(&self) -> Result<HttpClient, Failure> {
        if let Some((source, mut secret)) = self.secret() {
            secret.authorities = self.ca.clone().unwrap_or_default();
            let credentials =
                Credentials::load(secret).or_fail(|| format!("cannot use {source}"))?;
            return Ok(HttpClient::of_secret_holder(credentials));
        }

        let own = self.cert.as_deref().zip(self.key.as_deref());
        match &self.ca {
            Some(authority) => HttpClient::trusting(authority, own)
                .or_fail(|| "cannot use the certificates".into()),
            None => Ok(HttpClient::new()),
        }
    }

    /// The cluster's secret, and a description of where it came from.
    fn secret(&self) -> Option<(&'static str, TlsConfig)> {
        if self.cert.is_some() {
            return None;
        }
        if let Some(file) = &self.key {
            return Some((
                "--key as the cluster's secret (a private key needs --cert)",
                TlsConfig::from_secret_file(file),
            ));
        }

        let text = std::env::var_os(SECRET_VARIABLE).filter(|text| !text.is_empty())?;
        Some((SECRET_VARIABLE, secret_of_variable(&text.to_string_lossy())))
    }

    /// The value of the header `Authorization`, if there is a token.
    ///
    /// # Errors
    /// [`Failure`] if the token is not a valid header value.
    pub fn authorization(&self) -> Result<Option<HeaderValue>, Failure> {
        let Some(token) = &self.token else {
            return Ok(None);
        };
        let value = HeaderValue::try_from(format!("Bearer {}", token.trim()));
        let mut value = value
            .or_fail(|| "the token contains a character that an HTTP header cannot carry".into())?;
        value.set_sensitive(true);
        Ok(Some(value))
    }
}

/// Reads a secret or a list of them, as a node reads its variable.
fn secret_of_variable(text: &str) -> TlsConfig {
    let read = TomlDocument::parse("").and_then(|mut section| {
        section.set(SECRET_VARIABLE, ["secret".to_owned()], text);
        section.finish()
    });

    // A secret from a node's file may be in brackets without being a list.
    read.unwrap_or_else(|_| TlsConfig::from_secret(text))
}

impl Session<'_> {
    /// The group as all these nodes see it, and the nodes that have not answered. Fails as [`Self::survey`] does.
    pub(super) async fn cluster(&self) -> Result<(ClusterReport, Vec<(&str, Failure)>), Failure> {
        let survey = self.survey().await?;
        Ok((survey.report, survey.failures))
    }

    /// Asks all the given nodes for their view of the group.
    ///
    /// Fails if there is no report although something responds: the URL, the token or a certificate is wrong. That
    /// says nothing about the group.
    pub(super) async fn survey(&self) -> Result<Survey<'_>, Failure> {
        let nodes = self.nodes.iter();
        let asked = nodes.map(async |node| {
            let report = self.get::<ClusterReport>(node, "/cluster").await;
            (node.as_str(), report)
        });
        let answers = join_all(asked).await;

        let is_known = answers.iter().any(|(_, it)| it.is_ok());
        let mut views = Vec::new();
        let mut failures = Vec::new();
        for (node, answer) in answers {
            match answer {
                Ok(report) => views.extend(report.nodes),
                Err(Miss::Elsewhere(it) | Miss::Refused(it)) if !is_known => return Err(it),
                Err(miss) => failures.push((node, miss.failure())),
            }
        }

        let mut survey = Survey {
            report: ClusterReport::new(views),
            failures,
        };

        if survey.is_unknown() {
            let has_answer = survey.report.newest().is_some();
            let health = &mut survey.report.health;
            health.summary = "UNKNOWN".to_owned();
            if has_answer {
                let trouble =
                    "the nodes that answer belong to no group yet: name a member in --nodes";
                health.troubles.insert(0, trouble.to_owned());
            }
        }

        self.name_groups(&mut survey.report.health.troubles).await;
        Ok(survey)
    }

    /// As [`Self::is_for_hosts`], but fails if the answer is no and `only_for_hosts` names an
    /// option that was given. Ignoring that option could turn a dry run into a real one.
    pub(super) async fn is_for_many_groups(
        &self,
        only_for_hosts: Option<&str>,
    ) -> Result<bool, Failure> {
        match (self.is_for_hosts().await, only_for_hosts) {
            (false, Some(flag)) => {
                self.require_answer().await?;
                Err(Failure::new(format!(
                    "nothing was done: {flag} needs hosts with many groups, and no --group"
                )))
            }
            (is_for_hosts, _) => Ok(is_for_hosts),
        }
    }

    /// Fails with the reason if none of the given nodes answers.
    pub(super) async fn require_answer(&self) -> Result<(), Failure> {
        let failures = self.survey().await?.failures;
        match failures.first() {
            Some((_, failure)) if failures.len() == self.nodes.len() => Err(Failure::new(format!(
                "nothing was done: {failure}. Check --nodes or RAFT_NODES"
            ))),
            _ => Ok(()),
        }
    }

    /// Whether the command addresses whole hosts, as opposed to one group. The first node that
    /// responds decides, so a frozen one delays nothing.
    pub(super) async fn is_for_hosts(&self) -> bool {
        let asked = self.nodes.iter().filter(|_| self.group.is_none());
        let asked = asked.map(|node| self.get::<HostReport>(node, "/host"));
        let mut answers = FuturesUnordered::from_iter(asked);
        while let Some(answer) = answers.next().await {
            match answer {
                Ok(host) => return !host.cluster.is_empty(),
                Err(Miss::Down(_)) => {}
                Err(_) => return false,
            }
        }
        false
    }

    /// All hosts that the given ones know, by id. Fails if none of the given ones answers.
    pub(super) async fn hosts(&self) -> Result<Vec<HostView>, Failure> {
        Ok(self.reach_hosts().await?.hosts)
    }

    /// As [`Self::hosts`], with their health and the directory.
    pub(super) async fn reach_hosts(&self) -> Result<HostsReport, Failure> {
        let (mut report, gateways) = self.ask_for_hosts().await?;

        let each = report.hosts.iter_mut().filter_map(|host| {
            let gateway = gateways.get(&host.id)?;
            Some(self.find_route(host, gateway))
        });
        join_all(each).await;
        Ok(report)
    }

    /// As [`Self::reach_hosts`], but without testing the URLs, for a caller that only shows them.
    pub(super) async fn hosts_report(&self) -> Result<HostsReport, Failure> {
        let (mut report, gateways) = self.ask_for_hosts().await?;

        for host in &mut report.hosts {
            if let Some(gateway) = gateways.get(&host.id).filter(|it| it.is_own) {
                host.url = Some(gateway.url.clone());
            }
        }
        Ok(report)
    }

    /// Merges the reports of the given hosts. Also returns, for each host that answers, the given
    /// URL through which it was found.
    async fn ask_for_hosts(&self) -> Result<(HostsReport, BTreeMap<u64, Gateway>), Failure> {
        let asked = self.nodes.iter().map(async |url| {
            let own = self.look::<HostReport>(url, "/host");
            let (own, all) = join(own, self.look::<HostsReport>(url, "/hosts")).await;
            Ok((url.trim_end_matches('/'), own?.id, all?))
        });

        let mut views = Vec::new();
        let mut directories = Vec::new();
        let mut failure = Failure::new("name a host in --nodes");
        for answer in join_all(asked).await {
            match answer {
                Ok((url, own, all)) => {
                    views.extend(all.hosts.into_iter().map(|view| {
                        let gateway = Gateway {
                            url: url.to_owned(),
                            is_own: view.id == own,
                        };
                        (gateway, view)
                    }));
                    directories.extend(all.directory);
                }
                Err(error) => failure = error,
            }
        }
        if views.is_empty() {
            return Err(Failure::new(format!("no host answers: {failure}")));
        }

        sort_by_key(&mut views, |(gateway, _)| !gateway.is_own);
        let mut gateways = BTreeMap::new();
        let mut hosts = Vec::new();
        for (gateway, view) in views {
            if view.report.is_some() {
                gateways.entry(view.id).or_insert(gateway);
            }
            hosts.push(view);
        }

        self.second_cluster.get_or_init(|| second_cluster(&hosts));
        Ok((HostsReport::new(hosts, directories), gateways))
    }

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

    /// Posts `request` to the leader, and retries until there is one.
    ///
    /// Fails if the request was rejected, if its outcome is unknown, or if no leader was found in
    /// time.
    pub(super) async fn command<T: DeserializeOwned>(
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

    /// Posts `request` to one node.
    pub(super) async fn post<T: DeserializeOwned>(
        &self,
        node: &str,
        path: &str,
        request: &impl Serialize,
    ) -> Result<T, Failure> {
        let answer = self.exchange(node, path, request).await;
        answer.map_err(Miss::failure)
    }

    /// Sends JSON to one node, and waits for the whole answer.
    pub(super) async fn exchange<T: DeserializeOwned>(
        &self,
        node: &str,
        path: &str,
        request: &impl Serialize,
    ) -> Answer<T> {
        let json = encode(request).map_err(Miss::Refused)?;
        parse(node, &self.post_json(node, path, json).await?).map_err(Miss::Refused)
    }

    fn post_json<'a>(
        &'a self,
        node: &'a str,
        path: &str,
        json: Bytes,
    ) -> BoxFuture<'a, Answer<Bytes>> {
        let request = Request::post(path).header(CONTENT_TYPE, "application/json");
        Box::pin(self.send_change(node, request, json.into()))
    }

    /// Sends a request that changes something, and waits for the whole answer.
    pub(super) async fn change<T: DeserializeOwned>(
        &self,
        node: &str,
        request: Builder,
        body: Body,
    ) -> Answer<T> {
        parse(node, &self.send_change(node, request, body).await?).map_err(Miss::Refused)
    }

    async fn send_change(&self, node: &str, request: Builder, content: Body) -> Answer<Bytes> {
        self.require_one_cluster_of_hosts().map_err(Miss::Refused)?;

        let exchange = async {
            let answer = self.send(node, request, content).await?;
            body(node, answer).await.map_err(Miss::Refused)
        };
        // There is no timeout by default, because a new member may need hours to catch up.
        let Some(within) = self.within().filter(|_| self.has_timeout) else {
            return exchange.await;
        };
        let answer = timeout(within, exchange).await;
        answer.unwrap_or_else(|_| {
            let text = format!("{node} has not answered within {within:?}. {MAY_BE_DONE}");
            Err(Miss::Refused(Failure::new(text)))
        })
    }

    /// Lets `receive` read the answer of the first node that gives one. Fails if that node freezes meanwhile.
    pub(super) async fn download<T>(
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

    /// As [`Self::download`], from one node. A failure of `receive` is final.
    pub(super) async fn download_from<T>(
        &self,
        node: &str,
        path: &str,
        receive: impl AsyncFnOnce(Response) -> Result<T, Failure>,
    ) -> Answer<T> {
        let answer = self.send(node, Request::get(path), Body::empty()).await?;
        let (node, _) = self.routes.resolve(node);
        match while_alive(&self.http, &node, receive(answer)).await {
            Ok(received) => received.map_err(Miss::Refused),
            Err(frozen) => Err(Miss::Down(Failure::of(&frozen))),
        }
    }

    /// As [`Self::look`], for an answer that may wait for a quorum. It has no timeout while the node responds.
    pub(super) async fn read<T: DeserializeOwned>(
        &self,
        node: &str,
        path: &str,
    ) -> Result<T, Failure> {
        parse(node, &self.read_body(node, path).await?)
    }

    fn read_body<'a>(
        &'a self,
        node: &'a str,
        path: &'a str,
    ) -> BoxFuture<'a, Result<Bytes, Failure>> {
        Box::pin(async move {
            let answer = self.send(node, Request::get(path), Body::empty()).await;
            body(node, answer.map_err(Miss::failure)?).await
        })
    }

    /// Gets JSON from one node, with a short timeout.
    pub(super) async fn look<T: DeserializeOwned>(
        &self,
        node: &str,
        path: &str,
    ) -> Result<T, Failure> {
        let body = self.get_body(node, path).await.map_err(Miss::failure)?;
        parse(node, &body)
    }

    /// Gets plain text from one node, with a short timeout.
    pub(super) async fn look_at_text(&self, node: &str, path: &str) -> Result<String, Failure> {
        let body = self.get_body(node, path).await.map_err(Miss::failure)?;
        Ok(String::from_utf8_lossy(&body).into_owned())
    }

    /// As [`Self::look`], but the error says whether another node may answer.
    pub(super) async fn get<T: DeserializeOwned>(&self, node: &str, path: &str) -> Answer<T> {
        parse(node, &self.get_body(node, path).await?).map_err(Miss::Elsewhere)
    }

    fn get_body<'a>(&'a self, node: &'a str, path: &'a str) -> BoxFuture<'a, Answer<Bytes>> {
        Box::pin(async move {
            let exchange = async {
                let answer = self.send(node, Request::get(path), Body::empty()).await?;
                body(node, answer).await.map_err(Miss::Elsewhere)
            };
            let answer = timeout(LOOK_WITHIN, exchange).await;
            answer.unwrap_or_else(|_| {
                let text = format!("{node} has not answered within {LOOK_WITHIN:?}");
                Err(Miss::Down(Failure::new(text)))
            })
        })
    }

    /// The given nodes, except those that a recovery has left out. Those may still elect a leader
    /// among themselves, and serve a state that is no longer the group's.
    ///
    /// Fails if only such nodes were given, or if the nodes belong to different clusters.
    pub(super) async fn nodes_of_newest_epoch(&self) -> Result<Vec<&str>, Failure> {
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
    pub(super) async fn at_the_leader_with<T>(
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
                    Err(Miss::Refused(failure) | Miss::Unknown(failure)) => return Err(failure),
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

    /// Sends one request, and classifies any failure as a [`Miss`]. The future is boxed, because
    /// the compiler would otherwise prove again for each caller that it is `Send`.
    fn send<'a>(
        &'a self,
        node: &'a str,
        request: Builder,
        body: Body,
    ) -> BoxFuture<'a, Answer<Response>> {
        Box::pin(async move {
            let (node, relay_to) = &self.routes.resolve(node);
            let path = request
                .uri_ref()
                .map(ToString::to_string)
                .unwrap_or_default();
            let url = format!("{}{path}", node.trim_end_matches('/'));

            // Ask the server not to wait for a leader. This client retries by itself, on all its
            // nodes and within its own timeout.
            let request = request
                .header("prefer", "wait=0")
                .extension(AsLocalOperator::default());
            let invalid = |error| {
                let text =
                    format!("{node}: {error}. --nodes takes URLs, as in http://HOST:PORT/raft");
                Miss::Refused(Failure::new(text))
            };
            let mut request = request.uri(url).body(body).map_err(invalid)?;
            if let Some(token) = &self.token {
                request.headers_mut().insert(AUTHORIZATION, token.clone());
            }
            if let Some(host) = *relay_to {
                request.headers_mut().insert(RELAY_TO, host.into());
            }

            let only_reads = request.method() == Method::GET;
            let lost = match while_alive(&self.http, node, self.http.send(request)).await {
                Ok(Ok(answer)) if answer.status() == StatusCode::OK => return Ok(answer),
                Ok(Ok(answer)) => {
                    let mut problem = read_problem(node, answer).await;
                    problem.message = self.names.replace_ids(&problem.message);
                    return Err(Miss::of_problem(problem, only_reads));
                }
                Ok(Err(error)) if error.is_unreachable() => {
                    return Err(Miss::Down(Failure::of(&error)));
                }
                Ok(Err(error)) if error.is_unsent => {
                    return Err(Miss::Elsewhere(Failure::of(&error)));
                }
                Ok(Err(error)) => Failure::of(&error),
                Err(frozen) => Failure::of(&frozen),
            };

            Err(if only_reads {
                Miss::Elsewhere(lost)
            } else {
                Miss::Unknown(Failure::new(format!("{lost}. {MAY_BE_DONE}")))
            })
        })
    }
}

/// Addresses a request to one particular node or host. Any other one relays the request, or rejects
/// it.
///
/// A URL does not identify a node: behind a load balancer, each request may reach a different one.
pub(super) fn for_node(node: u64, path: &str) -> String {
    let separator = if path.contains('?') { '&' } else { '?' };
    format!("{path}{separator}node={node}")
}

const MAY_BE_DONE: &str = "The request may still be carried out: see `status`";
const WRONG_URL: &str = "Is that the address of the admin API?";
const PATH_HINT: &str = "It usually ends with /raft";

fn encode(request: &impl Serialize) -> Result<Bytes, Failure> {
    let json = serde_json::to_vec(request).or_fail(|| "cannot encode the request".into())?;
    Ok(json.into())
}

/// Reads the body of an error response, which may also come from a proxy or from a different program.
async fn read_problem(node: &str, answer: Response) -> Problem {
    let status = answer.status();
    let is_usual_url = node.ends_with("/raft") || node.contains("/raft/");

    let text = body(node, answer).await;
    match text.and_then(|text| parse::<Problem>(node, &text)) {
        // A service returns this code for an unknown path, but so does the admin API for an unknown
        // copy or node. So blame the URL only if it looks unusual.
        Ok(body) if status == StatusCode::NOT_FOUND && body.code == "refused" && !is_usual_url => {
            let text = format!("{node} answers: {}. {WRONG_URL} {PATH_HINT}", body.message);
            Problem::new(status, "refused", &text)
        }
        Ok(body) => {
            let hint = if status == StatusCode::UNAUTHORIZED {
                " (see --token, --key for the cluster's secret, or --cert and --key)"
            } else {
                ""
            };
            let text = format!("{}{hint}", body.message);

            // The status is not a part of the JSON.
            let mut problem = Problem::new(status, &body.code, &text);
            problem.leader = body.leader;
            problem
        }
        Err(_) => {
            let hint = if status == StatusCode::BAD_REQUEST && node.starts_with("http://") {
                "A node with `https = true` needs https://"
            } else {
                PATH_HINT
            };
            let text = format!("{node} answers with {status}. {WRONG_URL} {hint}");
            Problem::new(status, "refused", &text)
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse as _;

    use super::*;

    #[tokio::test]
    async fn only_an_unusual_url_is_blamed_for_something_that_is_not_found() {
        for (url, is_blamed) in [
            ("http://a", true),
            ("http://a/raft", false),
            ("http://a/raft/groups/7", false),
        ] {
            let answer = Problem::new(StatusCode::NOT_FOUND, "refused", &"no such copy");
            let problem = read_problem(url, answer.into_response()).await;

            assert_eq!(problem.message.contains(WRONG_URL), is_blamed, "{url}");
        }
    }
}
