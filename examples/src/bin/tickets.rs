//! `tickets`: a service with a store and a transport of its own, which its file chooses by name.
//!
//! ```toml
//! [raft]
//! store = "file"
//! directory = "data"
//! transport = "unix"
//! listen = "/run/tickets/1.sock"
//! ```
//!
//! `POST /tickets` draws the next number. If the variable `TICKETS_MANY_QUEUES` is set, the program is a host with a group for
//! each queue, and the route is `/tickets/QUEUE`.

use std::process::ExitCode;

use axum::extract::{Path, State};
use axum::routing::post;
use axum::{Json, Router};
use raft_service::backends::RegisterError;
use raft_service::{EntryMeta, Group, Groups, Problem, Replicated, Service};
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
struct Queue {
    drawn: u64,
}

impl Replicated for Queue {
    // Stored data fixes these types. Begin your own program with enums, which can get further variants.
    type Command = ();
    type Response = u64;

    fn apply(&mut self, _: EntryMeta, (): ()) -> u64 {
        self.drawn = self.drawn.wrapping_add(1);
        self.drawn
    }
}

async fn draw(queue: State<Group<Queue>>) -> Result<Json<u64>, Problem> {
    Ok(Json(queue.execute(()).await?))
}

async fn draw_from(
    queues: State<Groups<Queue>>,
    Path(name): Path<String>,
) -> Result<Json<u64>, Problem> {
    draw(State(queues.get_or_create(&name).await?)).await
}

#[tokio::main]
async fn main() -> Result<ExitCode, RegisterError> {
    // From here on the file may name the two backends, and `inspect`, `recover` and `migrate` open the store.
    raft_examples::own::register()?;

    let service = if std::env::var_os("TICKETS_MANY_QUEUES").is_some() {
        let queues = Groups::in_memory(|_| Queue::default());
        let routes = Router::new()
            .route("/tickets/{queue}", post(draw_from))
            .with_state(queues.clone());
        Service::many_groups("tickets", queues, routes).route_by_path("queue")
    } else {
        let queue = Group::in_memory(Queue::default);
        let routes = Router::new()
            .route("/tickets", post(draw))
            .with_state(queue.clone());
        Service::one_group("tickets", queue, routes)
    };
    Ok(service.run().await)
}
