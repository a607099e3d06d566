//! The shape of the commands beyond their validated types, and its file `shape-samples`.
//!
//! In a tuple, only a value that a validated type accepts leads to the elements after it. The recorded shape has none, so those
//! elements are opaque there. A node takes such a value from the first command that it applies, and stores it with the shape that it
//! opens. The next program reads its own shape with the same values, and compares the two.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use raft_core::internal::program::{Mismatch, RealSamples, TypeShape};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::program::{Shape, to_json};
use super::record::Profile;
use crate::small_file;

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
        let sampled = parsed.filter(|it| it.format == FORMAT);
        if sampled.is_none() {
            tracing::warn!("ignoring {}, which cannot be read", path.display());
        }
        sampled
    }

    /// Blocks.
    pub(super) fn save(&self, directory: &Path) {
        small_file::save(&path_in(directory), &to_json(self));
    }

    /// The reason why `program` would misread the commands of the node with this `profile`, and the ID of that change. Leaves to
    /// the recorded shape whatever that shows.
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

        let opened = program.0.reader?.shape(&self.samples);
        let compared = opened.compare(&self.command, &own.used, "command");
        let mismatch = misreading(compared.mismatches)?;

        let change = xxh3_64(&to_json(&[&self.command, &opened]));
        Some((mismatch, format!("{change:016x}")))
    }
}

/// A missing variant may never have been used, and a replica that meets it waits for an upgrade.
fn misreading(mismatches: Vec<Mismatch>) -> Option<Mismatch> {
    mismatches.into_iter().find(|it| !it.is_missing_variant())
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
