//! `recover`: disaster recovery for a group that has permanently lost its quorum.
//!
//! The operator picks one stopped replica. The command forces a new membership into its log, in a
//! new recovery epoch that fences the old members, and writes a plan that the other survivors then
//! `--follow`. Without `--yes` it only shows what would be lost.

mod decide;
mod many;
mod survey;

use std::fs;
use std::io::Write as _;
use std::ops::Range;
use std::path::{Path, PathBuf};

use clap::Args;
use raft_backends::{StoreConfig, StoreName, StoreSettings};
use raft_core::address::AddressForm;
use raft_core::id::{GroupId, LogIndex, NodeId};
use raft_core::membership::Membership;
use raft_core::recover::{
    JoinedLog, MembershipFile, RecoverError, RecoveryPlan, Remains, follow, force_membership, join,
    plan, plan_read_only, undo_restore,
};
use raft_core::store::{ProtectiveStop, ReadOnlyStores, StableRecord as _, Stores};
use raft_core::{FormerIncarnations, Identity};
use serde::Serialize;
use serde::de::DeserializeOwned;

use self::many::{ManyOptions, Recovery};
use super::config_option;
use super::find_group;
use super::hosted;
use super::hosted_salvage::Survivor;
use super::salvage;
use crate::cli::config_source::read_text;
use crate::cli::dry_run;
use crate::cli::failure::{Failure, OrFail};
use crate::cli::terminal::{program, say_text};
use crate::group_ref::GroupRef;
use crate::printable;

/// The node to recover, and the new members.
#[derive(Clone, Debug, Args)]
pub struct RecoverOptions {
    /// The directory of the node or host that survived. It must be stopped.
    pub(super) directory: PathBuf,
    /// In the directory of a host: the id or the name of the group to recover. The other groups stay as they are, unless the
    /// host's store is corrupt: that is rebuilt first, as by `self_repair`.
    #[arg(long)]
    group: Option<GroupRef>,
    /// With --group: the label that the group was created with. Needed only if it is intact in no directory.
    #[arg(long, requires = "group", conflicts_with_all = ["follow", "resume"])]
    label: Option<String>,
    /// The new members: [{"id": 1, "address": "host:port", "voter": true}, ...]. Without it, this node
    /// continues alone. Name only nodes that you are going to start.
    #[arg(long)]
    membership: Option<PathBuf>,
    /// Members whose disks are gone or were replaced, though they belong to the new members too: 2,3.
    #[arg(long, value_delimiter = ',', value_name = "NODES")]
    new_disks: Vec<u64>,
    /// The directory of a different member, or a copy of it. Its intact entries and snapshots are joined with this
    /// node's, also if its log is corrupt or was set aside. It is only read. May be given several times.
    #[arg(long, value_name = "DIRECTORY", conflicts_with_all = ["follow", "resume"])]
    from: Vec<PathBuf>,
    /// Recover although the joined log lacks entries. Everything from the first missing entry on is lost.
    #[arg(long, conflicts_with_all = ["follow", "resume"])]
    accept_loss: bool,
    /// With --yes: the file for the plan, which other members need for --follow. Without it, the plan is written beside the
    /// directory.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["follow", "resume", "undo_restore"])]
    write_plan: Option<PathBuf>,
    /// A further member, with its data or with an empty directory: take part in the recovery that wrote this
    /// plan.
    #[arg(long, value_name = "PLAN", conflicts_with_all = ["membership", "new_disks"])]
    follow: Option<PathBuf>,
    /// With --follow and an empty directory: the id of the node that starts here.
    #[arg(long, requires = "follow")]
    node: Option<u64>,
    /// With --follow and an empty directory: the store of the new node, as in its configuration.
    #[arg(long, requires = "follow")]
    pub(super) store: Option<StoreName>,
    /// The node had stopped to protect its data, and the cause is fixed: let it start again on its current
    /// data.
    #[arg(long, conflicts_with_all = ["membership", "new_disks", "follow"])]
    resume: bool,
    /// A restore has stopped every member, because the state machine cannot load the backup: go back to the state before
    /// the entry with this index, which the members' errors name. Run it on every member, and then --resume on each.
    #[arg(long, value_name = "INDEX")]
    #[arg(conflicts_with_all = ["membership", "new_disks", "follow", "resume", "from", "accept_loss", "label", "json"])]
    undo_restore: Option<u64>,
    #[command(flatten)]
    many: Box<ManyOptions>,
    /// Print the plan as JSON.
    #[arg(long)]
    json: bool,
    /// Carry out the recovery. Without this, nothing is changed.
    #[arg(long)]
    yes: bool,
    #[arg(id = "dry_run", long = "dry-run", help = dry_run::HELP)]
    #[arg(conflicts_with_all = ["yes", "write_survey"])]
    _dry_run: bool,
}

