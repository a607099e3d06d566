//! Applies changes to the directory's group records.
//!
//! Reports arrive late, repeated and from many hosts, so each rule decides whether a report is
//! newer than the record. A name never resolves to two groups, because callers get only a live
//! group, and a creation can be abandoned only before it is live.

use super::command::GroupChange;
use super::records::{DirectoryData, GroupEntry, Members, Note, Phase};

/// Bounds the memory, because every host holds all records, including those of destroyed groups.
const RECORDS_MAX: usize = 4_000_000;

impl DirectoryData {
    /// Computes a group's record after a change, without storing it. The error is a human-readable
    /// reason for rejecting the change.
    pub(crate) fn revised_group(
        &self,
        id: u64,
        change: &GroupChange,
    ) -> Result<GroupEntry, String> {
        let known = self.groups.get(&id);
        let mut group = match (known, change) {
            (_, GroupChange::Reserve(new)) => self.reserve(id, new)?,
            (Some(known), _) => self.changed(known.clone(), change),
            // The reporting host has an empty replica, which may belong to a group that is in use.
            // A `Creating` record could later be abandoned, which would discard that group.
            (None, GroupChange::Seen(new)) if self.is_complete && new.phase == Phase::Creating => {
                return Err(format!("this directory has not reserved group {id}"));
            }
            (None, GroupChange::Led(new) | GroupChange::Seen(new)) => new.clone(),
            (None, GroupChange::Forget { label }) => GroupEntry::new(id, label, Phase::Forgotten),
            (None, GroupChange::Destroyed { .. }) => {
                self.changed(GroupEntry::new(id, "", Phase::Forgotten), change)
            }
            (None, _) => return Err(format!("the cluster has no group {id}")),
        };
        if self.is_complete {
            group.is_tentative = false;
            if group.claims_name() && self.claims(&group.label).any(|(other, _)| other != id) {
                group.yield_name();
            }
        }
        Ok(group)
    }

    fn reserve(&self, id: u64, new: &GroupEntry) -> Result<GroupEntry, String> {
        // A group that was lost may be created again, to restore its backup.
        let is_free = |known: &GroupEntry| known.phase == Phase::Forgotten && new.has_given_id;
        let is_name_taken = new.is_named && self.claims(&new.label).next().is_some();
        if !self.is_complete {
            Err("the directory does not know all groups yet".into())
        } else if is_name_taken || !self.groups.get(&id).is_none_or(is_free) {
            Err("a different creation came first".into())
        } else if !new.members.all().all(|host| self.is_active(host)) {
            Err("one of its hosts was removed meanwhile".into())
        } else if self.groups.len() >= RECORDS_MAX {
            Err(format!(
                "the directory has its limit of {RECORDS_MAX} records: use a further cluster"
            ))
        } else {
            Ok(new.clone())
        }
    }

    fn changed(&self, mut group: GroupEntry, change: &GroupChange) -> GroupEntry {
        // During a census, while the hosts still report their groups, a `Creating` record may be
        // outdated, and its group in use.
        let is_unused = group.phase == Phase::Creating && self.is_complete;

        match change {
            GroupChange::Abandon if is_unused && !group.has_given_id => {
                group.phase = Phase::Abandoned;
            }
            GroupChange::Reassign(voters) if is_unused => group.members.voters.clone_from(voters),
            GroupChange::Led(reported) => group.follow_leader(reported, self.is_complete),
            GroupChange::Seen(seen) if !self.is_complete => group.merge(seen),
            GroupChange::Note { host, note } => group.set_note(*host, *note),
            GroupChange::Destroyed { bootstrap, at } => {
                if !group.differs_from(*bootstrap)
                    && *at >= group.members.as_of
                    && group.phase != Phase::Abandoned
                {
                    group.phase = Phase::Destroyed;
                    group.bootstrap = *bootstrap;
                    group.members = Members {
                        as_of: *at,
                        ..Members::default()
                    };
                    group.notes.clear();
                }
            }
            GroupChange::Forget { .. } if group.exists() => group.phase = Phase::Forgotten,
            GroupChange::SetReplicas(replicas) => group.replicas = *replicas,
            // The change no longer applies to the record in its current phase.
            GroupChange::Reserve(_)
            | GroupChange::Abandon
            | GroupChange::Reassign(_)
            | GroupChange::Seen(_)
            | GroupChange::Forget { .. } => {}
        }

        group
    }

