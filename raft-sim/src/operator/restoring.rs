//! Restores backups in a running group, sometimes with mistakes.
//!
//! The results that callers were told are recorded. If a caller was told that a backup will never become
//! the state, this must never happen, whichever leader continues the restoration.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::consensus::{Conditions, Raft, RaftStatus, RoleName};
use raft_core::entry::{Entry, Payload, Proposal};
use raft_core::id::{LogId, LogIndex, NodeId, Term};
use raft_core::restoration::Restoration;
use raft_core::snapshot::{ContentDigest, SnapshotMeta};

use crate::check::{Broken, CheckResult, broken};
use crate::node::calls::SentProposal;
use crate::report::coverage::Situation;
use crate::rng::SharedChance;
use crate::world::{Cluster, Fault, Occasion};

/// The caller that restores backups.
pub(crate) struct Restorer {
    chance: SharedChance,
    /// The restoration in progress.
    attempt: Cell<Option<Attempt>>,
    /// The content of each restoration that was begun.
    begun: RefCell<BTreeMap<LogId, ContentDigest>>,
    /// The restorations that will never take effect, as their callers were told.
    refused: RefCell<BTreeSet<LogId>>,
    /// Whether it restores the backups that callers have taken of a user's machine.
    is_for_user: bool,
    /// The latest of those backups.
    taken: RefCell<Option<Bytes>>,
}

#[derive(Clone, Debug)]
struct Attempt {
    begin: LogId,
    backup: Bytes,
    sent: usize,
    /// The latest chunk, unless an empty one has followed it.
    unpurged: Option<LogIndex>,
    /// Whether the caller was told that the restoration failed, although somebody continues it.
    is_stale: bool,
    /// Whether the restoration is to be aborted as soon as a leader accepts that.
    is_given_up: bool,
}

/// The result of proposing a part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Proposed {
    /// The part is this entry of the log.
    Taken(LogId),
    Refused,
    /// The leader stopped, so the outcome is unknown.
    Unknown,
}

/// One run in this many has restorations.
const ONE_RUN_IN: u64 = 7;

const PROPERTY: &str = "a restore is complete, and ends as its caller was told";

