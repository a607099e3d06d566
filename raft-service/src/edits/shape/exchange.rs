//! Tells the peers which program this node runs, and decides when a new command variant may be used.
//!
//! In a rolling upgrade, a command with a new variant would stop every member that still runs the old program. So the
//! gate holds such a command back, and asks this module for a decision.
//!
//! A node announces its [`Profile`] after each start, until every peer has answered with its own. Then nothing is sent. The
//! first use of a variant concerns only the members of its group, and takes two further rounds:
//!
//! 1. The node asks again, because a member may just have been rolled back. A quorum of the group must answer. A silent member
//!    counts with the program that it has last announced.
//! 2. It records the variant as used, and so do the peers before they answer. From then on they reject a rollback.
//!
//! The other groups of a host then wait only for members that are known to lack the variant.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use raft_admin::failure::Failure;
use raft_core::id::{GroupId, NodeId};
use raft_core::internal::program::{ProgramHooks, RealSamples, announce, is_quorum};
use raft_core::node::ProposeError;
use raft_core::{Membership, Node};
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::file;
use super::gate::{FirstUse, Gate, Inbox};
use super::program::Program;
use super::record::{Profile, Record};
use super::sampler::Sampler;
use super::startup::{StoredShapes, routes};
use super::types::to_json;
use crate::call::replicas::Replicas;
use crate::edits::by_name::LostFields;

/// The background task that keeps a node's [`Record`] current, stores it, and answers the gate.
pub(crate) struct ProgramExchange {
    id: NodeId,
    record: Record,
    accepted: Option<String>,
    path: Option<PathBuf>,
    /// The record as the file has it.
    saved: Option<Record>,
    saving: Option<JoinHandle<Result<(), Failure>>>,
    gate: Arc<Gate>,
    inbox: Inbox,
    /// The samples of commands, as they are taken. The channel is closed if the node takes none.
    samples: watch::Receiver<RealSamples>,
    published: watch::Sender<Profile>,
    first_uses: Arc<Notify>,
    routes: Router,
    round: Round,
}

/// The group of which every process of the cluster is a member: a lone node's only group, or the hosts' directory. Its
/// transport carries the announcements, also without a quorum.
pub(crate) enum ClusterGroup {
    OfNode(Node),
    /// The cluster directory.
    OfHost(Replicas),
}

/// One announcement to all peers, which is repeated until each has answered.
struct Round {
    /// Random, so that no answer to an earlier start fits.
    number: u64,
    answered: BTreeSet<NodeId>,
    /// The time of the next repetition. `None` once everybody has answered.
    repeats_at: Option<Instant>,
    pause: Duration,
}

/// The message between peers, as JSON. A later release may add fields.
#[derive(Serialize, Deserialize)]
struct Announcement {
    profile: Profile,
    round: u64,
    is_answer: bool,
}

const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// The pause between two looks at a group that has not formed yet.
const PAUSE_UNFORMED: Duration = Duration::from_millis(100);
/// The time after which a first use counts a peer as silent.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
const CLOSE_WITHIN: Duration = Duration::from_secs(5);

impl ProgramExchange {
    /// Fails if `program` would misread the data. Writes nothing.
    pub(crate) fn new(
        history: &StoredShapes<'_>,
        program: &Program,
        is_host: bool,
    ) -> Result<Self, Failure> {
        let config = history.config;
        let record = history.record_for(program)?;
        let (gate, inbox) = Gate::new(&record, is_host);
        let (published, profile) = watch::channel(record.own.clone());

        Ok(Self {
            id: NodeId::new(config.id),
            record,
            accepted: config.accept_shape.clone(),
            // A store of the application may use no directory.
            path: history
                .path
                .clone()
                .filter(|_| config.raft.directory.is_dir()),
            saved: history.stored.clone(),
            saving: None,
            gate: Arc::new(gate),
            inbox,
            samples: watch::Sender::default().subscribe(),
            published,
            first_uses: Arc::default(),
            routes: routes(config, profile),
            round: Round::new(),
        })
    }

    /// Connects the state machines, before they apply anything.
    pub(crate) fn connect(&mut self, sampler: &Sampler, lost_fields: &LostFields) {
        self.samples = sampler.subscribe();
        lost_fields.set(self.record.own.lost_fields.clone());
    }

    pub(crate) fn hooks(&self) -> Arc<dyn ProgramHooks> {
        Arc::clone(&self.gate) as _
    }

