//! Backs a group up to a file or to standard output, and restores it from a file or from standard input.

use std::io::{self, BufReader, IsTerminal as _, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use axum::body::Body;
use axum::http::header::CONTENT_LENGTH;
use axum::response::Response;
use futures_util::stream::FuturesUnordered;
use futures_util::{StreamExt as _, TryStreamExt as _};
use indicatif::ProgressBar;
use raft_core::store::publish;
use serde_json::json;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::client::Session;
use super::hashicorp;
use crate::api::{Changed, Extended, NodeReport};
use crate::backup::file::{Header, Verifier};
use crate::backup::folder::BackupFolder;
use crate::backup::stream::{BackupStream, write_piece};
use crate::cli::backup_input::{BackupInput, is_standard_stream};
use crate::cli::failure::{Failure, OrFail as _};
use crate::cli::private_file;
use crate::cli::terminal::{complain, progress_of_bytes, say_text, show_text, thousands};
use crate::health::ClusterReport;

const RECEIVING: &str = "receiving the backup";
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A backup is described without a comparison if no node responds in this time.
const COMPARE_WITHIN: Duration = Duration::from_secs(5);

pub(super) async fn backup(session: &Session<'_>, file: &Path) -> Result<(), Failure> {
    if is_standard_stream(file) {
        return to_standard_output(session).await;
    }
    if file.exists() {
        return Err(Failure::new(format!("{} already exists", file.display())));
    }
    let bar = progress_of_bytes(RECEIVING, 0);
    let to_file = async |answer| receive_file(answer, file, &bar).await;
    session.download("/backup", to_file).await?;
    let bytes = bar.position();
    session.tell(
        &json!({ "file": file, "bytes": bytes }),
        &format_args!("wrote {} ({} bytes)", file.display(), thousands(bytes)),
    )
}

/// Writes the backup to another name, verifies and syncs it, and renames it. So a file with this name is always
/// complete. Only its owner may read it.
pub(super) async fn receive_file(
    answer: Response,
    file: &Path,
    bar: &ProgressBar,
) -> Result<Header, Failure> {
    let part = std::path::absolute(file).or_fail(|| file.display().to_string())?;
    let mut part = part.into_os_string();
    part.push(".part");
    let part = PathBuf::from(part);
    let cannot = || format!("cannot write {}", part.display());
    // The rest of an earlier attempt may have other permissions. If it stays, the next call says so.
    let _ = std::fs::remove_file(&part);
    let out = private_file::create(&part).or_fail(cannot)?;
    let header = receive(answer, out, bar, cannot).await?;
    let cannot = || format!("cannot write {}", file.display());
    let published = spawn_blocking(move || publish(&part, &part.with_extension(""))).await;
    published.or_fail(cannot)?.or_fail(cannot)?;
    Ok(header)
}

/// The result goes to standard error, so that standard output has nothing but the backup.
async fn to_standard_output(session: &Session<'_>) -> Result<(), Failure> {
    if io::stdout().is_terminal() {
        let text =
            "standard output is a terminal, and a backup is binary: redirect it, or name a file";
        return Err(Failure::new(text));
    }
    let cannot = || "cannot write to standard output".to_owned();
    let bar = progress_of_bytes(RECEIVING, 0);
    let to_output = async |answer| receive(answer, io::stdout(), &bar, cannot).await;
    session.download("/backup", to_output).await?;
    let bytes = bar.position();
    match session.is_for_program() {
        true => complain(format_args!("{}", json!({ "file": "-", "bytes": bytes }))),
        false => complain(format_args!("wrote {} bytes", thousands(bytes))),
    }
    Ok(())
}

/// Copies the body of the answer to `out`, and verifies it. `bar` counts the bytes.
async fn receive(
    answer: Response,
    mut out: impl Write + Send + 'static,
    bar: &ProgressBar,
    cannot_write: impl Fn() -> String,
) -> Result<Header, Failure> {
    let invalid = || "the download failed verification, so repeat it".to_owned();
    let total = answer.headers().get(CONTENT_LENGTH);
    let total = total.and_then(|total| total.to_str().ok()?.parse().ok());
    bar.set_length(total.unwrap_or_default());
    let mut verifier = Verifier::default();
    let mut data = answer.into_body().into_data_stream();
    while let Some(piece) = data.next().await {
        let piece = piece.or_fail(|| "the backup download was interrupted".into())?;
        verifier.add(&piece).or_fail(invalid)?;
        bar.inc(piece.len() as u64);
        out = write_piece(out, piece).await.or_fail(&cannot_write)?;
    }
    bar.finish_and_clear();
    verifier.finish().or_fail(invalid)
}

pub(super) async fn restore(session: &Session<'_>, file: &Path, yes: bool) -> Result<(), Failure> {
    let name = BackupInput::name(file);
    let cannot = || format!("cannot restore {name}, so the group is unchanged");
    if !is_standard_stream(file) && file.is_dir() && BackupFolder::is_at(file) {
        session.require_answer().await?;
        return Err(Failure::new(format!(
            "nothing was done: {name} is the backup of a cluster. It needs hosts, and --groups in place of --group. Or name one file in it"
        )));
    }
    let mut input = BackupInput::open(file).or_fail(cannot)?;
    let raw_above = raw_index(session, file).or_fail(cannot)?;
    if !yes {
        let described = match raw_above {
            Some(above) => input.describe_raw(above).map(|header| {
                let bytes = thousands(header.backup.snapshot.size);
                format!("has {bytes} bytes, which only the state machine can verify")
            }),
            None => describe(session, &mut input).await,
        };
        let described = described.or_fail(cannot)?;
        say_text(&format_args!(
            "{name} {described}\nnothing was changed: with --yes, the state of the group becomes that of {name}, and what was written since is lost"
        ));
        return Ok(());
    }
    let raw = match raw_above {
        Some(above) => input.describe_raw(above).map(Some),
        // A corrupt file need not enter the log. A pipe can be read only once, so only the leader verifies it, which it
        // does before the state changes.
        None => input.verify_if_rewindable().map(|()| None),
    };
    let (raw, mut data) = (raw.or_fail(cannot)?, BufReader::new(input));
    let mut header = raw
        .map_or_else(|| Header::read(&mut data), Ok)
        .or_fail(cannot)?;
    header.backup = session.overrides().apply(header.backup);
    let stream = BackupStream::new(&header, None, data).or_fail(cannot)?;
    let bar = progress_of_bytes("sending the backup", stream.length);
    let sent = bar.clone();
    let pieces = stream.pieces;
    let body = Body::from_stream(pieces.inspect_ok(move |piece| sent.inc(piece.len() as u64)));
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

/// The index above which the log continues after a raw snapshot. `None` if the file is a backup.
fn raw_index(session: &Session<'_>, file: &Path) -> io::Result<Option<u64>> {
    let flags = session.overrides();
    if !flags.is_raw {
        return Ok(None);
    }
    let index = hashicorp::verified_index(file)?.max(flags.raw_above);
    let unknown = || io::Error::other("its last log index is not known: give it with --above");
    index.map(Some).ok_or_else(unknown)
}

/// Verifies a backup, says what it is, and warns if it is not of the group that would get it.
async fn describe(session: &Session<'_>, input: &mut BackupInput) -> io::Result<String> {
    let mut verifier = Verifier::default();
    input.read_into(&mut verifier)?;
    let hosted = verifier.hosted();
    let backup = verifier.finish()?.backup;
    let mut lines = vec![format!("is an intact {backup}")];
    if let Some(hosted) = &hosted {
        lines.push(format!(
            "it is of group {} (label {:?})",
            hosted.group, hosted.label
        ));
    }
    let Ok(Some(target)) = timeout(COMPARE_WITHIN, any_status(session)).await else {
        lines.push("no node has responded, so it was not compared with the group".into());
        return Ok(lines.join("\n"));
    };
    let bootstrap_id = backup.snapshot.header.membership.founding();
    let bootstrap_ids = bootstrap_id.zip(target.more.bootstrap_id);
    let difference = if backup
        .cluster
        .is_some_and(|it| it.to_string() != target.base.cluster)
    {
        Some("the nodes belong to a different cluster".to_owned())
    } else if hosted.is_some_and(|it| it.group != target.base.group) {
        Some(format!("it would replace group {}", target.base.group))
    } else if bootstrap_ids.is_some_and(|(own, other)| own.to_string() != other) {
        Some("the names are equal, but this group was bootstrapped separately".to_owned())
    } else {
        None
    };
    lines.extend(difference.map(|it| format!("warning: the backup is of a different group: {it}")));
    Ok(lines.join("\n"))
}

/// The status of the first node that gives it.
async fn any_status(session: &Session<'_>) -> Option<Extended<NodeReport>> {
    let asked = session.nodes().iter().map(|it| session.look(it, "/status"));
    let mut answers: FuturesUnordered<_> = asked.collect();
    loop {
        if let Ok(status) = answers.next().await? {
            return Some(status);
        }
    }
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
        [] => "the nodes check that the backup loads".into(),
        nodes => format!("the backup becomes the state of node {}", nodes.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::samples::{follower, leader, views};

    #[test]
    fn after_the_upload_it_is_told_what_the_nodes_still_do() {
        let rest_of = |committed: u64, applied: [u64; 2]| {
            let mut reports = [leader([0, 0]), follower(2)];
            for (report, applied) in reports.iter_mut().zip(applied) {
                (report.last, report.committed, report.applied) = (4_000, committed, applied);
            }
            rest(&ClusterReport::new(views(&reports)))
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
