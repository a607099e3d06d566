//! The content that a database must have. Unlike the library, the model knows which scripts are
//! versions of each other.

use super::host::OpenReplica;
use super::release::{Change, Release, Script};

#[derive(Clone, Default)]
pub(super) struct Model {
    /// The acknowledged ones, in order.
    values: Vec<i64>,
    /// The versions with which the database was imported or has served, oldest first.
    scripts: Vec<Script>,
    /// The content of the table `runs`.
    runs: Vec<i64>,
    /// The last release that has imported or served the database.
    pub(super) former: Option<Release>,
}

impl Model {
    pub(super) fn imported(release: &Release, scripts: &[Script], value: i64) -> Self {
        let mut own_versions = release.scripts.clone();
        own_versions.retain(|own| scripts.iter().any(|script| script.id == own.id));

        let mut model = Self::default();
        model.record(release, &own_versions, value);
        model
    }

    pub(super) fn acknowledge(&mut self, release: &Release, value: i64) {
        self.record(release, &release.scripts, value);
    }

    fn record(&mut self, release: &Release, scripts: &[Script], value: i64) {
        for script in scripts {
            if self.applied_version(*script).is_none() {
                self.runs.retain(|id| script.change != Change::Undoes(*id));
                self.runs.push(script.id);
            }
            self.scripts.push(*script);
        }

        self.values.push(value);
        self.former = Some(release.clone());
    }

    pub(super) fn check(&self, replica: &OpenReplica) {
        let values = replica.numbers("SELECT value FROM notes");
        assert_eq!(values, self.values, "the acknowledged values");

        let runs = replica.numbers("SELECT id FROM runs");
        assert_eq!(runs, self.runs, "each landing runs exactly once");
    }

    /// The version in which the database has run this landing of `script`, or a later one.
    pub(super) fn applied_version(&self, script: Script) -> Option<Script> {
        let mut versions = self.scripts.iter().copied();
        versions.find(|it| it.id == script.id && it.landing >= script.landing)
    }

    /// Whether the script is new and has a used number, has returned, or was renumbered in a way
    /// that a new script might have been.
    pub(super) fn may_reject(&self, script: Script, release: &Release) -> bool {
        let Some(applied) = self.applied_version(script) else {
            let mut known = self.scripts.iter();
            return known.any(|it| it.number == script.number || it.id == script.id);
        };
        if applied.number == script.number {
            return false;
        }

        let was_later = |id| {
            self.scripts
                .iter()
                .any(|it| it.id == id && it.number >= applied.number)
        };
        let has_passed = |other: &Script| {
            let is_earlier = other.id != script.id && other.number < script.number;
            is_earlier && (other.number >= applied.number || was_later(other.id))
        };
        applied.revision != script.revision
            || self.scripts.iter().chain(&release.scripts).any(has_passed)
    }
}