/// Shows the plan, and carries it out with `--yes`.
///
/// # Errors
/// [`Failure`] if the stores or the files cannot be used, or do not belong together.
pub(super) fn run(options: &RecoverOptions, settings: &StoreSettings) -> Result<(), Failure> {
    if Remains::is_set_aside(&options.directory) {
        return Err(Failure::new(format!(
            "{} was set aside by a rebuild: name the node's directory around it, and it is read too",
            options.directory.display()
        )));
    }
    hosted::reject_unknown_store(&options.directory)?;

    match settings
        .detect(&options.directory)
        .filter(StoreConfig::is_of_host)
    {
        Some(store) if options.many.is_given() => {
            let recovery = Recovery {
                options: &options.many,
                store: &store,
                is_confirmed: options.yes,
                as_json: options.json,
            };
            return recovery.run();
        }
        Some(store) => return on_host(options, &store),
        None if options.many.is_given() => {
            return Err(Failure::new(format!(
                "{} is not the directory of a host: correct the path, or for a lone node leave --lost and --write-survey out",
                options.directory.display()
            )));
        }
        None if options.group.is_some() => {
            return Err(Failure::new(format!(
                "{} is not the directory of a host: leave --group out",
                options.directory.display()
            )));
        }
        None => {}
    }

    if let Some(path) = &options.follow {
        return follow_plan(options, settings, &read(path)?);
    }
    let Some(store) = settings.detect(&options.directory) else {
        let directory = options.directory.display();
        return Err(Failure::new(format!(
            "{directory} holds no store: there is nothing to recover"
        )));
    };

    if let Some(end) = options.undo_restore {
        return undo(options, end, || open(&store));
    }
    if options.resume {
        return resume(options, || open(&store));
    }

    let membership = options.membership.as_deref().map(membership).transpose()?;
    let joined = joined_log(options, &store)?;
    let read = || store.open_read_only().map_err(|it| Failure::of(&it));
    let preview = preview(options, joined.as_ref(), read, membership.clone())?;
    if options.yes {
        return carry_out(options, &store, joined, &preview, membership);
    }

    print(&preview, joined.as_ref(), options.json)?;
    told(options.json, DRY_RUN)
}

/// Plans the recovery without changing anything. It uses the `joined` log if there is one, and
/// otherwise the replica's own stores, which `read` opens.
fn preview(
    options: &RecoverOptions,
    joined: Option<&JoinedLog>,
    read: impl FnOnce() -> Result<ReadOnlyStores, Failure>,
    membership: Option<Membership>,
) -> Result<RecoveryPlan, Failure> {
    let mut new_disks: Vec<NodeId> = options.new_disks.iter().copied().map(NodeId::new).collect();
    let mut stores = match joined {
        Some(joined) => {
            told(options.json, joined.to_string().trim_end())?;
            new_disks.extend(joined.new_disks());
            joined.preview().or_fail(cannot_recover)?
        }
        None => read()?,
    };
    let plan = plan_read_only(&mut stores, membership).or_fail(cannot_recover)?;
    Ok(plan.with_new_disks(new_disks))
}

/// Fails if entries are missing, unless the operator accepts that.
fn check_complete(options: &RecoverOptions, joined: &JoinedLog) -> Result<(), Failure> {
    match joined.missing().first() {
        Some(gap) if !options.accept_loss => Err(Failure::new(format!(
            "the group is not recovered: entry {} is intact in none of these directories. Add those of the other \
             members with --from, or give up the log from there on with --accept-loss",
            gap.start
        ))),
        Some(_) | None => Ok(()),
    }
}

const DRY_RUN: &str = "nothing was changed: repeat with --yes to do it. That chooses a new epoch";