impl Restorer {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            chance: SharedChance::new(seed, 14),
            attempt: Cell::new(None),
            begun: RefCell::default(),
            refused: RefCell::default(),
            is_for_user: false,
            taken: RefCell::default(),
        }
    }

    /// The caller that restores backups of a user's machine on disk.
    pub(crate) fn for_user(seed: u64) -> Self {
        Self {
            is_for_user: true,
            ..Self::new(seed)
        }
    }

    /// Whether its backups are states of the cluster's machines.
    fn fits(&self, cluster: &Cluster) -> bool {
        self.is_for_user == cluster.subject.is_some()
    }

    /// Proposes the next part, or begins the next backup.
    fn restore_turn(self: Rc<Self>, cluster: &mut Cluster) -> CheckResult {
        if !self.fits(cluster) {
            return Ok(());
        }
        let chance = &self.chance;
        let pause = chance.duration(Duration::from_millis(2), Duration::from_millis(60));
        let begins = chance.below(if self.is_for_user { 4 } else { 20 }) == 0;
        let goes_on = cluster.faults_go_on();
        match self.attempt.take() {
            None if !goes_on => return Ok(()),
            None if begins => self.begin_restoration(cluster)?,
            None => {}
            Some(attempt) if !goes_on => self.attempt.set(self.give_up(cluster, attempt)?),
            Some(attempt) => self.attempt.set(self.go_on(cluster, attempt)?),
        }
        cluster.after(pause, |cluster| self.restore_turn(cluster));
        Ok(())
    }

    /// Begins to restore the state of any node at any time.
    fn begin_restoration(&self, cluster: &mut Cluster) -> CheckResult {
        let nodes = cluster.ids();
        let source = self.chance.pick(&nodes).copied();
        let machine = source.and_then(|id| cluster.nodes.get(&id));
        let backup = match self.is_for_user {
            true => self.taken.borrow().clone(),
            false => machine.map(|node| node.machine.encode()),
        };
        let Some(backup) = backup else {
            return Ok(());
        };
        // A user's machine may have placeholders, and then a real leader waits for its voters. It waits only for the
        // applied entries, because a real log keeps more than those in flight when it is purged.
        let leader = cluster.any_leader().and_then(|id| cluster.raft(id));
        let status = leader.filter(|_| self.is_for_user).map(Raft::status);
        if status.is_some_and(|status| !voters_have(&status, status.last.index)) {
            return Ok(());
        }
        let mut all = ContentDigest::NOTHING;
        all.add(&backup);
        let begin = Restoration::Begin {
            size: all.size,
            checksum: all.checksum,
        };
        let Proposed::Taken(begin) = propose_part(cluster, &begin, None)? else {
            return Ok(());
        };
        self.begun.borrow_mut().insert(begin, all);
        self.attempt.set(Some(Attempt {
            begin,
            backup,
            sent: 0,
            unpurged: None,
            is_stale: false,
            is_given_up: false,
        }));
        Ok(())
    }

    fn go_on(
        &self,
        cluster: &mut Cluster,
        mut attempt: Attempt,
    ) -> Result<Option<Attempt>, Broken> {
        let leads = |term: Term| leader_of(cluster, term).is_some();
        if !attempt.is_stale && !leads(attempt.begin.term) {
            cluster.meet(Situation::LeaderLostInRestoration);
            self.refused.borrow_mut().insert(attempt.begin);
            attempt.is_stale = self.chance.coin();
            if !attempt.is_stale {
                return Ok(None);
            }
        }
        if self.is_for_user && self.permit_purge(cluster, &mut attempt)? {
            return Ok(Some(attempt));
        }
        let whim = self.chance.below(40);
        if whim == 0 || attempt.is_given_up {
            return self.give_up(cluster, attempt);
        }
        let term = (!attempt.is_stale).then_some(attempt.begin.term);
        let begin = attempt.begin.index;
        let left = attempt.backup.slice(attempt.sent..);
        if left.is_empty() {
            let time = cluster.nodes.values().map(|node| node.machine.time).max();
            let time = time.unwrap_or_default();
            let ended = propose_part(cluster, &Restoration::End { begin, time }, term)?;
            return Ok((ended == Proposed::Refused).then_some(attempt));
        }
        let size_max = match self.is_for_user {
            true => attempt.backup.len() as u64 / 3 + 1,
            false => 24,
        };
        let size = self.chance.between(1, size_max);
        let size = usize::try_from(size).unwrap_or(1).min(left.len());
        let chunk = Restoration::Chunk {
            begin,
            offset: attempt.sent as u64,
            data: left.slice(..size),
        };
        if whim == 1 {
            // A part is lost, and the caller does not notice.
            self.refused.borrow_mut().insert(attempt.begin);
            attempt.sent += size;
            return Ok(Some(attempt));
        }
        let proposed = propose_part(cluster, &chunk, term)?;
        if proposed != Proposed::Refused {
            attempt.sent += size;
        }
        if let Proposed::Taken(id) = proposed {
            attempt.unpurged = Some(id.index);
        }
        Ok(Some(attempt))
    }

    /// As a real leader does, proposes an empty chunk when every voter has the chunks so far. Machines with a state
    /// directory then purge them. Returns whether this turn is used for that, or for waiting.
    fn permit_purge(&self, cluster: &mut Cluster, attempt: &mut Attempt) -> Result<bool, Broken> {
        let leader = leader_of(cluster, attempt.begin.term).and_then(|id| cluster.raft(id));
        let Some((status, wanted)) = leader.map(Raft::status).zip(attempt.unpurged) else {
            return Ok(false);
        };
        if status.applied < wanted || !voters_have(&status, wanted) {
            return Ok(self.chance.coin());
        }
        attempt.unpurged = None;
        let empty = Restoration::Chunk {
            begin: attempt.begin.index,
            offset: attempt.sent as u64,
            data: Bytes::new(),
        };
        propose_part(cluster, &empty, Some(attempt.begin.term)).map(|_| true)
    }

    /// Aborts a restoration that has not ended, as soon as a leader accepts that.
    fn give_up(
        &self,
        cluster: &mut Cluster,
        mut attempt: Attempt,
    ) -> Result<Option<Attempt>, Broken> {
        attempt.is_given_up = true;
        self.refused.borrow_mut().insert(attempt.begin);
        let term = attempt.begin.term;
        if leader_of(cluster, term).is_none() {
            return Ok(None);
        }
        let begin = attempt.begin.index;
        let told = propose_part(cluster, &Restoration::Abort { begin }, Some(term))?;
        Ok((told == Proposed::Refused).then_some(attempt))
    }

    /// A backup has become the state. Checks that it is the one that this restoration has begun, and that
    /// no caller was told that it had ended.
    fn judge_replaced(
        &self,
        cluster: &mut Cluster,
        id: NodeId,
        meta: &SnapshotMeta,
        applied: &[Entry],
    ) -> CheckResult {
        let is_end = |entry: &&Entry| entry.id() == meta.id();
        let end = applied.iter().find(is_end).map(Entry::payload);
        let begin = match end.and_then(Payload::as_restoration) {
            Some(Restoration::End { begin, .. }) => cluster.checks.canonical(*begin),
            _ => None,
        };
        let Some(begin) = begin else {
            let detail = format!("node {id} has replaced its state at {}", meta.id());
            return broken(PROPERTY, detail);
        };
        let found = ContentDigest {
            size: meta.size,
            checksum: meta.checksum,
        };
        self.judge(id, begin.id, found)?;
        cluster.meet(Situation::StateReplacedByBackup);
        Ok(())
    }

    /// A backup has become the state by the restoration `begin`. Checks that it has the right content.
    fn judge(&self, node: NodeId, begin: LogId, found: ContentDigest) -> CheckResult {
        if self.refused.borrow().contains(&begin) {
            let detail =
                format!("node {node} completes restore {begin}, which was reported as failed");
            return broken(PROPERTY, detail);
        }
        if self.begun.borrow().get(&begin) != Some(&found) {
            let detail = format!("node {node} completes restore {begin} with {found:?}");
            return broken(PROPERTY, detail);
        }
        Ok(())
    }
}

