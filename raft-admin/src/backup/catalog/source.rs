//! Decides whose backups a restore takes, if several clusters with the same name have written to
//! one destination.
//!
//! That happens after a disaster, and after a drill that restored production's backups into a test
//! cluster. A restore takes the backups of only one cluster. Nothing in the files distinguishes a
//! lost cluster from a drill, so if two clusters could be meant, the operator must choose with
//! `--from`.

use std::collections::{BTreeMap, BTreeSet};

use super::history::{Backup, Choice, Histories, History, choose};
use super::manifests::UNKNOWN_DIRECTORY;
use crate::backup::manifest::SavedGroup;
use crate::backup::name::{is_of_replaced_state, rfc3339, time_span};
use crate::cluster::Subject;
use crate::erased::IntoTree as _;
use crate::printable;

/// The inputs for choosing among the clusters.
pub(crate) struct ClusterChoice<'a> {
    /// The groups of the cluster that is to be restored, by id. Destroyed ones count too.
    pub(crate) running: &'a BTreeMap<u64, RunningGroup>,
    /// The value of `--from`.
    pub(crate) from: Option<&'a str>,
    pub(crate) wish: &'a dyn Fn(&Subject, &[History]) -> RestoreWish,
}

/// A group of the cluster that is to be restored.
#[derive(Default)]
pub(crate) struct RunningGroup {
    pub(crate) bootstrap_id: String,
    /// `None` if no replica reports it.
    pub(crate) term: Option<u64>,
    /// The time of its backup, if it was restored on its own before this restore of the whole
    /// cluster.
    pub(crate) restored_first: Option<u64>,
}

/// The arguments of [`choose`] for one name.
#[derive(Clone, Copy)]
pub(crate) struct RestoreWish {
    pub(crate) at: Option<u64>,
    pub(crate) is_asked_for: bool,
}

/// The cluster whose backups are restored.
#[derive(Debug, Default)]
pub(crate) struct ChosenCluster {
    /// A line for the plan that names the cluster. `None` if only the running cluster has backups,
    /// or if `raftctl backup` wrote the folder.
    pub(crate) note: Option<String>,
    /// The groups that only the other clusters have.
    pub(crate) left_out: Vec<SavedGroup>,
    /// The values of [`History::cluster`] that belong to this cluster.
    listed_as: BTreeSet<Option<u64>>,
}

/// The histories of one cluster.
struct Cluster {
    is_own: bool,
    histories: Histories,
}

/// A key that is equal for all histories of one cluster.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Identity {
    Own,
    Listed(u64),
    /// No manifest lists the groups, and nothing suggests that they belong to several clusters.
    Unlisted,
    /// No manifest lists the group, and the unlisted groups belong to several clusters. It counts
    /// as a cluster of its own.
    Group(u64, Option<String>),
}

