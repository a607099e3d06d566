//! Prepares the stores before a node starts: checks their owner, and reads their contents.
//!
//! The order matters, because a crash may come between any two steps:
//!
//! 0. Stores that were moved away, or are an unfinished copy, are refused, because a node must not run
//!    twice. So are stores on which the node stopped to protect its data, until an operator has looked at
//!    them.
//! 1. The owner of the stores is checked. Empty stores get an owner: the identity is durable before
//!    anything else.
//! 2. If the stores have never held more than their identity, the initial membership becomes entry one.
//!    After a crash before that entry is durable the stores still count as empty, and the next start
//!    repeats this. If there is any entry, term or snapshot, an initial membership is ignored.
//! 3. The newest intact snapshot is the base, if the log continues it. If another snapshot could replace
//!    it, its data is read before anything relies on it. A placeholder counts only if the machine has its state.
//! 4. A log that does not hold the base's last entry (the node was killed between receiving the snapshot
//!    and purging the log) continues right after it. It is purged only after step 6, so that a restore
//!    which the machine cannot load can still be undone.
//! 5. Every entry is verified against its predecessor, and passed to the core (`node/startup/scan.rs`).
//! 6. The state machine restores the base, unless its own disk has every command of the base.

use std::sync::Arc;

use super::scan::{Scan, lacks_nothing};
use crate::address::AddressForm;
use crate::checkpoint::store::NodeSnapshots;
use crate::config::{Config, ConfigError};
use crate::consensus::{Recovery, Setup};
use crate::entry::{Entry, Payload, Proposal};
use crate::former_incarnations::FormerIncarnations;
use crate::hard_state::{HardState, Identity};
use crate::id::{
    ChainLink, ClusterId, GroupId, Incarnation, LogId, LogIndex, NodeId, RecoveryEpoch, Term,
};
use crate::membership::Membership;
use crate::node::error::StartError;
use crate::node::restore::InitialState;
use crate::node::workers::applier::{Applier, open};
use crate::snapshot::SnapshotMeta;
use crate::state_machine::{CommandVersions, RestoreCheck, StateMachine};
use crate::store::rng::entropy;
use crate::store::walk::{LOG, continued};
use crate::store::{
    LogReader, LogStore, MigrationMarker, ProtectiveStop, SnapshotStore, StableRecord, StableStore,
    StoreError, Stores, contents, finish_new_incarnation,
};
use crate::time::ClusterTime;

/// The node that is to be started.
#[derive(Clone, Debug)]
pub struct ReplicaSpec {
    /// The cluster.
    pub cluster: ClusterId,
    /// The group.
    pub group: GroupId,
    /// The node.
    pub node: NodeId,
    /// The members of a new group, if this node may found one.
    pub initial_membership: Option<Membership>,
    /// The recovery epoch, for empty stores.
    pub epoch: RecoveryEpoch,
}

/// The contents of the stores, ready to run.
#[expect(
    missing_debug_implementations,
    reason = "stores and machines have none"
)]
pub struct Recovered {
    /// The identity in the stores.
    pub identity: Identity,
    /// The state from which the core continues.
    pub recovery: Recovery,
    /// The index through which the state machine has applied the log.
    pub applied: LogIndex,
    /// The log.
    pub log: Box<dyn LogStore>,
    /// Term and vote, and the identity.
    pub stable: Box<dyn StableStore>,
    /// Reads the log beside its writer.
    pub reader: Box<dyn LogReader>,
    /// The snapshots.
    pub snapshots: Arc<NodeSnapshots>,
    /// The snapshot that the node starts from.
    pub newest_snapshot: Option<SnapshotMeta>,
    /// The state machine, restored.
    pub applier: Applier,
    /// Checks a backup before it is restored, if the machine can.
    pub restore_check: Option<RestoreCheck>,
    /// The versions of commands that the machine knows.
    pub command_versions: CommandVersions,
}

impl Recovered {
    /// The setup of a core on these stores.
    pub fn setup(&self, config: &Config, seed: u64) -> Setup {
        Setup {
            id: self.identity.node,
            incarnation: self.identity.incarnation,
            group: self.identity.group,
            config: config.clone(),
            command_version: self.command_versions.latest(),
            seed,
        }
    }
}

/// The kind of process that a replica starts in.
pub(crate) enum Process<'a> {
    /// A lone node, with the state that empty stores begin with.
    Lone(Option<InitialState<'a>>),
    /// A host, whose replicas log nothing that is usual.
    Host,
}

