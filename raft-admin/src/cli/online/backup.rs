//! Backs a group up to a file, and restores it.

use std::cmp::Ordering;
use std::fs::File;
use std::io::{self, BufReader, Cursor, Read, Seek as _, SeekFrom, Write as _};
use std::path::Path;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::header::CONTENT_LENGTH;
use axum::response::Response;
use futures_util::StreamExt as _;
use futures_util::stream::iter;
use indicatif::ProgressBar;
use raft_core::node::BackupDescription;
use raft_core::snapshot::ContentDigest;
use raft_core::store::publish;
use serde_json::json;
use tokio::time::sleep;

use super::client::Session;
use crate::api::Changed;
use crate::api::backup_file::{first_line, read_description};
use crate::cli::failure::{Failure, OrFail as _};
use crate::cli::private_file;
use crate::cli::terminal::{progress_of_bytes, say_text, show_text, thousands};
use crate::health::ClusterReport;

const PIECE_BYTES: usize = 256 << 10;
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Writes the backup to another name, syncs it, and renames it. So a file with this name is always
/// complete. Only its owner may read it.
pub(super) async fn backup(session: &Session<'_>, file: &Path) -> Result<(), Failure> {
    if file.exists() {
        return Err(Failure::new(format!("{} already exists", file.display())));
    }
    let part = std::path::absolute(file).or_fail(|| file.display().to_string())?;
    let mut part = part.into_os_string();
    part.push(".part");
    let part = Path::new(&part);
    let bytes = session
        .download("/backup", async |answer| receive(answer, part).await)
        .await?;
    let published = publish(part, &part.with_extension(""));
    published.or_fail(|| format!("cannot write {}", file.display()))?;
    session.tell(
        &json!({ "file": file, "bytes": bytes }),
        &format_args!("wrote {} ({} bytes)", file.display(), thousands(bytes)),
    )
}

/// Copies the body of the answer to a file, and returns its size in bytes.
async fn receive(answer: Response, file: &Path) -> Result<u64, Failure> {
    let cannot = || format!("cannot write {}", file.display());
    // The rest of an earlier attempt may have other permissions. If it stays, the next call says so.
    let _ = std::fs::remove_file(file);
    let mut out = private_file::create(file).or_fail(cannot)?;
    let total = answer.headers().get(CONTENT_LENGTH);
    let total = total.and_then(|total| total.to_str().ok()?.parse().ok());
    let bar = progress_of_bytes("receiving the backup", total.unwrap_or_default());
    let mut data = answer.into_body().into_data_stream();
    while let Some(piece) = data.next().await {
        let piece = piece.or_fail(|| "the backup download was interrupted".into())?;
        out.write_all(&piece).or_fail(cannot)?;
        bar.inc(piece.len() as u64);
    }
    bar.finish_and_clear();
    Ok(bar.position())
}

pub(super) async fn restore(session: &Session<'_>, file: &Path, yes: bool) -> Result<(), Failure> {
    let cannot = || format!("cannot restore {}", file.display());
    let mut data = BufReader::new(File::open(file).or_fail(cannot)?);
    let backup = read_description(&mut data).or_fail(cannot)?;
    if !yes {
        verify(&backup, &mut data).or_fail(cannot)?;
        say_text(&format_args!(
            "{0} is an intact {backup}\nnothing was changed: with --yes, the state of the group becomes that of {0}, and what was written since is lost",
            file.display()
        ));
        return Ok(());
    }
    // A corrupt file need not enter the log. A pipe can be read only once, so only the leader verifies it.
    if let Ok(start) = data.stream_position() {
        verify(&backup, &mut data).or_fail(cannot)?;
        data.seek(SeekFrom::Start(start)).or_fail(cannot)?;
    }
    let backup = session.overrides().apply(backup);
    let first = first_line(&backup).or_fail(cannot)?;
    let total = backup.snapshot.size.saturating_add(first.len() as u64);
    let bar = progress_of_bytes("sending the backup", total);
    // Reading blocks this thread, which has little else to do.
    let data = Cursor::new(first).chain(data);
    let body = Body::from_stream(iter(pieces(data, bar.clone())));
    let restored = tokio::select! {
        restored = session.upload("/restore", body) => restored,
        () = show_rest(session, &bar) => return Ok(()), // It has no end.
    };
    bar.finish_and_clear();
    let restored: Changed = restored?;
    let Changed { index, term } = restored;
    session.tell(
        &restored,
        &format_args!("the backup is the state of the group (entry {index}.{term})"),
    )
}

