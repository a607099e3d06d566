//! Checks the parts of a command that made-up values cannot reach, with real samples from the file `shape-samples`.
//!
//! A shape is read by feeding made-up values to `Deserialize`. A type that validates its input may reject them all,
//! which hides the elements after it in a tuple. So a node takes a real value from the first such command that it
//! applies, stores it with the shape that it reveals, and then updates its record. The next program reads its own shape
//! with the same samples, and compares it with this file wherever the record lags behind.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use raft_admin::failure::OrFail as _;
use raft_core::internal::program::{Mismatch, RealSamples, TypeShape};
use raft_core::store::publish;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::record::Profile;
use super::types::{Shape, to_json};

/// Some real samples, and the shape that a program has with them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Sampled {
    format: u64,
    pub(super) samples: RealSamples,
    pub(super) command: TypeShape,
}

const FORMAT: u64 = 1;

impl Sampled {
    pub(super) fn new(samples: RealSamples, command: TypeShape) -> Self {
        Self {
            format: FORMAT,
            samples,
            command,
        }
    }

    /// `None` if the file is missing or unreadable. The node then asks its peers, and takes new samples.
    pub(super) fn load(directory: &Path) -> Option<Self> {
        let path = path_in(directory);
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return None,
            read => read.unwrap_or_default(),
        };

        let parsed = serde_json::from_slice::<Self>(&bytes).ok();
        let sampled = parsed.filter(|sampled| sampled.format == FORMAT);
        if sampled.is_none() {
            tracing::warn!("ignoring {}, which cannot be read", path.display());
        }
        sampled
    }

    /// Blocks.
    pub(super) fn save(&self, directory: &Path) {
        replace_file(&path_in(directory), &to_json(self));
    }

    /// The reason why `program` would misread the commands of the node with this `profile`, and the ID of that change.
    /// `None` also for a mismatch that the recorded shape shows, because the record reports that one.
    pub(super) fn conflict(
        &self,
        profile: &Profile,
        program: &Shape,
    ) -> Option<(Mismatch, String)> {
        let recorded = &profile.program.shape;
        let own = self.command.compare(&recorded.0.command, &profile.used, "");
        let is_outdated = !own.mismatches.is_empty();
        let visible = program.compare_commands(recorded, &profile.used);
        if is_outdated || misreading(visible.mismatches).is_some() {
            return None;
        }

        let opened = program.0.reader()?.shape(&self.samples);
        let compared = opened.compare(&self.command, &own.used, "command");
        let mismatch = misreading(compared.mismatches)?;

        let change = xxh3_64(&to_json(&[&self.command, &opened]));
        Some((mismatch, format!("{change:016x}")))
    }
}

/// The first mismatch other than a missing variant. That may never have been used, and a replica that meets it waits
/// for an upgrade.
fn misreading(mismatches: Vec<Mismatch>) -> Option<Mismatch> {
    mismatches
        .into_iter()
        .find(|mismatch| !mismatch.is_missing_variant())
}

/// Replaces the file atomically and durably, unless it has this content. Only logs a failure. Blocks.
fn replace_file(path: &Path, content: &[u8]) {
    if fs::read(path).is_ok_and(|stored| stored == content) {
        return;
    }

    let cannot = || format!("cannot write {}", path.display());
    let aside = path.with_extension("new");
    let saved = fs::write(&aside, content)
        .or_fail(cannot)
        .and_then(|()| publish(&aside, path).or_fail(cannot));

    if let Err(failure) = saved {
        tracing::warn!("{failure}; the next start tries again");
    }
}

fn path_in(directory: &Path) -> PathBuf {
    directory.join("shape-samples")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_1_is_pinned_and_any_other_file_is_ignored() {
        let place = tempfile::tempdir().unwrap();
        let path = path_in(place.path());
        let pinned =
            r#"{"format":1,"samples":{"shop::Sku":[7]},"command":{"root":"bool","types":[]}}"#;

        fs::write(&path, pinned).unwrap();
        assert_eq!(
            to_json(&Sampled::load(place.path()).unwrap()),
            pinned.as_bytes()
        );

        for other in [&pinned.replace(":1,", ":2,"), "garbage"] {
            fs::write(&path, other).unwrap();
            assert!(Sampled::load(place.path()).is_none());
        }
    }
}
