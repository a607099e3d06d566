//! [`Groups`], the state of all groups of a host. This file has only the data. The other files of
//! this folder have the functions, one file for each concern. `groups/mod.rs` defines the terms,
//! such as *turn*, *link*, *host change* and *sweep*.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::Arc;

use rand_core::SeedableRng;
use rand_pcg::Pcg64Mcg;
use tokio::sync::Notify;

use super::agenda::Agenda;
use super::copy_index::CopyIndex;
use super::driver::Driver;
use super::neighbor::Neighbor;
use super::permits::Permits;
use super::slots::Slots;
use super::verdicts::Verdicts;
use crate::address::AddressForm;
use crate::config::Config;
use crate::consensus::Effects;
use crate::host::catalog::Tombstone;
use crate::host::limits::HostLimits;
use crate::host::status::HostCounters;
use crate::id::{GroupId, NodeId};
use crate::node::StopReason;
use crate::replica::Queues;
use crate::replica::api::latency::SharedLatencies;
use crate::replica::builds::ledger::BuildLedger;
use crate::replica::program::HookSlot;
use crate::replica::requests::request::ReplicaKey;
use crate::time::Timestamp;
use crate::transport::HostIdentity;

/// The largest number of members of a hosted group. Each needs a link, and the event loop serves
/// all links.
pub(crate) const MEMBERS_MAX: usize = 1_024;

/// All replicas of a host, with its links, its catalog and its limits. It has no thread, timer or
/// I/O.
pub struct Groups<D: Driver> {
    /// Does the I/O.
    pub driver: D,
    pub(super) settings: Settings,
    /// The key of the only replica, if this is a lone node. A lone node has neither links nor a
    /// catalog, and its elections are never queued.
    pub(super) lone: Option<ReplicaKey>,
    pub(super) now: Timestamp,
    pub(super) rng: Pcg64Mcg,
    pub(super) slots: Slots<D::Workers>,
    /// The records of the replicas whose deletion is complete.
    pub(super) tombstones: BTreeMap<GroupId, Tombstone>,
    /// The copies that are kept of deleted replicas.
    pub(super) copies: CopyIndex,
    /// The unfinished starts, repairs and destructions.
    pub(super) agenda: Agenda,
    pub(super) comparisons: Comparisons,
    /// The number of stored replicas that the host's start still waits for. Until it is zero the
    /// host has no links.
    pub(super) opening: usize,

    /// The replicas that have had input since they last [settled](Self::settle), that is, did all
    /// the work that needs no thread.
    pub(super) unsettled: VecDeque<ReplicaKey>,
    /// The replicas that have had input in this turn.
    pub(super) touched: Vec<ReplicaKey>,
    /// The replicas that `finish_some` has skipped because a timeout is due. They return to
    /// `unsettled` and `touched` after the last input of this turn.
    pub(super) postponed: Vec<ReplicaKey>,
    /// The deadline of each replica that has one. Idle replicas have none.
    pub(super) deadlines: BTreeSet<(Timestamp, ReplicaKey)>,
    /// Buffers that are lent to whichever replica handles an input, so that idle replicas need
    /// none.
    pub(super) queues: Option<Box<Queues>>,
    pub(super) effects: Effects,

    pub(super) neighbors: BTreeMap<NodeId, Neighbor>,
    /// The address that each host has advertised, and the value of `host_change` when that changed.
    /// A host advertises it only when it connects, which may be long before it is a neighbor.
    pub(super) stated: BTreeMap<NodeId, (String, u64)>,
    /// The address that each lone node has advertised in its group. It is kept here because the
    /// node's connection may outlast a restart of this host's replica.
    pub(super) stated_by_lone: BTreeMap<(GroupId, NodeId), String>,
    /// The hosts that were reported as too old, and have sent no valid heartbeat since.
    pub(super) old_hosts: BTreeSet<NodeId>,
    pub(super) next_heartbeat: Timestamp,
    /// The time at which a link last changed, or carried a notice.
    pub(super) links_busy_at: Timestamp,
    /// Whether the driver must be told the neighbors' addresses again.
    pub(super) has_new_addresses: bool,
    /// The number of group messages received in this turn.
    pub(super) received: usize,
    /// Whether messages queue up on any link.
    pub(super) is_overloaded: bool,

    /// A counter that rises with each change that concerns many replicas. A replica with a lower
    /// `Hosted::host_change` is brought up to date by the sweep, or before its next input.
    pub(super) host_change: u64,
    pub(super) sweep: Sweep,
    pub(super) pacing: Pacing,
    pub(super) disk: DiskState,
    pub(super) space: SpaceChecks,
    pub(super) sums: Sums,
    pub(super) verdicts: Verdicts,
    /// The changes that `raft-cluster` has not fetched yet. `None` unless it follows this host.
    pub(super) changes: Option<Changes>,
    /// The number of groups that each node leads, as far as the replicas know.
    pub(super) leaders: BTreeMap<NodeId, usize>,
    pub(super) is_draining: bool,
    /// The value of `host_change` at the last rebalance.
    pub(super) handover_change: u64,
    /// During a shutdown: the time at which the host stops even if it still leads groups.
    pub(super) leaves_at: Option<Timestamp>,
    pub(super) stop: Option<StopReason>,