/// Prepares the stores and the state machine. Blocks.
pub(crate) fn recover(
    spec: &ReplicaSpec,
    config: &Config,
    mut stores: Stores,
    machine: Box<dyn StateMachine>,
    process: Process<'_>,
) -> Result<Recovered, StartError> {
    let is_hosted = matches!(process, Process::Host);
    let initial_state = match process {
        Process::Lone(state) => state,
        Process::Host => None,
    };
    MigrationMarker::check(stores.stable.as_ref())?;
    ProtectiveStop::check(stores.stable.as_ref())?;
    join_later_epoch(spec, &mut stores)?;
    let Stores {
        mut log,
        mut stable,
        snapshots,
    } = stores;
    let snapshots = Arc::new(NodeSnapshots::new(snapshots, machine.state_directory()));
    let mut list = snapshots.list()?;
    let unreadable = snapshots.damaged()?.into_iter().next();
    let hard_state = HardState::load(stable.as_ref())?;
    let contents = contents(log.bounds()?.last, hard_state, &list, unreadable.as_ref());
    let before = FormerIncarnations::load(stable.as_ref())?;
    let damaged_before = before.filter(|former| !former.stores_were_empty);
    let (what, damaged) = (contents.as_deref(), damaged_before.as_ref());
    let identity = claim(spec, stable.as_mut(), what, damaged)?;
    let former = FormerIncarnations::load(stable.as_ref())?;
    let joins_host = is_hosted && spec.initial_membership.is_none();
    if contents.is_none() && damaged_before.is_none() && !joins_host {
        let founded = bootstrap(
            spec,
            identity,
            initial_state,
            machine.as_ref(),
            &snapshots,
            log.as_mut(),
        )?;
        list.extend(founded);
    }
    let purged = log.bounds()?.purged;
    let mut reader = log.reader()?;
    let mut kept = machine.last_applied();
    if let (Some(own), Some(newest)) = (kept, list.first().map(SnapshotMeta::id))
        && lacks_nothing(reader.as_mut(), &log.bounds()?, own, newest)?
    {
        kept = Some(newest);
    }
    let is_repairing = damaged_before.is_some_and(|former| !former.is_repaired);
    if is_repairing && purged.id == LogId::ORIGIN {
        // The corruption may be in the spool that a placeholder names, which nothing verifies before the restore ends.
        list.retain(|meta| !matches!(snapshots.spooled(meta), Ok(Some(_))));
    }
    // A lost or corrupt snapshot may have named a checkpoint.
    let knows_all_snapshots = contents.is_some() && unreadable.is_none() && !is_repairing;
    let base = newest_usable(snapshots.as_ref(), list, unreadable, purged.id, kept)?;
    let stored = log.bounds()?;
    let bounds = match &base {
        Some(base) => continued(stored, reader.as_mut(), base.header.last)?,
        None => stored,
    };
    let hard_state = hard_state.unwrap_or_default(); // New stores have none.
    // A machine with its own disk survives damage of the log, and its state says nothing about the new log.
    let (kept, ahead) = match is_repairing {
        true => (None, kept),
        false => (kept, None),
    };
    let recovery = Recovery::new(config, hard_state, base.clone(), bounds.purged)?;
    let mut scan = Scan::new(recovery.after(former), base.as_ref(), kept);
    let spooled = base.as_ref().map_or(Ok(None), |it| snapshots.spooled(it))?;
    scan.gathering.open = spooled.as_ref().map(|it| it.restore);
    scan.read_all(reader.as_mut(), &bounds, &log.outline()?)?;
    let recovery = scan.recovery.of_epoch(identity.epoch);
    let applied = scan.position.last.id.index;
    let begin = (scan.position, scan.gathering);
    let mut applier = Applier::new(machine, begin, Arc::clone(&snapshots) as _, log.reader()?);
    applier.pass_over(ahead);
    let base_end = base.as_ref().map(|it| it.id().index);
    applier.spool_into(&snapshots, spooled.zip(base_end));
    let command_versions = applier.learn_versions().map_err(StartError::StateMachine)?;
    begin_with(&mut applier, base.as_ref(), kept.or(ahead))?;
    if bounds.purged != stored.purged {
        tracing::info!(base = %bounds.purged, "the log continues after the snapshot");
        log.purge_prefix(bounds.purged)?;
        log.sync()?;
    }
    let restore_check = applier.restore_check().map_err(StartError::StateMachine)?;
    if knows_all_snapshots {
        snapshots.remove_unfinished();
    }
    if !is_hosted {
        tell_recovered(identity, base.as_ref(), &recovery);
    }
    Ok(Recovered {
        identity,
        recovery,
        applied,
        log,
        stable,
        reader,
        snapshots,
        newest_snapshot: base,
        applier,
        restore_check,
        command_versions,
    })
}