/// As [`run`], for one group of a host.
fn on_host(options: &RecoverOptions, store: &StoreConfig) -> Result<(), Failure> {
    let followed: Option<RecoveryPlan> = options.follow.as_deref().map(read).transpose()?;
    let group = hosted_group(options, store, followed.as_ref())?;
    let mut survivor = Survivor::find(store, group)?;

    if options.resume {
        return resume(options, || Ok(survivor.open()?.stores));
    }
    if let Some(end) = options.undo_restore {
        return undo(options, end, || Ok(survivor.open()?.stores));
    }

    if let Some(plan) = &followed {
        survivor.record()?;
        if !options.yes {
            return would_follow(plan);
        }
        hosted::rebuild_if_corrupt(store)?;
        let mut replica = survivor.open()?;
        let words = follow_or_join(&mut replica.stores, plan, survivor.node())?;
        replica.record_epoch().or_fail(not_recovered)?;
        return told(false, &words);
    }

    let membership = options.membership.as_deref().map(membership).transpose()?;
    let joins = survivor.has_lost_data || !options.from.is_empty();
    let mut joined = joins.then(|| survivor.join(&options.from)).transpose()?;
    survivor.settle_label(&options.from, options.label.as_deref())?;
    let preview = preview(
        options,
        joined.as_ref(),
        || survivor.read(),
        membership.clone(),
    )?;

    // Only a leader creates replicas, and the first leader needs every voter.
    let mut voters = preview.membership.voters().iter();
    if let Some(new) = voters.find(|it| !preview.found.membership.contains(**it)) {
        return Err(Failure::new(format!(
            "host {new} has no replica of group {}; nothing was changed. {ADD_LATER}",
            survivor.name()
        )));
    }

    if !options.yes {
        print(&preview, joined.as_ref(), options.json)?;
        return told(options.json, DRY_RUN);
    }

    preview
        .check_lost()
        .or_fail(|| "nothing was changed".into())?;
    if let Some(corrupt) = joined.take_if(|it| it.needs_rebuild()) {
        check_complete(options, &corrupt)?;
        joined = Some(survivor.rebuild(corrupt, &options.from)?);
    }
    if let Some(joined) = &mut joined {
        check_complete(options, joined)?;
        joined.close_own_store();
    }

    let mut replica = survivor.open()?;
    if let Some(joined) = &joined {
        joined
            .write_to(&mut replica.stores)
            .or_fail(not_recovered)?;
    }

    let plan = plan(&replica.stores, membership).or_fail(cannot_recover)?;
    let plan = plan.with_new_disks(preview.new_disks);
    let name = format!("recovery-group-{group}-{}.json", plan.epoch);
    let file = force(options, &mut replica.stores, &plan, &name)?;
    let recorded = replica.record_epoch();
    recorded.or_fail(|| "the group is recovered, but the host's store has failed since".into())?;

    print(&plan, joined.as_ref(), options.json)?;
    told(
        options.json,
        &next_steps_on_hosts(&plan, &survivor.name(), &file, store),
    )
}

const ADD_LATER: &str =
    "Name only hosts that have the group's data, and add the others when the group has a leader";

/// The group that the options name in the directory of a host. Rejects the options that only a lone node has.
fn hosted_group(
    options: &RecoverOptions,
    store: &StoreConfig,
    plan: Option<&RecoveryPlan>,
) -> Result<GroupId, Failure> {
    let planned = plan.map(|plan| plan.found.identity.group);
    let named = options
        .group
        .as_ref()
        .map(|group| find_group::find(store, group))
        .transpose()?;

    let problem = match (named, planned) {
        _ if !options.new_disks.is_empty() || options.node.is_some() || options.store.is_some() => {
            format!("It takes no --new-disks, --node or --store. {ADD_LATER}")
        }
        (Some(named), Some(planned)) if named != planned => {
            format!("The plan is for group {planned}, not {named}")
        }
        (Some(group), _) | (None, Some(group)) => return Ok(group),
        (None, None) => "Name the lost hosts with --lost, or one group with --group".to_owned(),
    };
    Err(Failure::new(format!(
        "{} is the directory of a host; nothing was changed. {problem}",
        options.directory.display()
    )))
}