    /// The route that tells a starting peer this node's shape, without a check of the permission.
    pub(crate) fn routes(&self) -> Router {
        self.routes.clone()
    }

    /// Gets a permit when this node learns that a variant is about to be used for the first time.
    pub(crate) fn first_uses(&self) -> Arc<Notify> {
        Arc::clone(&self.first_uses)
    }

    /// Writes the record if it has changed. A failure is only logged: a node with a full disk must run to make room.
    pub(crate) async fn save(&mut self) {
        self.published.send_replace(self.record.own.clone());
        let Some(path) = self.path.clone().filter(|_| !self.is_saved()) else {
            return;
        };

        let record = self.record.clone();
        let saving = spawn_blocking(move || file::save(&path, &record));
        let ended = self.saving.insert(saving).await;
        self.saving = None;

        match ended.unwrap_or_else(|error| Err(Failure::of(&error))) {
            Ok(()) => self.saved = Some(self.record.clone()),
            Err(failure) => {
                tracing::warn!(
                    "{failure}; until a retry succeeds, a start may miss a change of the commands"
                );
                self.round
                    .repeats_at
                    .get_or_insert(Instant::now() + PAUSE_MAX);
            }
        }
    }

    /// Ends only if the node must stop, because a peer has shown that it misreads the cluster's data.
    ///
    /// Not `async`, because each program would then compile this module again.
    pub(crate) fn run<'a>(
        &'a mut self,
        cluster: &'a ClusterGroup,
    ) -> Pin<Box<dyn Future<Output = Failure> + Send + 'a>> {
        Box::pin(async {
            // Update the gate only if the record has changed, because that compares shapes, and most steps only decide
            // on a command.
            let mut followed = self.record.clone();
            loop {
                if let Err(failure) = self.step(cluster).await {
                    return failure;
                }
                if followed != self.record {
                    if self.record.own.uses_more_than(&followed.own) {
                        self.first_uses.notify_one();
                    }
                    followed.clone_from(&self.record);
                    self.gate.follow(&self.record);
                }
            }
        })
    }

    /// Rejects the waiting commands, and lets a write end before the node gives up its data directory.
    pub(crate) async fn close(self) {
        drop(self.inbox);
        if let Some(saving) = self.saving {
            // The next start learns again whatever this write has missed.
            drop(timeout(CLOSE_WITHIN, saving).await);
        }
    }

    async fn step(&mut self, cluster: &ClusterGroup) -> Result<(), Failure> {
        let repeats_at = self.round.repeats_at;
        tokio::select! {
            Some(heard) = self.inbox.announcements.recv() => self.hear(cluster, heard).await?,
            Some(first_use) = self.inbox.first_uses.recv() => {
                self.answer_first_uses(cluster, first_use).await?;
            }
            Ok(()) = self.samples.changed() => {
                let samples = self.samples.borrow_and_update().clone();
                self.record.open(&samples);
                self.round = Round::new();
            }
            () = sleep_until(repeats_at.unwrap_or_else(Instant::now)), if repeats_at.is_some() => {
                self.repeat(cluster).await;
            }
        }
        Ok(())
    }

    /// Asks the members that have not answered this round.
    async fn repeat(&mut self, cluster: &ClusterGroup) {
        let Some(membership) = cluster.membership().await else {
            self.round.repeats_at = Some(Instant::now() + PAUSE_UNFORMED);
            return;
        };
        let peers = self.peers_in(&membership);
        self.record.peers.retain(|id, _| peers.contains(id));
        self.round.answered.retain(|id| peers.contains(id));
        if peers.is_empty() {
            self.record.own.is_assumed = false;
        }

        // A member that joins later announces itself, so the repetitions can end. But they continue while a peer cannot
        // read marks: it holds back commands with marks, which must end when it is removed.
        let silent = &peers - &self.round.answered;
        let goes_on = !silent.is_empty() || self.record.peer_without_marks().is_some();
        self.round.repeats_at = goes_on.then(|| Instant::now() + self.round.pause);
        self.round.pause = PAUSE_MAX.min(2 * self.round.pause);

        self.save().await;
        for peer in silent {
            self.send(cluster, peer, self.round.number, false);
        }
    }

    /// Handles this announcement and those that wait behind it, with one write.
    async fn hear(
        &mut self,
        cluster: &ClusterGroup,
        first: (NodeId, Vec<u8>),
    ) -> Result<(), Failure> {
        let queue = &mut self.inbox.announcements;
        let waiting: Vec<_> = (0..queue.len())
            .map_while(|_| queue.try_recv().ok())
            .collect();

        let mut questions = Vec::new();
        for (from, bytes) in [first].into_iter().chain(waiting) {
            let Ok(heard) = serde_json::from_slice::<Announcement>(&bytes) else {
                tracing::warn!(peer = %from, "dropped an invalid announcement from a peer");
                continue;
            };

            self.learn(from, heard.profile)?;
            if !heard.is_answer {
                questions.push((from, heard.round));
            } else if heard.round == self.round.number {
                self.round.answered.insert(from);
            }
        }

        self.save().await;
        for (peer, round) in questions {
            self.send(cluster, peer, round, true);
        }
        Ok(())
    }

    fn learn(&mut self, from: NodeId, peer: Profile) -> Result<(), Failure> {
        let was_assumed = self.record.own.is_assumed;
        match self.record.merge(&peer, self.accepted.as_deref()) {
            // A peer with a different program may wait to learn which of the two is right.
            Ok(()) if was_assumed => self.round = Round::new(),
            Ok(()) => {}
            Err(conflict) if was_assumed && !peer.is_assumed => {
                return Err(Failure::new(format!(
                    "node {} stops, and needs an empty data directory before it runs a different program: this one \
                     would misread the data of node {from}: {conflict}",
                    self.id
                )));
            }
            Err(conflict) if conflict.mismatch.is_missing_variant() => {
                tracing::warn!(
                    "node {} needs an upgrade, because node {from} uses a newer command: {}",
                    self.id,
                    conflict.mismatch
                );
            }
            Err(conflict) => {
                tracing::error!(
                    "node {} would misread the data of node {from}: {}",
                    self.id,
                    conflict.mismatch
                );
            }
        }

        if !peer.program.reads_marks {
            let next_look = Instant::now() + PAUSE_MAX;
            self.round.repeats_at.get_or_insert(next_look);
        }
        self.record.peers.insert(from, peer.program);
        Ok(())
    }

    /// Decides on this command and on those that wait behind it. A decision needs the node's event loop, so commands
    /// that ask the same question share one.
    async fn answer_first_uses(
        &mut self,
        cluster: &ClusterGroup,
        first: FirstUse,
    ) -> Result<(), Failure> {
        let queue = &mut self.inbox.first_uses;
        let mut waiting = vec![first];
        waiting.extend((0..queue.len()).map_while(|_| queue.try_recv().ok()));

        while !waiting.is_empty() {
            let oldest = waiting.remove(0);
            if oldest.reply.is_closed() {
                continue;
            }

            let decision = self.decide(cluster, &oldest).await?;
            for alike in waiting.extract_if(.., |other| other.asks_as(&oldest)) {
                // Fails if the caller has given up.
                drop(alike.reply.send(decision.clone()));
            }
            drop(oldest.reply.send(decision));
        }
        Ok(())
    }

    /// Records the variants of a command as used, if every member of its group knows them. The outer error stops the node.
    async fn decide(
        &mut self,
        cluster: &ClusterGroup,
        command: &FirstUse,
    ) -> Result<Result<(), ProposeError>, Failure> {
        // A new sample has changed the shape, and with it the variants' IDs. The caller tries again.
        if command.shape != self.record.own.program.shape {
            return Ok(Err(ProposeError::NotLeader { leader: None }));
        }

        let is_used = command.variants.is_subset(&self.record.own.used);
        if is_used && matches!(cluster, ClusterGroup::OfNode(_)) {
            return Ok(Ok(()));
        }
        if !is_used && cluster.membership().await.is_none() {
            return Ok(self.decide_without_members(cluster, command).await);
        }
        let Some(membership) = cluster.membership_of(command.group).await else {
            return Ok(Err(ProposeError::NotLeader { leader: None }));
        };
        let mut peers = self.peers_in(&membership);

        if is_used {
            peers.retain(|peer| self.record.peers.contains_key(peer));
            return Ok(self.objection(&peers, command).map_or(Ok(()), Err));
        }

        // An upgraded peer announces itself, so the retries of a waiting command need no messages.
        if let Some(reason) = self.objection(&peers, command) {
            return Ok(Err(reason));
        }

        self.ask(cluster, &peers).await?;
        let answered = &self.round.answered & &peers;
        if let Some(reason) = self.objection(&peers, command) {
            return Ok(Err(reason));
        }
        if !is_quorum(&membership, &|id| id == self.id || answered.contains(&id))
            && let Some(silent) = peers.difference(&answered).next()
        {
            return Ok(Err(self.unknown_to(*silent, command)));
        }

        self.record.own.used.extend(&command.variants);
        self.ask(cluster, &answered).await?;
        Ok(Ok(()))
    }

    /// Hosts that have never formed a cluster directory cannot ask each other, and must not wait permanently.
    async fn decide_without_members(
        &mut self,
        cluster: &ClusterGroup,
        command: &FirstUse,
    ) -> Result<(), ProposeError> {
        if !(matches!(cluster, ClusterGroup::OfHost(_)) && self.record.own.is_assumed) {
            return Err(ProposeError::NotLeader { leader: None });
        }

        self.record.own.used.extend(&command.variants);
        self.save().await;
        Ok(())
    }

    /// Begins a round, and waits a short time for the answers of `awaited`.
    async fn ask(
        &mut self,
        cluster: &ClusterGroup,
        awaited: &BTreeSet<NodeId>,
    ) -> Result<(), Failure> {
        self.round = Round::new();
        self.save().await;
        self.repeat(cluster).await;

        let deadline = Instant::now() + ANSWER_WITHIN;
        while !awaited.is_subset(&self.round.answered)
            && let Ok(Some(heard)) = timeout_at(deadline, self.inbox.announcements.recv()).await
        {
            self.hear(cluster, heard).await?;
        }
        Ok(())
    }

    /// The reason why the command has to wait, by the last known programs of the peers.
    fn objection(&self, peers: &BTreeSet<NodeId>, command: &FirstUse) -> Option<ProposeError> {
        let version = command.version;

        peers.iter().copied().find_map(|member| {
            // Check the declared version here too: the leader would reject the command, and a rejected attempt must not
            // count as a use.
            let program = self.record.peers.get(&member);
            let known = program.and_then(|program| program.version);
            if known.is_some_and(|known| known < version) || (program.is_none() && version > 0) {
                return Some(ProposeError::TooNew {
                    version,
                    member,
                    known,
                });
            }

            let knows = self.record.is_read_by(member, &command.contained);
            (!knows).then(|| self.unknown_to(member, command))
        })
    }

    fn unknown_to(&self, member: NodeId, command: &FirstUse) -> ProposeError {
        let shape = &self.record.own.program.shape.0.command;
        let names: Vec<_> = command
            .variants
            .iter()
            .map(|id| shape.name_of(*id))
            .collect();
        ProposeError::NewVariant {
            variant: names.join(", ").into(),
            member,
        }
    }

    fn send(&self, cluster: &ClusterGroup, to: NodeId, round: u64, is_answer: bool) {
        if let Some(node) = cluster.replica() {
            let profile = self.record.own.clone();
            announce(
                &node,
                to,
                to_json(&Announcement {
                    profile,
                    round,
                    is_answer,
                }),
            );
        }
    }

    fn peers_in(&self, membership: &Membership) -> BTreeSet<NodeId> {
        membership
            .members()
            .keys()
            .copied()
            .filter(|id| *id != self.id)
            .collect()
    }

    fn is_saved(&self) -> bool {
        self.saved.as_ref() == Some(&self.record)
    }
}

impl ClusterGroup {
    fn replica(&self) -> Option<Node> {
        match self {
            Self::OfNode(node) => Some(node.clone()),
            Self::OfHost(replicas) => replicas.directory().replica(),
        }
    }

    async fn membership(&self) -> Option<Arc<Membership>> {
        membership_at(self.replica()?).await
    }

    /// The members of one of the application's groups.
    async fn membership_of(&self, group: GroupId) -> Option<Arc<Membership>> {
        match self {
            Self::OfNode(_) => self.membership().await,
            Self::OfHost(replicas) => membership_at(replicas.host().node(group)?).await,
        }
    }
}

/// `None` until `node` is a member of a group that has had a leader.
async fn membership_at(node: Node) -> Option<Arc<Membership>> {
    let status = node.status().await.ok()?.raft;
    let membership = status.membership;
    (membership.founding().is_some() && membership.contains(status.id)).then_some(membership)
}

impl Round {
    fn new() -> Self {
        Self {
            number: RandomState::new().hash_one(()),
            answered: BTreeSet::new(),
            repeats_at: Some(Instant::now()),
            pause: PAUSE_MIN,
        }
    }
}