/// Logs the contents of the stores, and what the node waits for.
fn tell_recovered(identity: Identity, base: Option<&SnapshotMeta>, recovery: &Recovery) {
    let snapshot = base.map(|meta| meta.id().index.get());
    let (committed, last) = (recovery.committed(), recovery.last().id.index);
    let waits = match last > committed {
        true => "; a leader must confirm whether the entries after `committed` are committed",
        false => "",
    };
    tracing::info!(
        %identity,
        snapshot,
        %committed,
        log = %last,
        "stores recovered: the node continues from its snapshot, and applies its log through `committed`{waits}"
    );
}

/// Restores the base, unless the machine has a later state of its own.
fn begin_with(
    applier: &mut Applier,
    base: Option<&SnapshotMeta>,
    kept: Option<LogId>,
) -> Result<(), StartError> {
    match base {
        Some(base) if kept.is_none_or(|id| id.index < base.id().index) => {
            let snapshot = base.id();
            let restored = applier.restore(base);
            restored.map_err(|reason| StartError::Restore { snapshot, reason })?;
            Ok(())
        }
        Some(_) | None => applier.tell_membership().map_err(StartError::StateMachine),
    }
}

/// Checks the owner of the stores, and makes this node the owner of empty ones.
fn claim(
    spec: &ReplicaSpec,
    stable: &mut dyn StableStore,
    contents: Option<&str>,
    former: Option<&FormerIncarnations>,
) -> Result<Identity, StartError> {
    let expected = |incarnation, epoch| Identity {
        cluster: spec.cluster,
        group: spec.group,
        node: spec.node,
        incarnation,
        epoch,
    };
    finish_new_incarnation(stable)?;
    // Rebuilt stores keep their owner.
    let before = former.and_then(|former| former.identity);
    if let Some(found) = before.filter(|it| *it != expected(it.incarnation, it.epoch)) {
        return Err(StartError::WrongIdentity {
            found: Box::new(found),
            expected: Box::new(expected(found.incarnation, found.epoch)),
        });
    }
    match (Identity::load(stable)?, contents) {
        (Some(found), _) if found == expected(found.incarnation, found.epoch) => Ok(found),
        (Some(found), _) => Err(StartError::WrongIdentity {
            found: Box::new(found),
            expected: Box::new(expected(found.incarnation, found.epoch)),
        }),
        (None, Some(what)) if former.is_none() => Err(StartError::NoIdentity { what: what.into() }),
        (None, _) => {
            // Nothing of an earlier epoch may count in a later one, including snapshots that were kept.
            let epoch = match (before, contents) {
                (Some(before), Some(_)) => before.epoch,
                (Some(before), None) => before.epoch.max(spec.epoch),
                (None, _) => spec.epoch,
            };
            let identity = expected(Incarnation::new(entropy().max(1)), epoch);
            if former.is_none() {
                // Done first, so that no identity is ever without this record.
                FormerIncarnations::of_empty_stores().save(stable)?;
            }
            identity.save(stable)?;
            Ok(identity)
        }
    }
}

/// Makes the initial membership the first entry of an empty log, or, with an initial state, a snapshot of
/// that entry. The epoch in `identity` counts, whatever the configuration says now.
fn bootstrap(
    spec: &ReplicaSpec,
    identity: Identity,
    initial_state: Option<InitialState<'_>>,
    machine: &dyn StateMachine,
    snapshots: &Arc<NodeSnapshots>,
    log: &mut dyn LogStore,
) -> Result<Option<SnapshotMeta>, StartError> {
    // A group of a later epoch was recovered. Nodes join it, and never found it again.
    let founds = identity.epoch == RecoveryEpoch::default();
    let Some(membership) = spec.initial_membership.clone().filter(|_| founds) else {
        tracing::warn!(
            node = %spec.node,
            "empty stores and no initial membership: the node waits to be added to a group"
        );
        return Ok(None);
    };
    if let Some(state) = initial_state {
        let check = machine.restore_check();
        return state.found(identity, membership, check.as_ref(), snapshots, log);
    }
    tracing::info!(node = %spec.node, %membership, "empty stores: bootstrapping with the initial membership");
    log.append(&[first_entry(membership)?])?;
    log.sync()?;
    Ok(None)
}

fn first_entry(membership: Membership) -> Result<Entry, StoreError> {
    let payload = Payload::membership(membership);
    let payload = payload.map_err(|error| StoreError::misuse(LOG, &error))?;
    let (term, proposal) = (Term::ZERO.next(), Proposal::new(payload));
    Ok(Entry::new(
        ChainLink::ORIGIN,
        term,
        ClusterTime::ZERO,
        proposal,
    ))
}

