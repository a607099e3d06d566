//! Chooses the hosts for a group, by weighted rendezvous hashing spread over the zones.
//!
//! Load and free space are not inputs, so nothing moves while the hosts stay the same. Hosts of
//! different releases and platforms must get the same result, so the arithmetic uses only integers,
//! and a test pins the results.

use std::cmp::Reverse;

use raft_core::id::GroupId;

use crate::api::directory::{GroupRecord, HostRecord, HostState};
use crate::group_name::mix;

/// The number of fractional bits in a fixed-point logarithm.
const FRACTION_BITS: u32 = 32;

/// Returns the active hosts on which a group with this many replicas belongs, the preferred leader
/// first. The list is shorter if there are too few active hosts.
///
/// No zone gets a further replica while a different one has fewer and a host to spare. Within that rule a host's chance follows
/// its weight. The order of `hosts` does not matter.
///
/// ```
/// use raft_cluster::{HostRecord, place};
/// use raft_core::id::GroupId;
///
/// let hosts = [(1, "a"), (2, "a"), (3, "b")].map(|(id, zone)| HostRecord::active(id, zone, 100));
/// assert!(place(&hosts, GroupId::new(7), 2).contains(&3));
/// ```
pub fn place(hosts: &[HostRecord], group: GroupId, replicas: u8) -> Vec<u64> {
    fill(hosts, group.get(), Vec::new(), replicas.into())
}

/// The voters that a group has after all its moves.
///
/// A pinned group keeps its voters, except on hosts that were removed with [`moves_pinned`](HostRecord::moves_pinned). If the
/// active hosts are too few, a group keeps voters on removed hosts instead of shrinking.
pub fn target(hosts: &[HostRecord], group: &GroupRecord) -> Vec<u64> {
    let count = group.replicas.map_or(group.voters.len(), usize::from);
    let mut kept = Vec::new();
    if group.replicas.is_none() {
        kept.extend(group.voters.iter().filter(|id| !moves_pinned(hosts, **id)));
    }
    let mut voters = fill(hosts, group.id, kept, count);

    let lacking = count.min(group.voters.len()).saturating_sub(voters.len());
    if lacking > 0 {
        let mut others = without(&group.voters, &voters);
        others.sort_by_key(|id| is_silent(hosts, *id));
        voters.extend(others.into_iter().take(lacking));
    }
    voters
}

/// Adds the best active hosts to `chosen`, until there are `count`.
pub(super) fn fill(
    hosts: &[HostRecord],
    group: u64,
    mut chosen: Vec<u64>,
    count: usize,
) -> Vec<u64> {
    if chosen.len() >= count {
        return chosen;
    }

    let active = || hosts.iter().filter(|host| host.state == HostState::Active);
    // With equal weights, the hashes alone give the same order, so skip the costly logarithm in `distance`.
    let is_weighted = active()
        .zip(active().skip(1))
        .any(|(one, next)| one.weight != next.weight);

    let seed = mix(group);
    let mut candidates = Vec::with_capacity(hosts.len());
    for host in active().filter(|host| !chosen.contains(&host.id)) {
        let hash = mix(seed ^ mix(host.id).rotate_left(32));
        let distance = if is_weighted {
            distance(hash, host.weight)
        } else {
            0
        };
        candidates.push(Candidate {
            in_zone: in_zone(hosts, &chosen, &host.zone),
            distance,
            hash: Reverse(hash),
            id: host.id,
            zone: &host.zone,
        });
    }

    while chosen.len() < count {
        let Some(best) = candidates.iter().min().copied() else {
            break;
        };
        chosen.push(best.id);
        candidates.retain(|candidate| candidate.id != best.id);

        // The other hosts of this zone now rank behind those of zones with fewer replicas.
        for candidate in &mut candidates {
            if candidate.zone == best.zone {
                candidate.in_zone += 1;
            }
        }
    }

    chosen
}

/// A host that could take a replica. Candidates are compared field by field, and the smallest is chosen.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Candidate<'a> {
    /// The number of chosen hosts in its zone.
    in_zone: usize,
    /// The result of `distance`, or zero if all weights are equal.
    distance: u64,
    hash: Reverse<u64>,
    id: u64,
    zone: &'a str,
}

/// `-log2(hash / 2^64) / weight`, in fixed point. The value is exponentially distributed, so a
/// host's chance of having the smallest is proportional to its weight.
fn distance(hash: u64, weight: u32) -> u64 {
    const SCALE_BITS: u32 = 16;
    let zeros = (hash | 1).leading_zeros();
    // The mantissa is between 1 and 2, with 31 fractional bits. Each squaring yields one bit of its
    // logarithm.
    let mut mantissa = (hash | 1) << zeros >> 32;
    let mut fraction = 0;
    for _ in 0..FRACTION_BITS {
        mantissa = (mantissa * mantissa) >> 31;
        let bit = mantissa >> 32;
        fraction = fraction << 1 | bit;
        mantissa >>= bit;
    }
    let logarithm = (u64::from(zeros + 1) << FRACTION_BITS) - fraction;
    (logarithm << SCALE_BITS) / u64::from(weight.max(1))
}

