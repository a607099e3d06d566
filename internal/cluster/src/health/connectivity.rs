//! Reports the zones and hosts that do not answer, and the links that are down.
//!
//! One outage shows in many reports, so the symptoms are grouped, and each cause gets one line.

use super::host_advice::named_hosts;
use super::placement::Placement;
use crate::api::directory::ZoneReport;
use crate::api::{HostReport, HostView, PeerReport};

/// The zones in which no host answers.
pub(super) fn down_zones<'a>(hosts: &[HostView], placement: &Placement<'a>) -> Vec<&'a ZoneReport> {
    let is_silent = |id| {
        hosts
            .iter()
            .any(|host| host.id == id && host.report.is_none())
    };
    // If a link to the host is up, only its admin API has failed.
    let is_down = |id: &u64| is_silent(*id) && !has_link(*id, "up", placement.reports);

    let zones = placement.directory.zones.iter();
    zones
        .filter(|zone| !zone.name.is_empty() && zone.hosts.iter().all(is_down))
        .collect()
}

/// The problems of the hosts that do not answer. `has_outage` says whether some group has no
/// quorum, in which case the only advice is to start the hosts.
pub(super) fn silences(
    hosts: &[HostView],
    placement: &Placement<'_>,
    has_outage: bool,
) -> Vec<String> {
    let mut silent = Vec::from_iter(hosts.iter().filter(|host| host.report.is_none()));
    let mut troubles = Vec::new();

    for zone in down_zones(hosts, placement) {
        let in_zone = Vec::from_iter(silent.extract_if(.., |host| zone.hosts.contains(&host.id)));
        let details = match in_zone.as_slice() {
            [only] => silence(only, placement, has_outage),
            _ if has_outage => format!("{} do not answer. Start them", named_hosts(&zone.hosts)),
            _ => format!(
                "{} do not answer. Start them, or give them up with `hosts remove`",
                named_hosts(&zone.hosts)
            ),
        };
        troubles.push(format!(
            "zone {} is down: {details}",
            zone.name.escape_debug()
        ));
    }

    troubles.extend(
        silent
            .iter()
            .map(|host| silence(host, placement, has_outage)),
    );
    troubles
}

fn silence(host: &HostView, placement: &Placement<'_>, has_outage: bool) -> String {
    let id = host.id;
    if has_link(id, "lone", placement.reports) {
        return format!("node {id} is still a lone node: turn it into a host");
    }

    let error = host.error.as_deref().unwrap_or_default();
    let remedy = if has_outage {
        "start it, because a group without a quorum cannot replace it".to_owned()
    } else {
        placement.remedy_for_silence(id)
    };
    format!("host {id} does not answer ({error}): {remedy}")
}

/// The problems of the links between hosts that answer.
pub(super) fn broken_links(all: &[&HostReport]) -> Vec<String> {
    let cut_off: Vec<u64> = all
        .iter()
        .filter(|host| is_cut_off(host, all))
        .map(|host| host.id)
        .collect();
    let mut troubles = Vec::new();

    for host in all {
        let id = host.id;
        if cut_off.contains(&id) {
            troubles.push(format!(
                "host {id} is cut off from the other hosts: check the network, its Raft address and its certificate"
            ));
            continue;
        }

        let down = answering_peers(host, all)
            .filter(|peer| peer.link == "down" && !cut_off.contains(&peer.id));
        troubles.extend(down.map(|peer| {
            format!(
                "the link from host {id} to host {} is down: check the network, and the address {}",
                peer.id, peer.address
            )
        }));
    }

    troubles
}

/// Whether all of the host's links to answering peers are down. That takes at least two, because a
/// single link does not show which end is at fault.
fn is_cut_off(host: &HostReport, all: &[&HostReport]) -> bool {
    answering_peers(host, all).count() > 1
        && answering_peers(host, all).all(|peer| peer.link == "down")
}

fn answering_peers<'a>(
    host: &'a HostReport,
    all: &[&HostReport],
) -> impl Iterator<Item = &'a PeerReport> {
    host.peers
        .iter()
        .filter(move |peer| all.iter().any(|it| it.id == peer.id))
}

/// Whether any host has a link in this state with the node `id`.
pub(super) fn has_link(id: u64, state: &str, all: &[&HostReport]) -> bool {
    all.iter()
        .flat_map(|it| &it.peers)
        .any(|peer| peer.id == id && peer.link == state)
}
