//! Describes a backup for the web UI before it is uploaded, and warns if it is of a different
//! group.

use axum::Json;
use axum::body::Bytes;
use serde::Serialize;

use super::parameters::invalid;
use super::placement::HostedGroup;
use crate::actions::WithMessage;
use crate::actions::restore::{difference, effect, origin};
use crate::api::Problem;
use crate::backup::file::{Header, Hosted};
use crate::group_ref::Candidate;
use crate::server::replica::ReplicaApi;

#[derive(Serialize)]
pub(super) struct RestorePreview {
    is_of_different_group: bool,
}

/// Takes the beginning of a backup file. Any replica can answer, so this also works with a leader
/// of the previous release.
pub(super) async fn preview(
    api: ReplicaApi,
    beginning: Bytes,
) -> Result<Json<WithMessage<RestorePreview>>, Problem> {
    let mut lines = beginning.split_inclusive(|byte| *byte == b'\n');
    let line = lines.next().unwrap_or_default();
    let header = Header::read(&mut { line }).map_err(|error| invalid(&error.to_string()))?;
    let hosted: Option<Hosted> = serde_json::from_slice(line).ok();

    let target = api.report().await?;
    let name = match HostedGroup::of(&api).await {
        Some(group) => Candidate::new(target.group, &group.label).to_string(),
        None => "the group".to_owned(),
    };
    let warning = difference(&header, hosted.as_ref(), &target, &name);
    let result = RestorePreview {
        is_of_different_group: warning.is_some(),
    };

    let mut lines = vec![format!("this is a {}", header.backup)];
    lines.extend(hosted.as_ref().map(origin));
    lines.extend(warning);
    lines.push(effect(&name, &"the backup"));
    let message = lines.join("\n");
    Ok(Json(WithMessage { result, message }))
}