impl Fault for Restorer {
    fn begin(self: Rc<Self>, cluster: &mut Cluster) {
        if self.is_for_user || cluster.plan.seed % ONE_RUN_IN == 4 {
            cluster.after(Duration::ZERO, |cluster| self.restore_turn(cluster));
        }
    }

    fn react(&self, cluster: &mut Cluster, occasion: Occasion<'_>) -> CheckResult {
        match occasion {
            Occasion::RestoredBackup(id, meta, applied) if self.fits(cluster) => {
                self.judge_replaced(cluster, id, meta, applied)
            }
            Occasion::BackupTaken(backup) => {
                self.taken.replace(Some(backup.clone()));
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

/// The leader of this term, if it is running.
/// Whether a leader knows that all other voters have its log through `index`.
fn voters_have(leader: &RaftStatus, index: LogIndex) -> bool {
    let mut peers = leader.peers.iter();
    peers.all(|peer| peer.matched >= index || !leader.membership.is_voter(peer.id))
}

fn leader_of(cluster: &Cluster, term: Term) -> Option<NodeId> {
    let leads = |id: &NodeId| {
        let raft = cluster.nodes.get(id).and_then(|node| node.raft());
        raft.map(Raft::leadership)
            .is_some_and(|now| now.role == RoleName::Leader && now.term == term)
    };
    cluster.nodes.keys().copied().find(leads)
}

fn propose_part(
    cluster: &mut Cluster,
    part: &Restoration,
    term: Option<Term>,
) -> Result<Proposed, Broken> {
    let leader = match term {
        Some(term) => leader_of(cluster, term),
        None => cluster.any_leader(),
    };
    let Some(leader) = leader.filter(|id| cluster.is_up(*id)) else {
        return Ok(Proposed::Refused);
    };
    let Some(before) = end_of_log(cluster, leader) else {
        return Ok(Proposed::Refused);
    };
    cluster.mark(leader, format_args!("is asked: {part:?}"));
    let conditions = Conditions {
        expected_term: term,
        forward: false,
    };
    let part = SentProposal {
        client: None,
        value: None,
        sealed: Proposal::new(Payload::restoration(part)),
    };
    cluster.propose(leader, conditions, (vec![part], None))?;
    Ok(match end_of_log(cluster, leader) {
        // The same step may have appended more entries.
        Some(after) if after.index > before.index => {
            Proposed::Taken(LogId::new(before.term, before.index.next()))
        }
        Some(_) => Proposed::Refused,
        None => Proposed::Unknown,
    })
}

fn end_of_log(cluster: &Cluster, id: NodeId) -> Option<LogId> {
    let raft = cluster.nodes.get(&id)?.raft()?;
    let (term, _) = raft.term_and_commit();
    Some(LogId::new(term, raft.last_index()))
}
