//! `backup` for one group: downloads a backup to a file or to standard output, and verifies it on
//! the way.

pub(super) mod many_groups;

use std::io::{self, IsTerminal as _, Write};
use std::path::{Path, PathBuf};

use axum::http::header::CONTENT_LENGTH;
use axum::response::Response;
use futures_util::StreamExt as _;
use indicatif::ProgressBar;
use raft_core::store::publish;
use serde_json::json;

use super::client::Session;
use crate::backup::file::{Header, Verifier};
use crate::backup::stream::write_piece;
use crate::cli::backup_input::is_standard_stream;
use crate::cli::failure::{Failure, OrFail as _};
use crate::cli::private_file;
use crate::cli::terminal::{complain, progress_of_bytes, thousands};
use crate::erased::spawn_blocking;

const RECEIVING: &str = "receiving the backup";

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

/// Writes the backup under a temporary name, verifies and fsyncs it, and renames it. So a file with
/// the final name is always complete. Only its owner may read it.
async fn receive_file(answer: Response, file: &Path, bar: &ProgressBar) -> Result<Header, Failure> {
    let part = std::path::absolute(file).or_fail(|| file.display().to_string())?;
    let mut part = part.into_os_string();
    part.push(".part");
    let part = PathBuf::from(part);
    let cannot = || format!("cannot write {}", part.display());
    // A leftover of an earlier attempt may have other permissions. If it cannot be removed, the
    // next call fails.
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
    if session.is_for_program() {
        complain(format_args!("{}", json!({ "file": "-", "bytes": bytes })));
    } else {
        complain(format_args!("wrote {} bytes", thousands(bytes)));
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
