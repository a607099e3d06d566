//! Reads the backup of a cluster: a folder with a manifest, and the backups of the groups.

use std::fs::{self, File};
use std::io::{self, BufReader, ErrorKind};
use std::path::{Path, PathBuf};

use super::document::Document as _;
use super::file::{Header, Verifier};
use super::manifest::{Layout, Manifest, PREFIX, SavedGroup};
use super::name::Name;

/// The manifest that the command `backup` writes.
pub(crate) const MANIFEST: &str = "manifest.json";

/// The files of a cluster's backup. Every call blocks.
#[derive(Clone, Debug)]
pub(crate) struct BackupFolder {
    pub(crate) path: PathBuf,
    cluster: String,
    layout: Layout,
}

/// The intact backup of a group.
pub(crate) struct Verified {
    pub(crate) file: PathBuf,
    pub(crate) header: Header,
}

impl BackupFolder {
    pub(crate) fn new(path: &Path, manifest: &Manifest) -> Self {
        Self {
            path: path.to_owned(),
            cluster: manifest.cluster.clone(),
            layout: manifest.layout,
        }
    }

    /// Whether `path` is a manifest, or a folder with one.
    pub(crate) fn is_at(path: &Path) -> bool {
        manifests_at(path).is_ok_and(|found| !found.is_empty())
    }

    /// `path` is a manifest, or a folder with exactly one.
    pub(crate) fn open(path: &Path) -> io::Result<(Self, Manifest)> {
        let file = match manifests_at(path)?.as_slice() {
            [file] => std::path::absolute(file)?,
            [] => {
                let text = "it has no manifest: name the folder of a cluster's backup, or add --group for the file of one group";
                return Err(io::Error::new(ErrorKind::NotFound, text));
            }
            several => {
                let names = Vec::from_iter(several.iter().map(|it| it.display().to_string()));
                let text = format!(
                    "it has several manifests. Name one of them: {}",
                    names.join(", ")
                );
                return Err(io::Error::other(text));
            }
        };
        let manifest = Manifest::load(&file)?;
        Ok((
            Self::new(file.parent().unwrap_or(path), &manifest),
            manifest,
        ))
    }

    /// The place of a group's backup in [`Layout::Files`].
    pub(crate) fn file_of(&self, group: u64) -> PathBuf {
        self.path.join(format!("g{group}.backup"))
    }

    /// Reads the whole backup of a group, and checks that it is the one that the manifest means.
    pub(crate) fn verify(&self, group: &SavedGroup) -> io::Result<Verified> {
        let file = match self.layout {
            Layout::Files => self.file_of(group.id),
            Layout::Scheduled => self.newest(group)?,
        };
        let mut verifier = Verifier::default();
        let read = File::open(&file).and_then(|mut it| io::copy(&mut it, &mut verifier));
        let hosted = verifier.hosted();
        let header = read
            .and_then(|_| verifier.finish())
            .map_err(|it| at(&file, &it))?;
        let checksum = header.backup.snapshot.checksum;
        let is_meant = self.is_of(group, &header)
            && hosted.is_none_or(|it| it.group == group.id)
            && group.state_checksum.is_none_or(|it| it == checksum);
        if !is_meant {
            let error =
                io::Error::other("it belongs to a different group or backup: use a different copy");
            return Err(at(&file, &error));
        }
        Ok(Verified { file, header })
    }

    /// A cluster that was restored writes into the same folders, at first with an empty state.
    fn newest(&self, group: &SavedGroup) -> io::Result<PathBuf> {
        let folder = self.path.join(format!("g{}", group.id));
        let mut files = Vec::new();
        for entry in fs::read_dir(&folder).map_err(|it| at(&folder, &it))? {
            let entry = entry?;
            let text = entry.file_name().to_string_lossy().into_owned();
            files.extend(Name::of_any_group(&text).map(|name| (name, entry.path())));
        }
        // The clocks of the hosts may differ.
        files.sort_by_key(|(name, _)| (name.epoch, name.index, name.time));
        for (_, file) in files.into_iter().rev() {
            let header = File::open(&file).and_then(|it| Header::read(&mut BufReader::new(it)));
            if self.is_of(group, &header.map_err(|it| at(&file, &it))?) {
                return Ok(file);
            }
        }
        Err(at(&folder, &ErrorKind::NotFound.into()))
    }

    fn is_of(&self, group: &SavedGroup, header: &Header) -> bool {
        let backup = &header.backup;
        let bootstrap_id = backup.snapshot.header.membership.founding();
        backup
            .cluster
            .is_some_and(|it| it.to_string() == self.cluster)
            && (group.bootstrap_id.is_none()
                || group.bootstrap_id == bootstrap_id.map(|it| it.to_string()))
    }
}

fn manifests_at(path: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = match path.metadata()?.is_dir() {
        true => fs::read_dir(path)?
            .map(|it| Ok(it?.path()))
            .collect::<io::Result<_>>()?,
        false => vec![path.to_owned()],
    };
    files.retain(|file| {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        name.starts_with(PREFIX) && name.ends_with(".json")
    });
    // Only the newest manifest of a schedule counts. Its name ends with the time.
    files.sort_by(|a, b| b.cmp(a));
    files.dedup_by_key(|file| {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        name.rsplit_once('_')
            .map_or(&*name, |(series, _)| series)
            .to_owned()
    });
    Ok(files)
}

/// Missing files share one text, so that they are reported in one line.
fn at(path: &Path, error: &io::Error) -> io::Error {
    let text = match error.kind() {
        ErrorKind::NotFound => {
            "the folder has no backup of it: use a different backup, or complete this one with `backup` while the group runs".to_owned()
        }
        _ => format!("{}: {error}", path.display()),
    };
    io::Error::new(error.kind(), text)
}
