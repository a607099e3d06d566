//! The service and its routes. The library places the databases, forwards the requests, and retries the commands.

use std::collections::BTreeMap;

use axum::extract::{DefaultBodyLimit, Path, State};
use axum::routing::{post, put};
use axum::{Json, Router};
use raft_service::{Groups, IdempotencyKey, Problem, Service};
use raft_sqlite::{Options, Query as _, Sqlite};

use crate::ledger::{self, Change, Payment};

type Tenants = State<Groups<Sqlite<Change>>>;

pub(crate) fn service(options: Options) -> Service {
    let tenants = raft_sqlite::groups(options);
    let routes = Router::new()
        .route("/tenants/{tenant}", put(create).get(read).delete(destroy))
        .route("/tenants/{tenant}/payments", post(pay))
        // The default fits the largest command, and parsing JSON can take many times its size.
        .layer(DefaultBodyLimit::max(2 << 20))
        .with_state(tenants.clone());
    Service::many_groups("tenants", tenants, routes).route_by_path("tenant")
}

async fn create(tenants: Tenants, Path(name): Path<String>) -> Result<(), Problem> {
    tenants.get_or_create(&name).await?;
    Ok(())
}

async fn pay(
    tenants: Tenants,
    Path(name): Path<String>,
    key: IdempotencyKey,
    Json(payment): Json<Payment>,
) -> Result<Json<i64>, Problem> {
    let tenant = tenants.get(&name).await?;
    // The first error is the cluster's, and the second one the ledger's rejection.
    let balance = tenant.execute_keyed(key, Change::Pay(payment)).await??;
    Ok(Json(balance))
}

async fn read(
    tenants: Tenants,
    Path(name): Path<String>,
) -> Result<Json<BTreeMap<String, i64>>, Problem> {
    let tenant = tenants.get(&name).await?;
    Ok(Json(tenant.query(ledger::balances).await?))
}

async fn destroy(tenants: Tenants, Path(name): Path<String>) -> Result<(), Problem> {
    tenants.destroy(&name).await
}
