//! Access control of the admin API.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::{ConnectInfo, Request, State};
use axum::http::header::{AUTHORIZATION, HOST, HeaderName, ORIGIN, REFERER};
use axum::http::{HeaderValue, StatusCode, Uri};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use futures_util::future::{BoxFuture, select_all};
use hyper::body::Frame;
use raft_base::Problem;
use raft_core::id::ClusterId;
use raft_transport_stream::tls::secret_lines;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use tokio::sync::watch;

use crate::ClientCertificate;
use crate::local::{self, KnownLocalOperator};
use crate::shared::{ServerAddress, TakesSecret};

/// Decides who may use the admin API, and the other routes of a service that it [guards](Access::guard).
#[derive(Clone, Debug)]
pub enum Access {
    /// Local clients may read and write: both ends of their connection have loopback addresses. A request with a forwarding header
    /// (`Forwarded`, `X-Forwarded-*`, `X-Real-IP` or `Via`) has come through a reverse proxy, and is not local. A proxy that adds
    /// none of them, and connects to a loopback address, makes every client local.
    ///
    /// So [`Right::Operate`] also needs the server's local token, which it gives only to its own user and to root, through a Unix socket.
    /// `raftctl` and the other nodes fetch it by themselves, and so does a request with [`AsLocalOperator`](crate::AsLocalOperator).
    /// `raftctl token` prints it.
    ///
    /// Only an [`HttpServer`](crate::HttpServer) tells its own end. With a different server, every loopback address of a
    /// client counts, except 127.0.0.6, which Istio's sidecar uses. Outside Linux, such a server offers the local token only if
    /// the options of the admin API have its URL.
    Loopback,
    /// Every client with a token may use it, from anywhere. Use this only on a server with TLS, because
    /// anybody on the way can read a token that is sent in plain text. Nodes send each other the operate token.
    Tokens(Tokens),
    /// Every client with a certificate may use it, from anywhere. This needs an
    /// [`HttpServer`](crate::HttpServer) with TLS.
    Certificates(Certificates),
    /// A client may use it if one of these rules grants it.
    Any(Vec<Access>),
    /// The current rule decides. It may change while the server runs.
    Current(CurrentAccess),
}

/// A rule that can be replaced while servers use it. A clone is a handle to the same rule.
#[derive(Clone, Debug)]
pub struct CurrentAccess(Arc<watch::Sender<Access>>);

/// Bearer tokens that grant permissions. A client sends one in a header: `Authorization: Bearer TOKEN`. An empty one
/// grants nothing, and neither does a placeholder such as `${TOKEN}`.
/// White space around a token, such as the line feed at the end of a file, is ignored.
///
/// During a rotation, a field holds several tokens, one on each line. All are valid, and nodes send the first to each other.
/// Among several lines, one that begins with `#` is a comment.
#[derive(Clone, Default)]
pub struct Tokens {
    /// The token with [`Right::Read`].
    pub read: String,
    /// The token with [`Right::Write`].
    pub write: String,
    /// The token with [`Right::Operate`].
    pub operate: String,
}

impl std::fmt::Debug for Tokens {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Tokens(..)")
    }
}

/// The permissions of client certificates (mTLS). Every certificate that a trusted CA has signed may read.
/// A holder of the cluster's secret has every permission.
#[derive(Clone, Debug)]
pub struct Certificates {
    /// The nodes of this cluster have [`Right::Operate`], because they forward requests to each other.
    pub cluster: ClusterId,
    /// The DNS names in certificates that have [`Right::Write`].
    pub writers: Vec<String>,
    /// The DNS names in certificates that have [`Right::Operate`].
    pub operators: Vec<String>,
}

/// The permission that a request needs. Each permission includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[doc(alias = "Permission")]
pub enum Right {
    /// To read the state of the node and its group, and the data of the service.
    Read,
    /// To change the data of the service. The admin API has no such request; it is for the service's own routes.
    Write,
    /// To change the group, or to copy all its data.
    Operate,
}

const NO_TOKEN: &str = "no_token";
const NO_CERTIFICATE: &str = "no_certificate";
const NO_RIGHT: &str = "no_right";
const NEEDS_LOCAL_TOKEN: &str = "the operate permission needs this node's current token, which `raftctl token --nodes URL` prints on \
     its machine, for its user and for root: send it as Authorization: Bearer TOKEN, or with --token. Nodes of different users, or with \
     a proxy between them, need the cluster's secret, or https = true";
/// The address from which Istio's sidecar passes on the connections of remote clients.
const SIDECAR: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 6);

impl Access {
    /// Rejects every request to these routes that lacks the permission. A streamed request or response body fails
    /// as soon as a [`CurrentAccess`] no longer grants it.
    pub fn guard<S>(&self, routes: Router<S>, right: Right) -> Router<S>
    where
        S: Clone + Send + Sync + 'static,
    {
        routes.route_layer(from_fn_with_state((self.clone(), right), answer))
    }

    /// Does what [`Access::guard`] does for one request, in a middleware that chooses the permission itself.
    pub async fn admit(&self, right: Right, mut request: Request, next: Next) -> Response {
        match self.admission(right, &mut request) {
            Ok(admission) => admission.limit_response(next.run(request).await),
            Err(problem) => problem.into_response(),
        }
    }

