//! Sends one request to one node.
//!
//! A read has a short timeout. A change may take hours, so it waits for as long as the node is
//! alive, unless `--within` limits it. Every failure becomes a [`Miss`].

use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE};
use axum::http::request::Builder;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use futures_util::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::miss::Answer;
use super::{LOOK_WITHIN, Miss, Session};
use crate::api::{Problem, RELAY_TO};
use crate::cli::failure::{Failure, OrFail as _};
use crate::cli::online::response::{body, parse};
use crate::http::AsLocalOperator;
use crate::http::watchdog::while_alive;

const MAY_BE_DONE: &str = "The request may still be carried out: see `status`";
const WRONG_URL: &str = "Is that the address of the admin API?";
const PATH_HINT: &str = "It usually ends with /raft";

impl Session<'_> {
    /// Posts `request` to one node.
    pub(crate) async fn post<T: DeserializeOwned>(
        &self,
        node: &str,
        path: &str,
        request: &impl Serialize,
    ) -> Result<T, Failure> {
        let answer = self.exchange(node, path, request).await;
        answer.map_err(Miss::failure)
    }

    /// Sends JSON to one node, and waits for the whole answer.
    pub(crate) async fn exchange<T: DeserializeOwned>(
        &self,
        node: &str,
        path: &str,
        request: &impl Serialize,
    ) -> Answer<T> {
        let json = encode(request).map_err(Miss::Rejected)?;
        parse(node, &self.post_json(node, path, json).await?).map_err(Miss::Rejected)
    }

    pub(super) fn post_json<'a>(
        &'a self,
        node: &'a str,
        path: &str,
        json: Bytes,
    ) -> BoxFuture<'a, Answer<Bytes>> {
        let request = Request::post(path).header(CONTENT_TYPE, "application/json");
        Box::pin(self.send_change(node, request, json.into()))
    }

    /// Sends a request that changes something, and waits for the whole answer.
    pub(crate) async fn change<T: DeserializeOwned>(
        &self,
        node: &str,
        request: Builder,
        body: Body,
    ) -> Answer<T> {
        parse(node, &self.send_change(node, request, body).await?).map_err(Miss::Rejected)
    }

    async fn send_change(&self, node: &str, request: Builder, content: Body) -> Answer<Bytes> {
        self.require_one_cluster_of_hosts()
            .map_err(Miss::Rejected)?;

        let exchange = async {
            let answer = self.send(node, request, content).await?;
            body(node, answer).await.map_err(Miss::Rejected)
        };
        // There is no timeout by default, because a new member may need hours to catch up.
        let Some(within) = self.within().filter(|_| self.has_timeout) else {
            return exchange.await;
        };
        let answer = timeout(within, exchange).await;
        answer.unwrap_or_else(|_| {
            let text = format!("{node} has not answered within {within:?}. {MAY_BE_DONE}");
            Err(Miss::Rejected(Failure::new(text)))
        })
    }

    /// As [`Self::download`], from one node. A failure of `receive` is final.
    pub(crate) async fn download_from<T>(
        &self,
        node: &str,
        path: &str,
        receive: impl AsyncFnOnce(Response) -> Result<T, Failure>,
    ) -> Answer<T> {
        let answer = self.send(node, Request::get(path), Body::empty()).await?;
        let (node, _) = self.routes.resolve(node);
        match while_alive(&self.http, &node, receive(answer)).await {
            Ok(received) => received.map_err(Miss::Rejected),
            Err(frozen) => Err(Miss::Down(Failure::of(&frozen))),
        }
    }

    /// As [`Self::look`], for an answer that may wait for a quorum. It has no timeout while the node responds.
    pub(crate) async fn read<T: DeserializeOwned>(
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
    pub(crate) async fn look<T: DeserializeOwned>(
        &self,
        node: &str,
        path: &str,
    ) -> Result<T, Failure> {
        let body = self.get_body(node, path).await.map_err(Miss::failure)?;
        parse(node, &body)
    }

    /// Gets plain text from one node, with a short timeout.
    pub(crate) async fn look_at_text(&self, node: &str, path: &str) -> Result<String, Failure> {
        let body = self.get_body(node, path).await.map_err(Miss::failure)?;
        Ok(String::from_utf8_lossy(&body).into_owned())
    }

    /// As [`Self::look`], but the error says whether another node may answer.
    pub(crate) async fn get<T: DeserializeOwned>(&self, node: &str, path: &str) -> Answer<T> {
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

    /// Sends one request, and classifies any failure as a [`Miss`]. The future is boxed, because
    /// the compiler would otherwise prove again for each caller that it is `Send`.
    pub(super) fn send<'a>(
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
                Miss::Rejected(Failure::new(text))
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
pub(crate) fn for_node(node: u64, path: &str) -> String {
    let separator = if path.contains('?') { '&' } else { '?' };
    format!("{path}{separator}node={node}")
}

pub(super) fn encode(request: &impl Serialize) -> Result<Bytes, Failure> {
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
