//! The manifest: the list of groups in a cluster's backup.
//!
//! A backup file does not say how its group was placed, or that it was deleted later. The manifest
//! does. It names no hosts, so that the backup can be restored onto any.

use serde::{Deserialize, Serialize};

use super::document::Document;
use crate::api::REPLICAS_MAX;
use crate::cluster::{GroupRecord, RecordState};
#[cfg(feature = "client")]
use crate::cluster::{RestoreTarget, Subject};

/// The beginning of the name of every manifest.
pub(crate) const PREFIX: &str = "manifest";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Manifest {
    /// The id of the cluster, as hexadecimal digits.
    pub(crate) cluster: String,
    pub(crate) cluster_name: Option<String>,
    /// The time at which the backup began, in RFC 3339. For a schedule, the time of this list.
    pub(crate) created_at: String,
    pub(crate) layout: Layout,
    /// False while the command runs, after it has failed for a group, and if the list may lack groups.
    pub(crate) is_complete: bool,
    pub(crate) groups: Vec<SavedGroup>,
    pub(crate) destroyed: Vec<SavedGroup>,
}

/// Where each group's backup is, relative to the manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Layout {
    /// The file `g7.backup`.
    Files,
    /// The files in the folder `g7` that have the group's bootstrap id.
    Scheduled,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SavedGroup {
    pub(crate) id: u64,
    pub(crate) name: Option<String>,
    pub(crate) label: String,
    /// The number of voters. `None` if it is not known.
    pub(crate) replicas: Option<u8>,
    pub(crate) is_pinned: bool,
    pub(crate) bootstrap_id: Option<String>,
    /// The CRC-32C of the state. `None` for a schedule, and until the file is written.
    pub(crate) state_checksum: Option<u32>,
    /// The log index of its last restore. `None` if it began empty, or if that is not recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) restored_at: Option<u64>,
    /// The time at which a schedule first listed it as destroyed, in seconds since 1970. `None` if that is not recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) destroyed_at: Option<u64>,
}

impl Document for Manifest {
    const KIND: &'static str = "manifest of a cluster backup";
    const FORMAT: u64 = 1;
}

impl Manifest {
    /// An incomplete manifest without groups. `now` is in seconds since 1970.
    pub(crate) fn new(
        cluster: String,
        cluster_name: Option<String>,
        layout: Layout,
        now: u64,
    ) -> Self {
        Self {
            cluster,
            cluster_name,
            created_at: super::name::rfc3339(now),
            layout,
            is_complete: false,
            groups: Vec::new(),
            destroyed: Vec::new(),
        }
    }

    /// Adds a group from the directory. Skips one that is still being created, because it has no
    /// data.
    pub(crate) fn add(&mut self, record: &GroupRecord) {
        match record.state {
            RecordState::Creating => {}
            RecordState::Destroyed => self.destroyed.push(SavedGroup::of(record)),
            _ => self.groups.push(SavedGroup::of(record)),
        }
    }
}

impl SavedGroup {
    pub(crate) fn of(record: &GroupRecord) -> Self {
        Self {
            id: record.id,
            name: record.name.clone(),
            label: record.label.clone(),
            replicas: record.replicas.or(replicas_for(record.voters.len())),
            is_pinned: record.replicas.is_none(),
            bootstrap_id: record.bootstrap_id.clone(),
            state_checksum: None,
            restored_at: record.last_restore.map(|it| it.index),
            destroyed_at: None,
        }
    }

    #[cfg(feature = "client")]
    pub(crate) fn subject(&self) -> Subject {
        Subject::of(self.id, &self.label)
    }

    #[cfg(feature = "client")]
    pub(crate) fn target(&self) -> RestoreTarget {
        RestoreTarget::new(self.id, self.label.clone(), self.replicas, self.is_pinned)
    }
}

pub(super) fn is_manifest(file: &str) -> bool {
    file.starts_with(PREFIX) && file.ends_with(".json")
}

/// The id of the cluster directory in a name such as `manifest_CLUSTER_ID_TIME.json`.
#[cfg(feature = "client")]
pub(super) fn directory_of(file: &str) -> Option<u64> {
    file.split('_').nth(2)?.parse().ok()
}

/// Whether `path` is a manifest, or a folder with one.
#[cfg(feature = "client")]
pub(crate) fn is_at(path: &std::path::Path) -> bool {
    let is_named_so = |name: &std::ffi::OsStr| is_manifest(&name.to_string_lossy());
    match path.read_dir() {
        Ok(entries) => entries.flatten().any(|it| is_named_so(&it.file_name())),
        Err(_) => path.exists() && path.file_name().is_some_and(is_named_so),
    }
}

/// The name of a group's backup in [`Layout::Files`].
#[cfg(feature = "client")]
pub(crate) fn file_of(group: u64) -> String {
    format!("g{group}.backup")
}

/// The number of replicas with which a pinned group is restored.
pub(crate) fn replicas_for(voters: usize) -> Option<u8> {
    u8::try_from(voters.min(REPLICAS_MAX.into()))
        .ok()
        .filter(|it| *it > 0)
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use super::*;

    fn sample() -> Manifest {
        let mut manifest = Manifest::new("ab".into(), None, Layout::Files, 0);
        manifest.groups.push(SavedGroup {
            id: u64::MAX,
            label: "a\"\u{202e}".into(),
            ..SavedGroup::default()
        });
        manifest
    }

    #[test]
    fn every_flipped_bit_and_every_cut_is_noticed() {
        let intact = sample().encode().unwrap();
        assert_eq!(Manifest::decode(&intact).unwrap(), sample());
        for bit in 0..intact.len() * 8 {
            let mut bytes = intact.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert!(Manifest::decode(&bytes).is_err(), "bit {bit}");
            assert!(Manifest::decode(&intact[..bit / 8]).is_err());
        }
    }

    #[test]
    fn a_later_format_is_not_taken_for_corruption() {
        let later = br#"{"kind": "manifest of a cluster backup", "format": 2, "groups": 7}"#;
        assert_eq!(
            Manifest::decode(later).unwrap_err().kind(),
            ErrorKind::Unsupported
        );
    }
}
