//! Tells beforehand whether this program loads a `Replicated` state: for `check`, and for the plan of a restore.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use axum::body::{Body, to_bytes};
use axum::http::StatusCode;
use axum::routing::post;
use axum::{Json, Router};
use raft_admin::failure::{Failure, OrFail as _};
use raft_admin::server::Problem;
use raft_core::internal::states::snapshots_in;
use raft_core::store::SnapshotStore as _;
use serde_json::{Value, json};

use super::build_file::identify;
use crate::config::ServiceConfig;
use crate::replicated::{Builds, StateType};
use crate::service::Parts;

/// Loads the newest snapshot of each group.
struct Check {
    state_type: StateType,
    builds: Builds,
    /// A host also has the snapshots of the cluster directory.
    is_host: bool,
    loaded: usize,
}

/// The folders of a data directory in which the stores keep snapshot files.
const FOLDERS: [&str; 3] = ["snapshots", "host-snapshots", "groups"];
/// The deepest are `host-snapshots/7/7` and `groups/7/snapshots`.
const LEVELS_MAX: usize = 2;
/// A running node may replace a snapshot while it is being opened.
const OPENINGS_MAX: usize = 3;
const BACKUP_BYTES_MAX: usize = u32::MAX as usize;

/// Fails if this program would not load a snapshot in the data directory. Takes no lock, and writes nothing. Blocks.
pub(super) fn check(parts: &Parts, config: &ServiceConfig, is_host: bool) -> Result<(), Failure> {
    let Some(state_type) = parts.stored_state else {
        return Ok(());
    };

    let directory = &config.raft.directory;
    let mut check = Check {
        state_type,
        builds: Builds::new(state_type.name),
        is_host,
        loaded: 0,
    };
    check.builds.begin(identify(parts), Some(directory));

    for folder in FOLDERS {
        check.search(&directory.join(folder), LEVELS_MAX)?;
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

impl Check {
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
        self.load_newest(folder)
    }

    fn load_newest(&mut self, folder: &Path) -> Result<(), Failure> {
        let snapshots = snapshots_in(folder.to_owned());
        let open_newest = || {
            let newest = snapshots.list()?.first().map(|meta| meta.id());
            newest.map(|id| snapshots.open(id)).transpose()
        };

        let opened =
            (1..OPENINGS_MAX).fold(open_newest(), |last, _| last.or_else(|_| open_newest()));
        let opened = opened.or_fail(|| format!("cannot read {}", folder.display()))?;
        let Some((meta, mut data)) = opened else {
            return Ok(());
        };

        self.loaded += 1;
        self.state_type
            .check_snapshot(&self.builds, &mut data, !self.is_host)
            .map_err(|error| Failure::new(format!("{meta} in {}: {error}", folder.display())))
    }
}

/// A body without a state is a question whether this route exists.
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
    let fields = tokio::task::spawn_blocking(find)
        .await
        .map_err(|_| rejected("the program's `Deserialize` has panicked at the backup".into()))?
        .map_err(|error| rejected(error.to_string()))?;
    Ok(Json(json!({ "dropped_fields": fields })))
}