    /// The first half of [`Access::admit`], for a middleware that has further steps.
    ///
    /// # Errors
    /// As [`Access::check`].
    #[doc(hidden)]
    pub fn admission(&self, right: Right, request: &mut Request) -> Result<Admission<'_>, Problem> {
        check_site(right, request)?;
        let proof = Proof::of(request);
        self.grant(right, &proof)?;
        let admission = Admission {
            access: self,
            right,
            proof,
        };
        admission.limit(request.body_mut());
        Ok(admission)
    }

    /// Checks whether a request has the permission now. [`Access::guard`] and [`Access::admit`] also end streams.
    ///
    /// # Errors
    /// The [`Problem`] says how to authenticate. Send it as the response.
    pub fn check(&self, right: Right, request: &Request) -> Result<(), Problem> {
        check_site(right, request)?;
        self.grant(right, &Proof::of(request))
    }

    fn grant(&self, right: Right, proof: &Proof) -> Result<(), Problem> {
        match self {
            Self::Loopback => check_loopback(right, proof),
            Self::Tokens(tokens) => tokens.check(right, proof),
            Self::Certificates(certificates) => certificates.check(right, proof),
            Self::Current(current) => current.0.borrow().grant(right, proof),
            Self::Any(rules) => {
                let mut refusals = Vec::new();
                for rule in rules {
                    match rule.grant(right, proof) {
                        Ok(()) => return Ok(()),
                        Err(refusal) => refusals.push(refusal),
                    }
                }

                // A client that has sent a token needs no advice on the other proofs.
                let is_of_token = |refusal: &Problem| refusal.code == NO_TOKEN;
                if proof.authorization.is_some() && refusals.iter().any(is_of_token) {
                    refusals.retain(|refusal| is_of_token(refusal) || refusal.code == NO_RIGHT);
                }

                // The last refusal gives the code, by which the web UI knows whether to ask for a token.
                if refusals
                    .last()
                    .is_some_and(|last| last.code == NO_CERTIFICATE)
                    && let Some(position) = refusals.iter().position(is_of_token)
                {
                    let of_token = refusals.remove(position);
                    refusals.push(of_token);
                }
                Err(Problem::of_all(&refusals))
            }
        }
    }

    /// Subscribes to every part of the rule that can be replaced.
    fn subscribe(&self) -> Vec<watch::Receiver<Self>> {
        match self {
            Self::Loopback | Self::Tokens(_) | Self::Certificates(_) => Vec::new(),
            Self::Any(rules) => rules.iter().flat_map(Self::subscribe).collect(),
            Self::Current(current) => {
                let outer = current.0.subscribe();
                let mut parts = outer.borrow().subscribe();
                parts.push(outer);
                parts
            }
        }
    }

    /// Whether every program on this machine may read and write.
    #[doc(hidden)]
    pub fn trusts_local_clients(&self) -> bool {
        match self {
            Self::Loopback => true,
            Self::Tokens(_) | Self::Certificates(_) => false,
            Self::Any(rules) => rules.iter().any(Self::trusts_local_clients),
            Self::Current(current) => current.0.borrow().trusts_local_clients(),
        }
    }

    /// The token with which a node passes requests on.
    #[doc(hidden)]
    pub fn own_token(&self) -> Option<String> {
        match self {
            Self::Loopback | Self::Certificates(_) => None,
            Self::Tokens(tokens) => each_token(&tokens.operate).next().map(str::to_owned),
            Self::Any(rules) => rules.iter().find_map(Self::own_token),
            Self::Current(current) => current.0.borrow().own_token(),
        }
    }
}

impl CurrentAccess {
    /// Starts with this rule.
    pub fn new(access: Access) -> Self {
        Self(Arc::new(watch::Sender::new(access)))
    }

    /// Replaces the rule. The new one judges the next request, and the streams that are open behind an
    /// [`Access::guard`].
    pub fn set(&self, access: Access) {
        self.0.send_replace(access);
    }
}

async fn answer(
    State((access, right)): State<(Access, Right)>,
    request: Request,
    next: Next,
) -> Response {
    access.admit(right, request, next).await
}

/// The permission of a request in progress, and the credentials that it rests on.
#[doc(hidden)]
#[must_use = "a streamed response must end with the permission"]
pub struct Admission<'a> {
    access: &'a Access,
    right: Right,
    proof: Proof,
}

/// An [`Admission`] that a stream owns.
struct Grant {
    access: Access,
    right: Right,
    proof: Proof,
}

/// The parts of a request that a rule judges.
///
/// It shares no header with the request. That would keep a whole read buffer in memory until the response has ended.
#[derive(Clone)]
struct Proof {
    from: Option<SocketAddr>,
    /// `None` with a server of a different kind.
    to: Option<SocketAddr>,
    /// Whether the URL has an IP address or `localhost`. Set only over loopback.
    has_local_name: bool,
    is_proxied: bool,
    /// Whether the client has the local token, or needs none.
    is_local_operator: bool,
    /// Never the local token, which clients send unasked, after any other one.
    authorization: Option<HeaderValue>,
    certificate: Option<ClientCertificate>,
    server_takes_secret: bool,
}

