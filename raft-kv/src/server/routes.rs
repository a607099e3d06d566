//! The HTTP API of one node. [`crate::api`] describes it.

use std::sync::Arc;

use axum::extract::State;
use axum::routing::{get, post};
use axum::{Extension, Router};
use bytes::Bytes;
use raft_admin::http::without_entity_tags;
use raft_admin::server::{Access, Problem};
use raft_core::codec;
use raft_core::node::{Applied, ProposeOptions};
use raft_core::sessions::machine_command;

use super::service::{Service, bad_request, failed, too_large};
use super::watch::SharedLines;
use super::{changes, openapi, reads};
use crate::api::{CommandAnswer, split_first_commands};

/// The answers to so many commands can be encoded even if each is an error.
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
    // In the log it would stop every node.
    if let Some(unknown) = commands.iter().find_map(|one| machine_command(one).err()) {
        return Err(bad_request(&format!("{unknown}: upgrade the servers")));
    }
    let options = ProposeOptions::new()
        .forward()
        .deadline(service.replica.timeout());
    let applied = service.node().propose_many_with(commands, options).await;
    let answers = applied.into_iter().map(|one| match one {
        Ok(Applied { id, response }) => Ok((id, response)),
        Err(error) => Err(error.into()),
    });
    let answers: Vec<CommandAnswer> = answers.collect();
    codec::encode("answers", &answers).map_err(|error| failed(&error))
}
