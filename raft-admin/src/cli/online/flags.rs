//! The flags for which the variants of [`OnlineCommand`](super::OnlineCommand) have no fields.

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, value_parser};
use raft_core::node::BackupDescription;

use crate::cli::bulk::{SELECTION_HELP, Selection, Selector};
use crate::cli::group_ref::GroupRef;
use crate::cli::time::PointInTime;

/// `OnlineCommand` is exhaustive, so its variants cannot get more fields. A variant declares the arguments, and its
/// `AdminClient` reads them. For all other commands they are off.
#[derive(Clone, Debug, Default)]
pub(super) struct ExtraFlags {
    pub(super) any_cluster: bool,
    pub(super) any_kind: bool,
    pub(super) accepts_loss: bool,
    erases: bool,
    pub(super) selects_rivals: bool,
    pub(super) selects_conflicts: bool,
    pub(super) selects_superseded: bool,
    pub(super) selects_leaderless: bool,
    pub(super) is_raw: bool,
    /// The index above which a raw snapshot continues, if it was given.
    pub(super) raw_above: Option<u64>,
    pub(super) watch: bool,
    concurrency: Option<u16>,
    /// A program that flattens `AdminClient` may have its own `--group`, so the client does not declare it either.
    pub(super) group: Option<GroupRef>,
    pub(super) selection: Selection,
    pub(super) is_dry_run: bool,
    pub(super) at: Option<PointInTime>,
    /// The cluster whose backups a restore takes.
    pub(super) from: Option<String>,
    pub(super) cancels: bool,
}

const ANY_CLUSTER: &str = "any-cluster";
const ANY_KIND: &str = "any-kind";
const ACCEPT_LOSS: &str = "raft-accept-loss";
const ERASE: &str = "raft-erase";
pub(super) const RIVALS: &str = "raft-rivals";
pub(super) const CONFLICTS: &str = "raft-conflicts";
pub(super) const SUPERSEDED: &str = "raft-superseded";
pub(super) const LEADERLESS: &str = "raft-leaderless";
const RAW: &str = "raw";
const ABOVE: &str = "above";
const CONCURRENCY: &str = "concurrency";
const GROUP: &str = "raft-group";
const GROUPS: &str = "raft-groups";
const DRY_RUN: &str = "raft-dry-run";
const AT: &str = "raft-at";
const FROM: &str = "raft-from";
pub(super) const CANCEL: &str = "raft-cancel";
const WATCH: &str = "watch";

impl ExtraFlags {
    /// The options of `restore` that skip a check, or import a raw snapshot.
    pub(super) fn of_restore() -> [Arg; 4] {
        [
            flag(ANY_CLUSTER)
                .help("Accept a backup of a different cluster, for instance in a disaster recovery drill"),
            flag(ANY_KIND).help(
                "Accept a backup of a different kind of state machine. Only for a machine that was renamed: \
                 a state that the machine cannot read can stop every node permanently",
            ),
            flag(RAW).help(
                "The file has only the bytes that the state machine restores, such as a snapshot of hashicorp/raft or \
                 openraft. Only the machine's restore_check verifies them: without one, wrong bytes can stop every \
                 node permanently",
            ),
            Arg::new(ABOVE)
                .long(ABOVE)
                .value_name("INDEX")
                .value_parser(value_parser!(u64))
                .requires(RAW)
                .help("The last log index of the raw snapshot. The group's log continues above it. \
                     Not needed for a state.bin of hashicorp/raft with its meta.json beside it"),
        ]
    }

    pub(super) fn of_discard() -> [Arg; 4] {
        [
            flag(RIVALS)
                .long("rivals")
                .conflicts_with_all(["id", ACCEPT_LOSS, ERASE])
                .help("In place of GROUP: all replicas of the host that are not of the group which the cluster directory has recorded"),
            flag(CONFLICTS)
                .long("conflicts")
                .conflicts_with_all(["id", RIVALS, ERASE])
                .help("In place of GROUP: the host's replicas of all groups that `groups --finding conflict` lists. With a cluster directory, use --rivals"),
            flag(ACCEPT_LOSS)
                .long("accept-loss")
                .help("Go on although the group may lose its quorum, or its last replica"),
            flag(ERASE)
                .long("erase")
                .help("Keep no copy of the replica. Its data is lost permanently"),
        ]
    }

    pub(super) fn of_destruction() -> [Arg; 2] {
        [
            flag(SUPERSEDED)
                .long("superseded")
                .conflicts_with_all(["id", "host", ACCEPT_LOSS])
                .help("In place of GROUP: all groups that have lost their name to a different group"),
            flag(ACCEPT_LOSS).long("accept-loss").help(
                "Let one host act alone also for a group with a name. The other members may serve the group until they hear of it. \
                 Also go on if the backup schedule cannot save the group's state anywhere",
            ),
        ]
    }

    pub(super) fn of_bring_back() -> [Arg; 2] {
        [
            flag(LEADERLESS)
                .long("leaderless")
                .conflicts_with_all(["id", "copy"])
                .help("In place of GROUP: the host's newest copy of each group that exists and has no leader"),
            Self::of_dry_run()
                .conflicts_with("id")
                .help("With --leaderless: list the groups, and change nothing"),
        ]
    }

    pub(super) fn of_removal() -> Arg {
        flag(ACCEPT_LOSS).long("accept-loss").help(
            "Go on although the group would stop committing, for instance because of a full disk, or no remaining voter has its state. A quorum of the remaining voters must still run",
        )
    }

