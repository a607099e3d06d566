//! Lists, brings back and drops the replicas that a host has set aside.

use axum::Json;
use axum::extract::State;
use axum::http::Uri;
use raft_core::host::GroupError;
use serde_json::{Value, json};

use super::groups::{Named, report};
use super::loss::check_drop;
use super::parameters::{ACCEPT_LOSS, COPY, check_query, invalid, is_set, value};
use crate::api::{CopyList, CopyReport, GroupReport, Problem};
use crate::server::host_state::HostApi;

const NUMBER: &str = "the number of a copy, as GET /copies lists it";

pub(super) async fn list(State(api): State<HostApi>, uri: Uri) -> Result<Json<CopyList>, Problem> {
    check_query(&uri, &["node", "after"])?;
    let after = value(&uri, "after", NUMBER)?;
    let copies = api.host.copies(after.unwrap_or(0)).await?;
    Ok(Json(CopyList {
        next: copies.last().map(|it| it.number),
        copies: copies.iter().map(|it| CopyReport::of(api.id, it)).collect(),
    }))
}

pub(super) async fn bring_back(
    State(api): State<HostApi>,
    Named(group): Named,
    uri: Uri,
) -> Result<Json<GroupReport>, Problem> {
    api.host.bring_back(group, number(&uri)?).await?;
    report(&api, group).await
}

pub(super) async fn drop_copy(
    State(api): State<HostApi>,
    Named(group): Named,
    uri: Uri,
) -> Result<Json<Value>, Problem> {
    let number = number(&uri)?;
    if !is_set(&uri, ACCEPT_LOSS)? {
        let copies = api.host.copies(number.saturating_sub(1)).await?;
        let copy = copies
            .first()
            .filter(|it| it.group == group && it.number == number);
        check_drop(&api, copy.ok_or(GroupError::UnknownCopy { group, number })?).await?;
    }
    api.host.drop_copy(group, number).await?;
    Ok(Json(json!({ "node": api.id.get(), "group": group.get() })))
}

fn number(uri: &Uri) -> Result<u64, Problem> {
    let number = value(uri, COPY, NUMBER)?;
    number.ok_or_else(|| {
        invalid(&format!(
            "nothing was done: set the parameter {COPY} to {NUMBER}"
        ))
    })
}
