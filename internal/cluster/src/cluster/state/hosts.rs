//! Applies changes to the directory's host records.
//!
//! A host goes from joining to active, and after its removal from leaving to retired. Both the host
//! and an operator can set its zone and weight, so the rules also decide whose value counts.

use std::collections::BTreeMap;

use super::command::HostChange;
use super::records::{DirectoryData, HostEntry, Profile};
use crate::api::directory::HostState;

pub(crate) const WEIGHT_DEFAULT: u32 = 100;
const WEIGHT_MAX: u32 = 10_000;
const ZONE_BYTES_MAX: usize = 64;
const ADDRESS_BYTES_MAX: usize = 1_024;
/// The maximum number of hosts that are not retired. Each is a member of the directory's own Raft
/// group, whose size is limited too.
const HOSTS_MAX: usize = 1_000;

impl DirectoryData {
    /// Computes all host records after an operator's changes, without storing them. Fails if any
    /// change does.
    pub(crate) fn revised_hosts(
        &self,
        changes: &[(u64, HostChange)],
    ) -> Result<BTreeMap<u64, HostEntry>, String> {
        let mut draft = Self {
            hosts: self.hosts.clone(),
            ..Self::default()
        };
        for (id, change) in changes {
            let host = draft.revised_host(*id, change)?;
            draft.hosts.insert(*id, host);
        }
        Ok(draft.hosts)
    }

    /// Computes a host's record after a change, without storing it. The error is a human-readable
    /// reason for rejecting the change.
    pub(crate) fn revised_host(&self, id: u64, change: &HostChange) -> Result<HostEntry, String> {
        let known = self.hosts.get(&id);
        let mut host = known.cloned().unwrap_or_else(HostEntry::unknown);

        match change {
            HostChange::Expect(_) if self.is_complete => return Err("the census is over".into()),
            HostChange::Expect(former) => {
                if known.is_none() || former.decisions > host.decisions {
                    host.inherit(former);
                }
            }
            HostChange::Register(_) if host.state == HostState::Retired => {
                return Err(was_removed(id));
            }
            HostChange::Register(stated) => {
                host.is_awaited |= known.is_none() && !self.is_complete;
                host.register(stated);
            }
            HostChange::Add {
                address,
                url,
                zone,
                weight,
            } => {
                let profile = &mut host.profile;
                if host.stated.is_none() || host.state == HostState::Retired {
                    profile.address = address.as_ref().unwrap_or(&profile.address).clone();
                    profile.url = url.clone().or(profile.url.take());
                }
                profile.zone = zone.as_ref().unwrap_or(&profile.zone).clone();
                profile.weight = weight.unwrap_or(profile.weight);
                host.moves_pinned = false;
                if host.state.is_removed() {
                    host.state = HostState::Joining;
                }
            }
            _ if known.is_none() => {
                return Err(format!(
                    "the cluster has no host {id}: `raftctl status` lists its hosts"
                ));
            }
            HostChange::Reported { epoch } => {
                if self.census_epoch == Some(*epoch) && host.state != HostState::Retired {
                    host.has_reported = true;
                    host.is_awaited = false;
                }
            }
            HostChange::Remove { moves_pinned } => {
                if !self.hosts.keys().any(|it| *it != id && self.is_active(*it)) {
                    return Err(format!(
                        "no active host would be left without host {id}: add a different one first"
                    ));
                }
                host.moves_pinned |= moves_pinned;
                if host.state != HostState::Retired {
                    host.state = HostState::Leaving;
                }
            }
            HostChange::Lost => host.is_awaited &= !host.state.is_removed(),
            HostChange::Retire => {
                if host.state == HostState::Leaving && self.is_complete && !self.is_in_use(id) {
                    host.state = HostState::Retired;
                    host.has_reported = false;
                }
            }
        }

        if host.state == HostState::Joining && host.has_reported {
            host.state = HostState::Active;
        }

        let is_decision = matches!(
            change,
            HostChange::Add { .. }
                | HostChange::Remove { .. }
                | HostChange::Retire
                | HostChange::Lost
        );
        if is_decision && known != Some(&host) {
            host.decisions += 1;
        }

        self.check_host(id, &host)?;
        Ok(host)
    }

