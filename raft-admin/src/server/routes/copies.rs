//! The routes for the replicas that a host has set aside, and the task that erases them when they
//! expire.

use std::sync::Weak;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::Uri;
use raft_core::host::GroupError;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::groups::{GroupInPath, report};
use super::loss::check_drop;
use super::parameters::{ACCEPT_LOSS, COPY, check_query, invalid, is_set, value};
use crate::api::{CopyList, CopyReport, GroupReport, Problem};
use crate::server::host_state::{HostAdminState, HostApi};

const NUMBER: &str = "the number of a copy, as GET /copies lists it";
/// The pause between checks for expired copies is the copies' lifetime, clamped to these bounds.
const EXPIRY_PAUSE_MIN: Duration = Duration::from_secs(1);
const EXPIRY_PAUSE_MAX: Duration = Duration::from_secs(600);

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
    GroupInPath(group): GroupInPath,
    uri: Uri,
) -> Result<Json<GroupReport>, Problem> {
    api.host.bring_back(group, number(&uri)?).await?;
    report(&api, group).await
}

pub(super) async fn drop_copy(
    State(api): State<HostApi>,
    GroupInPath(group): GroupInPath,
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

/// Runs until the API is dropped or the host has stopped.
pub(crate) async fn expire_copies(api: Weak<HostAdminState>) {
    while let Some(age_max) = api.upgrade().map(|it| it.host.limits().set_aside_age_max) {
        sleep(age_max.clamp(EXPIRY_PAUSE_MIN, EXPIRY_PAUSE_MAX)).await;
        let Some(api) = api.upgrade() else { return };
        let Some(Ok(())) = api.while_running(Box::pin(drop_expired_copies(&api))).await else {
            return;
        };
    }
}

/// Erases the expired copies of groups that work on other hosts. The host cannot do that by itself,
/// because it knows only the groups of its own replicas.
async fn drop_expired_copies(api: &HostApi) -> Result<(), GroupError> {
    let mut after = 0;
    loop {
        let page = api.host.copies(after).await?;
        let Some(last) = page.last() else {
            return Ok(());
        };
        after = last.number;

        for copy in page
            .iter()
            .filter(|it| it.expires_in.is_some_and(|left| left.is_zero()))
        {
            if check_drop(api, copy).await.is_ok() {
                // The host logs a failure, and the next round tries again.
                let _ = api.host.drop_copy(copy.group, copy.number).await;
            }
        }
    }
}

fn number(uri: &Uri) -> Result<u64, Problem> {
    let number = value(uri, COPY, NUMBER)?;
    number.ok_or_else(|| {
        invalid(&format!(
            "nothing was done: set the parameter {COPY} to {NUMBER}"
        ))
    })
}