/// Reads the bytes after the description to their end, and compares them with it.
fn verify(backup: &BackupDescription, data: impl Read + Send) -> io::Result<()> {
    let expected = &backup.snapshot;
    let bar = progress_of_bytes("verifying the backup", expected.size);
    let mut found = ContentDigest::NOTHING;
    let data = data.take(expected.size.saturating_add(1));
    let read = pieces(data, bar.clone()).try_for_each(|piece| piece.map(|piece| found.add(&piece)));
    bar.finish_and_clear();
    read?;
    let (size, checksum) = (thousands(expected.size), expected.checksum);
    let fault = match found.size.cmp(&expected.size) {
        Ordering::Equal if found.checksum == checksum => return Ok(()),
        Ordering::Equal => format!("checksum {:08x}, expected {checksum:08x}", found.checksum),
        Ordering::Less => format!("it ends after {} of {size} bytes", thousands(found.size)),
        Ordering::Greater => format!("it continues after its {size} bytes"),
    };
    let text =
        format!("the backup is corrupt ({fault}): use a different copy; the group is unchanged");
    Err(io::Error::new(io::ErrorKind::InvalidData, text))
}

/// The content of a file, in pieces. Ends after an error.
fn pieces(
    data: impl Read + Send,
    bar: ProgressBar,
) -> impl Iterator<Item = io::Result<Bytes>> + Send {
    let mut data = Some(data);
    std::iter::from_fn(move || {
        let mut piece = Vec::with_capacity(PIECE_BYTES);
        let read = data
            .as_mut()?
            .take(PIECE_BYTES as u64)
            .read_to_end(&mut piece);
        match read {
            Ok(0) => None,
            Ok(bytes) => {
                bar.inc(bytes as u64);
                Some(Ok(piece.into()))
            }
            Err(error) => {
                data = None;
                Some(Err(error))
            }
        }
    })
}

/// Shows at a terminal what the group does after it has got the whole backup, until it is dropped.
async fn show_rest(session: &Session<'_>, bar: &ProgressBar) {
    loop {
        sleep(LOOK_EVERY).await;
        if bar.length().is_some_and(|total| bar.position() >= total)
            && let Ok((cluster, _)) = session.cluster().await
        {
            show_text(bar, rest(&cluster));
        }
    }
}

/// The work that is left for a group that has got the whole backup.
fn rest(cluster: &ClusterReport) -> String {
    let Some(leader) = cluster.leader() else {
        return "the group has no leader".into();
    };
    if leader.committed < leader.last {
        let (committed, last) = (thousands(leader.committed), thousands(leader.last));
        return format!("the nodes store the backup: {committed} of {last} entries are committed");
    }
    let reports = cluster.nodes.iter().filter_map(|node| node.report.as_ref());
    let restoring = reports.filter(|report| report.applied < leader.committed);
    let restoring: Vec<String> = restoring.map(|report| report.id.to_string()).collect();
    match restoring.as_slice() {
        [] => "the backup is the state of all nodes".into(),
        nodes => format!("the backup becomes the state of node {}", nodes.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{NodeReport, NodeView};

    #[test]
    fn after_the_upload_it_is_told_what_the_nodes_still_do() {
        let rest_of = |committed: u64, applied: [u64; 2]| {
            let report = |(id, applied)| NodeReport {
                id,
                role: if id == 1 { "leader" } else { "follower" }.into(),
                last: 4_000,
                committed,
                applied,
                ..NodeReport::default()
            };
            let reports = [(1, applied[0]), (2, applied[1])].map(report);
            let views = reports.map(|report| NodeView {
                id: report.id,
                report: Some(report),
                ..NodeView::default()
            });
            rest(&ClusterReport::new(views.into()))
        };
        let stores = "the nodes store the backup: 3,000 of 4,000 entries are committed";
        assert_eq!(rest_of(3_000, [9, 9]), stores);
        let becomes = "the backup becomes the state of node";
        assert_eq!(rest_of(4_000, [9, 9]), format!("{becomes} 1, 2"));
        assert_eq!(rest_of(4_000, [4_000, 9]), format!("{becomes} 2"));
        assert_eq!(
            rest(&ClusterReport::new(Vec::new())),
            "the group has no leader"
        );
    }
}
