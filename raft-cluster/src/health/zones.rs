//! Finds the hosts whose zone is unclear. Placement takes each spelling, and the lack of a zone, for a zone of its own. So a
//! group may have its quorum in one real zone.

use std::collections::{BTreeMap, BTreeSet};

use super::host_advice::named_hosts;
use super::spelling::Spelling;
use crate::api::directory::{HostRecord, HostState};

type HostsByZone<'a> = BTreeMap<&'a str, Vec<u64>>;

/// Hosts that may share a zone although their records differ.
#[derive(Debug)]
pub(super) struct Ambiguity {
    /// The recorded zones that may be larger than they seem.
    pub(super) zones: BTreeSet<String>,
    /// The problem and its remedy.
    pub(super) trouble: String,
}

/// Whether some hosts lack a zone while others have one, or a zone has several spellings.
pub fn has_unclear_zones(hosts: &[HostRecord]) -> bool {
    !ambiguities(hosts).is_empty()
}

pub(super) fn ambiguities(hosts: &[HostRecord]) -> Vec<Ambiguity> {
    // A joining host has no replicas, and may not have told its zone yet.
    let holders = hosts
        .iter()
        .filter(|host| matches!(host.state, HostState::Active | HostState::Leaving));

    let mut without_zone = Vec::new();
    let mut zones = HostsByZone::new();
    for host in holders.clone() {
        if host.zone.trim().is_empty() {
            without_zone.push(host.id);
        } else {
            zones.entry(&host.zone).or_default().push(host.id);
        }
    }

    let mut found = Vec::new();
    if !without_zone.is_empty() && !zones.is_empty() {
        found.push(Ambiguity {
            zones: holders.map(|host| host.zone.clone()).collect(),
            trouble: format!("no zone is set on {}: {REMEDY}", named_hosts(&without_zone)),
        });
    }

    for spellings in by_resemblance(zones)
        .iter()
        .filter(|spellings| spellings.len() > 1)
    {
        let each: Vec<_> = spellings
            .iter()
            .map(|(zone, hosts)| format!("{zone:?} on {}", named_hosts(hosts)))
            .collect();
        found.push(Ambiguity {
            zones: spellings.keys().map(|zone| (*zone).to_owned()).collect(),
            trouble: format!(
                "a zone has several spellings ({}): {REMEDY}. If these are different zones, give them names that differ more",
                each.join("; ")
            ),
        });
    }

    found
}

/// Puts the zones together that may be one.
fn by_resemblance(zones: HostsByZone<'_>) -> Vec<HostsByZone<'_>> {
    let mut sets = Vec::<(Spelling, HostsByZone<'_>)>::new();
    for (zone, hosts) in zones {
        let spelling = Spelling::of(zone);
        if let Some((_, set)) = sets
            .iter_mut()
            .find(|(first, _)| first.resembles(&spelling))
        {
            set.insert(zone, hosts);
        } else {
            sets.push((spelling, HostsByZone::from([(zone, hosts)])));
        }
    }
    sets.into_iter().map(|(_, set)| set).collect()
}

const REMEDY: &str =
    "groups may have their quorum in one zone. Correct `placement.zone`, and restart the host";

#[cfg(test)]
mod tests {
    use super::*;

    fn are_unclear(zones: [&str; 2]) -> bool {
        has_unclear_zones(&zones.map(|zone| HostRecord::active(1, zone, 100)))
    }

    #[test]
    fn case_spaces_and_punctuation_do_not_make_a_different_zone() {
        for other in ["eu-1a ", "EU-1A", "eu_1a", "eu1a", "eu\u{2011}1a", "", " "] {
            assert!(are_unclear(["eu-1a", other]), "{other:?}");
        }
        for zones in [
            ["eu-1a", "eu-1b"],
            ["r1-12", "r11-2"],
            ["+", "-"],
            ["a", "a"],
            ["", ""],
        ] {
            assert!(!are_unclear(zones), "{zones:?}");
        }
    }

    #[test]
    fn a_typo_does_not_make_a_different_zone() {
        for typo in [
            "eu-wset-1a",
            "eu-wst-1a",
            "eu-westt-1a",
            "eu-wast-1a",
            "EU_wesr_1a",
            "eu-west-1",
        ] {
            assert!(are_unclear(["eu-west-1a", typo]), "{typo}");
        }
        assert!(are_unclear(["frankfurt", "frankfort"]));
    }

    #[test]
    fn zones_that_follow_a_naming_scheme_are_clear() {
        for scheme in [
            "a b c aa ab ba",
            "1a 1b 1c 2a",
            "east west north south northeast northwest southeast",
            "eu-west-1a eu-west-1b eu-west-2a eu-east-1a us-west-1a",
            "eastus eastus2 westus",
            "use1-az1 usw1-az1 apne1-az1 apse1-az1",
            "zoneA zoneB aRack bRack",
            "rack1 rack11 rack1012 rack1021 rack1112",
            "fra gra alpha beta zeta",
            "\u{534e}\u{4e1c}\u{4e00}\u{533a} \u{534e}\u{4e1c}\u{4e8c}\u{533a}",
        ] {
            let hosts: Vec<_> = scheme
                .split(' ')
                .map(|zone| HostRecord::active(1, zone, 100))
                .collect();
            assert!(!has_unclear_zones(&hosts), "{:?}", ambiguities(&hosts));
        }
    }

    #[test]
    fn the_zone_of_a_host_without_replicas_does_not_matter() {
        for state in [HostState::Joining, HostState::Retired] {
            let mut hosts = ["a", ""].map(|zone| HostRecord::active(1, zone, 100));
            hosts[1].state = state;
            assert!(!has_unclear_zones(&hosts));
        }
    }
}
