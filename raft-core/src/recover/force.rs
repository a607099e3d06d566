//! Carries out a recovery plan on a node's stores. The steps are ordered so that a crash may come
//! between any two.

use super::error::RecoverError;
use super::open_jump::remove_open_jump;
use super::plan::{RecoveryPlan, earliest_epoch};
use super::print::nodes;
use super::survey::{Found, survey};
use crate::checkpoint::stub::Stub;
use crate::hard_state::former_incarnations::FormerIncarnations;
use crate::hard_state::{HardState, Identity};
use crate::id::{Incarnation, NodeId, RecoveryEpoch};
use crate::restoration::Restoration;
use crate::store::rng::entropy;
use crate::store::walk::for_each_entry;
use crate::store::{ProtectiveStop, StableRecord, Stores};

impl RecoveryPlan {
    /// Checks that the group needs this recovery, as [`force_membership`] does first.
    ///
    /// # Errors
    /// [`RecoverError::NotLost`] if the members that keep their data form a quorum.
    pub fn check_lost(&self) -> Result<(), RecoverError> {
        match self.kept_can_decide {
            true => Err(RecoverError::NotLost {
                kept: nodes(&self.kept()),
            }),
            false => Ok(()),
        }
    }
}

/// Gives the group of these stores the membership of `plan`, durably. The node may then be started.
///
/// | step | after a crash right after it |
/// |---|---|
/// | 1. the identity has the new epoch | the node is isolated: nodes of other epochs reject it, and a membership from before its epoch gives nobody a vote |
/// | 2. the new term, and the vote for itself | as before |
/// | for rebuilt stores: the node may vote again without a recorded incarnation | as before |
/// | a restore's jump that the node has not applied is removed | as before |
/// | 3. if the log ends before the snapshot, it is purged through the snapshot | as before; a start would do the same |
/// | 4. the entry with the new membership | the node has recovered, but does not start yet if it had stopped to protect its data |
/// | 5. that stop is cleared | all is done |
///
/// If this is repeated, it continues where it was. It does nothing if all is done.
///
/// # Errors
/// [`RecoverError::NotLost`] if the members that keep their data form a quorum without a recovery;
/// [`RecoverError::Overtaken`] or [`RecoverError::OlderEpoch`] if the plan was made on different
/// stores or is out of date; [`RecoverError::WithinRestore`]; [`RecoverError::Store`], after which
/// the stores must be opened again.
#[doc(alias("RecoverCluster", "force_new_cluster"))]
pub fn force_membership(stores: &mut Stores, plan: &RecoveryPlan) -> Result<(), RecoverError> {
    plan.check_lost()?;
    let entry = plan.entry()?;
    let now = survey(stores)?;
    let identity = Identity {
        epoch: plan.epoch,
        ..plan.found.identity
    };
    let hard_state = HardState {
        term: plan.term(),
        vote: Some(identity.node),
    };

    // Terms tell the epochs apart, so the new epoch must be later than every stored term.
    check_epoch(now.identity.epoch, plan)?;
    check_epoch(earliest_epoch(&plan.found), plan)?;
    let (planned, is_appended) = (&plan.found, now.last == entry.link());
    // Find out how far an interrupted attempt got. A step counts as done only if all earlier ones
    // are.
    let is_fenced = now.identity == identity;
    let is_voted = is_fenced && now.hard_state == hard_state;
    let fits = (is_fenced || now.identity == planned.identity)
        && (is_voted || now.hard_state == planned.hard_state)
        && (is_voted && is_appended || now.last == planned.last);
    if !fits {
        return Err(RecoverError::Overtaken {
            planned: summary(planned),
            found: summary(&now),
        });
    }

    if is_appended {
        return finish(stores);
    }

    if !is_fenced {
        if plan.membership.voters().len() > 1 && may_withhold_snapshot(stores, &now)? {
            return Err(RecoverError::WithinRestore(identity.node));
        }
        identity.save(stores.stable.as_mut())?;
    }
    if !is_voted {
        hard_state.save(stores.stable.as_mut())?;
    }

    settle_repair(stores)?;
    remove_open_jump(stores.log.as_mut(), planned.last)?;
    if stores.log.bounds()?.last != planned.last {
        // The log ends before the snapshot, and must continue right after it.
        stores.log.purge_prefix(planned.last)?;
        stores.log.sync()?;
    }

    stores.log.append(&[entry])?;
    finish(stores)?;

    tracing::warn!(%identity, membership = %plan.membership, epoch = %plan.epoch, "membership forced");
    Ok(())
}

/// Whether the node may be unable to send a snapshot to other voters. That is so if its newest
/// snapshot is a placeholder (a position without the state machine's data), and the restore of a
/// backup may be in progress, during which no full snapshot can be taken.
fn may_withhold_snapshot(stores: &Stores, found: &Found) -> Result<bool, RecoverError> {
    let mut list = stores.snapshots.list()?.into_iter();
    let Some(newest) = list.find(|meta| Some(meta.id()) == found.snapshot) else {
        return Ok(false);
    };
    let Some(Stub::Placeholder(spooled)) = Stub::of(stores.snapshots.as_ref(), &newest)? else {
        return Ok(false);
    };
    let mut has_begun = spooled.is_some();
    let later = newest.id().index.next()..found.last.id.index.next();
    for_each_entry(stores.log.reader()?.as_mut(), later, |entry| {
        let part = entry.payload().as_restoration();
        has_begun |= matches!(part, Some(Restoration::Begin { .. }));
        Ok::<(), RecoverError>(())
    })?;
    Ok(has_begun)
}

