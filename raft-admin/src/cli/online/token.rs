//! `token`: prints a node's local token.
//!
//! A node without access rules requires that token for changes, and offers it only to its own user
//! and root on its own machine.

use axum::http::Uri;
use clap::Args;
use tokio::time::timeout;

use super::client::{LOOK_WITHIN, block_on};
use crate::cli::failure::Failure;
use crate::cli::terminal::say;
use crate::http::{HttpClient, LocalToken, Probed};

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
        let token = block_on(|| fetch(&url))?.map_err(|reason| {
            // The URL may contain credentials.
            Failure::new(format!("{} {reason}", url.host().unwrap_or("the URL")))
        })?;

        say(format_args!("{}", token.as_str()));
        Ok(())
    }
}

/// Gets the token, and checks that the node accepts it. The caller puts the node's host in front of
/// the error.
async fn fetch(url: &Uri) -> Result<LocalToken, &'static str> {
    let (client, api) = (HttpClient::new(), url.to_string());
    // Probe first, because in a program's own HTTP server the node offers its token only after the
    // first request.
    let of_anybody = Probed::as_anybody(&client, &api).await;
    if of_anybody == Probed::Granted {
        return Err("needs no token: it runs a release up to 0.1.8");
    }

    let token = timeout(LOOK_WITHIN, LocalToken::of_url(url)).await;
    let Ok(Some(token)) = token else {
        return Err(match of_anybody {
            Probed::Silent => {
                "does not answer: check that the node runs, and its address and port in --nodes"
            }
            _ => {
                "offers no token to this user: run the command on the node's machine, as the node's user or as root, with \
                 127.0.0.1 and the node's own port in --nodes"
            }
        });
    };

    match Probed::as_operator(&client, &api, None).await {
        Probed::Unauthorized => Err(
            "does not accept its local token, because it has [access] or a rule of its own: use its operate_token, the cluster's \
             secret or a certificate",
        ),
        _ => Ok(token),
    }
}
