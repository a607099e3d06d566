//! `sqlite`: a replicated SQLite database that takes SQL over HTTP. `docs/state-on-disk.md` runs it.
//!
//! | file | content |
//! |---|---|
//! | `main.rs` | the service and its routes |
//! | `machine.rs` | the command for [`raft_sqlite`] |
//! | `sandbox.rs` | the limits for SQL that clients write |
//! | `json.rs` | statements and values as JSON |
//! | `compat.rs` | the commands of release 0.1.2 |

mod compat;
mod json;
pub(crate) mod machine;
mod sandbox;

use std::process::ExitCode;

use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use raft_service::config::NoSettings;
use raft_service::{App, DurableReplica, OrFail, Problem, ReadMode, Service};
use raft_sqlite::{Database, Error, Reader};

use self::machine::Transaction;

#[derive(Clone)]
struct Handles {
    replica: DurableReplica<Database<Transaction>>,
    reader: Reader,
}

#[tokio::main]
async fn main() -> ExitCode {
    let service = Service::open("sqlite", |config, _: &NoSettings| {
        let database =
            machine::open(&config.raft.directory).or_fail(|| "cannot open the database".into())?;
        let reader = database.reader();
        App::durable(database, |replica| {
            Router::new()
                .route("/execute", post(execute))
                .route("/query", post(query))
                .with_state(Handles { replica, reader })
        })
    });
    service.run().await
}

async fn execute(
    State(handles): State<Handles>,
    headers: HeaderMap,
    body: String,
) -> Result<Response, Problem> {
    let transaction = Transaction::new(&body);
    let fallback = || Transaction::of_version_0(&body);
    let rows = handles
        .replica
        .execute_request_or(&headers, &transaction, fallback)
        .await?;
    respond(rows.map_err(Error::Rejected))
}

async fn query(State(handles): State<Handles>, body: String) -> Result<Response, Problem> {
    handles.replica.read_point(ReadMode::Linearizable).await?;
    let rows = handles.reader.read(move |sql| machine::run(sql, &body));
    match rows.await {
        Err(error @ Error::Corrupt(_)) => {
            let problem = Problem::unavailable(&error);
            // Otherwise the repair would wait for the next write.
            handles.replica.node().report_corruption(error.into());
            Err(problem)
        }
        rows => respond(rows),
    }
}

fn respond(rows: Result<String, Error>) -> Result<Response, Problem> {
    match rows {
        Ok(rows) => Ok(([(header::CONTENT_TYPE, "application/json")], rows).into_response()),
        Err(Error::Rejected(reason)) => {
            Err(Problem::new(StatusCode::BAD_REQUEST, "refused", &reason))
        }
        Err(error) => Err(Problem::unavailable(&error)),
    }
}
