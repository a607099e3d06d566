//! The public handle to the directory, which programs and the admin API use. Most methods add
//! retries and a deadline to one attempt in a sibling module.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use futures_util::future::BoxFuture;
use raft_base::erased::join_all;
use raft_core::host::{Host, HostStatus};
use raft_core::id::{FoundingId, GroupId, NodeId};
use raft_core::internal::cluster::Holding;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::answer::answer;
use super::creation::{Creation, check_label};
use super::current::{CurrentReplica, SLICE, UPGRADE_NEEDED};
use super::destruction::{await_other_copies, commit_destruction, destroy, is_being_destroyed};
use super::eligibility::{
    check_sole_cluster, expects_directory, must_not_serve, outsider_reason, recorded_bootstrap,
};
use super::errors::{invalid, no_group, rejected};
use super::host_changes::HostChanges;
use super::last_backup::{back_up, back_up_alone};
use super::local::{ANSWER_WITHIN, LocalContext};
use super::messages::{Answer, Environment, Question, Request};
use super::options::{DirectoryOptions, check_replicas};
use super::placement::{host, without};
use super::report::{self, ReportCache, is_reachable};
use super::reserved;
use super::restore::Restores;
use super::search::{Shortfall, select};
use super::startup::{await_first_refresh, await_formation};
use super::state::{Command, GroupChange};
use super::{tasks, verdict};
use crate::api::directory::{
    DirectoryReport, DirectoryState, GroupRecord, HostRecord, MoveList, NewHost, NewPlacedGroup,
    RecordList, RecordState,
};
use crate::api::restore::RestoreStep;
use crate::api::{HostVerdict, Problem};
use crate::autopilot::Autopilot;

/// The directory of a cluster's hosts and groups. Get it from
/// `raft_admin::server::HostAdmin::directory`. Clones refer to the same directory.
///
/// Every host keeps a local *copy* of the directory, which may lag. A new, rebuilt or recovered
/// directory first takes a *census*, in which every host reports its groups. Until that is done,
/// changes, lists and look-ups by id wait: for up to 10 s, or up to 1 s if a required host does not
/// answer.
///
/// Every call works on any host, and is idempotent. A change is durable on a quorum when its call
/// returns. The errors are:
///
/// | status | code | meaning |
/// |---|---|---|
/// | 400, 409 | `refused` | The request is invalid, or contradicts the directory. |
/// | 404 | `no_group` | The group does not exist. |
/// | 503 | `no_directory` | The cluster has no directory yet, or this host is not in it. |
/// | 503 | `unavailable` | The directory cannot answer or commit now. A change may still take effect. |
#[derive(Clone)]
pub struct Directory {
    local: Arc<LocalContext>,
    /// The cached totals for `report`.
    sums: Arc<ReportCache>,
    /// The tasks end with the last handle, or with the host.
    _tasks: Arc<JoinSet<()>>,
}

/// Exponential backoff between the attempts of one call.
struct Retries {
    pause: Duration,
    deadline: Instant,
}

const CREATE_WITHIN: Duration = Duration::from_secs(30);
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(500);
const PAGE_MAX: usize = 10_000;

impl Directory {
    /// Starts the tasks. Call this within a Tokio runtime.
    #[doc(hidden)]
    pub fn start(
        host: Host,
        options: DirectoryOptions,
        autopilot: Autopilot,
        environment: Box<dyn Environment>,
    ) -> Self {
        let local = Arc::new(LocalContext::new(host, options, environment));

        let weak = Arc::downgrade(&local);
        local.layer.hide_replicas(move |group, bootstrap| {
            weak.upgrade()
                .is_some_and(|local| must_not_serve(&local, group, bootstrap))
        });

        Self {
            _tasks: Arc::new(tasks::start(&local, autopilot)),
            sums: Arc::default(),
            local,
        }
    }

