//! Checks `Node::subscribe` in simulated runs: a subscription must return every applied command
//! once and in order, or end with an error that has a real cause.

use raft_core::id::{LogIndex, NodeId};
use raft_core::node::{Node, Subscription, SubscriptionError};

use super::history::History;
use super::task::poll;
use crate::check::{Broken, CheckResult, broken};
use crate::node::SimNode;
use crate::rng::SharedChance;
use crate::world::Cluster;

pub(super) struct Subscriber {
    subscription: Subscription,
    /// The node's count of installed snapshots when the subscription began. Until that changes, the
    /// node must keep the subscriber's entries. `None` if they may have been purged already.
    kept_until: Option<u64>,
}

const PROPERTY: &str = "a subscription returns exactly the applied commands";

impl Subscriber {
    /// Subscribes at one of the recent entries.
    pub(super) fn new(cluster: &Cluster, node: &Node, chance: &SharedChance) -> Option<Self> {
        let status = cluster.raft(node.id())?.status();
        let back = chance.below(1 << chance.below(8));
        let from = LogIndex::new(status.applied.get().saturating_sub(back)).next();
        let limit = if chance.coin() {
            u64::MAX
        } else {
            chance.below(4_000)
        };
        // Input that is already waiting is handled before the subscription, and may purge the log.
        let is_first = cluster.process(node.id())?.inputs.is_empty();
        let is_kept = is_first && status.snapshot.is_none_or(|snapshot| snapshot.index < from);
        Some(Self {
            subscription: node.subscribe(from, limit),
            kept_until: installs(cluster, node.id()).filter(|_| is_kept),
        })
    }

    pub(super) fn next_index(&self) -> LogIndex {
        self.subscription.next_index()
    }

    /// Reads and checks the commands that are available. A call of `next` that would wait is
    /// dropped, which tests its cancellation. Returns false if the subscription has ended.
    pub(super) fn advance(
        &mut self,
        cluster: &mut Cluster,
        id: NodeId,
        history: &mut History,
    ) -> Result<bool, Broken> {
        loop {
            let from = self.next_index();
            let result = poll(self.subscription.next());
            let passed = from..self.next_index();
            let command = result.as_ref().and_then(|result| result.as_ref().ok());
            let command = command.map(|committed| (&committed.id.index, &committed.command));
            if let Some((index, command)) =
                command.filter(|_| cluster.group.user_machines.is_some())
            {
                history
                    .commands
                    .entry(*index)
                    .or_insert_with(|| command.clone());
            }

            let applied = cluster
                .group
                .nodes
                .get(&id)
                .map(|node| node.machine.applied());
            if !history.commands.range(passed.clone()).eq(command)
                || history.restores.range(passed.clone()).next().is_some()
                || command.map(|(index, _)| *index) > applied
            {
                broken(
                    PROPERTY,
                    format!("on node {id}, it passes {passed:?} with {command:?}"),
                )?;
            }

            match result {
                None => return Ok(true),
                Some(Ok(_)) => cluster.count("commands of subscriptions"),
                Some(Err(error)) => {
                    return self.judge_end(cluster, id, history, &error).map(|()| false);
                }
            }
        }
    }

    fn judge_end(
        &self,
        cluster: &Cluster,
        id: NodeId,
        history: &History,
        error: &SubscriptionError,
    ) -> CheckResult {
        let is_corrupt = cluster
            .group
            .nodes
            .get(&id)
            .is_some_and(SimNode::may_be_corrupt);
        let has_reason = match error {
            SubscriptionError::Purged { next, first, .. } => {
                // A restore that skips log indexes (see `check/jumps.rs`) purges the log without
                // waiting for subscriptions.
                let mut restores = history.restores.range(next..).take_while(|at| *at < first);
                let has_jumped = restores.any(|at| cluster.group.checks.jump_to(*at).is_some());
                has_jumped || self.kept_until != installs(cluster, id) || is_corrupt
            }
            SubscriptionError::Unreadable(_) => is_corrupt,
            _ => true,
        };

        match has_reason {
            true => Ok(()),
            false => broken(
                PROPERTY,
                format!("on node {id}, it ends without a cause: {error}"),
            ),
        }
    }
}

fn installs(cluster: &Cluster, id: NodeId) -> Option<u64> {
    Some(cluster.group.nodes.get(&id)?.installs)
}
