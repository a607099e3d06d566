//! A node's knowledge of its own program and those of its peers. There is no I/O here.

use std::collections::BTreeMap;
use std::fmt;

use raft_core::id::NodeId;
use raft_core::internal::program::{Comparison, Mismatch, Variants};
use serde::{Deserialize, Serialize};

use super::program::Program;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) own: Profile,
    /// The program that each peer has last announced.
    pub(super) peers: BTreeMap<NodeId, Program>,
}

/// The part of a record that a node tells its peers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Profile {
    pub(super) program: Program,
    /// The variants that commands in any log of the cluster may contain.
    pub(super) used: Variants,
    /// Whether the node has only assumed that the cluster's data has the shape of its first program. That ends when it has
    /// compared with a peer, or is the only member.
    pub(super) is_assumed: bool,
}

/// The reason why a program must not run on some data, and the override.
#[derive(Debug)]
pub(super) struct Conflict {
    pub(super) mismatch: Mismatch,
    change_id: String,
}

impl Record {
    /// The record of an empty data directory, or of one from before release 0.1.4.
    pub(super) fn assume(program: Program) -> Self {
        Self {
            own: Profile {
                used: program.shape.0.command.variants(),
                program,
                is_assumed: true,
            },
            peers: BTreeMap::new(),
        }
    }

    /// The record after `program` has taken the place of the recorded one. `accepted` is the operator's override.
    pub(super) fn replace(
        mut self,
        program: Program,
        accepted: Option<&str>,
    ) -> Result<Self, Conflict> {
        let compared = program
            .shape
            .compare(&self.own.program.shape, &self.own.used);
        self.own.used = accept(compared, &program, &self.own.program, accepted)?;
        self.own.program = program;
        Ok(self)
    }

    /// Learns from a peer which variants are in use, unless this program would misread the peer's data.
    pub(super) fn merge(&mut self, peer: &Profile, accepted: Option<&str>) -> Result<(), Conflict> {
        let own = &mut self.own;
        let mut compared = own.program.shape.compare(&peer.program.shape, &peer.used);
        if peer.is_assumed {
            // It counts all its variants as used, only because it knows no better.
            compared.mismatches.retain(|it| !it.is_missing_variant());
        }
        let used = accept(compared, &own.program, &peer.program, accepted)?;

        match (own.is_assumed, peer.is_assumed) {
            (true, true) => own.used.retain(|variant| used.contains(variant)),
            (true, false) => own.used = used,
            (false, false) => own.used.extend(used),
            (false, true) => {} // The peer learns from this node.
        }
        own.is_assumed = false;
        Ok(())
    }

    /// The used variants that the last known program of `peer` lacks.
    pub(super) fn lacked_by(&self, peer: NodeId) -> Variants {
        let own = &self.own.program.shape;
        let Some(theirs) = self.peers.get(&peer).map(|program| &program.shape) else {
            return Variants::new();
        };
        if self.is_read_by(peer, &self.own.used) {
            return Variants::new();
        }

        let shared = own.compare_commands(theirs, &theirs.0.command.variants());
        &self.own.used - &shared.used
    }

    /// Whether the last known program of `peer` reads commands that contain these variants.
    pub(super) fn is_read_by(&self, peer: NodeId, variants: &Variants) -> bool {
        let own = &self.own.program.shape;
        self.peers.get(&peer).is_some_and(|program| {
            program.shape == *own
                || program
                    .shape
                    .compare_commands(own, variants)
                    .mismatches
                    .is_empty()
        })
    }
}

/// The used variants of a comparison that has no mismatch, or whose change is `accepted`.
fn accept(
    compared: Comparison,
    program: &Program,
    stored: &Program,
    accepted: Option<&str>,
) -> Result<Variants, Conflict> {
    if let Some(mismatch) = compared.mismatches.into_iter().next() {
        let change_id = program.shape.change_id(&stored.shape);
        if accepted != Some(&change_id) {
            return Err(Conflict {
                mismatch,
                change_id,
            });
        }
    }
    Ok(compared.used)
}

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}. If no such command or response is left, set accept_shape = \"{}\"",
            self.mismatch, self.change_id
        )
    }
}

#[cfg(test)]
mod tests {
    use serde::de::DeserializeOwned;

    use super::*;
    use crate::shape::program::Shape;

    #[derive(Deserialize)]
    enum First {
        Add,
    }

    #[derive(Deserialize)]
    enum Second {
        Add,
        Split,
    }

    fn program<C: DeserializeOwned, R: DeserializeOwned>() -> Program {
        Program::new(Shape::of::<C, R>(), Some(0))
    }

    #[test]
    fn an_override_permits_one_change_and_no_other() {
        let record = Record::assume(program::<u32, ()>());
        let conflict = record
            .clone()
            .replace(program::<u64, ()>(), None)
            .unwrap_err();
        let accepted = Some(conflict.change_id.as_str());

        assert!(
            record
                .clone()
                .replace(program::<u16, ()>(), accepted)
                .is_err()
        );
        let record = record.replace(program::<u64, ()>(), accepted).unwrap();
        assert!(record.replace(program::<u32, ()>(), accepted).is_err());
    }

    #[test]
    fn a_last_variant_may_leave_the_responses_but_not_the_commands() {
        let record = Record::assume(program::<Second, Second>());

        assert!(
            record
                .clone()
                .replace(program::<Second, First>(), None)
                .is_ok()
        );
        assert!(record.replace(program::<First, Second>(), None).is_err());
    }

    #[test]
    fn the_new_variant_of_an_empty_node_does_not_count_as_used() {
        let empty = Record::assume(program::<Second, ()>());
        let mut old = Record::assume(program::<First, ()>());

        for is_assumed in [true, false] {
            old.own.is_assumed = is_assumed;
            let mut joined = empty.clone();
            joined.merge(&old.own, None).unwrap();
            assert_eq!(joined.own.used.len(), 1);
            old.merge(&empty.own, None).unwrap();
        }

        let mut upgraded = old.replace(program::<Second, ()>(), None).unwrap();
        upgraded.merge(&empty.own, None).unwrap();
        assert_eq!(upgraded.own.used.len(), 1);
    }
}
