//! Finds the groups that lack working voters, in the local copy of the directory.

use super::local::LocalContext;
use super::report::{is_reachable, lacks_voters, scan};
use super::state::Phase;
use super::step::PlacementGap;
use crate::api::directory::GroupRecord;

/// Selects the groups that `DirectoryReport` counts in the field of the same name.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Shortfall {
    /// Too few voters work to form a quorum.
    Unreachable,
    /// The group has a quorum, but fewer working voters than it should.
    UnderReplicated,
}

impl Shortfall {
    /// The name in the admin API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unreachable => "unreachable",
            Self::UnderReplicated => "under_replicated",
        }
    }
}

pub(super) async fn select(
    local: &LocalContext,
    after: Option<u64>,
    limit: usize,
    label: &str,
    wanted: Shortfall,
) -> Vec<GroupRecord> {
    let mut found = Vec::new();
    let Some(copy) = local.copy() else {
        return found;
    };

    let hosts = local.roster();
    scan(&copy, after, |id, entry| {
        if entry.phase == Phase::Live {
            let group = entry.record(id);
            let has_shortfall = || match wanted {
                Shortfall::Unreachable => !is_reachable(&hosts, &group),
                Shortfall::UnderReplicated => {
                    is_reachable(&hosts, &group)
                        && lacks_voters(&hosts, &group, &PlacementGap::of(&hosts, &group))
                }
            };
            if group.label.contains(label) && has_shortfall() {
                found.push(group);
            }
        }
        found.len() < limit
    })
    .await;

    found
}
