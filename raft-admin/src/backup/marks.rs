//! Marker files (*marks*), which show whether the hosts share one backup destination.
//!
//! The same path may be a shared folder or a local one on each host, and in the second case a
//! restore would silently miss groups. So each host keeps one small file beside the manifests, and
//! lists the marks after it has written its own. Of any two hosts with the same destination, at
//! least one then sees the other's mark.

use std::collections::BTreeSet;
use std::io;

use serde::{Deserialize, Serialize};

use super::config::BackupConfig;
use super::destination::{Destination, open};
use super::document::{self, Document};

const PREFIX: &str = "host_";
const SUFFIX: &str = ".mark";

/// The content of a mark.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Mark {
    /// The hosts of the cluster that may write backups.
    pub(crate) hosts: BTreeSet<u64>,
}

/// The name of a mark: `host_CLUSTER_DIRECTORY_HOST_TIME.mark`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MarkName {
    /// The id of the cluster, as hexadecimal digits.
    pub(crate) cluster: String,
    /// The id of the cluster directory's own group.
    pub(crate) directory: u64,
    pub(crate) host: u64,
    /// In milliseconds since 1970. It distinguishes a mark from one that its host has left in an
    /// earlier destination.
    pub(crate) time: u64,
}

pub(crate) struct MarkWriter {
    destination: Box<dyn Destination>,
    /// The last mark that this host has written.
    last: Option<(MarkName, Mark)>,
}

impl Document for Mark {
    const KIND: &'static str = "mark of a host";
    const FORMAT: u64 = 1;
}

impl MarkName {
    /// The marks in a destination.
    pub(super) async fn list(destination: &dyn Destination) -> io::Result<Vec<Self>> {
        let files = destination.list(PREFIX).await?;
        Ok(files.iter().filter_map(|it| Self::parse(it)).collect())
    }

    pub(super) fn file(&self) -> String {
        format!(
            "{PREFIX}{}_{}_{}_{}{SUFFIX}",
            self.cluster, self.directory, self.host, self.time
        )
    }

    fn parse(file: &str) -> Option<Self> {
        let mut parts = file.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?.split('_');
        let name = Self {
            cluster: parts.next()?.to_owned(),
            directory: parts.next()?.parse().ok()?,
            host: parts.next()?.parse().ok()?,
            time: parts.next()?.parse().ok()?,
        };
        (name.file() == file).then_some(name)
    }
}

impl MarkWriter {
    pub(crate) fn new(config: &BackupConfig) -> io::Result<Self> {
        Ok(Self {
            destination: open(config)?,
            last: None,
        })
    }

    /// Stores the mark under this name, unless the destination has that name, or this writer's last and equal mark.
    /// Returns the marks of this cluster there, each as `HOST_TIME`.
    pub(crate) async fn update(&mut self, name: MarkName, mark: Mark) -> io::Result<Vec<String>> {
        let seen = self.store(name, mark).await.map_err(|error| {
            io::Error::other(format!(
                "cannot write this host's mark to {}: {error}",
                self.destination
            ))
        })?;

        let mut seen = Vec::from_iter(seen.iter().map(|it| format!("{}_{}", it.host, it.time)));
        seen.sort();
        Ok(seen)
    }

    async fn store(&mut self, name: MarkName, mark: Mark) -> io::Result<Vec<MarkName>> {
        let mut seen = self.list_beside(&name).await?;
        let is_current = self
            .last
            .as_ref()
            .is_some_and(|(own, last)| seen.contains(own) && *last == mark);
        if is_current || seen.contains(&name) {
            return Ok(seen);
        }

        document::write(&*self.destination, &name.file(), mark.clone()).await?;
        self.last = Some((name.clone(), mark));

        seen = self.list_beside(&name).await?;
        for earlier in seen
            .iter()
            .filter(|it| it.host == name.host && **it != name)
        {
            self.destination.delete(&earlier.file()).await?;
        }
        Ok(seen)
    }

    /// The marks with the same cluster directory as `name`.
    async fn list_beside(&self, name: &MarkName) -> io::Result<Vec<MarkName>> {
        let mut all = MarkName::list(&*self.destination).await?;
        all.retain(|it| it.cluster == name.cluster && it.directory == name.directory);
        Ok(all)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use tempfile::tempdir;

    use super::*;

    fn writer(folder: &Path) -> MarkWriter {
        let config = BackupConfig {
            directory: Some(folder.to_owned()),
            ..BackupConfig::default()
        };
        MarkWriter::new(&config).unwrap()
    }

    async fn mark(writer: &mut MarkWriter, host: u64, time: u64) -> Vec<String> {
        let name = MarkName {
            cluster: "ab".into(),
            directory: 9,
            host,
            time,
        };
        let hosts = [1, 2].into();
        writer.update(name, Mark { hosts }).await.unwrap()
    }

    #[tokio::test]
    async fn a_host_keeps_one_mark_and_writes_a_new_one_into_a_destination_that_lacks_it() {
        let place = tempdir().unwrap();
        let folder = place.path().join("mount");
        let mut first = writer(&folder);
        assert_eq!(mark(&mut first, 1, 10).await, ["1_10"]);
        assert_eq!(mark(&mut writer(&folder), 2, 11).await, ["1_10", "2_11"]);

        mark(&mut writer(&folder), 2, 12).await;
        assert_eq!(mark(&mut first, 1, 13).await, ["1_10", "2_12"]);

        fs::remove_dir_all(&folder).unwrap();
        assert_eq!(mark(&mut first, 1, 14).await, ["1_14"]);
    }

    #[tokio::test]
    async fn the_name_and_the_bytes_of_a_mark_are_pinned() {
        let place = tempdir().unwrap();
        mark(&mut writer(place.path()), 1, 10).await;

        assert_eq!(
            fs::read_to_string(place.path().join("host_ab_9_1_10.mark")).unwrap(),
            "{\n  \"kind\": \"mark of a host\",\n  \"format\": 1,\n  \"hosts\": [\n    1,\n    2\n  ],\n  \"checksum\": \"bf4b1d3e\"\n}\n"
        );
    }
}