impl Proof {
    fn of(request: &Request) -> Self {
        let (headers, extensions) = (request.headers(), request.extensions());
        let is_forwarding = |name: &str| {
            matches!(name, "forwarded" | "via" | "x-real-ip") || name.starts_with("x-forwarded-")
        };
        let authorizations = || headers.get_all(AUTHORIZATION).iter();
        let authorization = authorizations().find(|line| !is_local_token(line));

        let mut proof = Self {
            from: extensions.get().map(|ConnectInfo(from)| *from),
            to: extensions.get().map(|ServerAddress(to)| *to),
            has_local_name: false,
            is_proxied: headers.keys().map(HeaderName::as_str).any(is_forwarding),
            is_local_operator: authorizations().any(is_local_token)
                || extensions.get::<KnownLocalOperator>().is_some(),
            authorization: authorization.and_then(|line| line.as_bytes().try_into().ok()),
            certificate: extensions.get().cloned(),
            server_takes_secret: extensions.get::<TakesSecret>().is_some(),
        };
        proof.has_local_name =
            proof.is_over_loopback() && host_of(request).is_some_and(|host| is_local_name(&host));
        proof
    }

    /// The client's address alone proves nothing, because a sidecar connects from a loopback address to that of its pod.
    fn is_over_loopback(&self) -> bool {
        let Some(from) = self.from.map(|from| from.ip().to_canonical()) else {
            return false;
        };

        match self.to {
            Some(to) => from.is_loopback() && to.ip().to_canonical().is_loopback(),
            None => from.is_loopback() && from != SIDECAR,
        }
    }
}

impl Admission<'_> {
    /// Makes a streamed response fail when the permission ends.
    pub fn limit_response(self, mut response: Response) -> Response {
        self.limit(response.body_mut());
        response
    }

    fn limit(&self, body: &mut Body) {
        if body.size_hint().exact().is_none() && !body.is_end_stream() {
            let grant = Grant {
                access: self.access.clone(),
                right: self.right,
                proof: self.proof.clone(),
            };
            *body = Body::new(WhileGranted {
                body: std::mem::take(body),
                revoked: Some(Box::pin(grant.end())),
            });
        }
    }
}

impl std::fmt::Debug for Admission<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Admission").field(&self.right).finish()
    }
}

/// A streamed body that fails when the permission ends. A regular end would pass for a complete body.
struct WhileGranted {
    body: Body,
    /// `None` after the end of the body.
    revoked: Option<BoxFuture<'static, Problem>>,
}

impl HttpBody for WhileGranted {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Some(revoked) = &mut self.revoked else {
            return Poll::Ready(None);
        };
        let next = match revoked.as_mut().poll(context) {
            Poll::Ready(refusal) => Some(Err(axum::Error::new(refusal))),
            Poll::Pending => ready!(Pin::new(&mut self.body).poll_frame(context)),
        };

        if !matches!(next, Some(Ok(_))) {
            self.revoked = None;
            self.body = Body::empty();
        }
        Poll::Ready(next)
    }
}

impl Grant {
    /// Waits until the rule no longer grants the permission.
    async fn end(self) -> Problem {
        loop {
            let mut parts = self.access.subscribe();
            if let Err(refusal) = self.access.grant(self.right, &self.proof) {
                return refusal;
            }
            if parts.is_empty() {
                return std::future::pending().await;
            }
            // An error means that a nested rule is gone, which is a change too.
            let _ = select_all(parts.iter_mut().map(|part| Box::pin(part.changed()))).await;
        }
    }
}

/// Whether a request comes from this machine, and not through a proxy.
#[doc(hidden)]
pub fn is_local(request: &Request) -> bool {
    let proof = Proof::of(request);
    proof.is_over_loopback() && !proof.is_proxied
}

/// Removes the local token of this process from a request, and returns whether it was there.
#[doc(hidden)]
pub fn take_local_token(request: &mut Request) -> bool {
    let headers = request.headers_mut();
    if !headers.get_all(AUTHORIZATION).iter().any(is_local_token) {
        return false;
    }

    let lines = headers.get_all(AUTHORIZATION).iter();
    let others: Vec<_> = lines
        .filter(|line| !is_local_token(line))
        .cloned()
        .collect();
    headers.remove(AUTHORIZATION);
    headers.extend(others.into_iter().map(|line| (AUTHORIZATION, line)));
    true
}

fn is_local_token(authorization: &HeaderValue) -> bool {
    let given = bearer(Some(authorization));
    given.is_some_and(|given| local::own_token().is_some_and(|own| is_same(given, own.as_bytes())))
}

fn bearer(authorization: Option<&HeaderValue>) -> Option<&[u8]> {
    let (scheme, token) = authorization?
        .as_bytes()
        .split_at_checked("Bearer ".len())?;
    scheme
        .eq_ignore_ascii_case(b"Bearer ")
        .then(|| token.trim_ascii())
}

fn check_loopback(right: Right, proof: &Proof) -> Result<(), Problem> {
    // A browser on this machine may have a page open whose site gives this machine's address as its own.
    let text = match (proof.is_over_loopback(), proof.has_local_name) {
        (true, _) if proof.is_proxied => "a request through a proxy needs a token or a certificate",
        (true, true) if right < Right::Operate || proof.is_local_operator => return Ok(()),
        (true, true) => {
            return Err(Problem::new(
                StatusCode::UNAUTHORIZED,
                NO_TOKEN,
                &NEEDS_LOCAL_TOKEN,
            ));
        }
        (true, false) => "without a token or a certificate, use the address 127.0.0.1 in the URL",
        (false, _) if proof.from.is_none() => {
            "the HTTP server does not pass on the client's address: serve the routes with Embedded::http_server, or \
             with axum's into_make_service_with_connect_info::<SocketAddr>()"
        }
        (false, _) => {
            "without authentication, this API accepts only requests from its own machine to 127.0.0.1"
        }
    };
    Err(Problem::new(StatusCode::FORBIDDEN, "not_local", &text))
}

