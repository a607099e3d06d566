//! [`Client`], the public client of a whole cluster. Writes go to the leader through a session, and
//! reads to any server that can answer.

use std::sync::Arc;
use std::time::Duration;

use axum::http::Method;
use bytes::Bytes;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use raft_admin::failure::Failure;
use raft_admin::online::ClientProof;
use raft_admin::server::NodeReport;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep, timeout_at};

use super::changes::Changes;
use super::error::{CallError, ClientError};
use super::server::{Channel, Server};
use super::servers::Servers;
use super::watch::Watch;
use crate::api::{Changed, DigestReport, Page, ReadOptions};
use crate::kv::{Change, Freshness};

/// A client that finds a suitable server for each request, and retries. Share it in an `Arc` among
/// any number of tasks.
#[derive(Debug)]
pub struct Client {
    servers: Arc<Servers>,
    changes: Changes,
}

impl Client {
    /// A client of the servers at these addresses: `HOST:PORT`, or a URL. Nothing is connected yet.
    pub fn new<A: Into<String>>(servers: impl IntoIterator<Item = A>) -> Self {
        Self::of(servers, Channel::default())
    }

    /// As [`Client::new`], for servers that require authentication.
    ///
    /// # Errors
    /// [`Failure`] names the file that cannot be used.
    pub fn with_proof<A: Into<String>>(
        servers: impl IntoIterator<Item = A>,
        proof: &ClientProof,
    ) -> Result<Self, Failure> {
        Ok(Self::of(servers, Channel::new(proof)?))
    }

    fn of<A: Into<String>>(servers: impl IntoIterator<Item = A>, channel: Channel) -> Self {
        let servers = Arc::new(Servers::new(servers, channel));
        Self {
            changes: Changes::new(Arc::clone(&servers)),
            servers,
        }
    }

    /// Sets a key, exactly once. Retries the request, also across leader changes, until it is
    /// answered or `within` has passed. A session makes the retries idempotent.
    ///
    /// # Errors
    /// [`ClientError`]. It says whether the change may have been made.
    pub async fn put(
        &self,
        key: &str,
        value: &[u8],
        within: Duration,
    ) -> Result<Changed, ClientError> {
        let change = Change::put(key, Bytes::copy_from_slice(value));
        self.changes.make(change, within).await
    }

    /// Removes a key; otherwise as [`Client::put`].
    ///
    /// # Errors
    /// As [`Client::put`].
    pub async fn delete(&self, key: &str, within: Duration) -> Result<Changed, ClientError> {
        self.changes.make(Change::delete(key), within).await
    }

    /// Makes a change if its condition is met (compare-and-set); otherwise as [`Client::put`].
    ///
    /// # Errors
    /// As [`Client::put`], and [`ClientError::ConditionFailed`].
    pub async fn change(&self, change: Change, within: Duration) -> Result<Changed, ClientError> {
        self.changes.make(change, within).await
    }

    /// The newest term in which a leader has acknowledged one of this client's changes; zero before
    /// that.
    pub fn acknowledged_term(&self) -> u64 {
        self.changes.term()
    }

    /// Ends the client's session, which its second change has opened. If a client is dropped
    /// instead, its session expires some time later.
    pub async fn close(&self, within: Duration) {
        self.changes.close(within).await;
    }

    /// Reads a key linearizably: the value reflects every write that was acknowledged before. Any
    /// server may answer, and the next one is asked if one cannot.
    ///
    /// # Errors
    /// [`ClientError::NotDone`] if no server could in time.
    pub async fn get(&self, key: &str, within: Duration) -> Result<Option<Bytes>, ClientError> {
        self.get_as(key, Freshness::Linearizable, within).await
    }