pub(super) fn host(hosts: &[HostRecord], id: u64) -> Option<&HostRecord> {
    hosts.iter().find(|it| it.id == id)
}

/// Whether the link to the host is down. A member that is not in the directory, such as a lone
/// node, does not count as silent.
pub(super) fn is_silent(hosts: &[HostRecord], id: u64) -> bool {
    host(hosts, id).is_some_and(|it| it.is_silent)
}

pub(super) fn is_removed(hosts: &[HostRecord], id: u64) -> bool {
    host(hosts, id).is_some_and(|it| it.state.is_removed())
}

/// Whether the host is leaving, and the operator has asked to move its pinned groups too.
pub(super) fn moves_pinned(hosts: &[HostRecord], id: u64) -> bool {
    host(hosts, id).is_some_and(|it| it.state == HostState::Leaving && it.moves_pinned)
}

/// The number of `members` in a zone.
pub(super) fn in_zone(hosts: &[HostRecord], members: &[u64], zone: &str) -> usize {
    let members = members.iter().filter_map(|id| host(hosts, *id));
    members.filter(|it| it.zone == zone).count()
}

/// Whether a group with this many `voters` would lose its quorum with `zone`, because too few
/// `usable` voters are outside it.
pub fn needs_zone(hosts: &[HostRecord], usable: &[u64], voters: usize, zone: &str) -> bool {
    usable.len() - in_zone(hosts, usable, zone) <= voters / 2
}

pub(super) fn without(all: &[u64], others: &[u64]) -> Vec<u64> {
    all.iter()
        .copied()
        .filter(|it| !others.contains(it))
        .collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::group_name::ids_of;

    /// The ids begin at 0.
    fn hosts(count: u64, zones: u64) -> Vec<HostRecord> {
        let host = |id| HostRecord::active(id, (id % zones).to_string().as_str(), 100);
        (0..count).map(host).collect()
    }

    fn tenants(count: u32) -> impl Iterator<Item = GroupId> {
        (0..count).map(|number| GroupId::new(*ids_of(&format!("tenant-{number}")).start()))
    }

    /// The largest difference between a host's replicas and its share, in percent.
    fn imbalance(hosts: &[HostRecord], groups: u32, replicas: u8) -> f64 {
        let mut counts = vec![0_u32; hosts.len()];
        for id in tenants(groups).flat_map(|group| place(hosts, group, replicas)) {
            counts[usize::try_from(id).unwrap()] += 1;
        }
        let weights: u32 = hosts.iter().map(|it| it.weight).sum();
        let per_weight = f64::from(groups * u32::from(replicas)) / f64::from(weights);
        let ratios = hosts
            .iter()
            .zip(counts)
            .map(|(host, count)| f64::from(count) / f64::from(host.weight) / per_weight);
        let percent = ratios
            .map(|it| 100.0 * (it - 1.0).abs())
            .fold(0.0, f64::max);
        println!("{} hosts, {groups} groups: {percent:.1} %", hosts.len());
        percent
    }

    #[test]
    fn hosts_get_their_share() {
        assert!(imbalance(&hosts(9, 3), 10_000, 3) < 5.0);

        if raft_test_support::sampled(false, true) {
            assert!(imbalance(&hosts(100, 5), 100_000, 3) < 10.0);
        }
    }

    #[test]
    fn a_share_follows_the_weight() {
        let mut hosts = hosts(3, 1);
        hosts[1].weight = 200;
        hosts[2].weight = 500;
        assert!(imbalance(&hosts, 40_000, 1) < 5.0);
    }

    #[test]
    fn replicas_move_only_to_a_new_host() {
        for zones in [1, 2, 3, 5] {
            let mut hosts = hosts(10, zones);
            hosts[9].weight = 150;
            for group in tenants(500) {
                let gained = without(&place(&hosts, group, 3), &place(&hosts[..9], group, 3));
                assert!(
                    gained.iter().all(|id| *id == 9),
                    "{zones} zones: {gained:?}"
                );
            }
        }
    }

    #[test]
    fn replicas_are_in_as_many_zones_as_possible() {
        for zones in 1..=4 {
            let hosts = hosts(7, zones);
            for group in tenants(100) {
                let placed = place(&hosts, group, 3);
                let used = BTreeSet::from_iter(placed.iter().map(|id| id % zones));
                assert_eq!(placed.len(), 3);
                assert_eq!(used.len() as u64, zones.min(3));
            }
        }
    }

    #[test]
    fn the_results_never_change() {
        let mut hosts = hosts(9, 4);
        let digests = [100, 250].map(|weight| {
            hosts.reverse();
            hosts[4].weight = weight;
            let placed = tenants(1_000).flat_map(|group| place(&hosts, group, 5));
            placed.fold(0, |digest, id| mix(digest ^ id))
        });
        assert_eq!(
            digests,
            [11_530_176_893_727_185_282, 6_352_225_825_034_283_640]
        );
    }
}
