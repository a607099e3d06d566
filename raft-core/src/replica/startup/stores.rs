//! Prepares the stores before a node starts: checks their owner, and reads their contents.
//!
//! The order matters, because a crash may come between any two steps:
//!
//! 0. Stores that were moved away, or are an unfinished copy, are rejected, because a node must not run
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
//! 5. Every entry is verified against its predecessor, and passed to the core (`replica/startup/scan.rs`).
//! 6. The state machine restores the base, unless its own disk has every command of the base.
//!
//! A machine that stands in for a corrupt one (`state_repair`), or has outlived its log (`outlived`), restores nothing. The
//! node then runs without a state until its leader has sent one. So does a user's database that has neither a position nor a base.
//!
//! The *base* is the snapshot from which the node starts. A *placeholder* is a snapshot that
//! records only the position of a durable state machine.

use std::sync::Arc;

use super::first_state::{is_named_alone, offer_first_state};
use super::outlived::{adopt_state, has_outlived_log};
use super::scan::{Scan, lacks_nothing};
use super::state_repair::machine_behind;
use crate::address::AddressForm;
use crate::checkpoint::store::NodeSnapshots;
use crate::config::{Config, ConfigError};
use crate::consensus::{Integrity, Recovery, Setup};
use crate::entry::{Entry, Payload, Proposal};
use crate::hard_state::former_incarnations::FormerIncarnations;
use crate::hard_state::{HardState, Identity};
use crate::id::{
    ChainLink, ClusterId, GroupId, Incarnation, LogId, LogIndex, NodeId, RecoveryEpoch, Term,
};
use crate::membership::Membership;
use crate::replica::api::error::{StartError, StopReason};
use crate::replica::builds::ledger::BuildLedger;
use crate::replica::builds::tracker::BuildTracker;
use crate::replica::restore::InitialState;
use crate::replica::workers::applier::{Applier, open};
use crate::replica::workers::jobs::Progress;
use crate::report::RecoveryError;
use crate::snapshot::SnapshotMeta;
use crate::state_machine::ownership::{Binding, Ownership};
use crate::state_machine::{CommandVersions, RestoreCheck, StateMachine};
use crate::store::rng::entropy;
use crate::store::walk::{LOG, continued};
use crate::store::{
    LogBounds, LogReader, LogStore, MigrationMarker, ProtectiveStop, SnapshotStore, StableRecord,
    StableStore, StoreError, Stores, contents, finish_new_incarnation,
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
    /// The members of a new group, if this node may bootstrap one.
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
    /// Set if the process knows its build.
    pub builds: Option<Box<BuildTracker>>,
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
    /// A host, whose replicas do not log routine events.
    Host,
}

/// The contents of stores that belong to this node.
struct Claimed {
    identity: Identity,
    hard_state: Option<HardState>,
    /// The snapshots, the newest first.
    list: Vec<SnapshotMeta>,
    /// The error of a snapshot that cannot be listed.
    unreadable: Option<StoreError>,
    /// Whether the stores were rebuilt after corruption, and the group does not count them yet.
    is_repairing: bool,
    /// Whether `list` is known to be complete. If not, a lost or corrupt snapshot may refer to a
    /// checkpoint, so no checkpoint may be cleaned up.
    knows_all_snapshots: bool,
}