fn membership(file: &Path) -> Result<Membership, Failure> {
    let invalid = || "the new membership is invalid".into();
    let membership = read::<MembershipFile>(file)?.membership();
    let membership = membership.or_fail(invalid)?;
    // The transport is not known here, so only the rules for every address apply.
    let checked = AddressForm::Opaque.check_members(&membership, None);
    checked.map(|()| membership).or_fail(invalid)
}

/// The joined log, if there are directories to join, or the node's own store cannot be used as it is.
fn joined_log(options: &RecoverOptions, store: &StoreConfig) -> Result<Option<JoinedLog>, Failure> {
    if options.from.is_empty() && !salvage::has_lost_data(store)? {
        return Ok(None);
    }
    join_directories(options, store).map(Some)
}

fn join_directories(options: &RecoverOptions, store: &StoreConfig) -> Result<JoinedLog, Failure> {
    let settings = StoreSettings::of(store);
    let own = salvage::read_with_set_aside(&store.directory, &settings)?;
    salvage::join(own, &options.from, &settings)
}

/// Opens the node's stores, with the joined log in them. A corrupt store is set aside first.
fn open_joined(
    options: &RecoverOptions,
    store: &StoreConfig,
    joined: &mut JoinedLog,
) -> Result<Stores, Failure> {
    check_complete(options, joined)?;
    if joined.needs_rebuild() {
        joined.close_own_store();
        let rebuilt = store.rebuild("a recovery has found the store corrupt");
        drop(rebuilt.map_err(|error| Failure::of(&error))?);
        *joined = join_directories(options, store)?;
        check_complete(options, joined)?;
    }
    let mut stores = open(store)?;
    joined.write_to(&mut stores).or_fail(not_recovered)?;
    Ok(stores)
}

fn carry_out(
    options: &RecoverOptions,
    store: &StoreConfig,
    mut joined: Option<JoinedLog>,
    preview: &RecoveryPlan,
    membership: Option<Membership>,
) -> Result<(), Failure> {
    let unchanged = "nothing was changed (--new-disks names disks that are gone or were replaced)";
    preview.check_lost().or_fail(|| unchanged.into())?;
    let mut stores = match &mut joined {
        Some(joined) => open_joined(options, store, joined)?,
        None => open(store)?,
    };
    let plan = plan(&stores, membership).or_fail(cannot_recover)?;
    let plan = plan.with_new_disks(preview.new_disks.clone());
    let name = format!("recovery-{}.json", plan.epoch);
    let file = force(options, &mut stores, &plan, &name)?;
    print(&plan, joined.as_ref(), options.json)?;
    told(options.json, &next_steps(&plan, &file, store))
}

/// Carries out a plan, and returns the path of its file. By default the file goes beside the data
/// directory, because the directory belongs to the store.
fn force(
    options: &RecoverOptions,
    stores: &mut Stores,
    plan: &RecoveryPlan,
    name: &str,
) -> Result<PathBuf, Failure> {
    let directory = std::path::absolute(&options.directory);
    let directory = directory.or_fail(|| "cannot tell where the plan goes".into())?;
    let beside = directory.with_file_name(name);
    let file = options.write_plan.clone().unwrap_or(beside);

    // The other members need the plan, so it is written before the epoch begins.
    let written = fs::write(&file, json(plan, None)?);
    written.or_fail(|| {
        format!(
            "the group is not recovered (--write-plan names a different file): cannot write {}",
            file.display()
        )
    })?;
    force_membership(stores, plan).or_fail(not_recovered)?;
    Ok(file)
}

fn not_recovered() -> String {
    "the group is not recovered: repeat the command".into()
}

const CONFIRM_EACH: &str = "each of these commands only describes its effect until you add --yes";

