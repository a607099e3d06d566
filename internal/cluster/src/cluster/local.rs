//! The state that the directory's background tasks and API calls share on one host.
//!
//! It gives access to the host, to the host's replica of the directory, and to the other hosts. It
//! also explains why the directory is unavailable when it is. The parent module defines the
//! terms *copy*, *census*, *roster* and *silent*.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use parking_lot::Mutex;
use raft_core::host::{GroupState, Host, LinkState};
use raft_core::id::GroupId;
use raft_core::internal::cluster::{Holding, HostLayer, ReplicaView};
use tokio::time::Instant;

use super::contacts::{Contacts, Exclusion};
use super::current::CurrentReplica;
use super::errors::{NO_QUORUM, no_directory};
use super::inbox::Inboxes;
use super::messages::{Answer, Environment, Hello, Question, Request, Ties};
use super::options::DirectoryOptions;
use super::permits::Permits;
use super::state::{LocalCopy, Profile, was_removed};
use crate::api::Problem;
use crate::api::directory::{GroupRecord, HostRecord, HostState};
use crate::directory_id::are_related;

pub(super) struct LocalContext {
    pub(super) id: u64,
    pub(super) host: Host,
    /// The host's internal API, which also reaches the replicas of directories.
    pub(super) layer: HostLayer,
    pub(super) options: DirectoryOptions,
    pub(super) environment: Box<dyn Environment>,
    pub(super) view: Mutex<Arc<LocalView>>,
    pub(super) contacts: Mutex<Contacts>,
    pub(super) permits: Mutex<Permits>,
    /// Why each blocked move is blocked, by the id of a group that this host leads.
    pub(super) waits: Mutex<BTreeMap<u64, String>>,
    /// The hosts that have lately had no room for a new group, with the time and the reason.
    pub(super) full_hosts: Mutex<BTreeMap<u64, (Instant, String)>>,
    /// The groups into which this host is loading a backup.
    pub(super) loading: Mutex<BTreeSet<u64>>,
    /// The groups that the directory records as forgotten (given up as lost), and of which this
    /// host still has a replica without a leader.
    pub(super) forgotten: Mutex<BTreeSet<u64>>,
    /// Whether this process has reported all its groups to a directory, on joining or in a census.
    pub(super) has_told_groups: AtomicBool,
    /// The path of the marker file that records such a report across restarts. `None` unless
    /// corruption has made the store lose an unknown set of groups. See `verdict::note_report`.
    pub(super) loss_marker: Option<PathBuf>,
    pub(super) started: Instant,
    /// Whether calls have stopped waiting for the copy's first catch-up after the start.
    pub(super) is_past_start: AtomicBool,
    pub(super) inboxes: Inboxes,
}

/// The host's links and directory replicas, as of the last survey by the `watch` task.
#[derive(Default)]
pub(super) struct LocalView {
    pub(super) links: BTreeMap<u64, LinkState>,
    /// The replica of the directory with the greatest id, which supersedes all others.
    pub(super) directory: Option<ReplicaView>,
    /// The older directories of which this host still has a replica.
    pub(super) superseded: Vec<GroupId>,
}

/// The timeout of a request that a host answers from memory.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(2);

impl LocalContext {
    pub(super) fn new(
        host: Host,
        options: DirectoryOptions,
        environment: Box<dyn Environment>,
    ) -> Self {
        Self {
            id: host.id().get(),
            layer: HostLayer::new(host.clone()),
            loss_marker: host
                .unnamed_loss()
                .map(|record| record.with_extension("unverifiable")),
            host,
            options,
            environment,
            view: Mutex::default(),
            contacts: Mutex::default(),
            permits: Mutex::default(),
            waits: Mutex::default(),
            full_hosts: Mutex::default(),
            loading: Mutex::default(),
            forgotten: Mutex::default(),
            has_told_groups: AtomicBool::new(false),
            started: Instant::now(),
            is_past_start: AtomicBool::new(false),
            inboxes: Inboxes::default(),
        }
    }

    pub(super) fn view(&self) -> Arc<LocalView> {
        Arc::clone(&self.view.lock())
    }

    /// The timeout of a step that needs a quorum. It is long enough for an election.
    pub(super) fn quorum_within(&self) -> Duration {
        ANSWER_WITHIN.max(4 * self.host.config().election_timeout)
    }

    pub(super) fn copy(&self) -> Option<Arc<LocalCopy>> {
        self.options.copies.get(self.view().directory_id()?)
    }

    /// This host's running replica of the directory. The error says why there is none to use.
    pub(super) fn current(&self) -> Result<CurrentReplica, Problem> {
        if let Some(exclusion) = self.outranked() {
            return Err(no_directory(&exclusion.reason));
        }

        let id = self
            .view()
            .directory_id()
            .ok_or_else(|| no_directory(&self.absence()))?;
        match (self.layer.node(id), self.options.copies.get(id)) {
            (Some(node), Some(copy)) => Ok(CurrentReplica {
                node,
                copy,
                within: self.quorum_within(),
            }),
            _ => Err(Problem::unavailable(&format!(
                "the directory's replica on host {} does not run: if that lasts, see the host's log, and restart the host",
                self.id
            ))),
        }
    }

