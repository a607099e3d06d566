//! Derives the key that identifies a restore in the cluster directory, so that the same command
//! resumes it from any machine.

use std::path::Path;

use crc::{CRC_64_XZ, Crc};

use super::RestoreOptions;
use crate::backup::catalog::Manifests;
use crate::cluster::NewRestore;
use crate::printable;

/// Bounds the stored command line, because the cluster directory has a limit too, and `status`
/// shows it in one line.
const COMMAND_BYTES_MAX: usize = 1_000;

/// The request that begins or resumes the restore from `source`. The path is not part of the key,
/// because the folder may be copied or mounted elsewhere.
pub(super) fn of_folder(
    source: &Path,
    manifests: &Manifests,
    options: &RestoreOptions,
) -> NewRestore {
    let mut words = Vec::new();
    for term in options.selection().terms() {
        words.push(format!("--groups {}", quoted(&term)));
    }
    words.extend(options.at.map(|at| format!("--at {at}")));
    words.extend(
        options
            .from
            .iter()
            .map(|id| format!("--from {}", quoted(id))),
    );

    let identity = [
        manifests.cluster.as_deref().unwrap_or_default(),
        manifests.requested_at.as_deref().unwrap_or_default(),
        &words.join(" "),
    ];
    let key = Crc::<u64>::new(&CRC_64_XZ).checksum(identity.join("\n").as_bytes());

    NewRestore::new(
        format!("{key:016x}"),
        command(source, words, options),
        options.selection().is_all(),
    )
}

/// The command line that continues a restore.
pub(super) fn command(source: &Path, mut words: Vec<String>, options: &RestoreOptions) -> String {
    words.extend(options.any_cluster.then(|| "--any-cluster".to_owned()));
    words.extend(options.any_kind.then(|| "--any-kind".to_owned()));

    // The URL of a bucket stays as it is.
    let source = source.canonicalize().unwrap_or_else(|_| source.to_owned());
    let source = quoted(&source.to_string_lossy());
    words.insert(0, format!("raftctl restore {source}"));
    let command = printable::line(&words.join(" "));
    if command.len() > COMMAND_BYTES_MAX {
        return "raftctl restore, with the same arguments".to_owned();
    }
    command
}

fn quoted(word: &str) -> String {
    if word
        .chars()
        .all(|it| it.is_alphanumeric() || "-_./:@=".contains(it))
    {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}