/// The next steps for the operator, each with its command.
fn next_steps(plan: &RecoveryPlan, file: &Path, store: &StoreConfig) -> String {
    let config = config_option::for_other_node(store);
    let store = store.name();
    let own = plan.found.identity.node;
    let epoch = plan.epoch;
    let mut steps = format!("done: node {own} begins recovery epoch {epoch}. Next:\n");
    let mut step = |words: String| steps.extend(["  ", &words, "\n"]);
    let is_member = |node: &NodeId| plan.membership.contains(*node);
    for (lost, address) in plan.lost.iter().filter(|(node, _)| !is_member(node)) {
        step(format!(
            "keep node {lost} ({address}) off, or move its directory aside: it may not run with its old data"
        ));
    }
    let others = plan.membership.members().iter();
    for (node, member) in others.filter(|(node, _)| **node != own) {
        step(format!(
            "on node {node} ({}): {} recover ITS-DIRECTORY{config} --follow {}",
            member.address,
            program(),
            file.display()
        ));
    }
    step("start every member".into());
    step(format!(
        "before a node is added later, also with an old number and an empty directory: {} recover ITS-DIRECTORY{config} \
         --follow {} --node NUMBER --store {store}",
        program(),
        file.display()
    ));
    steps.push_str(CONFIRM_EACH);
    steps
}

/// As [`next_steps`], for a group of hosts. The commands use the group's id, because a stopped host
/// cannot know whether the name has passed to a newer group.
fn next_steps_on_hosts(
    plan: &RecoveryPlan,
    name: &GroupRef,
    file: &Path,
    store: &StoreConfig,
) -> String {
    let config = config_option::for_other_node(store);
    let identity = plan.found.identity;
    let program = program();
    let own = identity.node;
    let group = identity.group;
    let epoch = plan.epoch;
    let mut steps = vec![format!(
        "done: group {name} begins recovery epoch {epoch} on host {own}. Next:"
    )];

    let left_out = plan
        .lost
        .iter()
        .filter(|(node, _)| !plan.membership.contains(**node));
    for (lost, address) in left_out {
        steps.push(format!(
            "if host {lost} ({address}) returns, keep the clients of group {name} away from it, and delete only its old \
             replica: {program} discard-group {group} --host {lost}"
        ));
    }

    let old = &plan.found.membership;
    let others = plan.membership.members().iter();
    for (node, member) in others.filter(|(node, _)| **node != own && old.contains(**node)) {
        steps.push(format!(
            "on host {node} ({}), stopped: {program} recover ITS-DIRECTORY{config} --follow {}",
            member.address,
            file.display()
        ));
    }

    steps.push("start every member".into());
    steps.push(format!(
        "add further hosts as usual. If one still has an old replica, first: {program} discard-group {group} --host NUMBER"
    ));
    format!("{}\n{CONFIRM_EACH}", steps.join("\n  "))
}

fn cannot_recover() -> String {
    "cannot recover".into()
}

fn print(plan: &RecoveryPlan, joined: Option<&JoinedLog>, as_json: bool) -> Result<(), Failure> {
    let bytes = if as_json {
        json(plan, joined)?
    } else {
        printable::lines(&plan.to_string()).into_bytes()
    };
    let mut out = std::io::stdout().lock();
    let written = out.write_all(&bytes).and_then(|()| out.flush());
    written.or_fail(|| "cannot write the output".into())
}

fn json(plan: &RecoveryPlan, joined: Option<&JoinedLog>) -> Result<Vec<u8>, Failure> {
    #[derive(Serialize)]
    struct Printed<'a> {
        #[serde(flatten)]
        plan: &'a RecoveryPlan,
        #[serde(skip_serializing_if = "Option::is_none")]
        missing: Option<&'a [Range<LogIndex>]>,
    }
    let missing = joined.map(JoinedLog::missing);
    let json = serde_json::to_vec_pretty(&Printed { plan, missing });
    let json = json.or_fail(|| "cannot write the plan".into());
    json.map(|json| [json.as_slice(), b"\n"].concat())
}

fn follow_plan(
    options: &RecoverOptions,
    settings: &StoreSettings,
    plan: &RecoveryPlan,
) -> Result<(), Failure> {
    let named = options
        .store
        .map(|name| settings.named(name, &options.directory));
    let store = match (settings.detect(&options.directory), named) {
        (Some(there), _) => there,
        (None, Some(named)) if named.is_durable() => named,
        (None, _) => {
            return Err(Failure::new(format!(
                "{} holds no store: say with --node and --store which node begins there, and on which store",
                options.directory.display()
            )));
        }
    };
    if !options.yes {
        return would_follow(plan);
    }
    let stores = match store.open() {
        Err(error) if error.is_damage() => store.rebuild(&error.to_string()),
        opened => opened,
    };
    let mut stores = stores.map_err(|error| Failure::of(&error))?;
    let node = options.node.map(NodeId::new);
    told(false, &follow_or_join(&mut stores, plan, node)?)
}

