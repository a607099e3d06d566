//! `migrate`: moves the data of a stopped node or host to a different store backend.

mod files;
mod groups;
mod host;
mod lone;
mod procedure;

use std::fmt;
use std::path::{Path, PathBuf};

use clap::Args;
use raft_core::migrate::MigrationReport;
use serde::Serialize;

use self::procedure::Migration;
use super::hosted::reject_unknown_store;
use crate::cli::failure::{Failure, OrFail};
use crate::cli::terminal::{say, say_json};
use raft_backends::{StoreConfig, StoreName, StoreSettings};

/// The data to move, and its new place.
#[derive(Clone, Debug, Args)]
pub struct MigrateOptions {
    /// The directory of the node or host. It must be stopped, and cannot be started there again.
    #[arg(long)]
    pub(super) from: PathBuf,
    /// The directory to move to. It must be new, or belong to an attempt that was interrupted.
    #[arg(long)]
    to: PathBuf,
    /// The new store backend.
    #[arg(long)]
    pub(super) to_store: StoreName,
    /// Only check the directories and the groups.
    #[arg(long)]
    dry_run: bool,
    /// Print JSON, for programs.
    #[arg(long)]
    json: bool,
}

/// The result of a lone node's move.
#[derive(Serialize)]
struct Report {
    node: u64,
    from: PathBuf,
    to: PathBuf,
    store: &'static str,
    first_entry: u64,
    last_entry: u64,
    /// The checksum of the last entry, which covers the whole history.
    checksum: String,
    snapshots: usize,
    /// Whether an earlier run had completed the move.
    was_complete: bool,
}

/// Moves the data.
///
/// # Errors
/// [`Failure`], with the remedy. It is always safe to repeat the move.
pub(super) fn run(options: &MigrateOptions, settings: &StoreSettings) -> Result<(), Failure> {
    let absolute = |path: &Path| {
        let named = || format!("cannot use {}", path.display());
        std::path::absolute(path).or_fail(named)
    };
    let from = absolute(&options.from)?;
    let to = absolute(&options.to)?;

    if from == to {
        let text =
            "--from and --to are the same directory: move into a new one, and rename it afterwards";
        return Err(Failure::new(text));
    }
    let target = settings.named(options.to_store, &to);
    if !target.is_durable() {
        return Err(Failure::new(
            "a store in memory is gone with its process: move to a durable one",
        ));
    }
    for directory in [&from, &to] {
        reject_unknown_store(directory)?;
    }

    let Some(source) = settings.detect(&from) else {
        return Err(Failure::new(format!(
            "{} holds no store: name the directory that the node's configuration names",
            from.display()
        )));
    };
    let migration = Migration::new(source, &to, options.to_store)?;
    let is_host = migration.source.is_of_host();

    if options.dry_run {
        let preview = if is_host {
            host::preview
        } else {
            lone::preview
        };
        return preview(&migration)?.conclude(options.json);
    }

    let result = if is_host {
        host::run(&migration)?.conclude(options.json)?;
        "done: all groups were read back and compared, and the other files were copied".to_owned()
    } else {
        let report = Report::new(&lone::run(&migration)?, &from, &target);
        if options.json {
            return say_json(&report);
        }
        report.to_string()
    };

    if !options.json {
        say(format_args!(
            "{result}\nin the configuration write directory = {:?} and store = \"{}\"; {} is retired",
            to.display().to_string(),
            options.to_store,
            from.display()
        ));
    }
    Ok(())
}

impl Report {
    fn new(moved: &MigrationReport, from: &Path, target: &StoreConfig) -> Self {
        Self {
            node: moved.identity.node.get(),
            from: from.to_owned(),
            to: target.directory.clone(),
            store: target.name().as_str(),
            first_entry: moved.bounds.range().start.get(),
            last_entry: moved.bounds.last.id.index.get(),
            checksum: format!("{:08x}", moved.bounds.last.checksum),
            snapshots: moved.snapshots,
            was_complete: moved.was_complete,
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}: node {} is in {}, a {} store: entries {} to {}, {} snapshots, all read back and compared",
            if self.was_complete {
                "done before"
            } else {
                "done"
            },
            self.node,
            self.to.display(),
            self.store,
            self.first_entry,
            self.last_entry,
            self.snapshots,
        )
    }
}