    /// Waits, without a deadline, until groups can be created through this host.
    ///
    /// # Errors
    /// If the host stops first.
    pub async fn ready(&self) -> Result<(), Problem> {
        const LOOK_EVERY: Duration = Duration::from_millis(50);
        while self
            .local
            .refreshed()
            .await
            .and_then(|it| it.check_complete())
            .is_err()
        {
            self.local.host.status().await?;
            sleep(LOOK_EVERY).await;
        }
        Ok(())
    }

    /// Returns the live group with this name, and creates and places it if there is none. All
    /// callers get the same group. A name has 1 to 256 bytes and no control characters, and becomes
    /// the group's label.
    ///
    /// Looking up an existing name needs no I/O and no quorum, except that a host which has just
    /// started waits a few seconds for its copy to catch up. If this host knows that the group is
    /// being destroyed, the call waits for the outcome. A host that was partitioned while a group
    /// was destroyed returns that group until its copy has caught up.
    ///
    /// # Errors
    /// As [`Directory::create`].
    pub async fn get_or_create(&self, name: &str) -> Result<GroupRecord, Problem> {
        await_first_refresh(&self.local).await;

        match self.find(name).await {
            Ok(Some(group)) if !is_being_destroyed(&self.local, &group).await? => Ok(group),
            Err(problem) if self.restores().has_name(name) => Err(problem),
            Ok(_) | Err(_) => self.create(NewPlacedGroup::named(name)).await,
        }
    }

    /// Creates and places a group unless it exists, and returns it once it is live. This host does
    /// not necessarily get a replica. Silent hosts get theirs later.
    ///
    /// # Errors
    /// Status 409 if the id or the name belongs to a different group. Status 503 after 30 s, in
    /// which case the creation may still complete.
    pub async fn create(&self, new: NewPlacedGroup) -> Result<GroupRecord, Problem> {
        let mut creation = Creation::new(&self.local, new)?;
        let mut retries = Retries::within(CREATE_WITHIN);
        let mut problem = Problem::unavailable(&"the group is not created yet: try again");
        loop {
            let attempt: BoxFuture<'_, _> = Box::pin(creation.advance());
            match timeout_at(retries.deadline, attempt).await {
                Ok(Ok(group)) => return Ok(group),
                Ok(Err(latest)) => problem = latest,
                Err(_) => return Err(problem),
            }
            retries.pause_after(&problem).await?;
        }
    }

    /// Returns the live group with this name. A name in this host's copy needs no I/O. The result
    /// `None` is linearizable.
    ///
    /// # Errors
    /// Status 503 if the directory is not ready and no reachable host knows the name, or while the
    /// name is being restored.
    pub async fn find(&self, name: &str) -> Result<Option<GroupRecord>, Problem> {
        let cached = || self.cached(self.cached_id(name)?);
        if let Some(group) = cached() {
            return Ok(Some(group));
        }

        let refreshed = self.local.refreshed().await;
        reserved::check_name(&self.local, name)?;
        match refreshed.and_then(|it| it.check_complete()) {
            Ok(()) => match cached() {
                Some(group) => Ok(Some(group)),
                None => {
                    // A restore may have reserved the name since the check above.
                    reserved::check_name(&self.local, name)?;
                    check_sole_cluster(&self.local).map(|()| None)
                }
            },
            Err(problem) => self.find_elsewhere(name).await.map(Some).ok_or(problem),
        }
    }

    /// Asks the other hosts for the name. While the directory has no leader, this host's copy
    /// cannot catch up, but their copies may be more recent.
    fn find_elsewhere<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Option<GroupRecord>> {
        Box::pin(async move {
            let local = &self.local;
            let hosts = Vec::from_iter(local.contacts.lock().hellos.keys().copied());
            let ask = |id| local.ask(id, Question::Find(name.to_owned()), ANSWER_WITHIN);
            let mut found = Vec::from_iter(local.find_in_copies(name));
            for answer in join_all(hosts.into_iter().map(ask)).await {
                if let Answer::Found(group) = answer {
                    found.extend(group);
                }
            }
            found.into_iter().max_by_key(|it| it.id)
        })
    }