fn would_follow(plan: &RecoveryPlan) -> Result<(), Failure> {
    let first = plan.found.identity.node;
    let epoch = plan.epoch;
    let words = format!(
        "this node would follow node {first} into recovery epoch {epoch}. Nothing was changed: repeat \
         with --yes to do it"
    );
    told(false, &words)
}

/// Makes the stores follow a recovery plan, and returns the success message. Empty stores join the
/// group as `node`.
fn follow_or_join(
    stores: &mut Stores,
    plan: &RecoveryPlan,
    node: Option<NodeId>,
) -> Result<String, Failure> {
    let first = plan.found.identity.node;
    let epoch = plan.epoch;
    let node = node.or_else(|| owner(stores));
    let followed = match (follow(stores, plan), node) {
        (Err(RecoverError::Empty), Some(node)) => join(stores, plan, node),
        (Err(RecoverError::Empty), None) => {
            let text = "the store is empty: say with --node which node begins there";
            return Err(Failure::new(text));
        }
        (followed, _) => followed,
    };
    followed.or_fail(|| format!("cannot follow node {first}"))?;
    let own = name(stores);
    Ok(format!(
        "done: {own} follows node {first} into recovery epoch {epoch}. Next: start it"
    ))
}

/// The owner of these stores, or of the corrupt ones that they replace.
fn owner(stores: &Stores) -> Option<NodeId> {
    let stable = stores.stable.as_ref();
    let former = || FormerIncarnations::load(stable).ok()??.identity;
    let identity = Identity::load(stable).ok()?.or_else(former)?;
    Some(identity.node)
}

fn name(stores: &Stores) -> String {
    owner(stores).map_or("this node".into(), |node| format!("node {node}"))
}

/// `--resume`: allows a node that has stopped to protect its data to start again.
fn resume(
    options: &RecoverOptions,
    open: impl FnOnce() -> Result<Stores, Failure>,
) -> Result<(), Failure> {
    if !options.yes {
        let words = "the node would start again as it is: repeat with --yes to allow it";
        return told(false, words);
    }
    let mut stores = open()?;
    let own = name(&stores);
    let settled = ProtectiveStop::settle(stores.stable.as_mut());
    let words = match settled.or_fail(|| format!("{own} may not start yet"))? {
        Some(reason) => format!(
            "done: {own} may start again, though it had stopped because {reason}. Next: start it"
        ),
        None => format!("{own} had not stopped to protect its data: nothing was changed"),
    };
    told(false, &words)
}

/// `--undo-restore`: takes a member back to the state before the restore that ended with the entry
/// `end`.
fn undo(
    options: &RecoverOptions,
    end: u64,
    open: impl FnOnce() -> Result<Stores, Failure>,
) -> Result<(), Failure> {
    if !options.yes {
        let words = format!(
            "entry {end} and all later ones would be removed, if it ends a restore. That is safe only if no member has \
             loaded the backup. Nothing was changed: repeat with --yes to do it"
        );
        return told(false, &words);
    }
    let mut stores = open()?;
    let own = name(&stores);
    let removed = undo_restore(&mut stores, LogIndex::new(end));
    let removed = removed.or_fail(|| format!("cannot take {own} back"))?;
    let words = format!(
        "done: the log of {own} ends before entry {end} (entries removed: {removed}). Next: do the same on every other \
         member. Only then run this command on each with --resume in place of --undo-restore, and start them"
    );
    told(false, &words)
}

fn open(store: &StoreConfig) -> Result<Stores, Failure> {
    let stores = store.open();
    stores.map_err(|error| Failure::of(&error))
}

fn read<T: DeserializeOwned>(path: &Path) -> Result<T, Failure> {
    let text = read_text(path)?;
    serde_json::from_str(&text).or_fail(|| format!("cannot use {}", path.display()))
}

/// Prints a message, unless the output is JSON.
fn told(json: bool, words: &str) -> Result<(), Failure> {
    if !json {
        say_text(&words);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_json_file_may_begin_with_a_byte_order_mark() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "\u{feff}[7]").unwrap();
        assert_eq!(read::<[u64; 1]>(file.path()).unwrap(), [7]);
    }
}