impl ClusterChoice<'_> {
    /// Removes the histories of all clusters but the chosen one. The error is a message that lists
    /// the choices.
    pub(crate) fn narrow(&self, histories: &mut Histories) -> Result<ChosenCluster, String> {
        let clusters = self.split(histories);
        let chosen = match self.from {
            Some(id) => clusters.iter().find(|it| it.has_id(id)).ok_or_else(|| {
                let id = printable::line(id);
                let problem = format!("cluster {id} has no backups of these groups here");
                self.ask(&problem, &Vec::from_iter(&clusters))
            })?,
            None => match self.candidates(&clusters).as_slice() {
                [] => return Ok(ChosenCluster::default()),
                [only] => *only,
                several => {
                    let problem = "several clusters with this name have written backups here";
                    return Err(self.ask(problem, several));
                }
            },
        };
        self.check_no_fork(chosen)?;
        self.check_undo_has_time(chosen)?;

        let left_out = histories
            .iter()
            .filter(|(subject, _)| !chosen.histories.contains_key(subject))
            .filter_map(|(_, of_name)| of_name.iter().find(|it| !it.is_destroyed))
            .map(|it| it.group.clone())
            .collect();
        let is_scheduled = |it: &History| it.cluster.is_some_and(|id| id != UNKNOWN_DIRECTORY);
        let is_notable = clusters.len() > 1 || (!chosen.is_own && chosen.all().any(is_scheduled));

        histories.clone_from(&chosen.histories);
        Ok(ChosenCluster {
            note: is_notable.then(|| format!("the backups are those of {}", chosen.title())),
            left_out,
            listed_as: chosen.all().map(|it| it.cluster).collect(),
        })
    }

    fn split(&self, histories: &Histories) -> Vec<Cluster> {
        let all = || histories.values().flatten();
        let own_ids: BTreeSet<u64> = all()
            .filter(|it| self.running(it).is_some())
            .filter_map(|it| it.cluster)
            .collect();
        let is_own = |history: &History| {
            self.running(history).is_some()
                || history.cluster.is_some_and(|id| own_ids.contains(&id))
        };
        let unlisted = identity_of_unlisted(all().filter(|it| !is_own(it)));

        let mut clusters = BTreeMap::<Identity, Histories>::new();
        for (subject, of_name) in histories {
            for history in of_name {
                let SavedGroup {
                    id, bootstrap_id, ..
                } = &history.group;
                let identity = match (history.cluster, &unlisted) {
                    _ if is_own(history) => Identity::Own,
                    (Some(cluster), _) => Identity::Listed(cluster),
                    (None, Some(shared)) => shared.clone(),
                    (None, None) => Identity::Group(*id, bootstrap_id.clone()),
                };

                let of_cluster = clusters.entry(identity).or_default();
                of_cluster
                    .entry(subject.clone())
                    .or_default()
                    .push(history.clone());
            }
        }

        clusters
            .into_iter()
            .map(|(identity, histories)| Cluster {
                is_own: identity == Identity::Own,
                histories,
            })
            .collect()
    }

    fn running(&self, history: &History) -> Option<&RunningGroup> {
        self.running
            .get(&history.group.id)
            .filter(|it| history.group.bootstrap_id.as_ref() == Some(&it.bootstrap_id))
    }

    /// The clusters that could be meant. Empty if none has a suitable backup.
    fn candidates<'c>(&self, clusters: &'c [Cluster]) -> Vec<&'c Cluster> {
        let own = clusters.iter().find(|it| it.is_own);
        let offering: Vec<&Cluster> = clusters
            .iter()
            .filter(|it| self.offers(it).next().is_some())
            .filter(|it| it.is_own || !own.is_some_and(|own| self.has_taken_over(own, it)))
            .collect();

        match (offering.as_slice(), own) {
            // The running cluster has taken over from the others, and has deleted the groups since.
            ([], Some(own)) if own.all().any(|it| !it.backups.is_empty()) => vec![own],
            ([only], _) if !only.is_own => {
                let rivals = clusters.iter().filter(|it| {
                    self.offers(it).next().is_none()
                        && self.may_be_copy(only, it)
                        && !self.has_begun_to_restore(it, only)
                });
                rivals.chain([*only]).collect()
            }
            ([own, other], _) if self.has_begun_to_restore(own, other) => vec![*other],
            _ => offering,
        }
    }

    /// The backups that a restore from this cluster would take.
    fn offers<'c>(
        &self,
        cluster: &'c Cluster,
    ) -> impl Iterator<Item = (&'c Subject, &'c History, &'c Backup)> {
        cluster.histories.iter().filter_map(|(subject, of_name)| {
            let wish = (self.wish)(subject, of_name);
            match choose(of_name, wish.at, wish.is_asked_for) {
                Choice::Backup(history, backup) | Choice::Ambiguous(history, backup) => {
                    Some((subject, history, backup))
                }
                Choice::Deleted(_) | Choice::Nothing => None,
            }
        })
    }

    /// Whether the running cluster has a backup of a restored state for every name that `other` offers.
    fn has_taken_over(&self, own: &Cluster, other: &Cluster) -> bool {
        self.offers(other).all(|(subject, ..)| {
            let of_name = own.of_name(subject);
            let at = (self.wish)(subject, of_name).at;
            of_name
                .iter()
                .any(|history| history.latest(at).is_some_and(|it| history.continues(it)))
        })
    }

    /// Whether the running cluster has nothing but the groups that it has restored first, and `other` has those and more.
    fn has_begun_to_restore(&self, own: &Cluster, other: &Cluster) -> bool {
        let offered = self
            .offers(other)
            .map(|(name, _, it)| (name, it.time))
            .into_map();
        let mut saved = own.histories.iter().filter(|(it, _)| own.has_backups(it));

        offered.keys().any(|it| !own.has_backups(it))
            && saved.all(|(subject, of_name)| {
                of_name
                    .iter()
                    .filter_map(|it| self.running(it)?.restored_first)
                    .any(|time| offered.get(subject) == Some(&time))
            })
    }

    /// Whether `offering` may be a drill that was restored from `other`. A drill's backups outlive
    /// those that the original had at that time, because the original's retention keeps running.
    fn may_be_copy(&self, offering: &Cluster, other: &Cluster) -> bool {
        self.offers(offering).any(|(subject, history, _)| {
            let began_empty = history.cluster.is_some() && history.group.restored_at.is_none();
            !began_empty && other.has_backups(subject)
        })
    }

    /// Fails if a group's backups come from both the original and a recovered copy of it, as after
    /// a recovery drill. A recovery keeps the bootstrap id, so only the recovery epoch shows that.
    fn check_no_fork(&self, cluster: &Cluster) -> Result<(), String> {
        for (subject, history, backup) in self.offers(cluster) {
            // An epoch is the first term after its recovery.
            let term = self.running(history).and_then(|it| it.term);
            let is_outlived = |it: &Backup| it.epoch < backup.epoch && it.time > backup.time;

            if term.is_some_and(|it| it < backup.epoch) || history.backups.iter().any(is_outlived) {
                return Err(format!(
                    "nothing was done: a copy of {subject} was recovered while the original went on, and both have written backups \
                     here. Those of the recovered one have `_e{}_` in their names. Move the files of the wrong one away",
                    backup.epoch
                ));
            }
        }
        Ok(())
    }

    /// Fails if a replaced state is to be restored without `--at`. The undo replaces a state too,
    /// so repeating it would choose that state.
    fn check_undo_has_time(&self, cluster: &Cluster) -> Result<(), String> {
        let undated = self.offers(cluster).filter(|(subject, _, backup)| {
            let at = (self.wish)(subject, cluster.of_name(subject)).at;
            is_of_replaced_state(&backup.location.file) && at.is_none_or(|at| at == u64::MAX)
        });

        match undated.map(|(_, _, backup)| backup.time).max() {
            None => Ok(()),
            Some(last) => Err(format!(
                "nothing was done: these are states that restores have replaced, so name a time. To undo the last restore, add \
                 `--at {}`. `backups` lists the earlier ones",
                rfc3339(last)
            )),
        }
    }

    fn ask(&self, problem: &str, clusters: &[&Cluster]) -> String {
        let mut lines = vec![format!(
            "nothing was done: {problem}. Choose one with `--from ID`:"
        )];

        for cluster in clusters {
            let offers = Vec::from_iter(self.offers(cluster));
            let state = match time_span(offers.iter().map(|(_, _, it)| it.time)) {
                Some(times) => format!("the state of {times}, groups: {}", offers.len()),
                None => "no suitable backup".to_owned(),
            };
            let origin = if cluster.all().any(|it| it.group.restored_at.is_some()) {
                "; it was itself restored from a backup"
            } else {
                ""
            };
            lines.push(format!("  {}: {state}{origin}", cluster.title()));
        }
        lines.join("\n")
    }
}