/// Whether a `Host` header has an IP address or `localhost`.
fn is_local_name(header: &HeaderValue) -> bool {
    // The usual ones need no URL, whose parser allocates.
    let text = header.to_str().unwrap_or_default();
    if text.parse::<SocketAddrV4>().is_ok() || text.parse::<Ipv4Addr>().is_ok() {
        return true;
    }

    let url = url(Some(header));
    let host = url.as_ref().and_then(Uri::host).unwrap_or_default();
    is_address(host) || host.eq_ignore_ascii_case("localhost")
}

fn is_address(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']);
    address.parse::<std::net::IpAddr>().is_ok()
}

fn check_site(right: Right, request: &Request) -> Result<(), Problem> {
    if right > Right::Read && is_of_another_site(request) {
        let text = "cross-site requests are rejected";
        return Err(Problem::new(StatusCode::FORBIDDEN, "other_site", &text));
    }
    Ok(())
}

/// Browsers send `Origin` with every request that changes something, but not with the `GET` of a link or an image. For
/// that they send `Sec-Fetch-Site`, and older ones only `Referer`.
fn is_of_another_site(request: &Request) -> bool {
    let headers = request.headers();
    // An authority is HOST:PORT, and compares without regard to case.
    let authority = |value: Option<&HeaderValue>| url(value)?.into_parts().authority;
    let differs = |name| {
        headers.contains_key(&name)
            && authority(headers.get(&name)) != authority(host_of(request).as_ref())
    };
    differs(ORIGIN)
        || match headers.get("sec-fetch-site") {
            Some(site) => site != "same-origin" && site != "none",
            None => differs(REFERER),
        }
}

/// A server of a different kind leaves the host of an HTTP/2 request in its URL.
fn host_of(request: &Request) -> Option<HeaderValue> {
    match request.headers().get(HOST) {
        Some(host) => Some(host.clone()),
        None => request.uri().authority()?.as_str().parse().ok(),
    }
}

fn url(header: Option<&HeaderValue>) -> Option<Uri> {
    header?.to_str().ok()?.parse().ok()
}

impl Tokens {
    fn check(&self, right: Right, proof: &Proof) -> Result<(), Problem> {
        let given = bearer(proof.authorization.as_ref());
        let is = |field: &str| {
            given.is_some_and(|given| {
                each_token(field).any(|token| is_same(given, token.as_bytes()))
            })
        };
        let granted = [
            (&self.operate, Right::Operate),
            (&self.write, Right::Write),
            (&self.read, Right::Read),
        ];
        let granted = granted.into_iter().find(|(token, _)| is(token));
        match granted {
            Some((_, granted)) => granted.check("token", right),
            None => {
                let text = match given {
                    Some(_) => "the token is not valid: send a token that this node accepts",
                    None if proof.is_local_operator => {
                        "send a token of [access], such as operate_token: the local token does not count on this node"
                    }
                    None => "send a token: Authorization: Bearer TOKEN",
                };
                Err(Problem::new(StatusCode::UNAUTHORIZED, NO_TOKEN, &text))
            }
        }
    }
}

/// The tokens in a field that grant something.
fn each_token(field: &str) -> impl Iterator<Item = &str> {
    secret_lines::read(field)
        .filter(|line| !line.is_placeholder())
        .map(|line| line.text)
}

impl Right {
    /// Checks whether this right, which the client has by its `proof`, is enough.
    fn check(self, proof: &str, needed: Self) -> Result<(), Problem> {
        let may = match self {
            _ if self >= needed => return Ok(()),
            Self::Read => "read",
            Self::Write | Self::Operate => "read and write data",
        };
        let text = format!("permission denied: this {proof} may only {may}");
        Err(Problem::new(StatusCode::FORBIDDEN, NO_RIGHT, &text))
    }
}

impl Certificates {
    fn check(&self, right: Right, proof: &Proof) -> Result<(), Problem> {
        let Some(shown) = &proof.certificate else {
            let text = if proof.server_takes_secret {
                "prove the cluster's secret, which raftctl takes as --key FILE or RAFT_TLS_SECRET"
            } else {
                "present a client certificate that the cluster's CA has signed"
            };
            return Err(Problem::new(
                StatusCode::UNAUTHORIZED,
                NO_CERTIFICATE,
                &text,
            ));
        };
        let is_node = shown.node.is_some_and(|node| node.is_in(self.cluster));
        let is_among = |names: &[String]| shown.names.iter().any(|name| names.contains(name));
        let granted = match () {
            () if is_node || shown.holds_secret || is_among(&self.operators) => Right::Operate,
            () if is_among(&self.writers) => Right::Write,
            () => Right::Read,
        };
        granted.check("certificate", right)
    }
}

