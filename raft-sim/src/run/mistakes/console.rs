//! The operator's only access to the hosts in runs with mistakes: their public lists of groups and
//! of *copies* (replicas that a host has set aside instead of erasing them), and their commands. It
//! also checks that every command gets an answer.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use raft_core::change::MembershipChange;
use raft_core::host::{Finding, GroupError, GroupInfo, GroupState, GroupSummary};
use raft_core::id::{GroupId, NodeId};
use raft_core::internal::sim::{Awaited, HostAnswer, HostCallers};
use raft_core::membership::Membership;
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::witness::{Command, Witness};
use crate::check::{Broken, CheckResult, broken};
use crate::world::{Cluster, Fault, Occasion};

#[derive(Default)]
pub(super) struct Console {
    pub(super) witness: Rc<Witness>,
    /// The product's list of callers, for each process.
    callers: RefCell<BTreeMap<(NodeId, u64), HostCallers<()>>>,
    calls: RefCell<Vec<Call>>,
    /// The groups that the operator has meant to destroy.
    pub(super) unwanted: RefCell<BTreeSet<GroupId>>,
}

struct Call {
    description: String,
    answer: oneshot::Receiver<HostAnswer<()>>,
}

/// The running hosts' reports on one group.
pub(super) struct GroupView {
    pub(super) replicas: BTreeMap<NodeId, GroupSummary>,
    /// The number of each host's newest copy that is complete.
    pub(super) copies: BTreeMap<NodeId, u64>,
    pub(super) is_unwanted: bool,
}

impl Console {
    pub(super) fn view(&self, cluster: &Cluster) -> GroupView {
        let group = cluster.group.id;
        let mut view = GroupView {
            replicas: BTreeMap::new(),
            copies: BTreeMap::new(),
            is_unwanted: self.unwanted.borrow().contains(&group),
        };
        for id in cluster.ids() {
            let Some(host) = cluster.host(id) else {
                continue;
            };
            view.replicas
                .extend(host.summary(group).map(|summary| (id, summary)));
            // Skip incomplete copies: bringing one back would draw a random incarnation, which no
            // seed determines.
            let copies = host
                .list_copies(0)
                .into_iter()
                .filter(|copy| copy.group == group && copy.problem.is_none());
            view.copies.extend(copies.map(|copy| (id, copy.number)));
        }
        view
    }

    /// Sends a command for the group in focus to a host, whatever its state.
    pub(super) fn send(&self, cluster: &mut Cluster, id: NodeId, command: &Command) -> CheckResult {
        if !cluster.is_awake(id) {
            return Ok(());
        }

        let group = cluster.group.id;
        let now = cluster.now;
        let timeout = cluster.hosting.limits.call_timeout;
        let creation = Awaited::Created(10 * cluster.plan.config.election_timeout);
        let process = process_of(cluster, id);

        cluster.mark(id, format_args!("gets the command {command:?}"));
        self.witness.note_command(cluster, id, command);
        cluster.take_turn(id, |groups| {
            let accepted = match command {
                Command::Create(label, members) => {
                    let info = GroupInfo::new(group, label);
                    groups
                        .create(info, Membership::clone(members))
                        .map(|()| creation)
                }
                Command::Restart => groups.restart(group).map(|()| Awaited::Started),
                Command::BringBack(copy) => {
                    groups.bring_back(group, *copy).map(|()| Awaited::Started)
                }
                Command::Discard => groups.discard(group).map(|()| Awaited::Deleted),
                Command::Erase => groups.erase(group).map(|()| Awaited::Deleted),
                Command::Destroy => groups.destroy(group).map(|()| Awaited::Deleted),
            };

            if let Ok(awaited) = accepted {
                let (reply, answer) = oneshot::channel();
                let mut callers = self.callers.borrow_mut();
                let callers = callers
                    .entry(process)
                    .or_insert_with(|| HostCallers::new(timeout));
                callers.add(group, awaited, reply, now);
                let description = format!("group {group}: {command:?} on host {id} at {now}");
                self.calls.borrow_mut().push(Call {
                    description,
                    answer,
                });
            }
        })
    }

    /// Whether a caller still waits. No state machine hangs in these runs, so only a creation may reach its deadline.
    pub(super) fn has_open_calls(&self, cluster: &Cluster) -> Result<bool, Broken> {
        let mut callers = self.callers.borrow_mut();
        callers.retain(|(id, start), _| cluster.is_in_process(*id, *start));
        callers
            .values_mut()
            .for_each(|callers| callers.expire(cluster.now));
        for mut call in self.calls.take() {
            match call.answer.try_recv() {
                Ok(Err(GroupError::TimedOut(_))) => broken("every call ends", call.description)?,
                Err(TryRecvError::Empty) => self.calls.borrow_mut().push(call),
                // The call was answered, or a crash has closed its channel.
                Ok(_) | Err(TryRecvError::Closed) => {}
            }
        }
        Ok(!self.calls.borrow().is_empty())
    }
}

impl Fault for Console {
    fn react(&self, cluster: &mut Cluster, occasion: Occasion<'_>) -> CheckResult {
        if let Occasion::Published(id, event) = occasion
            && let Some(callers) = self.callers.borrow_mut().get_mut(&process_of(cluster, id))
        {
            callers.hear(event, |_| None);
        }
        Ok(())
    }
}

impl GroupView {
    /// Of the hosts that say that they lead, the one with the most entries.
    pub(super) fn leader(&self) -> Option<(NodeId, &GroupSummary)> {
        let leaders = self
            .replicas
            .iter()
            .filter(|(_, summary)| summary.state == GroupState::Leader);
        leaders
            .max_by_key(|(_, summary)| summary.committed)
            .map(|(id, summary)| (*id, summary))
    }

    pub(super) fn follows_leader(&self, replica: &GroupSummary) -> bool {
        let known = replica.leadership.and_then(|leadership| leadership.leader);
        known.is_some() && known == self.leader().map(|(id, _)| id)
    }

    pub(super) fn is_healthy(&self) -> bool {
        self.replicas.values().all(|summary| {
            let has_problem = summary
                .health
                .findings
                .iter()
                .any(|finding| *finding != Finding::NoTolerance);
            !self.is_unwanted && self.follows_leader(summary) && !has_problem
        })
    }
}

/// Requests a change, and does not wait for its end.
pub(super) fn change(cluster: &mut Cluster, id: NodeId, change: MembershipChange) -> CheckResult {
    cluster.mark(id, format_args!("gets the command {change:?}"));
    cluster.turn(id, |replica| {
        replica.change_membership(change, oneshot::channel().0);
    })
}

fn process_of(cluster: &Cluster, id: NodeId) -> (NodeId, u64) {
    (
        id,
        cluster.servers.get(&id).map_or(0, |server| server.starts),
    )
}
