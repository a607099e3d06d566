//! Decides which other hosts are dead. It uses no clock and no I/O.
//!
//! A wrong answer would change thousands of groups, so this host's own view is never enough. A
//! host's silence counts only while this host is healthy, a second host (the *witness*) confirms
//! the silence, and no host contradicts it.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_base::erased::IntoTree as _;
use raft_core::host::LinkState;
use serde::{Deserialize, Serialize};

use super::{Autopilot, LOOK_EVERY};
use crate::api::HostReport;
use crate::health::SILENT_MILLIS;

/// The state of a host and its links.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HostObservation {
    /// The host's node id.
    pub id: u64,
    /// The state of its link to each host with which it shares a group.
    pub links: BTreeMap<u64, LinkState>,
    /// Whether its free space is below `disk_reserve`.
    pub disk_is_full: bool,
    pub(crate) disk_is_stalled: bool,
}

/// Tracks how long other hosts have been silent. Time is counted in calls of [`Self::look`], so a
/// pause of this process adds nothing.
#[derive(Debug)]
pub struct DeadHosts {
    /// The shortest silence after which a member may be removed.
    dead_after: Duration,
    silent: BTreeMap<u64, Silence>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Silence {
    /// The number of consecutive calls of `DeadHosts::look` at which the link was down.
    down: u32,
    /// The number of those calls at which a witness confirmed the silence. Reset if this host is
    /// unhealthy, or if any host reaches the silent one.
    confirmed: u32,
}

/// The result of [`DeadHosts::look`].
#[derive(Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Findings {
    /// The dead hosts, with their confirmed silence.
    pub dead: BTreeMap<u64, Duration>,
    /// For each host that is silent but not confirmed dead, a message with the reason and the fix.
    pub doubts: Vec<String>,
}

impl HostObservation {
    /// Extracts the observation from a host's report.
    pub fn of(report: &HostReport) -> Self {
        let links = report.peers.iter().map(|peer| match peer.link.as_str() {
            "up" => (peer.id, LinkState::Up),
            "down" => (peer.id, LinkState::Down),
            // Neither `lone` nor an unknown state is evidence either way.
            _ => (peer.id, LinkState::Lone),
        });
        Self {
            id: report.id,
            links: links.into_map(),
            disk_is_full: report.disk_is_full,
            disk_is_stalled: report.disk_is_stalled,
        }
    }

    /// The hosts to ask for their observations: none while all links are up.
    pub fn witnesses(&self) -> Vec<u64> {
        let are_needed = self.peers(LinkState::Down).next().is_some();
        self.peers(LinkState::Up).filter(|_| are_needed).collect()
    }

    /// The hosts whose link is in this state.
    pub(crate) fn peers(&self, state: LinkState) -> impl Iterator<Item = u64> {
        let links = self.links.iter();
        links.filter_map(move |(id, link)| (*link == state).then_some(*id))
    }

    /// The reason why this host must not judge other hosts dead, if it is unhealthy itself.
    fn own_fault(&self) -> Option<&'static str> {
        let (hosts, down) = (self.links.len() + 1, self.peers(LinkState::Down).count());
        if self.disk_is_full || self.disk_is_stalled {
            return Some("this host's own disk is full or stalled: fix that first");
        }
        (2 * down >= hosts)
            .then_some("this host reaches no majority of the hosts: check its own network")
    }
}

impl DeadHosts {
    /// Starts without any observed silence.
    pub fn new(settings: &Autopilot) -> Self {
        let times = [Some(settings.dead_after), settings.learner_dead_after];
        let times = times.into_iter().flatten().map(|time| time.0);
        let shortest = times.filter(|time| !time.is_zero()).min();
        Self {
            dead_after: (shortest.unwrap_or(Duration::MAX))
                .max(Duration::from_millis(SILENT_MILLIS)),
            silent: BTreeMap::new(),
        }
    }