/// Compares the whole token, so that the time does not depend on how much of it is right. An empty token is
/// never valid.
fn is_same(given: &[u8], token: &[u8]) -> bool {
    let differences = given.iter().zip(token).fold(0, |all, (a, b)| all | (a ^ b));
    !token.is_empty() && given.len() == token.len() && differences == 0
}

/// The permissions of HTTPS clients, as a section of any configuration file. Every client with a certificate that the
/// cluster's CA has signed may read.
///
/// In a file, each token may be a list of tokens, which become the lines of its field, as in [`Tokens`].
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AccessConfig {
    /// The names in certificates that may change the data of the service, and not the group.
    pub writers: Vec<String>,
    /// The names in certificates that may change the data and the group (`raftctl certs --operator NAME`).
    pub operators: Vec<String>,
    /// A token that gives [`Right::Read`]. An empty token gives nothing.
    #[serde(deserialize_with = "secret")]
    pub read_token: String,
    /// A token that gives [`Right::Write`]. An empty token gives nothing.
    #[serde(deserialize_with = "secret")]
    pub write_token: String,
    /// A token that gives [`Right::Operate`]. An empty token gives nothing.
    #[serde(deserialize_with = "secret")]
    pub operate_token: String,
}

/// Permissions were configured for a server without TLS. Tokens would travel in plain text, and no client could present
/// a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "[access] grants permissions by certificates and tokens, which need HTTPS: write https = true"
)]
pub struct NeedsTls;

/// Reads a token, or a list of them. The usual error for a value of the wrong type would quote it.
fn secret<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Secret {
        One(String),
        Several(Vec<String>),
    }

    let field = match Secret::deserialize(from) {
        // An environment variable is read as a list only after it has failed as a string.
        Ok(Secret::One(token)) if !is_written_as_list(&token) => token,
        Ok(Secret::Several(tokens)) => secret_lines::of_list(&tokens),
        Ok(Secret::One(_)) | Err(_) => {
            return Err(D::Error::custom(
                "a token must be a string, or a list of strings: put each in quotes",
            ));
        }
    };
    without_public_lines(field).map_err(D::Error::custom)
}

/// Fails if the field has nothing but lines that anybody can know.
fn without_public_lines(field: String) -> Result<String, String> {
    let mut real = Vec::new();
    let mut public = None;
    for line in secret_lines::read(&field) {
        match line.fault() {
            Some(fault) => public = Some(fault),
            None => real.push(line.text.to_owned()),
        }
    }

    match public {
        None => Ok(field),
        Some(fault) if real.is_empty() => Err(format!(
            "the token {fault}. Make one with `head -c 32 /dev/urandom | base64`"
        )),
        Some(fault) => {
            tracing::warn!("a token in [access] {fault}. That line grants nothing");
            Ok(secret_lines::of_list(&real))
        }
    }
}

/// `[]` counts too, or it would be a token that anybody can guess.
fn is_written_as_list(text: &str) -> bool {
    let inner = text
        .trim()
        .strip_prefix('[')
        .and_then(|it| it.strip_suffix(']'));
    inner
        .map(str::trim)
        .is_some_and(|it| it.is_empty() || it.starts_with(['"', '\'']))
}

impl AccessConfig {
    /// The rule for a server with or without TLS. Without it, only programs on the same machine have access: see
    /// [`Access::Loopback`].
    ///
    /// # Errors
    /// [`NeedsTls`].
    pub fn rule(&self, cluster: ClusterId, has_tls: bool) -> Result<Access, NeedsTls> {
        if !has_tls {
            return match *self == Self::default() {
                true => Ok(Access::Loopback),
                false => Err(NeedsTls),
            };
        }

        let mut rules = vec![Access::Certificates(Certificates {
            cluster,
            writers: self.writers.clone(),
            operators: self.operators.clone(),
        })];
        // A node that has no token must not ask for one.
        let fields = [&self.read_token, &self.write_token, &self.operate_token];
        if fields
            .iter()
            .any(|field| each_token(field).next().is_some())
        {
            rules.push(Access::Tokens(Tokens {
                read: self.read_token.clone(),
                write: self.write_token.clone(),
                operate: self.operate_token.clone(),
            }));
        }
        Ok(Access::Any(rules))
    }
}