    /// The record of a group, in any state. A known id needs no I/O. A group from [`Host::create`] gets its record a moment after
    /// that call has returned.
    ///
    /// # Errors
    /// Status 503 if this host does not know the id, and the directory is not ready.
    pub async fn group(&self, id: GroupId) -> Result<Option<GroupRecord>, Problem> {
        if self.cached(id).is_none() {
            await_formation(&self.local).await;
            self.local.refreshed().await?.check_complete()?;
            check_sole_cluster(&self.local)?;
        }
        Ok(self.cached(id))
    }

    /// The record of a group in this host's copy, which may lag.
    pub fn cached(&self, id: GroupId) -> Option<GroupRecord> {
        self.local.copy()?.read().record(id.get())
    }

    /// The live group with this name in this host's copy, which may lag.
    pub fn cached_id(&self, name: &str) -> Option<GroupId> {
        let copy = self
            .local
            .copy()
            .filter(|_| self.local.outranked().is_none())?;
        let (id, _) = copy.read().named(name)?;
        Some(GroupId::new(id))
    }

    /// Waits until this host's copy has everything that the directory has committed.
    ///
    /// # Errors
    /// Status 503 without a quorum.
    pub async fn refresh(&self) -> Result<(), Problem> {
        await_formation(&self.local).await;
        self.local.refreshed().await.map(drop)
    }

    /// This host's replica of the directory, if it runs. Only for `raft-service`.
    #[doc(hidden)]
    pub fn replica(&self) -> Option<raft_core::Node> {
        self.local.current().ok().map(|current| current.node)
    }

    /// All hosts in this host's copy, in the order of their ids. Empty if it has none.
    pub fn hosts(&self) -> Vec<HostRecord> {
        self.local.roster()
    }

    /// Up to `limit` records after the id `after`, and at most 10,000.
    ///
    /// # Errors
    /// Status 503 if this host has no copy.
    pub async fn groups(
        &self,
        after: Option<GroupId>,
        limit: usize,
    ) -> Result<RecordList, Problem> {
        await_formation(&self.local).await;
        let current = self.local.current()?;
        let is_led = self.local.view().leader().is_some();
        let is_current =
            is_led && current.refresh().await.is_ok() && current.check_complete().is_ok();
        let state = current.copy.read();
        let mut records = state
            .groups_after(after.map(GroupId::get))
            .filter_map(|(id, _)| state.record(id));
        let groups = Vec::from_iter(records.by_ref().take(limit.clamp(1, PAGE_MAX)));
        let next = records.next().and(groups.last()).map(|it| it.id);
        Ok(RecordList {
            groups,
            next,
            is_current,
        })
    }

    /// **Permanently deletes a group and all its data.** Returns when the group has committed its
    /// destruction, and its name is free on every reachable host.
    ///
    /// If the hosts have a backup schedule, one of them first backs the group up or, failing that,
    /// keeps a copy of its state on disk.
    ///
    /// # Errors
    /// Status 404 for an unknown id. Status 409 if a different group with the same id would take
    /// over the name, or if no host could save the state. Status 503 if the group has no quorum: it
    /// then either stays intact, or its destruction completes by itself.
    pub async fn destroy(&self, id: GroupId) -> Result<(), Problem> {
        self.destroy_within(id, Duration::MAX).await
    }

