//! The content that a database must have. Unlike the library, the model knows which scripts are versions of each other.

use std::collections::BTreeSet;

use super::host::OpenReplica;
use super::release::{Release, Script};

#[derive(Clone, Default)]
pub(super) struct Model {
    /// The acknowledged ones, in order.
    values: Vec<i64>,
    /// The versions with which the database was imported or has served, oldest first.
    scripts: Vec<Script>,
    /// The last release that has imported or served the database.
    pub(super) former: Option<Release>,
}

impl Model {
    pub(super) fn imported(release: &Release, scripts: &[Script], value: i64) -> Self {
        let mut own_versions = release.scripts.clone();
        own_versions.retain(|own| scripts.iter().any(|script| script.id == own.id));

        Self {
            values: vec![value],
            scripts: own_versions,
            former: Some(release.clone()),
        }
    }

    pub(super) fn acknowledge(&mut self, release: &Release, value: i64) {
        self.values.push(value);
        self.scripts.extend(&release.scripts);
        self.former = Some(release.clone());
    }

    pub(super) fn check(&self, replica: &OpenReplica) {
        let values = replica.numbers("SELECT value FROM notes");
        assert_eq!(values, self.values, "the acknowledged values");

        let ids: BTreeSet<_> = self.scripts.iter().map(|script| script.id).collect();
        let runs = replica.numbers("SELECT id FROM runs ORDER BY id");
        assert_eq!(runs, Vec::from_iter(ids), "each script runs exactly once");
    }

    /// The version in which the database has run `script`.
    pub(super) fn applied_version(&self, script: Script) -> Option<Script> {
        self.scripts.iter().copied().find(|it| it.id == script.id)
    }

    /// Whether the script is new and has a used number, or was both renumbered and revised.
    pub(super) fn may_reject(&self, script: Script) -> bool {
        match self.applied_version(script) {
            Some(applied) => applied.number != script.number && applied.revision != script.revision,
            None => self.scripts.iter().any(|it| it.number == script.number),
        }
    }
}