/// In a host: stages steps 1 and 2 on empty stores, so that many new replicas share one commit. Blocks.
pub(crate) fn stage_if_empty(
    spec: &ReplicaSpec,
    incarnation: Incarnation,
    stores: &mut Stores,
) -> Result<(), StoreError> {
    if Identity::load(stores.stable.as_ref())?.is_some() || stores.has_state()? {
        return Ok(());
    }
    let identity = Identity {
        cluster: spec.cluster,
        group: spec.group,
        node: spec.node,
        incarnation,
        epoch: spec.epoch,
    };
    FormerIncarnations::of_empty_stores().save_with_log(stores.stable.as_mut())?;
    identity.save_with_log(stores.stable.as_mut())?;
    if let Some(membership) = spec.initial_membership.clone() {
        stores.log.append(&[first_entry(membership)?])?;
    }
    stores.log.stage()
}

/// The newest intact snapshot, if the log continues it.
fn newest_usable(
    snapshots: &NodeSnapshots,
    list: Vec<SnapshotMeta>,
    mut damage: Option<StoreError>,
    purged: LogId,
    kept: Option<LogId>,
) -> Result<Option<SnapshotMeta>, StartError> {
    let reaches = |meta: &SnapshotMeta| meta.id().index >= purged.index;
    let mut usable = list.into_iter().filter(reaches).peekable();
    while let Some(meta) = usable.next() {
        let is_restored = kept.is_none_or(|id| id.index < meta.id().index);
        // If there is no other snapshot, restoring it finds damage too, and the data is read only once.
        let has_other = usable.peek().is_some() || purged == LogId::ORIGIN;
        let opened = match is_restored && snapshots.is_placeholder(&meta)? {
            true => Err(machine_behind(&meta, kept)),
            false => open(snapshots, &meta, is_restored && has_other),
        };
        match opened {
            Ok(()) => return Ok(Some(meta)),
            Err(error) if error.is_damage() => {
                tracing::warn!(%error, "a snapshot is corrupt: falling back to the previous one");
                damage.get_or_insert(error);
            }
            Err(error) => return Err(error.into()),
        }
    }
    match damage {
        // Without the snapshot the log would not be the whole history.
        Some(error) if purged != LogId::ORIGIN => Err(error.into()),
        _ => Ok(None),
    }
}

/// The error for a machine that lacks the state for which `placeholder` stands.
fn machine_behind(placeholder: &SnapshotMeta, kept: Option<LogId>) -> StoreError {
    let found = kept.map_or("is empty".into(), |kept| format!("ends with entry {kept}"));
    let detail = format!(
        "the machine had reported its state as durable through this entry, and now it {found}; its files were \
         removed, replaced or not fsynced"
    );
    StoreError::damaged("state machine", placeholder.id().to_string(), &detail)
}

/// Checks the addresses in the initial membership, unless the stores have a state and so ignore it. Blocks.
pub(crate) fn check_initial_addresses(
    spec: &ReplicaSpec,
    stores: &Stores,
    form: AddressForm,
) -> Result<(), StartError> {
    let Some(membership) = &spec.initial_membership else {
        return Ok(());
    };
    // No node dials a sole member, so it may have a placeholder such as port 0.
    let form = match membership.members().len() {
        1 => AddressForm::Opaque,
        _ => form,
    };
    match form.check_members(membership, None) {
        Err(error) if !stores.has_state()? => {
            Err(ConfigError(format!("initial membership: {error}")).into())
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Moves stores to the later recovery epoch of `who`, if they hold no more than an initial membership. That
/// entry is removed first, so after a crash the stores are empty and this is repeated. Blocks.
fn join_later_epoch(spec: &ReplicaSpec, stores: &mut Stores) -> Result<(), StartError> {
    if spec.epoch == RecoveryEpoch::default() {
        return Ok(());
    }
    let is_behind = |found: &Identity| {
        (found.cluster, found.group, found.node) == (spec.cluster, spec.group, spec.node)
            && found.epoch < spec.epoch
    };
    let Some(found) = Identity::load(stores.stable.as_ref())?.filter(is_behind) else {
        return Ok(());
    };
    let bounds = stores.log.bounds()?;
    let is_empty = bounds.last.id.index <= LogIndex::FIRST
        && bounds.purged.id.index == LogIndex::ZERO
        && stores.snapshots.list()?.is_empty()
        && stores.snapshots.damaged()?.is_empty();
    if is_empty {
        stores.log.truncate_suffix(LogIndex::FIRST)?;
        stores.log.sync()?;
        let epoch = spec.epoch;
        Identity { epoch, ..found }.save(stores.stable.as_mut())?;
        tracing::info!(node = %spec.node, %epoch, "stores without data join a later recovery epoch");
    }
    Ok(())
}