    /// As [`Self::destroy`], with a time limit for the steps before the backup, and again for those after it.
    #[doc(hidden)]
    pub async fn destroy_within(&self, id: GroupId, within: Duration) -> Result<(), Problem> {
        let is_ready = async {
            await_formation(&self.local).await;
            self.refreshed().await?.check_complete()
        };
        self.in_time(within, Box::pin(is_ready)).await?;
        let bootstrap = recorded_bootstrap(&self.local, id);

        let group = self.cached(id);
        let mut retries = Retries::within(within.min(2 * self.local.quorum_within()));
        while let Some(current) = self.cached(id) {
            let backup: BoxFuture<'_, _> = Box::pin(back_up(&self.local, &current));
            match backup.await {
                Ok(()) => break,
                Err(problem) => retries.pause_after(&problem).await?,
            }
        }

        self.in_time(within, Box::pin(self.destroy_unsaved(id, bootstrap)))
            .await?;

        if let Some(name) = group.and_then(|it| it.name) {
            await_other_copies(&self.local, id.get(), &name).await;
        }
        Ok(())
    }

    /// Runs `call` with a timeout. The timeout error includes the directory's own problem, if it
    /// has one.
    #[doc(hidden)]
    pub async fn in_time<T>(
        &self,
        within: Duration,
        call: BoxFuture<'_, Result<T, Problem>>,
    ) -> Result<T, Problem> {
        if let Ok(answer) = timeout(within, call).await {
            return answer;
        }

        let problem = self.report().await.problem;
        let remedy = problem
            .as_deref()
            .unwrap_or("try again, and see `raftctl status`");
        Err(Problem::unavailable(&format!(
            "the directory has not answered in time: {remedy}"
        )))
    }

    /// Destroys the group without taking a backup, with retries.
    async fn destroy_unsaved(
        &self,
        id: GroupId,
        bootstrap: Option<FoundingId>,
    ) -> Result<(), Problem> {
        let mut retries = Retries::within(2 * self.local.quorum_within());
        loop {
            let attempt: BoxFuture<'_, _> = Box::pin(destroy(&self.local, id.get(), bootstrap));
            match attempt.await {
                Ok(()) => return Ok(()),
                Err(problem) => retries.pause_after(&problem).await?,
            }
        }
    }

    /// As [`Self::destroy`], for a group that has a replica on this host. It also works while the directory is not ready.
    #[doc(hidden)]
    pub async fn destroy_as_member(&self, id: GroupId) -> Result<(), Problem> {
        if self.ready_id().is_some() {
            self.destroy(id).await
        } else {
            back_up_alone(&self.local, id.get()).await?;
            commit_destruction(&self.local, id).await
        }
    }

    /// Records a lost group as destroyed, so that it is no longer reported and its name is free.
    /// This deletes no data: a group that elects a leader again gets its record back. `label` is
    /// used only if the id has no record.
    ///
    /// # Errors
    /// Status 409 if a quorum of the group's voters is reachable.
    pub async fn forget(&self, id: GroupId, label: &str) -> Result<(), Problem> {
        check_label(label)?;
        await_formation(&self.local).await;
        self.refreshed().await?;
        let group = self.cached(id).filter(|it| it.state == RecordState::Live);
        if group.is_some_and(|it| is_reachable(&self.hosts(), &it)) {
            return Err(rejected(&format!(
                "group {id} is not lost, because a quorum of its voters runs: destroy it instead"
            )));
        }
        let label = label.to_owned();
        self.commit(&[Command::Group(id.get(), GroupChange::Forget { label })])
            .await
    }

    /// Sets the replica count, from 1 to 9, of up to 10,000 groups. `None` pins them to their
    /// current members.
    ///
    /// # Errors
    /// Status 404 if one of the groups does not exist. No group is changed then.
    pub async fn set_replicas(
        &self,
        groups: &[GroupId],
        replicas: Option<u8>,
    ) -> Result<(), Problem> {
        replicas
            .map_or(Ok(()), check_replicas)
            .map_err(|reason| invalid(&reason))?;
        if groups.len() > PAGE_MAX {
            return Err(invalid(&format!(
                "{} groups are too many: name at most {PAGE_MAX} at a time",
                groups.len()
            )));
        }
        await_formation(&self.local).await;
        self.refreshed().await?.check_complete()?;
        let mut commands = Vec::new();
        for id in groups {
            let group = self
                .cached(*id)
                .filter(|it| it.state != RecordState::Destroyed);
            let group = group.ok_or_else(|| no_group(*id))?;
            commands.push(Command::Group(group.id, GroupChange::SetReplicas(replicas)));
        }
        self.commit(&commands).await
    }

