//! `recover`: disaster recovery for a group that has permanently lost its quorum.
//!
//! The operator picks one stopped replica. The command forces a new membership into its log, in a
//! new recovery epoch that fences the old members, and writes a plan that the other survivors then
//! `--follow`. Without `--yes` it only shows what would be lost.

mod decide;
mod many;
mod next_steps;
mod on_host;
mod resume;
mod survey;

use std::fs;
use std::io::Write as _;
use std::ops::Range;
use std::path::{Path, PathBuf};

use clap::Args;
use raft_backends::{StoreConfig, StoreName, StoreSettings};
use raft_core::address::AddressForm;
use raft_core::id::{LogIndex, NodeId};
use raft_core::membership::Membership;
use raft_core::recover::{
    JoinedLog, MembershipFile, RecoverError, RecoveryPlan, Remains, follow, force_membership, join,
    plan, plan_read_only,
};
use raft_core::store::{ReadOnlyStores, StableRecord as _, Stores};
use raft_core::{FormerIncarnations, Identity};
use serde::Serialize;
use serde::de::DeserializeOwned;

use self::many::{ManyOptions, Recovery};
use self::next_steps::next_steps;
use self::on_host::on_host;
use self::resume::{resume, undo};
use super::{hosted, salvage};
use crate::cli::config_source::read_text;
use crate::cli::dry_run;
use crate::cli::failure::{Failure, OrFail};
use crate::cli::terminal::say_text;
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
    say_unless_json(options.json, DRY_RUN)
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
            say_unless_json(options.json, joined.to_string().trim_end())?;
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
    say_unless_json(options.json, &next_steps(&plan, &file, store))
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
    say_unless_json(false, &follow_or_join(&mut stores, plan, node)?)
}

fn would_follow(plan: &RecoveryPlan) -> Result<(), Failure> {
    let first = plan.found.identity.node;
    let epoch = plan.epoch;
    let words = format!(
        "this node would follow node {first} into recovery epoch {epoch}. Nothing was changed: repeat \
         with --yes to do it"
    );
    say_unless_json(false, &words)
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

fn open(store: &StoreConfig) -> Result<Stores, Failure> {
    let stores = store.open();
    stores.map_err(|error| Failure::of(&error))
}

fn read<T: DeserializeOwned>(path: &Path) -> Result<T, Failure> {
    let text = read_text(path)?;
    serde_json::from_str(&text).or_fail(|| format!("cannot use {}", path.display()))
}

/// Prints a message, unless the output is JSON.
fn say_unless_json(json: bool, words: &str) -> Result<(), Failure> {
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
