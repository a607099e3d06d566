//! `sqlite`: a replicated SQLite database that takes SQL over HTTP. `examples/state-on-disk.md` runs it.
//!
//! | file | content |
//! |---|---|
//! | `main.rs` | the service and its routes |
//! | `machine.rs` | the command for [`raft_sqlite`] |
//! | `sandbox.rs` | the limits for SQL that clients write |
//! | `request_size.rs` | the limits for the size of a request |
//! | `json.rs` | statements and values as JSON |
//! | `compat.rs` | the commands of version 0 |

mod compat;
mod json;
pub(crate) mod machine;
mod request_size;
mod sandbox;

use std::process::ExitCode;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use raft_service::{Group, IdempotencyKey, Problem, Service};
use raft_sqlite::{Query as _, Sqlite};

use self::machine::Transaction;

type Database = State<Group<Sqlite<Transaction>>>;

// The tests include this file, and have their own allocator.
#[cfg(all(feature = "mimalloc", not(test)))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[tokio::main]
async fn main() -> ExitCode {
    // Existing nodes have the file in the data directory itself. A new service calls `raft_sqlite::group`.
    let group = Group::on_disk(|replica| {
        let database = machine::open(replica.data_directory())?;
        let reader = database.reader();
        Ok((database, reader))
    });
    let routes = Router::new()
        .route("/execute", post(execute))
        .route("/query", post(query))
        .with_state(group.clone());
    Service::one_group("sqlite", group, routes)
        .admin(|options| options.engine(raft_sqlite::engine()))
        .run()
        .await
}

async fn execute(
    database: Database,
    key: IdempotencyKey,
    body: String,
) -> Result<Response, Problem> {
    check_size(&body)?;
    if json::has_list_of_bytes(&body) {
        let text = r#"a list of bytes may be a blob or JSON: send {"$blob": [1, 2]} or "[1,2]""#;
        return Err(Problem::new(StatusCode::BAD_REQUEST, "refused", &text));
    }

    let transaction = Transaction::new(&body);
    let fallback = || Transaction::of_version_0(&body);
    let rows = database.execute_or(key, transaction, fallback).await??;
    Ok(as_json(rows))
}

async fn query(database: Database, body: String) -> Result<Response, Problem> {
    check_size(&body)?;
    let rows = database
        .query(move |sql| machine::query(sql, &body))
        .await?;
    Ok(as_json(rows))
}

fn check_size(request: &str) -> Result<(), Problem> {
    request_size::check(request)
        .map_err(|text| Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "refused", &text))
}

fn as_json(rows: String) -> Response {
    ([(header::CONTENT_TYPE, "application/json")], rows).into_response()
}
