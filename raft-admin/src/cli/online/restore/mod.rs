//! `restore`: replaces the state of groups with backups.
//!
//! This file restores one group from a file or from standard input. `one_group` and `many_groups`
//! first choose the backups in a folder or a bucket, for lone nodes and for hosts.

mod cancel;
mod dropped_fields;
mod hashicorp;
mod identity;
mod many_groups;
mod one_group;
mod options;
mod plan;
mod progress;
mod readiness;
mod reservations;
mod sqlite;
mod stopped;
mod upload;
mod work;

use std::io::{self, BufReader};
use std::path::Path;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::timeout;

use self::cancel::cancel;
use self::dropped_fields::Loader;
pub(super) use self::options::RestoreOptions;
use self::progress::{body_of, follow};
use super::client::{NEEDS_GROUP, Session};
use super::hosts::warn_of_unsaved;
use crate::actions::restore::{difference, effect, is_foreign, origin};
use crate::api::NodeReport;
use crate::backup::catalog::is_source;
use crate::backup::file::{Header, Verifier};
use crate::backup::stream::{BackupStream, pieces};
use crate::cli::backup_input::{BackupInput, is_standard_stream};
use crate::cli::failure::{Failure, OrFail as _};
use crate::cli::terminal::{progress_of_bytes, say_text, thousands};

/// How long a dry run waits for a node's status. After that, it describes the backup without
/// comparing it with the group.
const COMPARE_WITHIN: Duration = Duration::from_secs(5);

impl RestoreOptions {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let session = &self.client.open().await?;
        let only_for_hosts = self
            .client
            .only_for_hosts()
            .or(self.cancel.then_some("--cancel"));
        let is_for_many_groups = session.is_for_many_groups(only_for_hosts).await?;

        // Only `--cancel` goes without a file.
        let Some(file) = &self.file else {
            return Box::pin(cancel(session, self)).await;
        };

        if !is_for_many_groups {
            let restore = Box::pin(restore(session, self, file));
            return warn_of_unsaved(session, self.yes, restore).await;
        }
        if self.raw || is_standard_stream(file) {
            return Err(Failure::new(NEEDS_GROUP));
        }
        let restore = Box::pin(many_groups::restore(session, self, file));
        warn_of_unsaved(session, self.yes, restore).await
    }
}

async fn restore(
    session: &Session<'_>,
    options: &RestoreOptions,
    file: &Path,
) -> Result<(), Failure> {
    if !options.raw && !is_standard_stream(file) && is_source(file) {
        return Box::pin(one_group::restore(session, options, file)).await;
    }

    let name = BackupInput::name(file);
    if options.at.is_some() || options.from.is_some() {
        return Err(Failure::new(format!(
            "nothing was done: --at and --from choose among scheduled backups, and {name} is not their folder or bucket"
        )));
    }

    let cannot = || format!("cannot restore {name}, so the group is unchanged");
    let mut input = BackupInput::open(file).or_fail(cannot)?;
    let raw_above = raw_index(options, file).or_fail(cannot)?;
    if raw_above.is_some() && is_regular_file(file) {
        sqlite::check_whole(file).or_fail(cannot)?;
    }

    if !options.yes {
        let target = timeout(COMPARE_WITHIN, any_status(session))
            .await
            .ok()
            .flatten();
        let described = match raw_above {
            Some(above) => input.describe_raw(above).map(|header| {
                let bytes = thousands(header.backup.snapshot.size);
                let text = format!("has {bytes} bytes, which only the state machine can verify");
                (header, text)
            }),
            None => describe(session, &mut input, file, target.as_ref()).await,
        };
        let (header, described) = described.or_fail(cannot)?;
        say_text(&format_args!("{name} {described}"));

        match target {
            Some(target) => Box::pin(check(session, options, file, header, &target)).await?,
            None => say_text(&"no node has responded, so it was not compared with the group"),
        }
        say_text(&format_args!(
            "nothing was changed: with --yes, {}",
            effect(&"the group", &name)
        ));
        return Ok(());
    }

    let raw = match raw_above {
        Some(above) => input.describe_raw(above).map(Some),
        // Verify a file first, to keep a corrupt one out of the log. A pipe can be read only once,
        // so only the leader verifies it, before the state changes.
        None => input.verify_if_rewindable().map(|()| None),
    };
    let raw = raw.or_fail(cannot)?;
    let mut data = BufReader::new(input);
    let mut header = raw
        .map_or_else(|| Header::read(&mut data), Ok)
        .or_fail(cannot)?;
    header.backup = options.apply(header.backup);
    let stream = BackupStream::new(&header, None, data).or_fail(cannot)?;

    let bar = progress_of_bytes("sending the backup", stream.length);
    let mut unsent = Some(body_of(stream.pieces, &bar));
    let read_again = || {
        if !is_regular_file(file) {
            return Err(Failure::new(format!(
                "{}: its leader has changed, and a pipe cannot be read again. Repeat the command",
                cannot()
            )));
        }

        let mut data = BufReader::new(BackupInput::open(file).or_fail(cannot)?);
        if raw_above.is_none() {
            Header::read(&mut data).or_fail(cannot)?;
        }
        let stream = BackupStream::new(&header, None, data).or_fail(cannot)?;
        Ok(body_of(stream.pieces, &bar))
    };

    let upload = Box::pin(async {
        // Replace a stopped group only for a regular file, which has been verified.
        if is_regular_file(file)
            && let Some(group) = stopped::find(session).await
        {
            return stopped::replace(session, options, &group, file, &read_again).await;
        }

        let read = async || match unsent.take() {
            Some(body) => Ok(body),
            None => read_again(),
        };
        upload::to_leader(session, read).await
    });
    follow(session, &bar, upload).await
}