    /// Returns the replica once it has everything that the directory has committed.
    pub(super) async fn refreshed(&self) -> Result<CurrentReplica, Problem> {
        let current = self.current()?;
        current.refresh().await?;
        Ok(current)
    }

    /// `Some` if the cluster uses a directory with a greater id than this host's own, which
    /// therefore must not decide anything.
    pub(super) fn outranked(&self) -> Option<Exclusion> {
        let exclusion = self.contacts.lock().exclusion.clone()?;
        let view = self.view();
        let own = view
            .directory_id()
            .filter(|own| *own < exclusion.directory)?;

        // A superseded directory without a leader cannot decide anything anyway. Its own "no
        // quorum" error also stays correct if the newer directory is lost.
        let is_harmless = are_related(own, exclusion.directory) && view.leader().is_none();
        (!is_harmless).then_some(exclusion)
    }

    /// Why this host has no directory, and how to fix that.
    pub(super) fn absence(&self) -> String {
        let contacts = self.contacts.lock();
        let mut hellos = contacts.hellos.values();
        let disk = contacts.disk.unwrap_or_default();

        // Check for a lost directory before reporting an exclusion, which is void once the
        // directory that issued it is lost. A new directory may be waiting for this very host.
        let is_lost = hellos
            .clone()
            .any(|it| it.ties.former.is_some() && !it.ties.is_retired)
            && hellos.clone().all(|it| it.directory.is_none());
        if is_lost {
            return LOST.to_owned();
        }
        if let Some(exclusion) = &contacts.exclusion {
            return exclusion.reason.clone();
        }
        if disk.is_retired() {
            return was_removed(self.id);
        }

        match contacts.unanswered.as_deref() {
            _ if hellos.clone().any(|it| it.is_led) => {
                format!(
                    "host {} is joining the cluster: if that lasts, check that the others reach it at {}",
                    self.id, self.options.address
                )
            }
            _ if hellos.clone().any(|it| it.directory.is_some()) => NO_QUORUM.to_owned(),
            _ if disk.former.is_some() => LOST.to_owned(),
            _ if hellos.clone().any(|it| it.ties.is_retired) => format!(
                "host {} reaches only hosts that were removed from their cluster: give it `join` with the HTTP address of a \
                 current host. If none is left, use `raftctl hosts rebuild`",
                self.id
            ),
            _ if contacts.awaits_operator => AWAITS_OPERATOR.to_owned(),
            _ if self.options.only_joins && hellos.clone().all(|it| it.ties.only_joins) => format!(
                "host {} has found no cluster to join: check that `join` has the HTTP address of a running host of the \
                 cluster. The first hosts of a new cluster need `[peers]` instead",
                self.id
            ),
            None | Some([]) => match hellos.find(|it| !it.reaches_all) {
                Some(waiting) => format!(
                    "the cluster has no directory until host {} reaches all hosts that it knows. If one is gone permanently, use \
                     `raftctl hosts rebuild`",
                    waiting.id
                ),
                None => "the hosts are forming the cluster's directory: try again".to_owned(),
            },
            Some(hosts) => format!(
                "the cluster has no directory until these run with one, and answer: {}. If they are gone permanently, use \
                 `raftctl hosts rebuild`",
                hosts.join(", ")
            ),
        }
    }

    /// The hosts in the directory, in the order of their ids.
    pub(super) fn roster(&self) -> Vec<HostRecord> {
        let Some(copy) = self.copy() else {
            return Vec::new();
        };
        let view = self.view();
        let state = copy.read();
        state
            .hosts
            .iter()
            .map(|(id, it)| it.record(*id, *id == self.id || view.hears(*id)))
            .collect()
    }

    /// The other hosts that the configuration, a membership or any copy names, unless the newest copy has retired them.
    pub(super) fn known_hosts(&self) -> BTreeSet<u64> {
        let mut known = BTreeSet::from_iter(self.options.peers.keys().copied());
        let view = self.view();
        known.extend(view.links.keys());
        for (_, copy) in self.options.copies.all().iter().rev() {
            for (id, host) in &copy.read().hosts {
                match host.state {
                    HostState::Retired => known.remove(id),
                    _ => known.insert(*id),
                };
            }
        }
        known.retain(|id| *id != self.id && view.links.get(id) != Some(&LinkState::Lone));
        known
    }

