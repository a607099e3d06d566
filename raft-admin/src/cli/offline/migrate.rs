//! `migrate`: moves a stopped node's data to a different store backend.

use std::path::{Path, PathBuf};

use clap::Args;
use indicatif::ProgressBar;
use raft_core::migrate::{MigrationPaths, Progress, Stage, migrate};
use serde::Serialize;

use super::hosted::reject_directory_per_group;
use crate::cli::failure::{Failure, OrFail};
use crate::cli::terminal::{progress, say, say_json};
use raft_backends::{StoreConfig, StoreKind};

/// The data to move, and its new place.
#[derive(Clone, Debug, Args)]
pub struct MigrateOptions {
    /// The node's directory. The node must be stopped, and cannot be started there again.
    #[arg(long)]
    from: PathBuf,
    /// The directory to move to. It must be new, or belong to an attempt that was interrupted.
    #[arg(long)]
    to: PathBuf,
    /// The new store backend.
    #[arg(long)]
    to_store: StoreKind,
    /// Print JSON, for programs.
    #[arg(long)]
    json: bool,
}

/// The result of a move.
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
pub fn run(options: &MigrateOptions) -> Result<(), Failure> {
    let absolute = |path: &Path| {
        let named = || format!("cannot use {}", path.display());
        std::path::absolute(path).or_fail(named)
    };
    let (from, to) = (absolute(&options.from)?, absolute(&options.to)?);
    if from == to {
        let text =
            "--from and --to are the same directory: move into a new one, and rename it afterwards";
        return Err(Failure::new(text));
    }
    if !options.to_store.is_durable() {
        return Err(Failure::new(
            "a store in memory is gone with its process: move to a durable one",
        ));
    }
    for directory in [&from, &to] {
        reject_directory_per_group(directory)?;
    }
    let is_of_host = |it: &Path| StoreConfig::detect(it).is_some_and(|it| it.is_of_host());
    if is_of_host(&from) {
        return Err(Failure::new(format!(
            "{} is the directory of a host, which `migrate` cannot move; nothing was changed. Start a new host with the \
             other store, and move the replicas to it with `raftctl replace OLD NEW`",
            from.display()
        )));
    }
    if is_of_host(&to) {
        return Err(Failure::new(format!(
            "{} is the directory of a host; nothing was changed. Give --to a new directory",
            to.display()
        )));
    }
    let Some(source) = StoreConfig::detect(&from) else {
        return Err(Failure::new(format!(
            "{} holds no store: name the directory that the node's configuration names",
            from.display()
        )));
    };
    let target = StoreConfig::new(options.to_store, &to);
    let open = |store: &StoreConfig| store.open().map_err(|error| Failure::of(&error));
    let (mut source, mut target) = (open(&source)?, open(&target)?);
    let places = (from.display().to_string(), to.display().to_string());
    let places = MigrationPaths {
        from: &places.0,
        to: &places.1,
    };
    let mut shown: Option<(Stage, ProgressBar)> = None;
    let watch = &mut |now: Progress| {
        // A bar that is dropped is cleared.
        shown.take_if(|(stage, _)| *stage != now.stage);
        let begin = || (now.stage, progress(name_of(now.stage), now.total));
        shown.get_or_insert_with(begin).1.set_position(now.done);
    };
    let moved = migrate(&mut source, &mut target, places, watch);
    drop(shown);
    let moved = moved.or_fail(|| format!("cannot move {} to {}", from.display(), to.display()))?;
    // The stores are closed before the user is told to start the node.
    drop((source, target));
    let report = Report {
        node: moved.identity.node.get(),
        from,
        to,
        store: options.to_store.as_str(),
        first_entry: moved.bounds.range().start.get(),
        last_entry: moved.bounds.last.id.index.get(),
        checksum: format!("{:08x}", moved.bounds.last.checksum),
        snapshots: moved.snapshots,
        was_complete: moved.was_complete,
    };
    if options.json {
        return say_json(&report);
    }
    say(format_args!(
        "{}: node {} is in {}, a {} store: entries {} to {}, {} snapshots, all read back and compared\n\
         in its configuration write directory = {:?} and store = \"{}\"; {} is retired, no node starts \
         there any more; files of the state machine were not copied, so move any that are in it",
        if report.was_complete {
            "done before"
        } else {
            "done"
        },
        report.node,
        report.to.display(),
        report.store,
        report.first_entry,
        report.last_entry,
        report.snapshots,
        report.to.display().to_string(),
        report.store,
        report.from.display()
    ));
    Ok(())
}

fn name_of(stage: Stage) -> &'static str {
    match stage {
        Stage::CopySnapshots => "copying snapshots",
        Stage::CopyLog => "copying the log",
        Stage::CompareSnapshots => "comparing snapshots",
        Stage::CompareLog => "comparing the log",
    }
}