    /// Adds a host, changes its zone or weight, or undoes its removal. A new host that knows any
    /// host of the cluster joins without this call.
    ///
    /// # Errors
    /// Status 409 for an invalid value, and at the limit of 1,000 hosts.
    pub async fn add_host(&self, new: NewHost) -> Result<HostRecord, Problem> {
        self.change_host(HostChanges {
            add: Some(new),
            ..HostChanges::default()
        })
        .await
    }

    /// Starts moving the replicas of a running or dead host to the other hosts. The host is retired
    /// once it is not a member of any group. Pinned groups move only with `moves_pinned`. A new,
    /// rebuilt or recovered directory still waits for the host to report its groups.
    ///
    /// # Errors
    /// Status 409 if the host is unknown, if it is the last active one, or if it is working and the
    /// remaining hosts could not hold a quorum of some placed group.
    pub async fn remove_host(&self, id: NodeId, moves_pinned: bool) -> Result<HostRecord, Problem> {
        self.change_host(HostChanges {
            remove: vec![id.get()],
            moves_pinned,
            ..HostChanges::default()
        })
        .await
    }

    /// As [`Self::remove_host`], for a host whose data is gone permanently. The directory stops waiting for it, so **a name that
    /// only this host knows can be created again**, as an empty group.
    ///
    /// # Errors
    /// As [`Self::remove_host`], and status 409 if the host answers.
    pub async fn remove_lost_host(
        &self,
        id: NodeId,
        moves_pinned: bool,
    ) -> Result<HostRecord, Problem> {
        self.change_host(HostChanges {
            add: None,
            remove: vec![id.get()],
            moves_pinned,
            are_lost: true,
        })
        .await
    }

    async fn change_host(&self, change: HostChanges) -> Result<HostRecord, Problem> {
        let changed = self.change_hosts(change).await?.pop();
        changed.ok_or_else(|| {
            Problem::unavailable(&"the directory was replaced meanwhile: repeat the change")
        })
    }

