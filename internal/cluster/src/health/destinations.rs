//! Warns if hosts write their scheduled backups to different destinations.
//!
//! Comparing paths is not enough, because the same path may be a local folder on each host. So each
//! host writes a marker file, and reports the markers that it sees.

use super::host_advice::named_hosts;
use crate::api::HostReport;

/// The warning if two hosts see no marker in common. It is not an error, because every group is
/// still backed up somewhere.
pub(super) fn warning(hosts: &[&HostReport]) -> Option<String> {
    let marked: Vec<(u64, &Vec<String>)> = hosts
        .iter()
        .map(|host| (host.id, &host.verdict.destination_marks))
        .filter(|(_, marks)| !marks.is_empty())
        .collect();

    marked.iter().find_map(|(id, marks)| {
        let apart: Vec<u64> = marked
            .iter()
            .filter(|(_, others)| !others.iter().any(|it| marks.contains(it)))
            .map(|(other, _)| *other)
            .collect();

        (!apart.is_empty()).then(|| {
            format!(
                "warning: host {id} does not share its backup destination with {}, so each has only a part of the backups: give all \
                 hosts one shared folder or bucket, or copy all destinations into one before a restore",
                named_hosts(&apart)
            )
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::HostVerdict;

    fn warning_for(marks: &[&[&str]]) -> Option<String> {
        let reports = Vec::from_iter((1..).zip(marks).map(|(id, marks)| HostReport {
            id,
            verdict: HostVerdict {
                destination_marks: marks.iter().map(|it| (*it).to_owned()).collect(),
                ..HostVerdict::default()
            },
            ..HostReport::default()
        }));
        warning(&Vec::from_iter(&reports))
    }

    #[test]
    fn hosts_without_a_mark_in_common_do_not_share_their_destination() {
        assert_eq!(warning_for(&[&["a"], &["a", "b"], &[]]), None);

        let unmounted = warning_for(&[&["a", "b", "c"], &["a", "b", "c"], &["d"]]).unwrap();
        assert!(
            unmounted.contains("destination with host 3,"),
            "{unmounted}"
        );
    }
}