    fn check_host(&self, id: u64, host: &HostEntry) -> Result<(), String> {
        let others = self
            .hosts
            .iter()
            .filter(|(other, it)| **other != id && it.state != HostState::Retired);
        if host.state != HostState::Retired && others.count() >= HOSTS_MAX {
            return Err(format!(
                "the cluster has its limit of {HOSTS_MAX} hosts: remove one first"
            ));
        }
        let profile = &host.profile;
        check_text("address", &profile.address, ADDRESS_BYTES_MAX)?;
        check_text(
            "url",
            profile.url.as_deref().unwrap_or(""),
            ADDRESS_BYTES_MAX,
        )?;
        check_zone_and_weight(&profile.zone, profile.weight)
    }

    /// Moves each retired member of this group back to `Leaving`, because it must not be switched
    /// off while the group needs it.
    pub(super) fn recall_members(&mut self, group: u64) {
        let group = self
            .groups
            .get(&group)
            .filter(|it| it.exists() && self.is_complete);
        for id in group.iter().flat_map(|it| it.members.all()) {
            if let Some(host) = self.hosts.get_mut(&id)
                && host.state == HostState::Retired
            {
                host.state = HostState::Leaving;
                // The operator may have made this host a member of a pinned group on purpose.
                host.moves_pinned = false;
                host.decisions += 1;
            }
        }
    }

    pub(super) fn begin_census(&mut self, epoch: u64) {
        if self.census_epoch.replace(epoch) == Some(epoch) {
            return;
        }
        self.is_complete = false;
        for host in self.hosts.values_mut() {
            host.has_reported = false;
            host.is_awaited = host.state != HostState::Retired;
        }
    }
}

impl HostEntry {
    /// A host of which only the id is known.
    pub(crate) fn unknown() -> Self {
        Self {
            profile: Profile {
                address: String::new(),
                url: None,
                zone: String::new(),
                weight: WEIGHT_DEFAULT,
            },
            stated: None,
            state: HostState::Joining,
            moves_pinned: false,
            decisions: 0,
            has_reported: false,
            is_awaited: false,
        }
    }

    /// Adopts the record from a former directory, but keeps what the host has already reported to
    /// this one.
    fn inherit(&mut self, former: &Self) {
        let own = std::mem::replace(self, former.clone());
        if let Some(stated) = &own.stated {
            self.register(stated);
        }
        let is_retired = self.state == HostState::Retired;
        self.has_reported = own.has_reported && !is_retired;
        self.is_awaited = !own.has_reported && !is_retired;
    }

    /// Applies the host's own settings. A zone or weight that an operator has set is kept until the
    /// host's own setting changes.
    fn register(&mut self, stated: &Profile) {
        let former = self.stated.replace(stated.clone());
        let former = former.unwrap_or_else(|| Self::unknown().profile);
        self.profile.address.clone_from(&stated.address);
        self.profile.url.clone_from(&stated.url);
        if stated.zone != former.zone {
            self.profile.zone.clone_from(&stated.zone);
        }
        if stated.weight != former.weight {
            self.profile.weight = stated.weight;
        }
    }
}

/// The error message for a retired host, with the fix.
pub(crate) fn was_removed(id: u64) -> String {
    format!(
        "host {id} was removed from the cluster: switch it off, or take it back with `raftctl hosts add {id}`"
    )
}

/// Validates a host's placement settings. The error is a human-readable message.
pub(crate) fn check_zone_and_weight(zone: &str, weight: u32) -> Result<(), String> {
    if !(1..=WEIGHT_MAX).contains(&weight) {
        return Err(format!(
            "weight is {weight}: choose one from 1 to {WEIGHT_MAX}"
        ));
    }
    check_text("zone", zone, ZONE_BYTES_MAX)
}

fn check_text(name: &str, text: &str, bytes_max: usize) -> Result<(), String> {
    match text.len() <= bytes_max && !text.contains(char::is_control) {
        true => Ok(()),
        false => Err(format!(
            "{name} must have at most {bytes_max} bytes, and no control characters"
        )),
    }
}