    /// Ends the census unless a host is still awaited, and gives each contested name to its latest
    /// live group.
    pub(super) fn end_census(&mut self) {
        if self.is_complete || !self.awaited().is_empty() {
            return;
        }
        self.is_complete = true;
        self.restores.end_census();

        // A creation may have succeeded on hosts that were declared lost. Forget it instead of
        // abandoning it, so that their data survives if they return.
        let has_reported = |id| self.hosts.get(&id).is_some_and(|it| it.has_reported);
        for group in self.groups.values_mut() {
            let is_unfinished = group.phase == Phase::Creating && !group.has_given_id;
            if is_unfinished && !group.members.all().all(has_reported) {
                group.phase = Phase::Forgotten;
            }
        }

        let mut losers = Vec::new();
        for (id, group) in self.groups.iter().filter(|(_, it)| it.claims_name()) {
            let claims = self.claims(&group.label);
            let winner = claims.max_by_key(|(id, it)| (it.phase == Phase::Live, *id));
            if winner.is_some_and(|(winner, _)| winner != *id) {
                losers.push(*id);
            }
        }

        for (id, group) in &mut self.groups {
            group.is_tentative = false;
            if losers.binary_search(id).is_ok() {
                group.yield_name();
            }
        }

        for id in Vec::from_iter(self.groups.keys().copied()) {
            self.recall_members(id);
        }
    }
}

impl GroupEntry {
    /// Gives up the name to another group. A live group may have data, so it stays without a name,
    /// and is reported as a conflict.
    fn yield_name(&mut self) {
        match self.phase {
            Phase::Creating => self.phase = Phase::Abandoned,
            _ => self.is_named = false,
        }
    }

    /// Updates the record from a leader's report. The group's own log is the authority on its
    /// members, and on whether it exists.
    fn follow_leader(&mut self, reported: &Self, is_complete: bool) {
        let is_different = self.differs_from(reported.bootstrap);
        let is_accepted = match self.phase {
            // An abandoned group never changes its members. So a report with other members is about
            // a different group with this id, which a joining host has brought along.
            Phase::Abandoned => reported.members.all().any(|it| !self.members.contains(it)),
            Phase::Creating => {
                let is_on_its_hosts = reported.members.all().any(|it| self.members.contains(it));
                self.label == reported.label && (is_on_its_hosts || !is_complete)
            }
            // A different group takes over the id only once every member of the recorded group has
            // noted that it has no replica of that group.
            Phase::Live if is_different => {
                self.members.all().all(|it| self.notes.contains_key(&it))
            }
            Phase::Live | Phase::Destroyed => {
                is_different || reported.members.as_of > self.members.as_of
            }
            Phase::Forgotten => true,
        };
        if !is_accepted {
            return;
        }

        // A replica that was adopted from a lone node may not know the label.
        if is_different || (self.label != reported.label && !reported.label.is_empty()) {
            return self.clone_from(reported);
        }

        self.is_tentative |= self.phase != Phase::Live;
        self.phase = Phase::Live;
        self.bootstrap = reported.bootstrap;
        self.members.clone_from(&reported.members);
        self.notes
            .retain(|host, note| *note == Note::Rival || reported.members.contains(*host));
    }

    /// Merges another report into the record during a census. A former directory knows more than a
    /// host's catalog, but may be outdated.
    fn merge(&mut self, seen: &Self) {
        if self.differs_from(seen.bootstrap) {
            return;
        }
        let is_later = seen.members.as_of > self.members.as_of;
        let knows_more = self.is_tentative && !seen.is_tentative;
        if knows_more {
            self.label.clone_from(&seen.label);
            self.is_named = seen.is_named;
            self.has_given_id = seen.has_given_id;
            self.replicas = seen.replicas;
        }
        let takes_phase = match (self.phase, seen.phase) {
            (_, Phase::Creating) => false,
            (Phase::Creating, _) => true,
            (Phase::Live, Phase::Destroyed) | (Phase::Destroyed, Phase::Live) => is_later,
            (Phase::Live, _) => knows_more,
            (Phase::Abandoned | Phase::Forgotten | Phase::Destroyed, _) => false,
        };
        if takes_phase {
            self.phase = seen.phase;
            self.is_tentative = seen.is_tentative;
        }
        if is_later {
            self.bootstrap = seen.bootstrap;
            self.members.clone_from(&seen.members);
        }
    }

    fn set_note(&mut self, host: u64, note: Option<Note>) {
        let former = match note {
            Some(note) => self.notes.insert(host, note),
            None => self.notes.remove(&host),
        };
        // One voter has destroyed the group without a quorum, and the other members may overrule
        // it. So its note alone ends only an unnamed group, and never frees a name.
        let is_destroyed = note == Some(Note::DestroyedAlone)
            && former != note
            && self.members.voters.contains(&host);
        if is_destroyed && self.exists() && !self.is_named {
            self.phase = Phase::Forgotten;
        }
    }
}
