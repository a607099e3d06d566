//! Warns in the plan of a restore if the running program would drop fields of the backup.
//!
//! Only the service knows its types, so the backup is sent to a node for a trial load.

use axum::body::Body;
use axum::extract::Request;
use serde::Deserialize;

use crate::backup::stream::Pieces;
use crate::cli::failure::Failure;
use crate::cli::online::client::{Miss, Session};

/// A node that can load a backup on trial. Only a service with a `Replicated` state can.
pub(super) struct Loader<'a> {
    session: Session<'a>,
    node: String,
}

#[derive(Deserialize)]
struct Answer {
    dropped_fields: Vec<String>,
}

impl<'a> Loader<'a> {
    /// Finds the first such node of the session, by a request without a backup.
    pub(super) async fn find(session: &'a Session<'_>) -> Option<Self> {
        let session = session.with_whole_hosts().ok()?;

        for node in session.nodes() {
            match ask(&session, node, Body::empty()).await {
                Ok(_) => {
                    let node = node.clone();
                    return Some(Self { session, node });
                }
                Err(Miss::Down(_) | Miss::Unknown(_)) => {}
                Err(_) => break,
            }
        }
        None
    }

    /// The warning that the plan has for this backup file, if any.
    pub(super) async fn warning(&self, file: Pieces) -> Option<String> {
        let session = self.session.without_timeout();
        let answer = ask(&session, &self.node, Body::from_stream(file)).await;
        describe(answer.map_err(Miss::failure))
    }
}

async fn ask(session: &Session<'_>, node: &str, file: Body) -> Result<Vec<String>, Miss> {
    let request = Request::post("/dropped-fields");
    let answer: Answer = session.change(node, request, file).await?;
    Ok(answer.dropped_fields)
}

fn describe(answer: Result<Vec<String>, Failure>) -> Option<String> {
    match answer {
        Ok(fields) if fields.is_empty() => None,
        Ok(fields) => Some(format!(
            "the restore drops the fields {fields:?}, which the running program does not have"
        )),
        Err(failure) => Some(format!("a trial of the backup has failed: {failure}")),
    }
}
