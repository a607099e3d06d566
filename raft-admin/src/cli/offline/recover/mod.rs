//! `recover`: disaster recovery for a group that has permanently lost its quorum.
//!
//! The operator picks one stopped replica. The command forces a new membership into its log, in a
//! new recovery epoch that fences the old members, and writes a plan that the other survivors then
//! `--follow`. Without `--yes` it only shows what would be lost.

mod decide;
mod many;
mod next_steps;
mod on_host;
mod options;
mod resume;
mod steps;
mod survey;

use raft_backends::{StoreConfig, StoreSettings};
use raft_core::id::NodeId;
use raft_core::membership::Membership;
use raft_core::recover::{JoinedLog, RecoveryPlan, Remains, plan};
use raft_core::store::Stores;

use self::many::Recovery;
use self::next_steps::next_steps;
use self::on_host::on_host;
pub(super) use self::options::RecoverOptions;
use self::resume::{resume, undo};
use self::steps::{
    DRY_RUN, cannot_recover, check_complete, follow_or_join, force, membership, not_recovered,
    preview, print, read, say_unless_json, would_follow,
};
use super::{hosted, salvage};
use crate::cli::failure::{Failure, OrFail};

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

fn open(store: &StoreConfig) -> Result<Stores, Failure> {
    let stores = store.open();
    stores.map_err(|error| Failure::of(&error))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_json_file_may_begin_with_a_byte_order_mark() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "\u{feff}[7]").unwrap();
        assert_eq!(read::<[u64; 1]>(file.path()).unwrap(), [7]);
    }
}
