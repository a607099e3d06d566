//! Advice about the problems that a node reports about itself: its disk, its certificate, its
//! snapshots and its state machine.
//!
//! They need no leader, so they are reported during an outage too. Hosts use the same thresholds
//! and texts.

use raft_base::printable;
use raft_core::internal::cluster::SLOW_MACHINE_MILLIS;

use crate::api::{ConditionKind, NodeReport, NodeView, now};

/// A disk is reported if it has completed no write for this many milliseconds.
pub(super) const SLOW_DISK_MILLIS: u64 = 500;

/// A certificate is reported in its last 30 days, or in the last third of its lifetime if that is
/// shorter.
const CERTIFICATE_DAYS_MIN: u64 = 30;
pub(super) const DAY_SECONDS: u64 = 24 * 60 * 60;

/// The end of the advice about a failed snapshot.
pub(super) const SNAPSHOT_REMEDY: &str =
    "fix that cause, or the log grows and backups fail. The snapshot is retried after a pause";

/// The problems that a node reports about itself.
pub(super) fn troubles_within(report: &NodeReport) -> Vec<String> {
    let id = report.id;
    let mut troubles = Vec::new();

    if report.disk_waits >= SLOW_DISK_MILLIS {
        let waits = report.disk_waits;
        troubles.push(format!(
            "the disk of node {id} has completed no write for {waits} ms: check that disk and its load"
        ));
    }
    if report.disk_is_full {
        troubles.push(format!(
            "the disk of node {id} is nearly full: free some space there, or give it a larger disk"
        ));
    }

    if let Some(days) = days_of_old_certificate(report.certificate) {
        troubles.push(format!(
            "the certificate of node {id} is valid for {days} more days: renew its files (raftctl certs --renew \
             --cluster NAME --node {id} --directory DIRECTORY), or replace its CA if that expires first"
        ));
    }

    if report.apply_lag >= SLOW_MACHINE_MILLIS {
        let lag = report.apply_lag;
        troubles.push(format!(
            "the state machine of node {id} is {lag} ms behind what is committed"
        ));
    }
    if let Some(corruption) = &report.rebuilding {
        troubles.push(format!(
            "node {id} is repairing its data from the other nodes: {corruption}"
        ));
    }

    troubles
}

/// The days until a certificate expires, if it is due for renewal.
pub fn days_of_old_certificate(validity: Option<(u64, u64)>) -> Option<u64> {
    let (begin, end) = validity?;
    let left = end.saturating_sub(now() / 1000);
    let limit = (CERTIFICATE_DAYS_MIN * DAY_SECONDS).min(end.saturating_sub(begin) / 3);
    (left < limit).then_some(left / DAY_SECONDS)
}

pub(super) fn snapshot_trouble(node: &NodeView) -> Option<String> {
    let id = node.id;
    let error_of = |kind| Some(printable::line(&node.condition(kind)?.text));

    // This error has its own remedy.
    if let Some(error) = error_of(ConditionKind::SnapshotUnloadable) {
        return Some(format!("node {id}: {error}"));
    }
    let error = error_of(ConditionKind::SnapshotFailed)?;
    Some(format!(
        "node {id} has failed to take a snapshot ({error}): {SNAPSHOT_REMEDY}"
    ))
}

pub(super) fn tls_trouble(node: &NodeView) -> Option<String> {
    let condition = node.condition(ConditionKind::TlsRejected)?;
    Some(format!(
        "node {} {}",
        node.id,
        rejected_tls_files(&condition.text)
    ))
}

/// Describes rejected TLS files. The caller puts the name of the node or host in front.
pub(super) fn rejected_tls_files(reason: &str) -> String {
    format!(
        "rejects its changed TLS files ({reason}): fix them, because a revocation may not apply, and its next start may fail"
    )
}
