//! The texts that preview a restore: where a backup comes from, and whether it belongs to the
//! target group.

use std::fmt::Display;

use crate::api::NodeReport;
use crate::backup::file::{Header, Hosted};
use crate::group_ref::Candidate;

/// The line that names the group of a host's backup.
pub(crate) fn origin(hosted: &Hosted) -> String {
    format!("it is of {}", Candidate::new(hosted.group, &hosted.label))
}

/// The warning if the backup is not of the group `target`. `name` is how messages refer to that
/// group.
pub(crate) fn difference(
    header: &Header,
    hosted: Option<&Hosted>,
    target: &NodeReport,
    name: &dyn Display,
) -> Option<String> {
    let bootstrap_id = header.backup.snapshot.header.membership.founding();
    let bootstrap_ids = bootstrap_id.zip(target.bootstrap_id.as_deref());

    let reason = if is_foreign(header, target) {
        "the nodes belong to a different cluster".to_owned()
    } else if hosted.is_some_and(|hosted| hosted.group != target.group) {
        format!("it would replace {name}")
    } else if bootstrap_ids.is_some_and(|(own, other)| own.to_string() != other) {
        "the names are equal, but this group was bootstrapped separately".to_owned()
    } else {
        return None;
    };
    Some(format!(
        "warning: the backup is of a different group: {reason}"
    ))
}

/// Whether the backup is of a different cluster.
pub(crate) fn is_foreign(header: &Header, target: &NodeReport) -> bool {
    let cluster = header.backup.cluster;
    cluster.is_some_and(|cluster| cluster.to_string() != target.cluster)
}

pub(crate) fn effect(group: &dyn Display, backup: &dyn Display) -> String {
    format!("the state of {group} becomes that of {backup}, and what was written since is lost")
}