    /// Looks a name up in the newest copy that has it, including the copies of former directories.
    pub(super) fn find_in_copies(&self, name: &str) -> Option<GroupRecord> {
        // Skip the copy of a retired host, which is never updated, and that of a host which has
        // bootstrapped alone, whose groups are not the cluster's.
        let disk = self.contacts.lock().disk.unwrap_or_default();
        let lost = disk.former.filter(|_| !disk.is_retired());
        let newest = self
            .view()
            .directory_id()
            .or(lost)
            .filter(|_| self.outranked().is_none())?;

        let copies = self.options.copies.all();
        copies
            .iter()
            .filter(|(id, _)| are_related(*id, newest))
            .find_map(|(_, copy)| copy.read().named(name).map(|(id, it)| it.record(id)))
    }

    /// What this host has of each group, in the same order: a replica, a tombstone, or nothing.
    pub(super) async fn holdings(&self, groups: &[u64]) -> Result<Vec<Holding>, Problem> {
        let ids = groups.iter().copied().map(GroupId::new).collect();
        Ok(self.layer.holdings(ids).await?)
    }

    pub(super) fn profile(&self) -> Profile {
        Profile {
            address: self.options.address.clone(),
            url: self.environment.own_url(),
            zone: self.options.placement.zone.clone(),
            weight: self.options.placement.weight,
        }
    }

    /// The greeting that this host sends to other hosts.
    pub(super) fn hello(&self) -> Hello {
        let view = self.view();
        let ties = self.ties(&view);
        Hello {
            id: self.id,
            profile: self.profile(),
            directory: view.directory_id(),
            epoch: view.directory.as_ref().map_or(0, |it| it.epoch.get()),
            is_led: view.leader().is_some(),
            reaches_all: self
                .contacts
                .lock()
                .unanswered
                .as_ref()
                .is_some_and(Vec::is_empty),
            ties,
        }
    }

    fn ties(&self, view: &LocalView) -> Ties {
        let disk = self.contacts.lock().disk.unwrap_or_default();
        let mut ties = Ties {
            knows_rejoin: true,
            former: disk.former,
            is_retired: disk.is_retired() && view.directory.is_none(),
            only_joins: self.options.only_joins,
            bootstrap: view.directory.as_ref().and_then(|it| it.bootstrap),
            // After a restart, the copy is empty for a moment. So judge by the disk, to keep the
            // host from switching clusters meanwhile.
            is_established: match &view.directory {
                Some(replica) => disk.has_groups || replica.state == GroupState::Starting,
                None => disk.is_in_use,
            },
            outranked_at: self.outranked().and_then(|it| it.url),
            ..Ties::default()
        };

        if self.options.only_joins && view.directory.is_none() {
            ties.listed.clone_from(&self.contacts.lock().listed);
        }

        if let Some(copy) = self.copy().filter(|it| it.read().census_epoch.is_some()) {
            let state = copy.read();
            // `is_upgraded` is set after the first census, and survives a rebuild or a recovery.
            let was_complete = state.is_complete || state.is_upgraded;
            ties.is_complete = state.is_complete;
            ties.is_established = was_complete && state.hosts.len() > 1 && !state.groups.is_empty();
        }
        ties
    }

    /// Sends a request to another host, at its last known URL.
    pub(super) async fn ask(&self, host: u64, question: Question, within: Duration) -> Answer {
        let greeted = self
            .contacts
            .lock()
            .hellos
            .get(&host)
            .and_then(|it| it.profile.url.clone());
        let recorded = || self.copy()?.read().hosts.get(&host)?.profile.url.clone();
        match greeted.or_else(recorded) {
            Some(url) => self.ask_at(&url, Some(host), question, within).await,
            None => Answer::Failed(format!(
                "host {host} has not told the URL of its admin API: give it one"
            )),
        }
    }

    /// Sends a request to the admin API at `url`. With `to`, only the host with that id handles it.
    pub(super) async fn ask_at(
        &self,
        url: &str,
        to: Option<u64>,
        question: Question,
        within: Duration,
    ) -> Answer {
        let request = Request {
            cluster: self.host.identity().cluster.to_string(),
            from: self.id,
            to,
            question,
        };
        self.environment
            .ask(url, &request, within)
            .await
            .unwrap_or_else(Answer::Failed)
    }
}

impl LocalView {
    pub(super) fn directory_id(&self) -> Option<GroupId> {
        Some(self.directory.as_ref()?.info.id)
    }

    /// The leader of the directory.
    pub(super) fn leader(&self) -> Option<u64> {
        Some(self.directory.as_ref()?.leader?.get())
    }

    /// Whether the link to `host` is up.
    pub(super) fn hears(&self, host: u64) -> bool {
        self.links.get(&host) == Some(&LinkState::Up)
    }
}

pub(super) const AWAITS_OPERATOR: &str = "the hosts have found no cluster to join, because they reach only each other, and none \
    has been in one. If the cluster is new or has lost all its disks, start all its hosts, and use `raftctl hosts rebuild` once. \
    Otherwise start the hosts that have its data, and check that `join` has the HTTP address of one";

const LOST: &str = "no host that answers has the cluster's directory: start the other hosts, or use `raftctl hosts rebuild` if \
                    it is lost";