/// Prepares the stores and the state machine. Blocks.
pub(crate) fn recover(
    spec: &ReplicaSpec,
    config: &Config,
    mut stores: Stores,
    mut machine: Box<dyn StateMachine>,
    process: Process<'_>,
    ledger: Option<Arc<BuildLedger>>,
) -> Result<Recovered, StartError> {
    let is_hosted = matches!(process, Process::Host);
    let snapshots = Arc::clone(&stores.snapshots);
    let snapshots = Arc::new(NodeSnapshots::new(snapshots, machine.state_directory()));
    let Claimed {
        identity,
        hard_state,
        mut list,
        unreadable,
        is_repairing,
        knows_all_snapshots,
    } = claim_stores(spec, &mut stores, &snapshots, machine.as_ref(), process)?;
    let (mut log, stable) = (stores.log, stores.stable);
    let former = FormerIncarnations::load(stable.as_ref())?;

    let began_empty = matches!(&former, Some(former) if former.stores_were_empty);
    let binding = || binding(spec, identity, is_hosted, began_empty, &*log, &snapshots);
    let ownership = bind_ownership(machine.as_ref(), binding)?;

    let mut lacks_state = machine.is_stand_in();
    if let Some(applied) = machine.last_applied()
        && has_outlived_log(applied, identity, list.first(), log.as_ref())?
    {
        match adopt_state(&mut *machine, identity, hard_state, &*log, &snapshots)? {
            Some(adopted) => list.insert(0, adopted),
            None => lacks_state = true,
        }
    }

    let stored = log.bounds()?;
    let purged = stored.purged;
    let mut reader = log.reader()?;
    let kept = kept_by(machine.as_ref(), list.first(), reader.as_mut(), &stored)?;
    let kept = kept.filter(|_| !lacks_state);
    if is_repairing && purged.id == LogId::ORIGIN {
        // Drop the snapshots that refer to a partly received backup (a *spool*). The corruption may
        // be in that spool, which nothing verifies before the restore ends.
        list.retain(|meta| !matches!(snapshots.spooled(meta), Ok(Some(_))));
    }
    let mut builds =
        ledger.map(|ledger| BuildTracker::open(ledger, spec.group, stored.last.id.index));
    let stored_snapshots = list.iter().map(SnapshotMeta::id).collect();
    let base = if lacks_state {
        let tracker = builds.as_deref_mut();
        base_without_state(machine.as_mut(), &snapshots, list, purged.id, tracker)?
    } else {
        newest_usable(snapshots.as_ref(), list, unreadable, purged.id, kept)?
    };
    let bounds = match &base {
        Some(base) => continued(stored, reader.as_mut(), base.header.last)?,
        None => stored,
    };

    let hard_state = hard_state.unwrap_or_default(); // New stores have none.
    // A state machine with its own disk survives a corrupt log, and its state says nothing about
    // the new log.
    let (kept, ahead) = match is_repairing {
        true => (None, kept),
        false => (kept, None),
    };
    let recovery = begin_recovery(config, is_hosted, hard_state, base.clone(), bounds.purged)?;
    let mut scan = Scan::new(recovery.after(former), base.as_ref(), kept);
    let state = base.as_ref().filter(|_| !lacks_state);
    let spooled = state.map_or(Ok(None), |meta| snapshots.spooled(meta))?;
    scan.gathering.open = spooled.as_ref().map(|spooled| spooled.restore);
    scan.read_all(reader.as_mut(), &bounds, &log.outline()?)?;
    let mut recovery = scan.recovery.of_epoch(identity.epoch);
    recovery.stored_snapshots = stored_snapshots;
    if lacks_state {
        recovery.integrity = Integrity::Missing;
    } else if ownership.is_some() && base.is_none() && kept.or(ahead).is_none() {
        recovery.integrity = Integrity::New;
    }

    let applied = scan.position.last.id.index;
    let begin = (scan.position, scan.gathering);
    let mut applier = Applier::new(machine, begin, Arc::clone(&snapshots) as _, log.reader()?);
    applier.pass_over(ahead);
    applier.ownership = ownership;
    applier.group = spec.group;
    applier.log_end_at_start = bounds.last.id;
    let base_end = base.as_ref().map(|meta| meta.id().index);
    applier.spool_into(&snapshots, spooled.zip(base_end));
    let command_versions = applier.learn_versions().map_err(StartError::StateMachine)?;
    begin_tracked(&mut applier, state, kept.or(ahead), builds.as_deref_mut())?;
    if base.is_none() && !lacks_state {
        offer_first_state(&mut applier, &mut recovery, is_hosted);
    }

    continue_log(log.as_mut(), stored.purged, bounds.purged)?;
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
        builds,
    })
}

/// Lets a log that begins after `purged` begin after `base`, if that is a different entry. Blocks.
fn continue_log(
    log: &mut dyn LogStore,
    purged: ChainLink,
    base: ChainLink,
) -> Result<(), StoreError> {
    if base != purged {
        tracing::info!(%base, "the log continues after the snapshot");
        log.purge_prefix(base)?;
        log.sync()?;
    }
    Ok(())
}

/// Creates the `Recovery` that collects the stored log. A host's limit on cached entries applies
/// only to running replicas, and all of them start at once. So a hosted replica caches its log only
/// if it is tiny, and otherwise reads the entries again when it needs them.
fn begin_recovery(
    config: &Config,
    is_hosted: bool,
    hard_state: HardState,
    base: Option<SnapshotMeta>,
    purged: ChainLink,
) -> Result<Recovery, RecoveryError> {
    /// Enough for the log of a new group, which is then applied without a read.
    const TINY_LOG_BYTES: u64 = 4 << 10;

    let recovery = Recovery::new(config, hard_state, base, purged)?;
    Ok(match is_hosted {
        true => recovery.caching_only_up_to(TINY_LOG_BYTES),
        false => recovery,
    })
}

