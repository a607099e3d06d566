//! Tests the async API of [`Node`] under faults. In some runs each replica has a small *program*,
//! which uses its handle as an application would: it subscribes to the log, runs a leader task, and
//! verifies the state.
//!
//! These runs also have long stretches without clients, so that no call can depend on other traffic
//! to complete.

mod history;
mod leader_task;
mod subscriber;
pub(crate) mod task;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use raft_core::entry::Payload;
use raft_core::id::{GroupId, LogIndex, NodeId};
use raft_core::internal::sim::VerifyResult;
use raft_core::node::Node;
use raft_core::time::Timestamp;

use self::history::History;
use self::leader_task::LeaderTask;
use self::subscriber::Subscriber;
use self::task::{Task, poll};
use crate::check::{CheckResult, broken};
use crate::rng::{SharedChance, Stream};
use crate::world::{Cluster, Fault, Occasion, Rigor};

pub(crate) struct Programs {
    chance: SharedChance,
    /// When the current stretch without clients ends. `None` outside such a stretch.
    silent_until: Cell<Option<Timestamp>>,
    running: RefCell<BTreeMap<(GroupId, NodeId), Program>>,
    histories: RefCell<BTreeMap<GroupId, History>>,
}

/// The application tasks that use one start of a replica.
struct Program {
    start: u64,
    node: Node,
    leader_task: LeaderTask,
    subscriber: Option<Subscriber>,
    /// During the faults, the subscriber reads nothing before this time, to simulate a slow
    /// consumer.
    busy_until: Timestamp,
    verification: Option<Task<VerifyResult>>,
}

/// The longest time between two turns of the programs.
const PAUSE_MAX: Duration = Duration::from_millis(100);

impl Programs {
    /// Adds the programs to a run that has not begun.
    pub(crate) fn start(cluster: &mut Cluster) -> Rc<Self> {
        let programs = Rc::new(Self {
            chance: SharedChance::new(cluster.plan.seed, Stream::Programs),
            silent_until: Cell::new(None),
            running: RefCell::default(),
            histories: RefCell::default(),
        });
        cluster.add_fault(programs.clone());
        Rc::clone(&programs).schedule_turn(cluster);
        programs
    }

