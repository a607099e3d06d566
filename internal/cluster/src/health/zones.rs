//! Warns of misspelled and missing zones.
//!
//! Placement treats each spelling, and the lack of a zone, as a separate zone. So a group that
//! looks spread out may have its quorum in one real zone. Placement cannot merge the spellings,
//! because hosts of all releases must compute the same result.

use std::collections::{BTreeMap, BTreeSet};

use super::host_advice::named_hosts;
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
    // A joining host has no replicas, and may not have registered its zone yet.
    let holders = hosts
        .iter()
        .filter(|host| matches!(host.state, HostState::Active | HostState::Leaving));

    let mut without_zone = Vec::new();
    let mut zones = BTreeMap::<String, HostsByZone<'_>>::new();
    for host in holders.clone() {
        if host.zone.trim().is_empty() {
            without_zone.push(host.id);
        } else {
            let spellings = zones.entry(normalized(&host.zone)).or_default();
            spellings.entry(&host.zone).or_default().push(host.id);
        }
    }

    let mut found = Vec::new();
    if !without_zone.is_empty() && !zones.is_empty() {
        found.push(Ambiguity {
            zones: holders.map(|host| host.zone.clone()).collect(),
            trouble: format!("no zone is set on {}: {REMEDY}", named_hosts(&without_zone)),
        });
    }

    for spellings in zones.values().filter(|spellings| spellings.len() > 1) {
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

/// Normalizes a zone name by dropping case, spaces and punctuation. Adjacent numbers stay separate,
/// so `r1-12` is not `r11-2`.
fn normalized(zone: &str) -> String {
    let mut name = String::new();
    for word in zone.to_lowercase().split(|it: char| !it.is_alphanumeric()) {
        if name.ends_with(char::is_numeric) && word.starts_with(char::is_numeric) {
            name.push('-');
        }
        name.push_str(word);
    }

    if name.is_empty() {
        return zone.trim().to_owned();
    }
    name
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
    fn names_that_differ_in_a_letter_or_a_digit_are_different_zones() {
        for zones in [
            ["dc1", "dc1b"],
            ["eu-west-1", "eu-west-1a"],
            ["hall", "halle"],
            ["rack1", "rack11"],
            ["\u{4e00}\u{533a}", "\u{4e8c}\u{533a}"],
        ] {
            assert!(!are_unclear(zones), "{zones:?}");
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
