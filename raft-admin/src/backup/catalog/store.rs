//! Opens the folder or bucket that a command line names as the source of backups, and reads its
//! files.

use std::io::{self, BufReader, ErrorKind};
use std::path::Path;
use std::{fmt, fs};

use futures_util::TryStreamExt as _;
use serde::Deserialize;

use crate::backup::config::{BackupConfig, S3Role};
use crate::backup::destination::{Destination, Folders, open, open_folders};
use crate::backup::file::{Header, Verifier};
use crate::backup::manifest::is_manifest;
use crate::backup::name::{Name, group_of};
use crate::backup::stream::Pieces;

pub(crate) const SOURCE_HELP: &str = "A folder, a manifest in it, s3://BUCKET/PREFIX, or a configuration file with a [backup] section";
const BUCKET_SCHEME: &str = "s3://";

/// A folder or a bucket with the backups of a cluster. Nothing is ever written to it.
pub(super) struct BackupLocation {
    pub(super) root: Box<dyn Destination>,
    folders: Folders,
    /// The manifest that the command line names, if any. Then only its groups count.
    pub(super) manifest: Option<String>,
}

/// The location of a file in a [`BackupLocation`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FileLocation {
    /// The group in whose folder the file is. `None` if it is at the root.
    pub(super) folder: Option<u64>,
    pub(super) file: String,
}

/// The part of a host's configuration that matters here.
#[derive(Deserialize)]
struct HostConfig {
    backup: BackupConfig,
}

impl BackupLocation {
    pub(super) fn open(source: &Path) -> io::Result<Self> {
        let mut config = BackupConfig::default();
        let name = source.file_name().unwrap_or_default().to_string_lossy();
        let manifest = is_manifest(&name).then(|| name.into_owned());
        let place = source
            .parent()
            .filter(|_| manifest.is_some())
            .unwrap_or(source);

        if let Some(url) = place.to_str().and_then(|it| it.strip_prefix(BUCKET_SCHEME)) {
            let (bucket, prefix) = url.split_once('/').unwrap_or((url, ""));
            config.s3.bucket = Some(bucket.to_owned());
            prefix.clone_into(&mut config.s3.prefix);
            config.s3.role = S3Role::in_environment(|name| std::env::var(name).ok());
        } else if source.metadata()?.is_dir() || manifest.is_some() {
            config.directory = Some(Path::new(".").join(place));
        } else if source.extension().is_some_and(|it| it == "toml") {
            config = schedule_in(source)?;
        } else {
            return Err(io::Error::other(
                "it is a single file: add --group, or name the folder of a cluster's backup",
            ));
        }

        Ok(Self {
            root: open(&config)?,
            folders: open_folders(&config)?,
            manifest,
        })
    }

    pub(super) fn folder(&self, group: u64) -> Box<dyn Destination> {
        (self.folders)(&format!("g{group}"))
    }

    pub(super) async fn pieces(&self, location: &FileLocation) -> io::Result<Pieces> {
        match location.folder {
            Some(group) => self.folder(group).read(&location.file).await,
            None => self.root.read(&location.file).await,
        }
    }

    /// Reads a file until it ends or `is_enough`.
    pub(super) async fn read(
        &self,
        location: &FileLocation,
        is_enough: fn(&Verifier) -> bool,
    ) -> io::Result<Verifier> {
        let mut pieces = self.pieces(location).await?;
        let mut verifier = Verifier::default();
        while !is_enough(&verifier)
            && let Some(piece) = pieces.try_next().await?
        {
            verifier.add(&piece)?;
        }
        Ok(verifier)
    }
}

impl FileLocation {
    /// Whether a schedule has written the file, and not `raftctl backup`.
    pub(super) fn is_scheduled(&self) -> bool {
        Name::of_any_group(&self.file).is_some()
    }

    /// Whether the schedule of a lone node has written the file. It has no folder for its one group.
    pub(crate) fn is_of_lone_node(&self) -> bool {
        self.folder.is_none() && self.is_scheduled()
    }
}

impl fmt::Display for FileLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.folder {
            Some(group) => write!(f, "g{group}/{}", self.file),
            None => f.write_str(&self.file),
        }
    }
}

/// Whether `path` names a location with backups, as opposed to a single backup file.
pub(crate) fn is_source(path: &Path) -> bool {
    let is_backup = || {
        let header = fs::File::open(path).and_then(|it| Header::read(&mut BufReader::new(it)));
        header.is_ok()
    };
    let is_bucket = path.to_string_lossy().starts_with(BUCKET_SCHEME);
    let is_config = path.is_file() && path.extension().is_some_and(|it| it == "toml");

    is_bucket || path.is_dir() || (is_config && !is_backup())
}

/// Whether a folder has scheduled backups, at its root or in the folder of a group.
pub(crate) fn has_scheduled_backups(folder: &Path) -> bool {
    let entries = |folder: &Path| folder.read_dir().into_iter().flatten().flatten();
    let is_backup = |it: &fs::DirEntry| it.file_name().to_str().and_then(group_of).is_some();
    let is_of_group = |it: &fs::DirEntry| it.file_name().as_encoded_bytes().starts_with(b"g");

    entries(folder).any(|entry| {
        is_backup(&entry)
            || (is_of_group(&entry) && entries(&entry.path()).any(|it| is_backup(&it)))
    })
}

fn schedule_in(file: &Path) -> io::Result<BackupConfig> {
    let HostConfig { mut backup } = raft_backends::read_toml(file)
        .map_err(|error| io::Error::new(ErrorKind::InvalidData, error))?;

    let base = file.parent().unwrap_or(file);
    backup.directory = backup.directory.map(|it| base.join(it));
    Ok(backup)
}