/// Tells a user's database which replica it belongs to. `None` for any other machine.
fn bind_ownership(
    machine: &dyn StateMachine,
    binding: impl FnOnce() -> Result<Binding, StoreError>,
) -> Result<Option<Arc<Ownership>>, StartError> {
    let check = machine.restore_check();
    let ownership = check.and_then(|check| check.capabilities.ownership);
    if let Some(ownership) = &ownership {
        let rejected = |error| StartError::StateMachine(StopReason::StateMachine(Arc::new(error)));
        ownership.bind(binding()?).map_err(rejected)?;
    }
    Ok(ownership)
}

fn binding(
    spec: &ReplicaSpec,
    replica: Identity,
    is_hosted: bool,
    began_empty: bool,
    log: &dyn LogStore,
    snapshots: &NodeSnapshots,
) -> Result<Binding, StoreError> {
    // On a host, the initial membership comes from the group's creation, so it does not express an
    // operator's choice.
    let configured = spec.initial_membership.as_ref().filter(|_| !is_hosted);
    Ok(Binding {
        replica,
        began_empty,
        is_hosted,
        is_named_alone: is_named_alone(spec.node, configured, log)?,
        data_directory: snapshots.data_directory(),
    })
}

/// As [`begin_with`], and tells the tracker of builds.
fn begin_tracked(
    applier: &mut Applier,
    state: Option<&SnapshotMeta>,
    kept: Option<LogId>,
    mut tracker: Option<&mut BuildTracker>,
) -> Result<(), StartError> {
    if let Some(tracker) = &tracker {
        applier.build = Some(tracker.build());
        applier.wait_at_unknown_entries();
    }

    begin_with(applier, state, kept, tracker.as_deref())?;
    if let Some(tracker) = &mut tracker {
        tracker.begin(applier.is_on_disk().map_err(StartError::StateMachine)?);
    }
    Ok(())
}

