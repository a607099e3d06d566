//! `inspect` for a backup file: describes and verifies it.

use std::path::Path;

use serde::Serialize;

use crate::backup::file::{Header, Hosted, Verifier};
use crate::cli::backup_input::BackupInput;
use crate::cli::failure::{Failure, OrFail as _};
use crate::cli::terminal::{Table, say, say_json, thousands};

#[derive(Serialize)]
struct Report<'a> {
    #[serde(flatten)]
    header: &'a Header,
    #[serde(flatten)]
    hosted: Option<Hosted>,
    intact: bool,
}

/// Prints the description if the first line is valid, and fails unless the whole file is intact.
pub(super) fn inspect(path: &Path, json: bool) -> Result<(), Failure> {
    let name = || BackupInput::name(path);
    let mut verifier = Verifier::default();
    let verified = BackupInput::open(path).and_then(|mut input| input.read_into(&mut verifier));
    let header = verifier.header().cloned();
    let hosted = verifier.hosted();
    let verified = verified.and_then(|()| verifier.finish());
    if let Some(header) = &header {
        let intact = verified.is_ok();
        let report = Report {
            header,
            hosted,
            intact,
        };
        if json {
            say_json(&report)?;
        } else {
            say(format_args!("{}", table(&report)));
        }
    }
    verified.map(drop).or_fail(name)
}

fn table(report: &Report<'_>) -> Table {
    let Header {
        backup,
        recovery_epoch,
        scheduled_as,
    } = report.header;
    let state = &backup.snapshot;
    let known = |text: Option<String>| text.unwrap_or_else(|| "not recorded".into());
    let id = backup.cluster.map_or("any".into(), |id| id.to_string());
    let size = format!(
        "{} bytes, CRC {:08x}",
        thousands(state.size),
        state.checksum
    );
    let verdict = if report.intact { "intact" } else { "FAILED" };

    let mut table = Table::plain();
    if let Some(Hosted { group, label }) = &report.hosted {
        table.row(["group".into(), format!("{group} (label {label:?})")]);
    }
    for (name, value) in [
        ("cluster", known(backup.cluster_name.clone())),
        ("cluster ID", id),
        (
            "recovery epoch",
            known(recovery_epoch.map(|it| it.to_string())),
        ),
        ("taken at", known(backup.created_at.clone())),
        ("scheduled as", scheduled_as.clone().unwrap_or("-".into())),
        ("state machine", known(backup.kind.clone())),
        ("command version", state.header.command_version.to_string()),
        ("last entry", state.id().to_string()),
        ("members", state.header.membership.to_string()),
        ("state", size),
        ("verification", verdict.into()),
    ] {
        table.row([name.into(), value]);
    }
    table
}
