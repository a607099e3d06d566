//! Reads directories whose stores may be corrupt, for `recover`.

use std::path::{Path, PathBuf};

use raft_backends::StoreConfig;
use raft_core::FormerIncarnations;
use raft_core::recover::{JoinedLog, RecoverError, Remains, plan_read_only};

use crate::cli::failure::{Failure, OrFail};

/// Whether the store is corrupt, or was rebuilt and has not got its data back. Holds no log in memory.
pub(crate) fn has_lost_data(store: &StoreConfig) -> Result<bool, Failure> {
    let mut stores = match store.open_read_only() {
        Err(error) if error.is_damage() => return Ok(true),
        opened => opened.map_err(|error| Failure::of(&error))?,
    };
    let has_lost_data = match stores.record::<FormerIncarnations>() {
        Ok(former) => former.is_some_and(|former| former.is_rebuilding()),
        Err(error) => error.is_damage(),
    };
    Ok(has_lost_data
        || match plan_read_only(&mut stores, None) {
            Err(RecoverError::Store(error)) => error.is_damage(),
            planned => matches!(planned, Err(RecoverError::Damaged(_))),
        })
}

/// The remains of `directory`, and then those of the stores that were set aside in it.
pub(crate) fn read_with_set_aside(directory: &Path) -> Result<Vec<Remains>, Failure> {
    let own = read(directory)?;
    let set_aside = own.set_aside().or_fail(|| cannot_read(directory))?;
    let set_aside = set_aside.iter().map(|directory| read(directory));
    std::iter::once(Ok(own)).chain(set_aside).collect()
}

/// Joins the remains of a node with those of the directories `others`.
pub(crate) fn join(own: Vec<Remains>, others: &[PathBuf]) -> Result<JoinedLog, Failure> {
    let mut remains = Vec::new();
    for directory in others {
        if StoreConfig::detect(directory).is_some_and(|it| it.is_of_host()) {
            return Err(Failure::new(format!(
                "{} is the directory of a host, which --from cannot read; nothing was changed. If its replica is \
                 intact, recover that one with --group",
                directory.display()
            )));
        }
        if StoreConfig::detect(directory).is_none() && !directory.join("snapshots").exists() {
            return Err(Failure::new(format!(
                "{} holds no store: give --from a copy of a member's whole directory",
                directory.display()
            )));
        }
        remains.extend(read_with_set_aside(directory)?);
    }
    JoinedLog::new(own, remains).or_fail(|| "cannot join the logs".into())
}

fn read(directory: &Path) -> Result<Remains, Failure> {
    let stores = match StoreConfig::detect(directory).map(|store| store.open_read_only()) {
        Some(Ok(stores)) => Some(stores),
        Some(Err(error)) if !error.is_damage() => return Err(Failure::of(&error)),
        Some(Err(_)) | None => None,
    };
    Remains::read(directory, stores).or_fail(|| cannot_read(directory))
}

fn cannot_read(directory: &Path) -> String {
    format!("cannot read {}", directory.display())
}