/// Performs steps 0 to 2 of the list at the top of this file.
fn claim_stores(
    spec: &ReplicaSpec,
    stores: &mut Stores,
    snapshots: &Arc<NodeSnapshots>,
    machine: &dyn StateMachine,
    process: Process<'_>,
) -> Result<Claimed, StartError> {
    MigrationMarker::check(stores.stable.as_ref())?;
    ProtectiveStop::check(stores.stable.as_ref())?;
    join_later_epoch(spec, stores)?;

    let Stores { log, stable, .. } = stores;
    let mut list = snapshots.list()?;
    let unreadable = snapshots.damaged()?.into_iter().next();
    let hard_state = HardState::load(stable.as_ref())?;
    let contents = contents(log.bounds()?.last, hard_state, &list, unreadable.as_ref());
    let before = FormerIncarnations::load(stable.as_ref())?;
    let damaged_before = before.filter(|former| !former.stores_were_empty);
    let identity = claim(
        spec,
        stable.as_mut(),
        contents.as_deref(),
        damaged_before.as_ref(),
    )?;

    let joins_host = matches!(process, Process::Host) && spec.initial_membership.is_none();
    if contents.is_none() && damaged_before.is_none() && !joins_host {
        let initial_state = match process {
            Process::Lone(state) => state,
            Process::Host => None,
        };
        let first_snapshot = bootstrap(
            spec,
            identity,
            initial_state,
            machine,
            snapshots,
            log.as_mut(),
        )?;
        list.extend(first_snapshot);
    }

    let is_repairing = damaged_before.is_some_and(|former| !former.is_repaired);
    Ok(Claimed {
        identity,
        hard_state,
        list,
        is_repairing,
        knows_all_snapshots: contents.is_some() && unreadable.is_none() && !is_repairing,
        unreadable,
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
    let loads = if base.is_some() {
        "continues from its snapshot, and "
    } else {
        ""
    };

    tracing::info!(
        %identity,
        snapshot,
        %committed,
        log = %last,
        "stores recovered: the node {loads}applies its log through `committed`{waits}"
    );
}

/// Restores the base, unless the machine has a later state of its own.
fn begin_with(
    applier: &mut Applier,
    base: Option<&SnapshotMeta>,
    kept: Option<LogId>,
    builds: Option<&BuildTracker>,
) -> Result<(), StartError> {
    let Some(base) = base.filter(|base| kept.is_none_or(|id| id.index < base.id().index)) else {
        return applier.tell_membership().map_err(StartError::StateMachine);
    };
    let snapshot = base.id();

    let mut restored = applier.restore(base).map(drop);
    // If this build has received a snapshot that it is too old to load, it goes on waiting for an
    // upgrade. If the snapshot is from before this build first started, the program was rolled
    // back, and the start fails.
    if builds.is_some_and(|tracker| tracker.foreign_through() < snapshot.index) {
        restored =
            restored.or_else(|reason| applier.halt_or_fail(reason, &mut Progress::default()));
    }
    restored.map_err(|reason| StartError::Restore { snapshot, reason })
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
    if let Some(found) = before.filter(|owner| *owner != expected(owner.incarnation, owner.epoch)) {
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
    // A group of a later epoch was recovered. Nodes join it, and never bootstrap it again.
    let may_bootstrap = identity.epoch == RecoveryEpoch::default();
    let Some(membership) = spec.initial_membership.clone().filter(|_| may_bootstrap) else {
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

/// In a host: writes steps 1 and 2 to empty stores without an fsync, so that many new replicas
/// share one. Blocks.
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
    mut corruption: Option<StoreError>,
    purged: LogId,
    kept: Option<LogId>,
) -> Result<Option<SnapshotMeta>, StartError> {
    let reaches = |meta: &SnapshotMeta| meta.id().index >= purged.index;
    let mut usable = list.into_iter().filter(reaches).peekable();
    while let Some(meta) = usable.next() {
        let is_restored = kept.is_none_or(|id| id.index < meta.id().index);
        // If there is no other snapshot, restoring this one finds any corruption too, and the data
        // is read only once.
        let has_other = usable.peek().is_some() || purged == LogId::ORIGIN;
        let opened = match is_restored && snapshots.is_placeholder(&meta)? {
            true => Err(machine_behind(&meta, kept)),
            false => open(snapshots, &meta, is_restored && has_other),
        };

        match opened {
            Ok(()) => return Ok(Some(meta)),
            Err(error) if error.is_damage() => {
                tracing::warn!(%error, "a snapshot is corrupt: falling back to the previous one");
                corruption.get_or_insert(error);
            }
            Err(error) => return Err(error.into()),
        }
    }

    match corruption {
        // Without the snapshot the log would not be the whole history.
        Some(error) if purged != LogId::ORIGIN => Err(error.into()),
        _ => Ok(None),
    }
}

/// The base snapshot of a node that runs without a state, and so needs only the header. If the
/// stores can rebuild the state, a stand-in fails here instead, so that the real state machine
/// takes over. A checkpoint cannot rebuild it, because it shares its files with the state. If the
/// rebuild would replay commands of a different build, which may give different results, the node
/// first asks for its leader's snapshot.
fn base_without_state(
    machine: &mut dyn StateMachine,
    snapshots: &NodeSnapshots,
    mut list: Vec<SnapshotMeta>,
    purged: LogId,
    builds: Option<&mut BuildTracker>,
) -> Result<Option<SnapshotMeta>, StartError> {
    list.retain(|meta| meta.id().index >= purged.index);
    let rebuild_base = || {
        let whole = list.iter().find(|meta| open(snapshots, meta, true).is_ok());
        whole
            .map(SnapshotMeta::id)
            .or((purged == LogId::ORIGIN).then_some(purged))
    };

    if machine.is_stand_in()
        && let Some(base) = rebuild_base()
        && let Err(gives_way) = machine.apply(&[])
    {
        let reason = StopReason::StateMachine(Arc::new(gives_way));
        match builds.filter(|tracker| base.index < tracker.foreign_through()) {
            Some(tracker) => tracker.local_rebuild = Some(Box::new(reason)),
            None => return Err(StartError::StateMachine(reason)),
        }
    }

    Ok(list.into_iter().next())
}

/// The last entry that the state machine's own storage covers. That is the end of the `newest`
/// snapshot if no entry between the two changes the state.
fn kept_by(
    machine: &dyn StateMachine,
    newest: Option<&SnapshotMeta>,
    reader: &mut dyn LogReader,
    bounds: &LogBounds,
) -> Result<Option<LogId>, StoreError> {
    let kept = machine.last_applied();
    if let (Some(own), Some(newest)) = (kept, newest.map(SnapshotMeta::id))
        && lacks_nothing(reader, bounds, own, newest)?
    {
        return Ok(Some(newest));
    }
    Ok(kept)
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
    // No node dials a sole member, so it may have a dummy address such as port 0.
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

/// Moves stores to the later recovery epoch of `spec`, if they hold no more than an initial
/// membership. That entry is removed first, so after a crash the stores are empty and this is
/// repeated. Blocks.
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