    /// As [`Client::get`], with the given freshness.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn get_as(
        &self,
        key: &str,
        freshness: Freshness,
        within: Duration,
    ) -> Result<Option<Bytes>, ClientError> {
        read(self.servers.all(), key, freshness, within).await
    }

    /// As [`Client::get`], but asks only this server.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn get_from(
        &self,
        address: &str,
        key: &str,
        within: Duration,
    ) -> Result<Option<Bytes>, ClientError> {
        let server = self.servers.at(address);
        read(&[server], key, Freshness::Linearizable, within).await
    }

    /// A page of the keys that `options` select, from any server.
    pub(crate) async fn list(
        &self,
        options: &ReadOptions,
        within: Duration,
    ) -> Result<Page, ClientError> {
        let [prefix, after] = [&options.prefix, &options.after]
            .map(|text| utf8_percent_encode(text, NON_ALPHANUMERIC));
        let mut path = format!("/kv?prefix={prefix}&after={after}&read={}", options.read);
        path.extend(options.limit.map(|limit| format!("&limit={limit}")));
        json(self.servers.all(), &path, within).await
    }

    /// Follows the changes after the entry `after` of the keys with this prefix.
    pub(crate) fn watch(&self, prefix: &str, after: u64) -> Watch {
        Watch::new(Arc::clone(&self.servers), prefix, after)
    }

    /// The first keys after `after`, read linearizably from one server.
    ///
    /// # Errors
    /// [`ClientError::NotDone`] if it could not answer in time.
    pub async fn page_from(
        &self,
        address: &str,
        after: &str,
        within: Duration,
    ) -> Result<Page, ClientError> {
        let path = format!("/kv?after={}", utf8_percent_encode(after, NON_ALPHANUMERIC));
        json(&[self.servers.at(address)], &path, within).await
    }

    /// The digest of one server's state, which contains every change acknowledged before.
    ///
    /// # Errors
    /// [`ClientError::NotDone`] if it could not answer in time.
    pub async fn digest_of(
        &self,
        address: &str,
        within: Duration,
    ) -> Result<DigestReport, ClientError> {
        json(&[self.servers.at(address)], "/digest", within).await
    }

    /// The state of one server. Asks once.
    ///
    /// # Errors
    /// [`CallError`] if it cannot be reached or does not answer in time.
    pub async fn status_of(
        &self,
        address: &str,
        within: Duration,
    ) -> Result<NodeReport, CallError> {
        let server = self.servers.at(address);
        server.status(Instant::now() + within).await
    }

    /// Waits for a server that says it leads, and returns its URL.
    ///
    /// # Errors
    /// [`ClientError::NotDone`] if there is none in time.
    pub async fn leader(&self, within: Duration) -> Result<String, ClientError> {
        let led = timeout_at(Instant::now() + within, self.servers.leader()).await;
        let last = "no server reports that it is the leader".to_owned();
        let led = led.map_err(|_| ClientError::NotDone { within, last })?;
        Ok(led.url().to_owned())
    }
}

async fn read(
    servers: &[Arc<Server>],
    key: &str,
    freshness: Freshness,
    within: Duration,
) -> Result<Option<Bytes>, ClientError> {
    let key = utf8_percent_encode(key, NON_ALPHANUMERIC);
    let path = format!("/kv/{key}?read={freshness}");
    ask(servers, &path, within).await
}

async fn json<T: DeserializeOwned>(
    servers: &[Arc<Server>],
    path: &str,
    within: Duration,
) -> Result<T, ClientError> {
    let body = ask(servers, path, within).await?;
    let answer = serde_json::from_slice(&body.unwrap_or_default());
    answer.map_err(|error| ClientError::Rejected(error.to_string()))
}

/// Asks one server after the other until one answers. `None` if there is no such key.
async fn ask(
    servers: &[Arc<Server>],
    path: &str,
    within: Duration,
) -> Result<Option<Bytes>, ClientError> {
    let deadline = Instant::now() + within;
    let mut last = String::new();
    loop {
        for server in servers {
            match server
                .ask((Method::GET, path, Bytes::new()), deadline)
                .await
            {
                Ok(answer) => return Ok(Some(answer.body)),
                Err(error) if error.is("no_key") => return Ok(None),
                Err(error) if error.is_rejected() => {
                    return Err(ClientError::Rejected(error.to_string()));
                }
                // The server will stay in its old recovery epoch, and there is no other server to
                // ask.
                Err(error @ CallError::Outdated { .. }) if servers.len() == 1 => {
                    return Err(ClientError::Rejected(error.to_string()));
                }
                // The deadline has cut this attempt short, so report the previous failure, which
                // says more.
                Err(_) if Instant::now() >= deadline && !last.is_empty() => break,
                Err(error) => last = error.to_string(),
            }
        }

        if Instant::now() + RETRY_PAUSE >= deadline {
            return Err(ClientError::NotDone { within, last });
        }
        sleep(RETRY_PAUSE).await;
    }
}

const RETRY_PAUSE: Duration = Duration::from_millis(20);

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    /// The first attempt fails for a reason, and time runs out during the second one.
    #[tokio::test]
    async fn an_attempt_that_the_deadline_cuts_short_does_not_hide_the_reason() {
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = silent.local_addr().unwrap().to_string();
        let client = Client::new(["no address", &address]);
        let read = client.get("key", Duration::from_millis(50)).await;
        let said = read.unwrap_err().to_string();
        assert!(said.contains("http://no address: invalid"), "{said}");
    }
}