    /// What the program on node `id` still has to do once the entry `applied` is applied. `None` if
    /// it has caught up.
    pub(crate) fn open_work(
        &self,
        cluster: &Cluster,
        id: NodeId,
        applied: LogIndex,
    ) -> Option<&'static str> {
        let running = self.running.borrow();
        let program = running.get(&(cluster.group.id, id))?;
        let subscriber = program.subscriber.as_ref();
        Some(match () {
            () if cluster.leads(id) && !program.leader_task.runs() => {
                "the leader task does not run"
            }
            () if subscriber.is_some_and(|subscriber| subscriber.next_index() <= applied) => {
                "the subscription lags"
            }
            () if program.verification.is_some() => "a verification does not end",
            () => return None,
        })
    }

    fn schedule_turn(self: Rc<Self>, cluster: &mut Cluster) {
        let pause = self.chance.duration(Duration::ZERO, PAUSE_MAX);
        cluster.after(pause, |cluster| {
            if self.is_time(cluster, 150) {
                cluster.count("stretches without clients");
                self.silent_until
                    .set(Some(cluster.now + self.random_delay(cluster, 40)));
                cluster.are_clients_silent = true;
            } else if self
                .silent_until
                .get()
                .is_some_and(|end| end <= cluster.now)
            {
                self.end_silence(cluster);
            }
            cluster.each_group(|cluster| {
                let mut ids = cluster.ids().into_iter();
                ids.try_for_each(|id| self.take_turn(cluster, id))
            })?;
            self.schedule_turn(cluster);
            Ok(())
        });
    }

    fn end_silence(&self, cluster: &mut Cluster) {
        if self.silent_until.take().is_some() {
            cluster.are_clients_silent = false;
        }
    }

    fn take_turn(&self, cluster: &mut Cluster, id: NodeId) -> CheckResult {
        if !cluster.is_up(id) {
            return Ok(());
        }
        let key = (cluster.group.id, id);
        let mut running = self.running.borrow_mut();
        if cluster.group.rigor < Rigor::Run {
            running.remove(&key); // The group may have several histories.
        } else if let Some(program) = running
            .get_mut(&key)
            .filter(|program| cluster.is_running(id, program.start))
        {
            self.advance(cluster, program)?;
        } else {
            running.extend(Program::new(cluster, id).map(|program| (key, program)));
        }
        cluster.pass_requests_on(id)
    }

    fn advance(&self, cluster: &mut Cluster, program: &mut Program) -> CheckResult {
        let id = program.node.id();
        let mut histories = self.histories.borrow_mut();
        let history = histories.entry(cluster.group.id).or_default();
        program.leader_task.advance(cluster, id, history)?;
        if self.is_time(cluster, 40) {
            program.busy_until = cluster.now + self.random_delay(cluster, 15);
        }
        if self.is_time(
            cluster,
            if program.subscriber.is_some() {
                100
            } else {
                10
            },
        ) {
            program.subscriber = Subscriber::new(cluster, &program.node, &self.chance);
        }
        if let Some(subscriber) = &mut program.subscriber
            && (program.busy_until <= cluster.now || !cluster.faults_go_on())
            && !subscriber.advance(cluster, id, history)?
        {
            program.subscriber = None;
        }
        self.verify(cluster, program)
    }

    /// All state machines are correct, so no verification may find a mismatch.
    fn verify(&self, cluster: &mut Cluster, program: &mut Program) -> CheckResult {
        let is_wanted = cluster.leads(program.node.id()) && !cluster.are_clients_silent;
        if program.verification.is_none() && is_wanted && self.is_time(cluster, 10) {
            let node = program.node.clone();
            let within = self.random_delay(cluster, 4);
            program.verification = Some(Box::pin(async move { node.verify(within).await }));
        }
        let Some(result) = program.verification.as_mut().and_then(poll) else {
            return Ok(());
        };
        program.verification = None;
        match result {
            Ok(found) if found.has_mismatch() => {
                return broken("equal states are never reported", found.to_string());
            }
            Ok(found) if found.is_unanimous() => cluster.count("unanimous verifications"),
            Ok(_) | Err(_) => cluster.count("incomplete verifications"),
        }
        Ok(())
    }

    /// True in one of so many turns, until the faults end.
    fn is_time(&self, cluster: &Cluster, turns: u64) -> bool {
        cluster.faults_go_on() && self.chance.below(turns) == 0
    }

    fn random_delay(&self, cluster: &Cluster, timeouts: u32) -> Duration {
        let longest = timeouts * cluster.plan.config.election_timeout;
        self.chance.duration(Duration::ZERO, longest)
    }
}

impl Program {
    fn new(cluster: &Cluster, id: NodeId) -> Option<Self> {
        let node = cluster.handle(id)?;
        Some(Self {
            start: cluster.group.nodes.get(&id)?.process,
            leader_task: LeaderTask::new(node.clone()),
            node,
            subscriber: None,
            busy_until: Timestamp::ZERO,
            verification: None,
        })
    }
}

impl Fault for Programs {
    fn react(&self, cluster: &mut Cluster, occasion: Occasion<'_>) -> CheckResult {
        let mut histories = self.histories.borrow_mut();
        let history = histories.entry(cluster.group.id).or_default();
        match occasion {
            Occasion::Working(_, entries) if cluster.group.user_machines.is_none() => {
                for entry in entries {
                    if let Payload::Command(command) = entry.payload() {
                        history.commands.insert(entry.index(), command.clone());
                    }
                }
            }
            Occasion::RestoredBackup(_, meta) => drop(history.restores.insert(meta.id().index)),
            _ => {}
        }
        Ok(())
    }

    fn end(&self, cluster: &mut Cluster) -> CheckResult {
        self.end_silence(cluster);
        Ok(())
    }
}
