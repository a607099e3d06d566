//! The command `token`.

use axum::body::Body;
use axum::extract::Request;
use axum::http::Uri;
use clap::Args;
use tokio::time::timeout;

use super::client::{LOOK_WITHIN, block_on};
use crate::cli::failure::Failure;
use crate::cli::terminal::say;
use crate::http::{HttpClient, LocalToken};

/// Print a local node's operate token, for scripts and the web UI.
///
/// Run it on the node's machine, as the node's user or as root. The token is valid at that node's loopback address until the node
/// restarts. A node with `https` or `[access]` accepts only the credentials of its configuration.
#[derive(Clone, Debug, Args)]
pub(crate) struct Token {
    /// The admin API of the node: http://HOST:PORT/PATH. Of several, only the first counts.
    #[arg(long, env = "RAFT_NODES", value_delimiter = ',', required = true)]
    nodes: Vec<Uri>,
}

impl Token {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        let url = self.nodes.first().cloned().unwrap_or_default();
        let token = block_on(|| fetch(&url))?.ok_or_else(|| {
            Failure::new(format!(
                "{} offers no token to this user: run the command on the node's machine, as the node's user or as root, with \
                 127.0.0.1 and the node's own port in --nodes",
                // The URL may contain credentials.
                url.host().unwrap_or("the URL")
            ))
        })?;

        say(format_args!("{}", token.as_str()));
        Ok(())
    }
}

async fn fetch(url: &Uri) -> Option<LocalToken> {
    if let Some(token) = LocalToken::of_url(url).await {
        return Some(token);
    }

    // In a server of a program's own, the offer begins with the first request.
    let probe = format!("{}/healthz", url.to_string().trim_end_matches('/'));
    let probe = Request::get(probe).body(Body::empty());
    let client = HttpClient::new();
    let answer = timeout(LOOK_WITHIN, client.send(probe.ok()?));
    answer.await.ok()?.ok()?;
    LocalToken::of_url(url).await
}
