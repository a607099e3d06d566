//! The router of a node's HTTP API, which [`crate::api`] describes, and the handler of
//! `POST /commands` for clients that keep their own session.

use std::sync::Arc;

use axum::extract::State;
use axum::routing::{get, post};
use axum::{Extension, Router};
use bytes::Bytes;
use raft_admin::http::{Retry, without_entity_tags};
use raft_admin::server::{Access, Problem};
use raft_core::codec;
use raft_core::node::{Applied, ProposeError, ProposeOptions};
use raft_core::sessions::machine_command;
use raft_service::Replica;
use tokio::time::Instant;

use super::service::{Service, bad_request, failed, too_large};
use super::watch::SharedLines;
use super::{changes, openapi, reads};
use crate::api::{CommandAnswer, split_first_commands};

/// The most commands in one request. The response can be encoded even if each of them fails.
const COMMANDS_MAX: usize = 2048;

impl Service {
    /// The API. Without `access`, anybody may use it.
    pub fn router(self: &Arc<Self>, access: Option<Access>) -> Router {
        self.replica.guard(self.routes(), access)
    }

    pub(super) fn routes(self: &Arc<Self>) -> Router {
        let list = get(reads::list).layer(Extension(Arc::<SharedLines>::default()));
        let untagged = Router::new()
            .route("/kv", list.post(changes::change_all))
            .route("/digest", get(reads::digest))
            .route("/commands", post(propose))
            .route("/openapi.json", get(openapi::document));
        let key = get(reads::get).put(changes::put).delete(changes::delete);
        without_entity_tags(untagged)
            .route("/kv/{*key}", key)
            .with_state(Arc::clone(self))
    }
}

/// Proposes commands as clients have encoded them.
async fn propose(State(service): State<Arc<Service>>, body: Bytes) -> Result<Vec<u8>, Problem> {
    let commands = split_first_commands(body, COMMANDS_MAX + 1)
        .ok_or_else(|| bad_request("the request body is not a list of commands"))?;
    if commands.len() > COMMANDS_MAX {
        let text = format!("the request exceeds the limit of {COMMANDS_MAX} commands: split it");
        return Err(too_large(&text));
    }
    // Reject an unknown command here. In the log it would stop every node.
    if let Some(unknown) = commands.iter().find_map(|one| machine_command(one).err()) {
        return Err(bad_request(&format!("{unknown}: upgrade the servers")));
    }
    let applied = propose_through_election(&service.replica, &commands).await;
    let answers = applied.into_iter().map(|one| match one {
        Ok(Applied { id, response }) => Ok((id, response)),
        Err(error) => Err(error.into()),
    });
    let answers: Vec<CommandAnswer> = answers.collect();
    codec::encode("answers", &answers).map_err(|error| failed(&error))
}

/// Proposes each command until a leader accepts it, or the timeout passes. A command with an
/// unknown outcome is not retried here: its client must learn of that attempt, or it could mistake
/// a later "session expired" for "never applied".
async fn propose_through_election(
    replica: &Replica,
    commands: &[Bytes],
) -> Vec<Result<Applied, ProposeError>> {
    use ProposeError::{NotLeader, Overwritten, Transferring};
    let is_open = |result: &Result<Applied, _>| {
        matches!(
            result,
            Err(NotLeader { .. } | Transferring { .. } | Overwritten { .. })
        )
    };

    let (retry, began) = (Retry::within(replica.timeout()), Instant::now());
    let mut results = vec![Err(NotLeader { leader: None }); commands.len()];
    loop {
        let open = results
            .iter_mut()
            .zip(commands)
            .filter(|(result, _)| is_open(result));
        let (places, batch): (Vec<_>, _) = open.map(|(place, one)| (place, one.clone())).unzip();

        let left = replica.timeout().saturating_sub(began.elapsed());
        let options = ProposeOptions::new().forward().deadline(left);
        let attempt = replica.node().propose_many_with(batch, options).await;
        for (place, result) in places.into_iter().zip(attempt) {
            *place = result;
        }

        if !(results.iter().any(is_open) && retry.pause().await) {
            return results;
        }
    }
}
