//! `backups`: lists the backups in a folder or a bucket, by name and time.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Args;
use serde::Serialize;

use crate::backup::catalog::{Backup, Catalog, Depth, History, SOURCE_HELP};
use crate::backup::name::rfc3339;
use crate::cli::bulk::{SELECTION_HELP, Selection, Selector};
use crate::cli::failure::{Failure, OrFail as _};
use crate::cli::runtime::block_on;
use crate::cli::terminal::{Table, complain, say_json, say_text, thousands};
use crate::erased::{IntoTree as _, sort_by};
use crate::group_ref::Candidate;
use crate::printable;

/// List the backups of a cluster by name and time.
///
/// Includes those of deleted groups, and of every earlier group with the same name. Give a time to `restore --at`. Reads only
/// the first line of each file, and needs no running host.
#[derive(Clone, Debug, Args)]
pub(crate) struct Backups {
    #[arg(help = SOURCE_HELP)]
    source: PathBuf,
    #[arg(long, value_name = "SELECTION", help = SELECTION_HELP)]
    groups: Vec<Selector>,
    /// Print JSON, for programs.
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
struct Listing<'a> {
    backups: Vec<Row<'a>>,
}

#[derive(Serialize)]
struct Row<'a> {
    name: Option<&'a str>,
    time: String,
    group: u64,
    bootstrap_id: Option<&'a str>,
    /// A value for `restore --from`. `None` if no manifest lists the group.
    cluster: Option<String>,
    index: u64,
    /// `None` if the file's first line cannot be read.
    bytes: Option<u64>,
    is_deleted: bool,
    deleted_by: Option<String>,
    file: String,
    #[serde(skip)]
    is_of_lone_node: bool,
}

impl Backups {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        block_on(|| self.list())?
    }

    async fn list(&self) -> Result<(), Failure> {
        let cannot = || format!("cannot read {}", self.source.display());
        let catalog = Catalog::open(&self.source, None).await.or_fail(cannot)?;
        for reason in &catalog.manifests.unreadable {
            complain(format_args!("warning: {}", printable::line(reason)));
        }
        for part in &catalog.parts {
            complain(format_args!("warning: {}", part.warning()));
        }

        let all = catalog
            .groups
            .iter()
            .map(|(id, label)| Candidate::new(*id, label));
        let ids = Selection::of(&self.groups).choose(all)?;
        let wanted = ids.into_iter().map(|id| (id, Depth::All)).into_map();
        let histories = catalog.histories(wanted).await.or_fail(cannot)?;

        let mut backups = Vec::new();
        for of_name in histories.values() {
            let mut rows: Vec<_> = of_name
                .iter()
                .flat_map(|history| history.backups.iter().map(|it| Row::new(history, it)))
                .collect();
            sort_by(&mut rows, |one, other| one.time.cmp(&other.time));
            backups.extend(rows);
        }

        if self.json {
            return say_json(&Listing { backups });
        }

        let mut table = Table::new(["name", "time", "bytes", "id", "bootstrap id", "note"]);
        let clusters = BTreeSet::from_iter(backups.iter().filter_map(|it| it.cluster.clone()));
        for row in backups {
            table.row(row.cells(clusters.len() > 1));
        }
        say_text(&table);
        Ok(())
    }
}

impl<'a> Row<'a> {
    fn new(history: &'a History, backup: &Backup) -> Self {
        let group = &history.group;
        Self {
            name: group.name.as_deref(),
            time: rfc3339(backup.time),
            group: group.id,
            bootstrap_id: group.bootstrap_id.as_deref(),
            cluster: history.cluster.map(|it| it.to_string()),
            index: backup.index,
            bytes: backup.bytes,
            is_deleted: history.is_destroyed,
            deleted_by: group
                .destroyed_at
                .filter(|_| history.is_destroyed)
                .map(rfc3339),
            file: backup.location.to_string(),
            is_of_lone_node: backup.location.is_of_lone_node(),
        }
    }

    fn cells(self, names_cluster: bool) -> [String; 6] {
        let note = match self.deleted_by {
            _ if self.bytes.is_none() => format!("cannot read {}", self.file),
            Some(time) => format!("deleted by {time}"),
            None if self.is_deleted => "deleted".to_owned(),
            // Show the file name, because only that distinguishes the services that share a folder.
            None if self.is_of_lone_node => self.file,
            None => String::new(),
        };
        let note = match self.cluster.filter(|_| names_cluster) {
            Some(cluster) if note.is_empty() => format!("cluster {cluster}"),
            Some(cluster) => format!("cluster {cluster}, {note}"),
            None => note,
        };

        [
            printable::line(self.name.unwrap_or("-")),
            self.time,
            self.bytes.map(thousands).unwrap_or_default(),
            self.group.to_string(),
            self.bootstrap_id.unwrap_or("-").to_owned(),
            printable::line(&note),
        ]
    }
}
