//! Prints a recovery plan as a table for the operator.

use std::collections::BTreeMap;
use std::fmt;

use super::plan::RecoveryPlan;
use crate::id::NodeId;

impl fmt::Display for RecoveryPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let identity = &self.found.identity;
        writeln!(f, "{identity}, recovery epoch {}", identity.epoch)?;
        self.write_found(f)?;
        writeln!(f, "what it becomes")?;
        writeln!(f, "  membership       {}", self.membership)?;
        let members = self.membership.members().iter();
        let members = members.map(|(id, member)| (*id, member.address.clone()));
        writeln!(f, "  addresses        {}", nodes(&members.collect()))?;
        writeln!(f, "  recovery epoch   {}", self.epoch)?;
        writeln!(
            f,
            "  the group commits again when every voter named here is up: name only those that you start"
        )?;
        self.write_warnings(f)?;
        self.write_losses(f)
    }
}

impl RecoveryPlan {
    fn write_found(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let found = &self.found;
        let snapshot = found
            .snapshot
            .map_or("none".to_owned(), |last| format!("through entry {last}"));
        let (membership, at) = (&found.membership, found.membership_at);
        writeln!(f, "what is there")?;
        writeln!(f, "  term and vote    {}", found.hard_state)?;
        writeln!(f, "  last entry       {}", found.last)?;
        writeln!(f, "  snapshot         {snapshot}")?;
        writeln!(
            f,
            "  committed        at least through entry {}",
            found.committed
        )?;
        writeln!(f, "  membership       {membership} (entry {at})")
    }

    /// Writes the voters whose data is given up. Warns if they form a quorum, or if the remaining
    /// voters do, so that no recovery is needed.
    fn write_warnings(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let node = self.found.identity.node;
        writeln!(f, "voters given up")?;
        for (lost, address) in &self.lost {
            let whose = match self.membership.contains(*lost) {
                true => "the disk that it had",
                false => "the recovered group rejects it with the data it has",
            };
            writeln!(f, "  {lost} ({address}): {whose}")?;
        }
        if self.lost.is_empty() {
            writeln!(f, "  none")?;
        }

        if self.lost_can_decide {
            writeln!(
                f,
                "  WARNING: these are a majority of the old membership. If they run with their data, they \
                 elect a leader without node {node}, and acknowledge writes that the recovered group never \
                 gets. No client may reach them while they have that data"
            )?;
        }

        if self.kept_can_decide {
            writeln!(
                f,
                "  WARNING: the group may not be lost. {} are a majority of the old membership: if they have \
                 their data, start them together, without a recovery",
                nodes(&self.kept())
            )?;
        }
        Ok(())
    }

    fn write_losses(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let uncertain = &self.found.uncertain;
        writeln!(f, "what may be lost")?;
        writeln!(
            f,
            "  after entry {}: everything, though clients may have been told that it is applied",
            self.found.last.id
        )?;
        let range = self.found.uncertain_range();
        if range.is_empty() {
            return writeln!(f, "  no entry that is here is uncertain");
        }
        writeln!(
            f,
            "  entries {} to {} ({} commands, {} memberships, {} bytes) may never have been committed: \
             the recovery keeps and commits them",
            range.start,
            range.end.previous(),
            uncertain.commands,
            uncertain.memberships,
            uncertain.bytes
        )
    }
}

/// Nodes with their addresses: `2 (b.example:7000), 3 (c.example:7000)`.
pub(super) fn nodes(nodes: &BTreeMap<NodeId, String>) -> String {
    let nodes = nodes
        .iter()
        .map(|(node, address)| format!("{node} ({address})"));
    nodes.collect::<Vec<_>>().join(", ")
}
