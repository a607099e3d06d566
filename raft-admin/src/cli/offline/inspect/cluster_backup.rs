//! Describes and verifies the backup of a cluster.

use std::path::Path;

use crate::backup::folder::BackupFolder;
use crate::cli::bulk::{Outcome, Tally};
use crate::cli::failure::{Failure, OrFail as _};
use crate::cli::group_ref::Candidate;
use crate::cli::terminal::{Table, say_text};

pub(super) fn inspect(path: &Path, as_json: bool) -> Result<(), Failure> {
    let (folder, manifest) = BackupFolder::open(path).or_fail(|| path.display().to_string())?;
    if !as_json {
        let mut table = Table::plain();
        table.row([
            "cluster",
            manifest.cluster_name.as_ref().unwrap_or(&manifest.cluster),
        ]);
        table.row(["taken at", &manifest.created_at]);
        table.row(["destroyed groups", &manifest.destroyed.len().to_string()]);
        say_text(&table);
    }
    let groups = manifest
        .groups
        .iter()
        .map(|it| Candidate::new(it.id, &it.label));
    let tally = Tally::of("groups intact", groups);
    for group in &manifest.groups {
        let verified = folder.verify(group).map_err(|error| Failure::of(&error));
        tally.record(group.id, verified.map(|_| Outcome::Done));
    }
    tally.finish().conclude(as_json)?;
    if manifest.is_complete {
        Ok(())
    } else {
        Err(Failure::new(
            "the backup was not completed, and may lack groups: repeat `backup`",
        ))
    }
}
