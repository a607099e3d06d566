//! Describes a restore to the cluster directory, so that the same command continues it from any machine.

use std::path::Path;

use crc::{CRC_64_XZ, Crc};

use crate::backup::catalog::Manifests;
use crate::cli::online::flags::ExtraFlags;
use crate::cluster::NewRestore;
use crate::printable;

/// The cluster directory has a limit too, and the status shows the command in one line.
const COMMAND_BYTES_MAX: usize = 1_000;

/// The path is not part of the key, because the folder may be copied or mounted elsewhere.
pub(super) fn of_folder(source: &Path, manifests: &Manifests, flags: &ExtraFlags) -> NewRestore {
    let mut options = Vec::new();
    for term in flags.selection.terms() {
        options.push(format!("--groups {}", quoted(&term)));
    }
    options.extend(flags.at.map(|at| format!("--at {at}")));
    options.extend(flags.from.iter().map(|id| format!("--from {}", quoted(id))));

    let identity = [
        manifests.cluster.as_deref().unwrap_or_default(),
        manifests.requested_at.as_deref().unwrap_or_default(),
        &options.join(" "),
    ];
    let key = Crc::<u64>::new(&CRC_64_XZ).checksum(identity.join("\n").as_bytes());

    NewRestore::new(
        format!("{key:016x}"),
        command(source, options, flags),
        flags.selection.is_all(),
    )
}

/// The command line that continues a restore.
pub(super) fn command(source: &Path, mut options: Vec<String>, flags: &ExtraFlags) -> String {
    options.extend(flags.any_cluster.then(|| "--any-cluster".to_owned()));
    options.extend(flags.any_kind.then(|| "--any-kind".to_owned()));

    // The URL of a bucket stays as it is.
    let source = source.canonicalize().unwrap_or_else(|_| source.to_owned());
    let source = quoted(&source.to_string_lossy());
    options.insert(0, format!("raftctl restore {source}"));
    let command = printable::line(&options.join(" "));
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