/// Completes a recovery whose membership entry is in the log, but may not be fsynced yet. Also
/// clears any `ProtectiveStop`: by forcing the membership, the operator has decided what happens to
/// the data that the node had stopped to protect.
fn finish(stores: &mut Stores) -> Result<(), RecoverError> {
    stores.log.sync()?;
    ProtectiveStop::settle(stores.stable.as_mut())?;
    Ok(())
}

/// Lets another survivor take part in the group that `plan` has recovered elsewhere. It keeps its
/// data and gets missing entries from the recovered node. Safe to repeat.
///
/// Its old memberships no longer count: until it has the entry with the new one, it does not
/// campaign, and it votes only for a node that has that entry.
///
/// The logs of different epochs cannot be compared by their terms. A node that has missed an
/// earlier recovery may therefore follow although it has committed other entries. It stops to
/// protect them when it hears the recovered group, so give such a node empty stores.
///
/// # Errors
/// [`RecoverError::Empty`] if it has no data: then it [joins](join). [`RecoverError::Ahead`] if it
/// has more entries than the recovered node. Another [`RecoverError`] if it is not a member of the
/// plan, or not of that group.
pub fn follow(stores: &mut Stores, plan: &RecoveryPlan) -> Result<(), RecoverError> {
    let now = survey(stores)?;
    let (found, planned) = (now.identity, plan.found.identity);
    check_group(found, plan)?;
    check_epoch(found.epoch, plan)?;
    if found.epoch == plan.epoch {
        ProtectiveStop::settle(stores.stable.as_mut())?;
        return Ok(());
    }

    if !plan.membership.contains(found.node) || found.node == planned.node {
        return Err(RecoverError::NotAVoter {
            node: found.node,
            membership: plan.membership.to_string(),
        });
    }
    if !plan.found.last.id.covers(now.last.id) {
        return Err(RecoverError::Ahead {
            node: found.node,
            last: now.last.id,
            planned: plan.found.last.id,
        });
    }

    let identity = Identity {
        epoch: plan.epoch,
        ..found
    };
    settle_repair(stores)?;
    remove_open_jump(stores.log.as_mut(), now.last)?;
    identity.save(stores.stable.as_mut())?;
    ProtectiveStop::settle(stores.stable.as_mut())?;
    Ok(())
}

/// Prepares the empty stores of `node` for the group that `plan` has recovered elsewhere. The node
/// may be a member of the plan, or be added to the group later. Starting it with the epoch of the
/// plan has the same effect
/// ([`NodeBuilder::recovery_epoch`](crate::node::NodeBuilder::recovery_epoch)). Safe to repeat.
///
/// # Errors
/// [`RecoverError::NotEmpty`] if the stores hold data, or another [`RecoverError`] if they belong
/// to another node, group, or later epoch.
pub fn join(stores: &mut Stores, plan: &RecoveryPlan, node: NodeId) -> Result<(), RecoverError> {
    match survey(stores) {
        Err(RecoverError::Empty) => {}
        Err(error) => return Err(error),
        Ok(found) => return Err(RecoverError::NotEmpty(found.identity.node)),
    }

    let wanted = Identity {
        node,
        incarnation: Incarnation::new(entropy().max(1)),
        ..plan.found.identity
    };
    let stable = stores.stable.as_mut();
    let former = FormerIncarnations::load(stable)?;
    let claimed = Identity::load(stable)?;
    let known = claimed.or(former.as_ref().and_then(|former| former.identity));

    if let Some(known) = known {
        check_group(known, plan)?;
        check_epoch(known.epoch, plan)?;
        if known.node != node {
            return Err(RecoverError::Stranger {
                planned: Box::new(wanted),
                found: Box::new(known),
            });
        }
    }

    if former.is_some_and(|former| !former.stores_were_empty) && plan.membership.contains(node) {
        // A node with rebuilt stores would not vote, and the first election needs every voter.
        settle_repair(stores)?;
    }
    if known.is_some_and(|known| known.epoch == plan.epoch) {
        return Ok(());
    }

    let stable = stores.stable.as_mut();
    let identity = Identity {
        epoch: plan.epoch,
        ..claimed.unwrap_or(wanted)
    };
    if FormerIncarnations::load(stable)?.is_none() {
        // Write the record that a node writes when it starts on empty stores, because an identity
        // must never be stored without it.
        FormerIncarnations::of_empty_stores().save(stable)?;
    }
    identity.save(stores.stable.as_mut())?;
    Ok(())
}

fn check_group(found: Identity, plan: &RecoveryPlan) -> Result<(), RecoverError> {
    let planned = plan.found.identity;
    if (found.cluster, found.group) == (planned.cluster, planned.group) {
        return Ok(());
    }
    Err(RecoverError::Stranger {
        planned: Box::new(planned),
        found: Box::new(found),
    })
}

fn check_epoch(found: RecoveryEpoch, plan: &RecoveryPlan) -> Result<(), RecoverError> {
    if found <= plan.epoch {
        return Ok(());
    }
    Err(RecoverError::OlderEpoch {
        planned: plan.epoch,
        found,
    })
}

/// Lets a node with rebuilt stores vote again, even if the group has not recorded its new
/// incarnation. A forced membership accepts the data of its members as the group's state.
fn settle_repair(stores: &mut Stores) -> Result<(), RecoverError> {
    let former = FormerIncarnations::load(stores.stable.as_ref())?;
    if let Some(former) = former.filter(|former| !former.is_repaired) {
        let settled = FormerIncarnations {
            is_repaired: true,
            ..former
        };
        settled.save(stores.stable.as_mut())?;
    }
    Ok(())
}

fn summary(found: &Found) -> String {
    let (identity, hard_state, last) = (found.identity, found.hard_state, found.last);
    let epoch = identity.epoch;
    format!("{identity} (epoch {epoch}, {hard_state}, last entry {last})")
}
