//! `recover --group`: recovers one group in the data directory of a host.
//!
//! The steps are those for a lone node, but the host's other groups must stay intact, and its
//! catalog must record the new epoch.

use raft_backends::StoreConfig;
use raft_core::id::GroupId;
use raft_core::recover::{RecoveryPlan, plan};

use super::next_steps::next_steps_on_hosts;
use super::options::RecoverOptions;
use super::resume::{resume, undo};
use super::steps::{
    DRY_RUN, cannot_recover, check_complete, follow_or_join, force, membership, not_recovered,
    preview, print, read, say_unless_json, would_follow,
};
use crate::cli::failure::{Failure, OrFail};
use crate::cli::offline::hosted_salvage::Survivor;
use crate::cli::offline::{find_group, hosted};

const ADD_LATER: &str =
    "Name only hosts that have the group's data, and add the others when the group has a leader";

/// As [`run`](super::run), for one group of a host.
pub(super) fn on_host(options: &RecoverOptions, store: &StoreConfig) -> Result<(), Failure> {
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
        return say_unless_json(false, &words);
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
        return say_unless_json(options.json, DRY_RUN);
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
    say_unless_json(
        options.json,
        &next_steps_on_hosts(&plan, &survivor.name(), &file, store),
    )
}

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