    pub(super) counters: HostCounters,
    pub(super) latencies: SharedLatencies,
    /// The counters as of the last summary line that was logged, and the time of that line.
    pub(super) logged: (HostCounters, Timestamp),
}

/// The settings of a host, which are fixed while it runs.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// The host.
    pub identity: HostIdentity,
    /// The settings with which each replica starts.
    pub config: Arc<Config>,
    /// The limits of the whole host.
    pub limits: HostLimits,
    /// The calls to the service that runs the host.
    pub hooks: HookSlot,
    /// The form of the transport's addresses.
    pub address_form: AddressForm,
    /// The address that this host advertises to others, if one is configured.
    pub stated_address: Option<String>,
    /// The largest number of notices to one host that are sent and not acknowledged.
    pub notices_max: usize,
    /// The largest number of slots that one turn visits for a sweep, and for deadlines.
    pub slice: usize,
    /// [`Groups::finish_some`] acts once this many replicas have had input.
    pub finished_together: usize,
    /// Set if the host records which builds of the program have applied its entries.
    pub(crate) ledger: Option<Arc<BuildLedger>>,
}

/// The groups that have changed since `raft-cluster` last called `survey`, and the signal that
/// wakes it.
#[derive(Debug)]
pub(super) struct Changes {
    pub(super) signal: Arc<Notify>,
    pub(super) groups: BTreeSet<GroupId>,
}

/// The scheduled verifications of the groups that this host leads (see `comparisons`).
#[derive(Debug, Default)]
pub(super) struct Comparisons {
    pub(super) queue: VecDeque<ReplicaKey>,
    /// The replica whose comparison began last, until it reports how long that took.
    pub(super) current: Option<ReplicaKey>,
    /// The earliest time at which the next comparison may begin.
    pub(super) free_at: Timestamp,
}

/// A walk over all slots, in slices.
#[derive(Debug, Default)]
pub(super) struct Sweep {
    /// The index of the slot that was visited last.
    pub(super) next: usize,
    /// The number of slots that are still to be visited since the last host change.
    pub(super) left: usize,
    /// The size of the slot table when `left` was computed, to detect slots that were added since.
    pub(super) slots: usize,
    /// The slot indexes of the leaders that the sweep has reached, and that wait for a permit. They
    /// keep their places if further host changes come.
    pub(super) leaders: VecDeque<usize>,
}

/// The queues and permits that limit how much work starts at once (see `pacing`).
#[derive(Debug)]
pub(super) struct Pacing {
    /// The waiting replicas, indexed by [`Queue`].
    pub(super) queues: [VecDeque<ReplicaKey>; 6],
    /// The permits for elections, creations and leadership transfers.
    pub(super) campaigns: Permits,
    /// The permits for leaders that bring their followers up to date after a host change.
    pub(super) rounds: Permits,
    /// The earliest time for the next work that is limited to `retries_per_second`.
    pub(super) next_slow: Timestamp,
}

/// The queues of [`Pacing`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Queue {
    /// Elections for which a caller waits, or in which this node is the preferred candidate.
    Urgent,
    Elections,
    Creations,
    Handovers,
    /// Elections that have failed, and repeated invitations.
    Retries,
    /// Replicas that should purge their logs to free space.
    Compactions,
}

/// The state of the host's disk.
#[derive(Debug, Default)]
pub(super) struct DiskState {
    pub(super) is_full: bool,
    pub(super) free: u64,
    pub(super) is_stalled: bool,
    /// The time of the store's last commit or fsync, or the time at which a write began to wait, if
    /// that is later.
    pub(super) progressed: Timestamp,
    /// The time of the last fsync that the store has reported.
    pub(super) fsynced: Timestamp,
    /// The number of jobs that wait for the disk on behalf of replicas that start or are deleted.
    pub(super) awaited_jobs: usize,
    /// As `progressed`, for those jobs.
    pub(super) jobs_progressed: Timestamp,
}

/// The checks of the space that the logs take.
#[derive(Debug, Default)]
pub(super) struct SpaceChecks {
    pub(super) checked_at: Timestamp,
    /// The number of times that the pause after a check has doubled.
    pub(super) doublings: u32,
    /// Whether the log thread was asked for a check, and has not reported yet.
    pub(super) is_checking: bool,
    /// Whether the store was within its limit after the last heavy writes.
    pub(super) is_settled: bool,
    /// A replica in [`Queue::Compactions`] keeps a log of up to this size.
    pub(super) share_bytes: u64,
}