    /// Updates the counts. Call it every [`LOOK_EVERY`]. `others` are the observations of the hosts
    /// that have answered.
    pub fn look(&mut self, own: &HostObservation, others: &[HostObservation]) -> Findings {
        let (before, mut findings) = (std::mem::take(&mut self.silent), Findings::default());
        // The first call only starts the measurement, so `n` calls span `n - 1` intervals.
        let time = |looks: u32| LOOK_EVERY * looks.saturating_sub(1);

        for id in own.peers(LinkState::Down) {
            let mut silence = before.get(&id).copied().unwrap_or_default();
            silence.down = silence.down.saturating_add(1);

            let says = |link| others.iter().find(|it| it.links.get(&id) == Some(&link));
            let doubt = if let Some(fault) = own.own_fault() {
                silence.confirmed = 0;
                Some(fault.to_owned())
            } else if let Some(witness) = says(LinkState::Up) {
                silence.confirmed = 0;
                Some(format!(
                    "node {} hears it: check the network between nodes {} and {id}",
                    witness.id, own.id
                ))
            } else if says(LinkState::Down).is_none() {
                Some("no other host confirms that: check that the hosts reach each other's admin API".to_owned())
            } else {
                silence.confirmed = silence.confirmed.saturating_add(1);
                None
            };

            match doubt {
                None if time(silence.confirmed) >= self.dead_after => {
                    findings.dead.insert(id, time(silence.confirmed));
                }
                Some(doubt) if time(silence.down) >= self.dead_after => {
                    let text =
                        format!("node {id} is silent and stays in its groups, because {doubt}");
                    findings.doubts.push(text);
                }
                None | Some(_) => {}
            }
            self.silent.insert(id, silence);
        }

        findings
    }
}

#[cfg(test)]
mod tests {
    use raft_core::units::HumanDuration;

    use super::*;

    /// One of five hosts.
    fn host(id: u64, down: &[u64]) -> HostObservation {
        let link = |peer| match down.contains(&peer) {
            true => (peer, LinkState::Down),
            false => (peer, LinkState::Up),
        };
        HostObservation {
            id,
            links: (1..=5).filter(|peer| *peer != id).map(link).collect(),
            ..HostObservation::default()
        }
    }

    /// A host is dead at the fourth look.
    fn watch() -> DeadHosts {
        DeadHosts::new(&Autopilot {
            dead_after: HumanDuration(3 * LOOK_EVERY),
            ..Autopilot::default()
        })
    }

    fn looks_until_dead(watch: &mut DeadHosts) -> Option<u32> {
        (1..99).find(|_| !watch.look(&host(1, &[5]), &[host(2, &[5])]).dead.is_empty())
    }

    #[test]
    fn a_host_is_dead_after_its_silence_was_confirmed_for_the_whole_time() {
        let mut watch = watch();
        assert_eq!(looks_until_dead(&mut watch), Some(4));
        assert_eq!(watch.look(&host(1, &[]), &[]), Findings::default());
        assert_eq!(looks_until_dead(&mut watch), Some(4), "it was heard");
    }

    #[test]
    fn no_host_is_dead_while_the_fault_may_be_on_this_side() {
        let with_disk = |disk_is_full, disk_is_stalled| HostObservation {
            disk_is_full,
            disk_is_stalled,
            ..host(1, &[5])
        };
        let confirms = || host(2, &[3, 4, 5]);
        for (own, others, words, looks_afterwards) in [
            (
                host(1, &[5]),
                vec![confirms(), host(3, &[])],
                "node 3 hears it",
                4,
            ),
            (host(1, &[3, 4, 5]), vec![confirms()], "no majority", 4),
            (with_disk(true, false), vec![confirms()], "own disk", 4),
            (with_disk(false, true), vec![confirms()], "own disk", 4),
            (host(1, &[5]), vec![], "no other host confirms", 1),
        ] {
            let mut watch = watch();
            looks_until_dead(&mut watch);
            let findings = watch.look(&own, &others);
            assert!(findings.dead.is_empty(), "{findings:?}");
            assert!(findings.doubts[0].contains(words), "{findings:?}");
            assert_eq!(looks_until_dead(&mut watch), Some(looks_afterwards));
        }
    }

    #[test]
    fn a_time_of_zero_means_never_and_a_learners_time_counts_too() {
        let mut settings = Autopilot {
            dead_after: HumanDuration(Duration::ZERO),
            ..Autopilot::default()
        };
        assert_eq!(looks_until_dead(&mut DeadHosts::new(&settings)), None);
        settings.learner_dead_after = Some(HumanDuration::from_millis(1));
        assert_eq!(looks_until_dead(&mut DeadHosts::new(&settings)), Some(3));
    }
}