    /// Commits all of the changes or none, and returns the records of their hosts.
    #[doc(hidden)]
    pub fn change_hosts(
        &self,
        changes: HostChanges,
    ) -> BoxFuture<'_, Result<Vec<HostRecord>, Problem>> {
        Box::pin(async move {
            await_formation(&self.local).await;
            let current = self.refreshed().await?;
            changes.check(&self.local, &current).await?;

            let steps = changes.steps();
            let separate =
                Vec::from_iter(steps.iter().map(|(id, it)| Command::Host(*id, it.clone())));
            if steps.len() <= 1 {
                self.commit(&separate).await?;
            } else {
                match self.commit(&[Command::Hosts(steps)]).await {
                    // A batch needs every member to have reported its version. A lost host never
                    // does, but must still be removable. So give up atomicity, and rely on the
                    // check above.
                    Err(problem) if problem.code == UPGRADE_NEEDED => {
                        self.commit(&separate).await?;
                    }
                    committed => committed?,
                }
            }

            let hosts = self.hosts();
            let ids = changes.add.iter().map(|new| new.id).chain(changes.remove);
            Ok(ids.filter_map(|id| host(&hosts, id).cloned()).collect())
        })
    }

    /// Summarizes the cluster as this host sees it. While moves are pending, it spends up to a
    /// second asking the other hosts why they wait.
    pub async fn report(&self) -> DirectoryReport {
        let report: BoxFuture<'_, _> = Box::pin(report::report(&self.local, &self.sums));
        report.await
    }

    /// Lists the groups after the id `after` that have replicas left to move: up to `limit`, and at
    /// most 10,000.
    ///
    /// # Errors
    /// Status 503 if this host has no copy.
    pub async fn moves(&self, after: Option<GroupId>, limit: usize) -> Result<MoveList, Problem> {
        await_formation(&self.local).await;
        report::moves(
            &self.local,
            after.map(GroupId::get),
            limit.clamp(1, PAGE_MAX),
        )
        .await
    }

    /// Starts a new directory on this host, to replace one that has permanently lost its quorum or
    /// cannot form. The other hosts join it, and fill it from their catalogs and their copies of
    /// the old one. It is ready when every host has done so, or was [removed as
    /// lost](Self::remove_lost_host).
    ///
    /// If several new hosts are waiting only to join each other, this bootstraps a new cluster of
    /// them.
    ///
    /// # Errors
    /// Status 409 if any reachable host knows a leader of the directory. Also if every reachable
    /// host is retired or still waiting to join, except in the case above.
    pub async fn rebuild(&self) -> Result<(), Problem> {
        tasks::rebuild(&self.local).await
    }

    /// Up to `limit` live groups after the id `after` whose label contains `label`, from this host's copy.
    #[doc(hidden)]
    pub async fn select(
        &self,
        after: Option<u64>,
        limit: usize,
        label: &str,
        wanted: Shortfall,
    ) -> Vec<GroupRecord> {
        select(&self.local, after, limit, label, wanted).await
    }

    /// Adds the facts that only the directory knows to this host's verdict.
    #[doc(hidden)]
    pub fn complete_verdict(&self, status: &HostStatus, verdict: &mut HostVerdict) {
        verdict::complete(&self.local, status, verdict);
    }

    /// Whether the records show that this host again has every replica that it had at `lost_at`, in seconds since 1970.
    #[doc(hidden)]
    pub async fn is_loss_repaired(&self, lost_at: u64) -> bool {
        let check: BoxFuture<'_, _> = Box::pin(verdict::is_loss_repaired(&self.local, lost_at));
        check.await.unwrap_or(false)
    }

    /// Whether placement decides the members of this group.
    #[doc(hidden)]
    pub fn places(&self, id: GroupId) -> bool {
        self.cached(id)
            .is_some_and(|it| it.replicas.is_some() && it.state == RecordState::Live)
    }

    /// Fails if another host already has a group with this id. Call it before creating a group with
    /// explicit members.
    #[doc(hidden)]
    pub async fn check_unused(&self, id: GroupId) -> Result<(), Problem> {
        if self.local.view().leader().is_some() {
            // Creating a group with explicit members must work without the directory, so fall back
            // to the local copy on an error.
            let _ = self.local.refreshed().await;
        }
        let group = self
            .cached(id)
            .filter(|it| it.state != RecordState::Destroyed);
        let mut holders = group
            .map(|it| without(&it.voters, &it.missing))
            .unwrap_or_default();
        holders.retain(|it| *it != self.local.id);
        match holders.first() {
            Some(holder) if self.local.host.group(id).await?.is_none() => Err(rejected(&format!(
                "group {id} exists on host {holder}: use it, or choose a new id. If it is lost, use `raftctl forget-group {id}` first"
            ))),
            _ => Ok(()),
        }
    }

    /// The calls for restores.
    #[doc(hidden)]
    pub fn restores(&self) -> Restores<'_> {
        Restores::new(&self.local)
    }

    /// Carries out one step of the restore with the id `restore`.
    #[doc(hidden)]
    pub fn step_restore(
        &self,
        restore: u64,
        step: RestoreStep,
    ) -> BoxFuture<'_, Result<(), Problem>> {
        Box::pin(self.restores().step(restore, step))
    }

    /// The id of the directory's own group, if this host has a replica of it.
    #[doc(hidden)]
    pub fn held_id(&self) -> Option<GroupId> {
        self.local.view().directory_id()
    }

    /// The id of the directory's own group, if the directory is ready.
    #[doc(hidden)]
    pub fn ready_id(&self) -> Option<GroupId> {
        let (state, _) = report::condition(&self.local);
        self.held_id().filter(|_| state == DirectoryState::Ready)
    }

    /// Whether the cluster is known to have, or to have had, a directory. If so, only the directory
    /// can say that a group does not exist.
    #[doc(hidden)]
    pub fn is_expected(&self) -> bool {
        expects_directory(&self.local)
    }

    /// Why this host is not part of the cluster, and how to fix that. `None` if it is.
    #[doc(hidden)]
    pub fn outsider_reason(&self) -> Option<String> {
        outsider_reason(&self.local)
    }

    /// Describes a second cluster with the same name, if this host is in contact with one.
    #[doc(hidden)]
    pub fn second_cluster(&self) -> Option<String> {
        check_sole_cluster(&self.local).err().map(|it| it.message)
    }

    /// Whether a replica with this bootstrap id is a rival: it has the group's id, but belongs to a
    /// different group than the recorded one.
    #[doc(hidden)]
    pub fn is_rival(&self, group: GroupId, bootstrap_id: &str) -> bool {
        recorded_bootstrap(&self.local, group).is_some_and(|it| it.to_string() != bootstrap_id)
    }

    /// The `groups` whose replica on this host, running or not, is a [rival](Self::is_rival).
    #[doc(hidden)]
    pub async fn own_rivals(&self, groups: &[u64]) -> Result<BTreeSet<u64>, Problem> {
        let mut rivals = BTreeSet::new();
        for slice in groups.chunks(SLICE) {
            for holding in self.local.holdings(slice).await? {
                if let Holding::Replica(view) = holding
                    && let Some(recorded) = recorded_bootstrap(&self.local, view.info.id)
                    && view.bootstrap.is_some_and(|own| own != recorded)
                {
                    rivals.insert(view.info.id.get());
                }
            }
        }
        Ok(rivals)
    }

    /// Handles a request from another host.
    #[doc(hidden)]
    pub fn answer(&self, request: Request) -> BoxFuture<'_, Answer> {
        Box::pin(answer(&self.local, request))
    }

    /// Returns this host's replica once it has caught up. Retries for long enough to cover an
    /// election.
    async fn refreshed(&self) -> Result<CurrentReplica, Problem> {
        let mut retries = Retries::within(self.local.quorum_within());
        loop {
            let current = self.local.current()?;
            match current.refresh().await {
                Ok(()) => return Ok(current),
                Err(problem) => retries.pause_after(&problem).await?,
            }
        }
    }

    /// Commits the commands, and waits until this host's copy has them.
    async fn commit(&self, commands: &[Command]) -> Result<(), Problem> {
        let mut retries = Retries::within(2 * self.local.quorum_within());
        loop {
            match self.local.current()?.propose(commands).await {
                Ok(None) => return self.refreshed().await.map(drop),
                Ok(Some(rejection)) => return Err(rejected(&rejection)),
                Err(problem) => retries.pause_after(&problem).await?,
            }
        }
    }
}

impl Retries {
    fn within(time: Duration) -> Self {
        Self {
            pause: PAUSE_MIN,
            deadline: Instant::now() + time,
        }
    }

    /// Sleeps before the next attempt. Returns the problem instead if a retry cannot help, or would
    /// miss the deadline.
    async fn pause_after(&mut self, problem: &Problem) -> Result<(), Problem> {
        if problem.status() != StatusCode::SERVICE_UNAVAILABLE
            || Instant::now() + self.pause >= self.deadline
        {
            return Err(problem.clone());
        }
        sleep(self.pause).await;
        self.pause = PAUSE_MAX.min(2 * self.pause);
        Ok(())
    }
}

impl fmt::Debug for Directory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Directory").field(&self.local.host).finish()
    }
}
