//! Tells in advance whether this program can load a stored `Replicated` state without losing data.
//!
//! The command `check` loads the newest snapshot of each group, so that an operator finds out before an upgrade. The
//! route `/dropped-fields` lists what a backup would lose, for the plan that `raftctl restore` prints.

use std::fmt::Display;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use axum::body::{Body, to_bytes};
use axum::http::StatusCode;
use axum::routing::post;
use axum::{Json, Router};
use raft_admin::failure::{Failure, OrFail as _};
use raft_admin::server::Problem;
use raft_base::erased::spawn_blocking;
use raft_core::id::GroupId;
use raft_core::internal::states::snapshots_in;
use raft_core::snapshot::SnapshotMeta;
use raft_core::store::{ReadOnlyHostStore, SnapshotRead, SnapshotStore as _, StoreError};
use serde_json::{Value, json};

use super::build_file::identify;
use crate::config::ServiceConfig;
use crate::service::ServiceParts;
use crate::state::{LoadContext, StateType};

/// Loads the newest snapshot of each group.
struct SnapshotCheck {
    state_type: StateType,
    loading: LoadContext,
    /// A host also has the snapshots of the cluster directory.
    is_host: bool,
    loaded: usize,
}

/// The newest snapshot of a group, if it has one.
type OpenedSnapshot = Result<Option<(SnapshotMeta, Box<dyn SnapshotRead>)>, StoreError>;

/// The folders of a data directory in which the stores keep snapshot files.
const FOLDERS: [&str; 2] = ["snapshots", "groups"];
/// The deepest are `snapshots/7/7` and `groups/7/snapshots`.
const LEVELS_MAX: usize = 2;
const BACKUP_BYTES_MAX: usize = u32::MAX as usize;

/// Fails if this program would not load a snapshot in the data directory. Takes no lock, and writes nothing. Blocks.
pub(super) fn check(
    parts: &ServiceParts,
    config: &ServiceConfig,
    is_host: bool,
) -> Result<(), Failure> {
    let Some(state_type) = parts.stored_state else {
        return Ok(());
    };

    let directory = &config.raft.directory;
    let mut check = SnapshotCheck {
        state_type,
        loading: LoadContext::new(state_type.name),
        is_host,
        loaded: 0,
    };
    check
        .loading
        .begin(identify(parts), Some(config.accept_loss.clone()));

    match config.raft.store_config().peek_at_host() {
        Some(Ok(host)) => check.load_groups(&host)?,
        Some(Err(error)) => check.load(Err(error), &directory.display())?,
        None => {
            for folder in FOLDERS {
                check.search(&directory.join(folder), LEVELS_MAX)?;
            }
        }
    }

    if check.loaded == 0 && directory.exists() {
        tracing::info!(
            "{} has no snapshot, so no state was loaded: take one with `raftctl snapshot`, and check again",
            directory.display()
        );
    }
    Ok(())
}

/// `POST /dropped-fields` takes a backup file, and changes nothing. This does not check the permission.
pub(super) fn routes(state_type: StateType) -> Router {
    let answer = move |body: Body| dropped_fields(state_type, body);
    Router::new().route("/dropped-fields", post(answer))
}

impl SnapshotCheck {
    fn load_groups(&mut self, host: &ReadOnlyHostStore) -> Result<(), Failure> {
        if let Some(error) = host.damage() {
            tracing::warn!(%error, "some states may be left out, because the log has changed while it was read, or is corrupt");
        }

        for group in host.catalog().keys() {
            self.load(newest_of(host, *group), &format_args!("group {group}"))?;
        }
        Ok(())
    }

    fn search(&mut self, folder: &Path, levels: usize) -> Result<(), Failure> {
        let cannot = || format!("cannot read {}", folder.display());
        let items = match fs::read_dir(folder) {
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) =>
            {
                return Ok(());
            }
            listed => listed.or_fail(cannot)?,
        };

        for item in items.take_while(|_| levels > 0) {
            let name = item.or_fail(cannot)?.file_name();
            // Any other folder has data that was set aside.
            let is_in_use = |name: &str| name == "snapshots" || name.parse::<u64>().is_ok();
            if name.to_str().is_some_and(is_in_use) {
                self.search(&folder.join(name), levels - 1)?;
            }
        }
        self.load(newest_in(folder), &folder.display())
    }

    /// A running node may replace a snapshot while it is being opened, so only a state that does not load is a failure.
    fn load(&mut self, opened: OpenedSnapshot, place: &dyn Display) -> Result<(), Failure> {
        let (meta, mut data) = match opened {
            Ok(Some(snapshot)) => snapshot,
            Ok(None) => return Ok(()),
            Err(error) => {
                tracing::warn!(%error, "the state in {place} was not loaded: check again");
                return Ok(());
            }
        };

        self.loaded += 1;
        self.state_type
            .check_snapshot(&self.loading, &mut data, !self.is_host)
            .map_err(|error| Failure::new(format!("{meta} in {place}: {error}")))
    }
}

fn newest_of(host: &ReadOnlyHostStore, group: GroupId) -> OpenedSnapshot {
    let stores = host.open(group)?;
    let newest = stores.snapshots()?.first().map(SnapshotMeta::id);
    newest.map(|id| stores.open_snapshot(id)).transpose()
}

fn newest_in(folder: &Path) -> OpenedSnapshot {
    let snapshots = snapshots_in(folder.to_owned());
    let newest = snapshots.list()?.first().map(SnapshotMeta::id);
    newest.map(|id| snapshots.open(id)).transpose()
}

/// Lists the fields that restoring this backup file would drop. A body without a state gets an empty list, and so
/// probes for the route.
async fn dropped_fields(state_type: StateType, body: Body) -> Result<Json<Value>, Problem> {
    let rejected = |reason: String| Problem::new(StatusCode::BAD_REQUEST, "refused", &reason);
    let file = to_bytes(body, BACKUP_BYTES_MAX)
        .await
        .map_err(|error| rejected(format!("cannot receive the backup: {error}")))?;

    let find = move || {
        let after_header = file.splitn(2, |byte| *byte == b'\n').nth(1);
        after_header.map_or(Ok(Vec::new()), |backup| {
            state_type.dropped_by_restore(backup)
        })
    };
    let fields = spawn_blocking(find)
        .await
        .map_err(|_| rejected("the program's `Deserialize` has panicked at the backup".into()))?
        .map_err(|error| rejected(error.to_string()))?;
    Ok(Json(json!({ "dropped_fields": fields })))
}