impl ChosenCluster {
    /// Whether a group in a manifest of this [cluster](History::cluster) belongs to the source.
    pub(crate) fn includes(&self, cluster: Option<u64>) -> bool {
        self.listed_as.is_empty() || self.listed_as.contains(&cluster)
    }
}

impl Cluster {
    fn all(&self) -> impl Iterator<Item = &History> {
        self.histories.values().flatten()
    }

    fn of_name(&self, subject: &Subject) -> &[History] {
        self.histories.get(subject).map_or(&[], Vec::as_slice)
    }

    fn has_backups(&self, subject: &Subject) -> bool {
        self.of_name(subject)
            .iter()
            .any(|it| !it.backups.is_empty())
    }

    /// The values of `--from` that name it, the preferred one first.
    fn ids(&self) -> impl Iterator<Item = String> {
        let listed = self.all().filter_map(|it| Some(it.cluster?.to_string()));
        listed.chain(self.all().filter_map(|it| it.group.bootstrap_id.clone()))
    }

    fn has_id(&self, id: &str) -> bool {
        self.ids().any(|it| it == id)
    }

    fn title(&self) -> String {
        let id = printable::line(self.ids().next().as_deref().unwrap_or("-"));
        let whose = if self.is_own { "this" } else { "a different" };
        format!("{id} ({whose} cluster)")
    }
}