impl std::fmt::Debug for AccessConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AccessConfig")
            .field("writers", &self.writers)
            .field("operators", &self.operators)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use axum::routing::any;
    use futures_util::FutureExt as _;
    use futures_util::StreamExt as _;
    use futures_util::stream::{pending, repeat};
    use raft_transport_stream::tls::NamePattern;
    use tower_service::Service as _;

    use super::*;
    use crate::{HttpClient, HttpServer};

    const FORBIDDEN: Option<StatusCode> = Some(StatusCode::FORBIDDEN);
    const UNAUTHORIZED: Option<StatusCode> = Some(StatusCode::UNAUTHORIZED);

    /// The status of the rejection. `None` if the request is granted.
    fn code(access: &Access, right: Right, request: &Request) -> Option<StatusCode> {
        let refusal = access.check(right, request).err();
        refusal.map(|problem| problem.status())
    }

    fn with_token(token: &str) -> Request {
        let request = Request::builder().header(AUTHORIZATION, format!("Bearer {token}"));
        request.body(Body::empty()).unwrap()
    }

    fn from(address: &str, headers: &[(&'static str, &str)]) -> Request {
        let address: SocketAddr = address.parse().unwrap();
        let request = Request::builder().extension(ConnectInfo(address));
        let mut request = request.body(Body::empty()).unwrap();
        for (name, value) in [("host", "localhost:9001")].iter().chain(headers) {
            request.headers_mut().insert(*name, value.parse().unwrap());
        }
        request
    }

    fn local(headers: &[(&'static str, &str)]) -> Request {
        from("127.0.0.1:9", headers)
    }

    fn tokens(read: &str, write: &str, operate: &str) -> Access {
        Access::Tokens(Tokens {
            read: read.into(),
            write: write.into(),
            operate: operate.into(),
        })
    }

    #[test]
    fn without_tokens_only_the_own_machine_is_served() {
        let code = |request| code(&Access::Loopback, Right::Write, &request);
        assert_eq!(code(local(&[])), None);
        assert_eq!(code(from("10.0.0.1:9", &[])), FORBIDDEN);
        assert_eq!(code(Request::default()), FORBIDDEN);
    }

    #[test]
    fn a_local_client_operates_only_with_the_local_token_and_that_serves_nobody_else() {
        let own = format!("Bearer {}", local::own_token().unwrap());
        let own = [("authorization", own.as_str())];
        let operate = |access, request| code(&access, Right::Operate, &request);

        assert_eq!(operate(Access::Loopback, local(&own)), None);
        assert_eq!(operate(Access::Loopback, local(&[])), UNAUTHORIZED);
        let guess = local(&[("authorization", "Bearer guess")]);
        assert_eq!(operate(Access::Loopback, guess), UNAUTHORIZED);
        assert_eq!(
            operate(Access::Loopback, from("10.0.0.1:9", &own)),
            FORBIDDEN
        );
        assert_eq!(operate(tokens("", "", "change"), local(&own)), UNAUTHORIZED);

        let refusal = tokens("", "", "change").check(Right::Operate, &local(&own));
        assert!(refusal.unwrap_err().message.contains("operate_token"));
    }

    #[test]
    fn a_placeholder_or_a_comment_is_no_token() {
        for public in [
            "${OPERATE_TOKEN}",
            "$TOKEN",
            "%TOKEN%",
            "--------",
            "# Operators",
        ] {
            for field in [public.to_owned(), format!("{public}\nreal")] {
                let access = tokens("", "", &field);
                let code = code(&access, Right::Read, &with_token(public));
                assert_eq!(code, UNAUTHORIZED, "{field}");
                assert_ne!(access.own_token().as_deref(), Some(public));
            }
        }
    }

    #[test]
    fn a_configuration_rejects_a_public_text_as_its_only_token_and_drops_one_beside_a_real_token() {
        let read = |token| {
            serde_json::from_value::<AccessConfig>(serde_json::json!({ "read_token": token }))
        };
        let file = tempfile::NamedTempFile::new().unwrap();

        for (public, expected) in [
            ("${TOKEN}", "placeholder"),
            (file.path().to_str().unwrap(), "path"),
        ] {
            let error = read(vec![public]).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");

            let field = read(vec![public, "#real", "new"]).unwrap().read_token;
            assert_eq!(Vec::from_iter(each_token(&field)), ["#real", "new"]);
        }
    }

    #[test]
    fn a_client_is_local_only_if_both_ends_are_loopback() {
        for (client, server, expected) in [
            ("127.0.0.1:9", Some("127.0.0.1:1"), None),
            ("127.0.0.6:9", Some("127.0.0.6:1"), None),
            ("[::ffff:127.0.0.1]:9", Some("[::ffff:127.0.0.1]:1"), None),
            ("127.0.0.6:9", Some("10.0.0.1:1"), FORBIDDEN),
            ("127.0.0.1:9", Some("10.0.0.1:1"), FORBIDDEN),
            ("10.0.0.1:9", Some("127.0.0.1:1"), FORBIDDEN),
            ("127.0.0.2:9", None, None),
            ("127.0.0.6:9", None, FORBIDDEN),
        ] {
            let mut request = from(client, &[]);
            if let Some(server) = server {
                let server = ServerAddress(server.parse().unwrap());
                request.extensions_mut().insert(server);
            }

            let code = code(&Access::Loopback, Right::Write, &request);
            assert_eq!(code, expected, "{client} to {server:?}");
        }
    }

    #[tokio::test]
    async fn the_server_tells_the_address_to_which_a_client_has_connected() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let echo = async |request: Request| Proof::of(&request).to.unwrap().to_string();
        let routes = Router::new().fallback(echo);
        tokio::spawn(HttpServer::new(listener).serve(routes, std::future::pending()));

        let request = Request::get(format!("http://{address}/")).body(Body::empty());
        let response = HttpClient::new().send(request.unwrap()).await.unwrap();

        let told = axum::body::to_bytes(response.into_body(), usize::MAX).await;
        assert_eq!(told.unwrap(), address.to_string());
    }

    #[test]
    fn a_replaced_token_gives_no_right_any_more() {
        let current = CurrentAccess::new(tokens("", "", "old"));
        let access = Access::Any(vec![Access::Current(current.clone())]);
        let code = |token| code(&access, Right::Operate, &with_token(token));
        assert_eq!(code("old"), None);
        current.set(tokens("", "", "new"));
        assert_eq!(code("old"), UNAUTHORIZED);
        assert_eq!(code("new"), None);
        assert_eq!(access.own_token().as_deref(), Some("new"));
    }

    #[test]
    fn both_tokens_of_a_rotation_give_their_right_and_no_more() {
        let config = serde_json::json!({
            "read_token": ["r1", "r2"],
            "write_token": ["w1", "", " w2\n"],
            "operate_token": ["o1", "o2"],
        });
        let config: AccessConfig = serde_json::from_value(config).unwrap();
        let access = config.rule(ClusterId::from_name("orders"), true).unwrap();
        let highest = |token| {
            [Right::Operate, Right::Write, Right::Read]
                .into_iter()
                .find(|right| access.check(*right, &with_token(token)).is_ok())
        };

        assert_eq!(["r1", "r2"].map(highest), [Some(Right::Read); 2]);
        assert_eq!(["w1", "w2"].map(highest), [Some(Right::Write); 2]);
        assert_eq!(["o1", "o2"].map(highest), [Some(Right::Operate); 2]);
        assert_eq!(["", "o1 o2"].map(highest), [None; 2]);
        assert_eq!(access.own_token().as_deref(), Some("o1"));
    }

    async fn send(routes: &Router, token: &str, body: Body) -> Response {
        let request = with_token(token).map(|_| body);
        routes.clone().call(request).await.unwrap()
    }

    #[tokio::test]
    async fn a_stream_ends_when_its_token_does_whether_it_is_busy_or_idle() {
        type Part = Result<&'static str, Problem>;
        let streams: [fn() -> Body; 2] = [
            || Body::from_stream(repeat(Part::Ok("line"))),
            || Body::from_stream(pending::<Part>()),
        ];
        for stream in streams {
            let inner = CurrentAccess::new(tokens("look", "old", ""));
            let outer = CurrentAccess::new(Access::Any(vec![Access::Current(inner.clone())]));
            let routes = Router::new().route("/", any(move || async move { stream() }));
            let routes = Access::Current(outer).guard(routes, Right::Read);
            let open = async |token| {
                let response = send(&routes, token, Body::empty()).await;
                response.into_body().into_data_stream()
            };
            let mut revoked = open("old").await;
            let mut kept = open("look").await;
            let fails = |parts: &mut axum::body::BodyDataStream| {
                matches!(parts.next().now_or_never(), Some(Some(Err(_))))
            };
            assert!(!fails(&mut revoked) && !fails(&mut kept));
            inner.set(tokens("look", "new", ""));
            assert!(fails(&mut revoked) && !fails(&mut kept));
        }
    }

    #[tokio::test]
    async fn an_upload_ends_when_its_token_does() {
        let current = CurrentAccess::new(tokens("look", "old", ""));
        let routes = Router::new().route("/", any(async |_: String| ()));
        let routes = Access::Current(current.clone()).guard(routes, Right::Write);
        let endless = Body::from_stream(pending::<Result<String, Problem>>());
        let mut upload = Box::pin(send(&routes, "old", endless));
        assert!((&mut upload).now_or_never().is_none());
        current.set(tokens("look", "new", ""));
        assert!(upload.now_or_never().unwrap().status().is_client_error());
    }

    #[test]
    fn a_page_of_another_site_cannot_use_the_browser_of_an_operator() {
        let code = |right, host: &str, site: &str| {
            let mut request = local(&[("host", host), ("origin", site)]);
            request.extensions_mut().insert(KnownLocalOperator);
            code(&Access::Loopback, right, &request)
        };
        let own = ("localhost:9001", "http://localhost:9001");
        assert_eq!(code(Right::Operate, own.0, own.1), None);
        let evil = "http://evil.example";
        assert_eq!(code(Right::Operate, own.0, evil), FORBIDDEN);
        assert_eq!(code(Right::Operate, own.0, "null"), FORBIDDEN);
        // The site's name has this machine's address.
        assert_eq!(code(Right::Read, "evil.example", evil), FORBIDDEN);
        assert_eq!(code(Right::Read, "[::1]:9001", "http://[::1]:9001"), None);
    }

    #[test]
    fn a_request_through_a_local_proxy_needs_credentials() {
        let either = Access::Any(vec![Access::Loopback, tokens("look", "", "")]);
        for name in [
            "forwarded",
            "via",
            "x-real-ip",
            "x-forwarded-for",
            "x-forwarded-proto",
        ] {
            let anonymous = code(&Access::Loopback, Right::Read, &local(&[(name, "x")]));
            assert_eq!(anonymous, FORBIDDEN, "{name}");
            let known = local(&[(name, "x"), ("authorization", "Bearer look")]);
            assert_eq!(code(&either, Right::Read, &known), None, "{name}");
        }
    }

    #[test]
    fn a_link_or_an_image_of_a_different_site_starts_no_backup() {
        for (header, expected) in [
            (("sec-fetch-site", "cross-site"), FORBIDDEN),
            (("sec-fetch-site", "same-site"), FORBIDDEN), // A different port.
            (("referer", "http://other.example/page"), FORBIDDEN),
            (("sec-fetch-site", "same-origin"), None),
            (("sec-fetch-site", "none"), None), // A typed URL.
            (("referer", "http://localhost:9001/raft/page"), None),
        ] {
            let mut request = local(&[header]);
            request.extensions_mut().insert(KnownLocalOperator);
            let code = code(&Access::Loopback, Right::Operate, &request);
            assert_eq!(code, expected, "{header:?}");
        }
    }

    #[test]
    fn a_token_from_a_file_matches_under_any_spelling_of_the_scheme() {
        let access = tokens("", "", "secret\n");
        let request = local(&[("authorization", "bearer secret")]);
        assert_eq!(code(&access, Right::Operate, &request), None);
        assert_eq!(access.own_token().as_deref(), Some("secret"));
    }

    #[test]
    fn an_error_in_the_configuration_does_not_quote_a_token() {
        let read = serde_json::from_str::<AccessConfig>(r#"{"read_token": 987654}"#);
        let error = read.unwrap_err().to_string();
        assert!(
            error.contains("in quotes") && !error.contains("987654"),
            "{error}"
        );
    }

    #[test]
    fn certificates_read_and_those_of_operators_and_nodes_operate() {
        let cluster = ClusterId::from_name("orders");
        let rule = Access::Certificates(Certificates {
            cluster,
            writers: vec!["carol".into()],
            operators: vec!["alice".into()],
        });
        let rule = Access::Any(vec![Access::Loopback, rule]);
        let mut node = ClientCertificate::default();
        node.node = NamePattern::default().parse(&NamePattern::default().name(7.into(), cluster));
        assert!(node.node.is_some());
        let code_of = |right, certificate| {
            let request = Request::builder().extension(certificate);
            code(&rule, right, &request.body(Body::empty()).unwrap())
        };
        for (right, name, expected) in [
            (Right::Operate, "alice", None),
            (Right::Read, "bob", None),
            (Right::Write, "carol", None),
            (Right::Operate, "carol", FORBIDDEN),
            (Right::Operate, "bob", FORBIDDEN),
        ] {
            let mut person = ClientCertificate::default();
            person.names = vec![name.into()];
            assert_eq!(code_of(right, person), expected, "{right:?}, {name}");
        }
        assert_eq!(code(&rule, Right::Read, &Request::default()), UNAUTHORIZED);
        assert_eq!(code_of(Right::Operate, node), None);
    }

    #[test]
    fn a_wrong_token_gets_no_advice_on_certificates() {
        let config = AccessConfig {
            read_token: "look".into(),
            ..AccessConfig::default()
        };
        let access = config.rule(ClusterId::from_name("orders"), true).unwrap();
        let advice = |request| access.check(Right::Write, &request).unwrap_err().message;

        let wrong = advice(with_token("wrong"));
        assert_eq!(
            wrong,
            "the token is not valid: send a token that this node accepts"
        );
        assert!(advice(with_token("look")).contains("may only read"));
        assert!(advice(Request::default()).contains("certificate"));
    }

    #[test]
    fn a_rejection_asks_for_a_token_only_if_the_node_has_one() {
        let code_of = |access: &Access| {
            access
                .check(Right::Read, &Request::default())
                .unwrap_err()
                .code
        };
        let config = AccessConfig {
            operators: vec!["ann".into()],
            ..AccessConfig::default()
        };
        let without = config.rule(ClusterId::from_name("orders"), true).unwrap();
        assert_eq!(code_of(&without), NO_CERTIFICATE);

        let mut rules = vec![without, tokens("look", "", "")];
        assert_eq!(code_of(&Access::Any(rules.clone())), NO_TOKEN);
        rules.reverse();
        assert_eq!(code_of(&Access::Any(rules)), NO_TOKEN);
    }

    #[test]
    fn a_token_gives_its_right_and_no_more() {
        let access = tokens("look", "write", "change");
        let code_of = |right, token: &str| code(&access, right, &with_token(token));
        assert_eq!(code_of(Right::Read, "look"), None);
        assert_eq!(code_of(Right::Operate, "change"), None);
        assert_eq!(code_of(Right::Read, "change"), None);
        assert_eq!(code_of(Right::Write, "write"), None);
        assert_eq!(code_of(Right::Write, "look"), FORBIDDEN);
        assert_eq!(code_of(Right::Operate, "look"), FORBIDDEN);
        assert_eq!(code_of(Right::Operate, "write"), FORBIDDEN);
        for wrong in ["", "lool", "looks"] {
            assert_eq!(code_of(Right::Read, wrong), UNAUTHORIZED);
        }
        let empty = Access::Tokens(Tokens::default());
        assert_eq!(code(&empty, Right::Read, &with_token("")), UNAUTHORIZED);
    }

    #[test]
    fn an_admission_does_not_keep_the_buffer_of_the_headers() {
        let buffer = Bytes::from(b"127.0.0.1:9001Bearer token".to_vec());
        let shared = |part| HeaderValue::from_maybe_shared(buffer.slice(part)).unwrap();
        let mut request = Request::get("/")
            .header(HOST, shared(0..14))
            .header(AUTHORIZATION, shared(14..26))
            .extension(ConnectInfo(SocketAddr::from((Ipv4Addr::LOCALHOST, 1))))
            .body(Body::empty())
            .unwrap();

        let access = Access::Loopback;
        let _admission = access.admission(Right::Read, &mut request).unwrap();
        drop(request);
        assert!(buffer.is_unique());
    }
}