/// Sums over the running replicas.
#[derive(Debug, Default)]
pub(super) struct Sums {
    pub(super) unapplied: SharedBytes,
    pub(super) cached: SharedBytes,
    pub(super) log_bytes: u64,
    /// The number of replicas that wait for a write to their log.
    pub(super) writing: usize,
    /// The number of replicas that are transferring their leadership.
    pub(super) handing_over: usize,
    /// The transfers that were begun for the last drain or rebalance.
    pub(super) handovers: usize,
}

/// A byte limit that all replicas share, with its current use.
#[derive(Debug, Default)]
pub(super) struct SharedBytes {
    pub(super) bytes: usize,
    /// The number of replicas that use any bytes.
    pub(super) users: usize,
}

impl Settings {
    /// The settings of a host whose transport takes any address.
    pub fn new(identity: HostIdentity, config: Config, limits: HostLimits) -> Self {
        Self {
            identity,
            config: Arc::new(config),
            limits,
            hooks: HookSlot::default(),
            address_form: AddressForm::Opaque,
            stated_address: None,
            notices_max: 4_096,
            slice: 256,
            finished_together: 16,
            ledger: None,
        }
    }
}

impl<D: Driver> Groups<D> {
    /// A host without groups. `seed` must differ between hosts, and between the starts of one host.
    pub fn new(driver: D, settings: Settings, seed: u64, now: Timestamp) -> Self {
        let (campaigns_max, timeout) = (
            settings.limits.campaigns_max,
            settings.config.election_timeout,
        );

        Self {
            driver,
            settings,
            lone: None,
            now,
            rng: Pcg64Mcg::seed_from_u64(seed),
            slots: Slots::new(),
            tombstones: BTreeMap::new(),
            copies: CopyIndex::default(),
            agenda: Agenda::default(),
            comparisons: Comparisons::default(),
            opening: 0,
            unsettled: VecDeque::new(),
            touched: Vec::new(),
            postponed: Vec::new(),
            deadlines: BTreeSet::new(),
            queues: None,
            effects: Effects::new(),
            neighbors: BTreeMap::new(),
            stated: BTreeMap::new(),
            stated_by_lone: BTreeMap::new(),
            old_hosts: BTreeSet::new(),
            next_heartbeat: now,
            links_busy_at: now,
            has_new_addresses: false,
            received: 0,
            is_overloaded: false,
            host_change: 1,
            sweep: Sweep::default(),
            pacing: Pacing {
                queues: Default::default(),
                campaigns: Permits::new(campaigns_max, timeout),
                rounds: Permits::new(campaigns_max, timeout),
                next_slow: now,
            },
            disk: DiskState::default(),
            space: SpaceChecks {
                checked_at: now,
                ..SpaceChecks::default()
            },
            sums: Sums::default(),
            verdicts: Verdicts::default(),
            changes: None,
            leaders: BTreeMap::new(),
            is_draining: false,
            handover_change: 0,
            leaves_at: None,
            stop: None,
            counters: HostCounters::default(),
            latencies: SharedLatencies::default(),
            logged: (HostCounters::default(), now),
        }
    }

    pub(super) fn id(&self) -> NodeId {
        self.settings.identity.node
    }

    /// Starts a sweep, because something has changed that concerns many replicas. Returns the
    /// number of this host change.
    pub(super) fn announce(&mut self) -> u64 {
        self.host_change += 1;
        (self.sweep.left, self.sweep.slots) = (self.slots.capacity(), self.slots.capacity());
        self.host_change
    }
}

impl Pacing {
    #[expect(clippy::indexing_slicing, reason = "the table has every queue")]
    pub(super) fn queue(&mut self, queue: Queue) -> &mut VecDeque<ReplicaKey> {
        &mut self.queues[queue as usize]
    }

    #[expect(clippy::indexing_slicing, reason = "the table has every queue")]
    pub(super) fn waiting(&self, queue: Queue) -> usize {
        self.queues[queue as usize].len()
    }
}

impl SharedBytes {
    /// Records that a replica's use has changed from `former` to `bytes`.
    pub(super) fn change(&mut self, former: usize, bytes: usize) {
        self.bytes = self.bytes - former + bytes;
        self.users = self.users - usize::from(former > 0) + usize::from(bytes > 0);
    }

    /// How many bytes a replica that uses `own` now may use: all that are free, and at least an
    /// equal share.
    pub(super) fn share(&self, own: usize, bytes_max: usize) -> usize {
        let equal = bytes_max / (self.users + usize::from(own == 0));
        equal.max(bytes_max.saturating_sub(self.bytes - own))
    }
}

impl<D: Driver> fmt::Debug for Groups<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Groups")
            .field("identity", &self.settings.identity)
            .field("groups", &self.slots.counts)
            .finish_non_exhaustive()
    }
}