    /// The overrides as the query of a request, with its `?`. Empty if none is set.
    pub(super) fn query(&self) -> &'static str {
        match (self.accepts_loss, self.erases) {
            (false, false) => "",
            (true, false) => "?accept_loss=true",
            (false, true) => "?erase=true",
            (true, true) => "?accept_loss=true&erase=true",
        }
    }

    pub(super) fn of_status() -> Arg {
        flag(WATCH).short('w').help(
            "Show the status every second, until you interrupt the command. With --json, print one object on each line",
        )
    }

    /// The options of a command that works on one group, or on many.
    pub(super) fn of_many() -> [Arg; 3] {
        [
            Self::of_group(),
            Self::of_selection().conflicts_with(GROUP),
            Self::of_concurrency(),
        ]
    }

    pub(super) fn of_selection() -> Arg {
        Arg::new(GROUPS)
            .long("groups")
            .value_name("SELECTION")
            .action(ArgAction::Append)
            .value_parser(value_parser!(Selector))
            .help(SELECTION_HELP)
    }

    pub(super) fn of_replace() -> [Arg; 3] {
        [Self::of_group(), Self::of_concurrency(), Self::of_dry_run()]
    }

    pub(super) fn of_events() -> [Arg; 2] {
        [Self::of_group(), Self::of_selection().conflicts_with(GROUP)]
    }

    pub(super) fn of_dry_run() -> Arg {
        flag(DRY_RUN)
            .long("dry-run")
            .help("On hosts, without --group: show the work for each group, and change nothing")
    }

    /// The options of `restore` for a cluster.
    pub(super) fn of_cluster_restore() -> [Arg; 3] {
        [
            Arg::new(AT)
                .long("at")
                .value_name("TIME")
                .value_parser(value_parser!(PointInTime))
                .conflicts_with(RAW)
                .help("Restore each group's last backup at or before this time, such as 2026-03-01T14:30:00Z, or `latest`. `backups` lists the times"),
            Arg::new(FROM)
                .long("from")
                .value_name("ID")
                .conflicts_with_all([GROUP, RAW])
                .help("Take the backups of this cluster, if several with the same name have written into the destination. The command then lists their ids"),
            flag(CANCEL)
                .long("cancel")
                .conflicts_with_all([GROUP, AT, FROM, RAW])
                .help("On hosts: give up the groups that unfinished restores have left, so that clients can use their names again"),
        ]
    }

    /// A flag that was given, and that means nothing for a single group.
    pub(super) fn only_for_hosts(&self) -> Option<&'static str> {
        let flags = [
            ("--dry-run", self.is_dry_run),
            ("--groups", self.selection.is_given()),
            ("--cancel", self.cancels),
        ];
        flags
            .into_iter()
            .find_map(|(name, is_given)| is_given.then_some(name))
    }

    fn of_concurrency() -> Arg {
        Arg::new(CONCURRENCY)
            .long(CONCURRENCY)
            .value_name("GROUPS")
            .value_parser(value_parser!(u16).range(1..=256))
            .help("On hosts: the number of groups that are worked on at the same time. Default: 32")
    }

    pub(super) fn of_group() -> Arg {
        Arg::new(GROUP)
            .long("group")
            .value_name("GROUP")
.value_parser(value_parser!(GroupRef))
            .help("The id or the name of a group, if the nodes are hosts with many groups. Any host finds its members")
    }

    /// The number of groups that a command works on at the same time.
    pub(super) fn concurrency(&self) -> usize {
        self.concurrency.unwrap_or(32).into()
    }

    /// Marks the checks that `restore` is to skip.
    pub(super) fn apply(&self, mut backup: BackupDescription) -> BackupDescription {
        if self.any_cluster {
            backup = backup.for_any_cluster();
        }
        if self.any_kind {
            backup = backup.for_any_kind();
        }
        backup
    }
}

fn flag(name: &'static str) -> Arg {
    Arg::new(name).long(name).action(ArgAction::SetTrue)
}

impl FromArgMatches for ExtraFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let is_set = |name| matches!(matches.try_get_one(name), Ok(Some(&true)));
        Ok(Self {
            any_cluster: is_set(ANY_CLUSTER),
            any_kind: is_set(ANY_KIND),
            accepts_loss: is_set(ACCEPT_LOSS),
            erases: is_set(ERASE),
            selects_rivals: is_set(RIVALS),
            selects_conflicts: is_set(CONFLICTS),
            selects_superseded: is_set(SUPERSEDED),
            selects_leaderless: is_set(LEADERLESS),
            is_raw: is_set(RAW),
            raw_above: matches.try_get_one(ABOVE).ok().flatten().copied(),
            watch: is_set(WATCH),
            concurrency: matches.try_get_one(CONCURRENCY).ok().flatten().copied(),
            group: matches.try_get_one(GROUP).ok().flatten().cloned(),
            selection: Selection::of(
                matches
                    .try_get_many(GROUPS)
                    .ok()
                    .flatten()
                    .into_iter()
                    .flatten(),
            ),
            is_dry_run: is_set(DRY_RUN),
            at: matches.try_get_one(AT).ok().flatten().copied(),
            from: matches.try_get_one(FROM).ok().flatten().cloned(),
            cancels: is_set(CANCEL),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for ExtraFlags {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}
