//! `migrate`: moves the data of a stopped node or host to a different store backend.

mod files;
mod host;

use std::path::{Path, PathBuf};

use clap::Args;
use indicatif::ProgressBar;
use raft_core::migrate::{MigrationPaths, Progress, Stage, migrate};
use serde::Serialize;

use self::host::HostMigration;
use super::hosted::reject_unknown_store;
use crate::cli::failure::{Failure, OrFail};
use crate::cli::terminal::{progress, say, say_json};
use raft_backends::{StoreConfig, StoreName};

/// The data to move, and its new place.
#[derive(Clone, Debug, Args)]
pub struct MigrateOptions {
    /// The directory of the node or host. It must be stopped, and cannot be started there again.
    #[arg(long)]
    from: PathBuf,
    /// The directory to move to. It must be new, or belong to an attempt that was interrupted.
    #[arg(long)]
    to: PathBuf,
    /// The new store backend.
    #[arg(long)]
    to_store: StoreName,
    /// For a host: only check the directories and the groups.
    #[arg(long)]
    dry_run: bool,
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
    let from = absolute(&options.from)?;
    let to = absolute(&options.to)?;

    if from == to {
        let text =
            "--from and --to are the same directory: move into a new one, and rename it afterwards";
        return Err(Failure::new(text));
    }
    let target = StoreConfig::named(options.to_store, &to);
    if !target.is_durable() {
        return Err(Failure::new(
            "a store in memory is gone with its process: move to a durable one",
        ));
    }
    for directory in [&from, &to] {
        reject_unknown_store(directory)?;
    }

    let host_in = |it: &Path| StoreConfig::detect(it).filter(StoreConfig::is_of_host);
    if let Some(source) = host_in(&from) {
        return move_host(options, source, &to);
    }

    if options.dry_run {
        return Err(Failure::new(format!(
            "{} is not the directory of a host: leave --dry-run out, or check it with `inspect --verify`",
            from.display()
        )));
    }
    if host_in(&to).is_some() {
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
    let open = |store: &StoreConfig| store.open().map_err(|error| Failure::of(&error));
    let mut source = open(&source)?;
    let mut target = open(&target)?;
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

fn move_host(options: &MigrateOptions, mut source: StoreConfig, to: &Path) -> Result<(), Failure> {
    let resolve = |it: &Path| files::resolve(it).or_fail(|| format!("cannot use {}", it.display()));
    source.directory = resolve(&source.directory)?;
    let migration = HostMigration {
        source: &source,
        to: &resolve(to)?,
        store: options.to_store,
    };
    if options.dry_run {
        return migration.preview()?.conclude(options.json);
    }
    migration.run()?.conclude(options.json)?;
    if !options.json {
        say(format_args!(
            "done: all groups were read back and compared, and the other files were copied\n\
             in the host's configuration write directory = {:?} and store = \"{}\"; {} is retired",
            to.display().to_string(),
            options.to_store,
            source.directory.display()
        ));
    }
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