/// The cluster of those `foreign` histories that no manifest lists. `None` if they are of several.
///
/// A group's first backup may precede the manifest that lists it. A cluster has only one group with each id.
fn identity_of_unlisted<'a>(foreign: impl Iterator<Item = &'a History>) -> Option<Identity> {
    let (listed, unlisted): (Vec<_>, Vec<_>) = foreign
        .filter(|it| it.group.bootstrap_id.is_some())
        .partition(|it| it.cluster.is_some());

    let ids = BTreeSet::from_iter(unlisted.iter().map(|it| it.group.id));
    if ids.len() < unlisted.len() {
        return None;
    }

    let clusters = BTreeSet::from_iter(listed.iter().filter_map(|it| it.cluster));
    let is_disjoint = listed.iter().all(|it| !ids.contains(&it.group.id));
    match clusters.first() {
        Some(only) if clusters.len() == 1 && is_disjoint => Some(Identity::Listed(*only)),
        Some(_) | None => Some(Identity::Unlisted),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: u64 = 1;

    /// Group `id` of a cluster, with one backup. Its bootstrap id is `CLUSTER.ID`.
    fn saved(cluster: u64, id: u64, time: u64) -> History {
        History {
            cluster: Some(cluster),
            group: SavedGroup {
                id,
                bootstrap_id: Some(format!("{cluster}.{id}")),
                ..SavedGroup::default()
            },
            is_destroyed: false,
            backups: vec![Backup {
                time,
                ..Backup::default()
            }],
        }
    }

    fn restored(mut history: History) -> History {
        history.group.restored_at = Some(0);
        history
    }

    fn unlisted(mut history: History) -> History {
        history.cluster = None;
        history
    }

    fn deleted(mut history: History) -> History {
        history.is_destroyed = true;
        history
    }

    /// A restore of all groups in the cluster [`OWN`].
    #[derive(Default)]
    struct Command {
        at: Option<u64>,
        from: Option<&'static str>,
        restored_first: Option<u64>,
    }

    impl Command {
        /// The bootstrap ids of the histories that are left, or the refusal.
        fn narrows(&self, all: &[History]) -> String {
            let running = BTreeMap::from_iter((0..10).map(|id| {
                let group = RunningGroup {
                    bootstrap_id: format!("{OWN}.{id}"),
                    term: Some(5),
                    restored_first: self.restored_first,
                };
                (id, group)
            }));
            let question = ClusterChoice {
                running: &running,
                from: self.from,
                wish: &|_, _| RestoreWish {
                    at: self.at,
                    is_asked_for: false,
                },
            };

            let mut histories = Histories::new();
            for history in all {
                let of_name = histories.entry(history.group.subject()).or_default();
                of_name.push(history.clone());
            }
            if let Err(rejection) = question.narrow(&mut histories) {
                return rejection;
            }

            let left = histories.into_values().flatten();
            Vec::from_iter(left.filter_map(|it| it.group.bootstrap_id)).join(" ")
        }

        #[track_caller]
        fn asks(&self, all: &[History]) {
            let said = self.narrows(all);
            assert!(said.contains("Choose one with `--from ID`"), "{said}");
        }
    }

    fn at(time: u64) -> Command {
        Command {
            at: Some(time),
            ..Command::default()
        }
    }

    fn from(id: &'static str) -> Command {
        Command {
            from: Some(id),
            ..Command::default()
        }
    }

    #[test]
    fn no_time_decides_between_two_clusters() {
        for time in [5, 50] {
            for first in [OWN, 2] {
                let all = [saved(first, 7, 10), restored(saved(3, 7, time))];
                Command::default().asks(&all);
                at(u64::MAX).asks(&all);
                assert_eq!(from("3").narrows(&all), "3.7");

                let all = all.map(unlisted);
                Command::default().asks(&all);
                assert_eq!(from("3.7").narrows(&all), "3.7");
                from("4").asks(&all);
            }
        }
    }

    #[test]
    fn the_question_lists_each_cluster() {
        let said = Command::default().narrows(&[saved(OWN, 7, 1), restored(saved(2, 7, 2))]);
        assert_eq!(
            Vec::from_iter(said.lines().skip(1)),
            [
                "  1 (this cluster): the state of 1970-01-01T00:00:01Z, groups: 1",
                "  2 (a different cluster): the state of 1970-01-01T00:00:02Z, groups: 1; it was itself restored from a backup",
            ]
        );
    }

    #[test]
    fn a_lost_cluster_includes_the_groups_that_its_last_manifest_lacks() {
        let all = [saved(2, 7, 10), unlisted(saved(2, 8, 11))];
        assert_eq!(Command::default().narrows(&all), "2.7 2.8");
        assert_eq!(Command::default().narrows(&all.map(unlisted)), "2.7 2.8");
    }

    #[test]
    fn a_time_before_the_running_cluster_means_the_lost_one_unless_that_may_be_a_drill() {
        let own = saved(OWN, 7, 50);
        let lost = saved(2, 7, 10);
        assert_eq!(at(20).narrows(&[own.clone(), lost.clone()]), "2.7");

        at(20).asks(&[own.clone(), restored(lost.clone())]);
        at(20).asks(&[own.clone(), unlisted(lost.clone())]);
        Command::default().asks(&[deleted(own), restored(lost)]);
    }

    #[test]
    fn a_cluster_that_has_restored_every_group_takes_its_own_backups() {
        let own = restored(saved(OWN, 7, 10));
        let other = saved(2, 7, 50);
        let plain = Command::default();

        assert_eq!(plain.narrows(&[own.clone(), other.clone()]), "1.7");
        assert_eq!(plain.narrows(&[deleted(own.clone()), other.clone()]), "1.7");
        plain.asks(&[own, other, saved(2, 8, 50)]);
    }

    #[test]
    fn the_groups_that_were_restored_first_raise_no_question() {
        let all = [
            restored(saved(OWN, 7, 50)),
            saved(2, 7, 10),
            saved(2, 8, 10),
        ];
        let after = |time| Command {
            restored_first: Some(time),
            ..Command::default()
        };

        assert_eq!(after(10).narrows(&all), "2.7 2.8");
        after(9).asks(&all);
        after(10).asks(&[saved(OWN, 7, 50), saved(2, 7, 10)]);
    }

    #[test]
    fn the_backups_of_a_recovered_copy_do_not_pass_for_those_of_the_original() {
        let is_rejected = |cluster, epoch, time| {
            let mut history = saved(cluster, 7, 10);
            history.backups.push(Backup {
                epoch,
                time,
                ..Backup::default()
            });
            Command::default().narrows(&[history]).contains("a copy of")
        };

        assert!(
            is_rejected(OWN, 6, 20),
            "the group has not reached that term"
        );
        assert!(is_rejected(2, 6, 9), "the original went on");
        assert!(!is_rejected(OWN, 5, 20));
        assert!(!is_rejected(2, 6, 20));
    }
}