/// Fails if the group would reject the backup.
async fn check(
    session: &Session<'_>,
    options: &RestoreOptions,
    file: &Path,
    mut header: Header,
    target: &NodeReport,
) -> Result<(), Failure> {
    header.backup = options.apply(header.backup);

    // Succeed here, because a drill uses such a dry run to make sure that it is not talking to
    // production.
    if is_foreign(&header, target) && !options.any_cluster {
        say_text(&"the restore needs --any-cluster, and only then is the group checked");
        return Ok(());
    }

    // The restore replaces a stopped group, so that needs no leader.
    if is_regular_file(file) && stopped::find(session).await.is_some() {
        return Ok(());
    }
    readiness::check_group(session, &header).await
}

/// Whether the input can be read again, unlike a pipe.
fn is_regular_file(file: &Path) -> bool {
    !is_standard_stream(file) && file.is_file()
}

/// The index above which the log continues after a raw snapshot. `None` if the file is a backup.
fn raw_index(options: &RestoreOptions, file: &Path) -> io::Result<Option<u64>> {
    if !options.raw {
        return Ok(None);
    }
    let index = hashicorp::verified_index(file)?.max(options.above);
    let unknown = || io::Error::other("its last log index is not known: give it with --above");
    index.map(Some).ok_or_else(unknown)
}

/// Verifies a backup, says what it is, and warns if it is not of the group that would get it.
async fn describe(
    session: &Session<'_>,
    input: &mut BackupInput,
    file: &Path,
    target: Option<&NodeReport>,
) -> io::Result<(Header, String)> {
    let mut verifier = Verifier::default();
    input.read_into(&mut verifier)?;
    let hosted = verifier.hosted();
    let header = verifier.finish()?;
    let backup = &header.backup;

    let mut lines = vec![format!("is an intact {backup}")];
    lines.extend(hosted.as_ref().map(origin));

    let Some(target) = target else {
        return Ok((header, lines.join("\n")));
    };

    let name = format!("group {}", session.names.of(target.group));
    lines.extend(difference(&header, hosted.as_ref(), target, &name));

    if is_regular_file(file)
        && let Some(loader) = Loader::find(session).await
    {
        let warning = loader.warning(pieces(BackupInput::open(file)?)).await;
        lines.extend(warning.map(|it| format!("warning: {it}")));
    }
    Ok((header, lines.join("\n")))
}

/// The status of the first node that gives it.
async fn any_status(session: &Session<'_>) -> Option<NodeReport> {
    let asked = session.nodes().iter().map(|it| session.look(it, "/status"));
    let mut answers: FuturesUnordered<_> = asked.collect();
    loop {
        if let Ok(status) = answers.next().await? {
            return Some(status);
        }
    }
}
