//! What a node knows about its own program and those of its peers, and the rules for updating that.
//!
//! A new program replaces the recorded one only if it reads every variant that is in use. A node learns which are in
//! use from its own proposals and from its peers' announcements. There is no I/O here.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use raft_core::id::NodeId;
use raft_core::internal::program::{Comparison, Mismatch, RealSamples, Variants};
use serde::{Deserialize, Serialize};

use super::program::Program;

/// The content of the file `shape`.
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
    /// Whether the node has only assumed that the cluster's data has its program's shape, because it started without a
    /// record. That ends when it has compared with a peer, or is the only member.
    pub(super) is_assumed: bool,
    /// The names of the fields in `ByName` that were retired, or whose loss was accepted. Commands are applied without them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) lost_fields: BTreeSet<String>,
}

/// The reason why a program must not run on some data, and the value of `accept_shape` that overrides it.
#[derive(Debug)]
pub(super) struct Conflict {
    pub(super) mismatch: Mismatch,
    change_id: String,
}

impl Record {
    /// The record of a data directory that has none stored.
    pub(super) fn assume(program: Program) -> Self {
        Self {
            own: Profile {
                used: program.shape.0.command.variants(),
                program,
                is_assumed: true,
                lost_fields: BTreeSet::new(),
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
        let stored = &self.own.program;
        let mut compared = program.shape.compare(&stored.shape, &self.own.used);
        report_doubtful(&mut compared, &program, stored);
        let shifted = program.newly_shifted(stored, &self.own.used);
        compared.mismatches.extend(shifted);

        let lost = accept(compared.mismatches, &program, stored, accepted)?;
        self.own.review_lost_fields(&program);
        self.own.lost_fields.extend(lost);
        self.own.used = compared.used;
        self.own.program = program;
        Ok(self)
    }

    /// Adds the parts of the running program's shape that these real samples reveal. Their variants count as used.
    pub(super) fn open(&mut self, samples: &RealSamples) {
        let own = &mut self.own;
        let opened = own.program.opened(samples);

        if opened.shape != own.program.shape {
            own.used = opened
                .shape
                .compare_commands(&own.program.shape, &own.used)
                .used;
            own.program = opened;
        }
    }

    /// Learns from a peer which variants are in use, unless this program would misread the peer's data.
    pub(super) fn merge(&mut self, peer: &Profile, accepted: Option<&str>) -> Result<(), Conflict> {
        let own = &mut self.own;
        let mut compared = own.program.shape.compare(&peer.program.shape, &peer.used);
        if peer.is_assumed {
            // The peer counts all its variants as used only because it has no record, so they prove nothing.
            compared
                .mismatches
                .retain(|mismatch| !mismatch.is_missing_variant());
        }
        report_doubtful(&mut compared, &own.program, &peer.program);
        if own.is_assumed {
            let shifted = own.program.newly_shifted(&peer.program, &peer.used);
            compared.mismatches.extend(shifted);
        }

        let lost = accept(compared.mismatches, &own.program, &peer.program, accepted)?;
        own.lost_fields.extend(lost);

        if own.is_assumed {
            let is_same = own.program.shape == peer.program.shape;
            let shared = peer
                .lost_fields
                .iter()
                .filter(|name| is_same || own.program.retirements_of(name).next().is_some());
            own.lost_fields.extend(shared.cloned());
        }

        match (own.is_assumed, peer.is_assumed) {
            (true, true) => own.used.retain(|variant| compared.used.contains(variant)),
            (true, false) => own.used = compared.used,
            // A peer to which a part is opaque knows nothing of its use.
            (false, false) => own.used.extend(compared.matched),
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

    /// A peer whose last known program cannot read a mark in `ByName`.
    pub(super) fn peer_without_marks(&self) -> Option<NodeId> {
        let mut peers = self.peers.iter();
        peers.find_map(|(id, program)| (!program.reads_marks).then_some(*id))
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

impl Profile {
    /// Whether a variant has come into use since the `earlier` profile. The variants of different shapes are not comparable.
    pub(super) fn uses_more_than(&self, earlier: &Self) -> bool {
        self.program.shape == earlier.program.shape && !self.used.is_subset(&earlier.used)
    }

    /// Updates `lost_fields` for each optional field that the `next` program lacks: it may be lost only if `next`
    /// retires it. That includes fields that seem unused, since this node may have missed their use. So the permission
    /// for an earlier field of the same name ends here.
    fn review_lost_fields(&mut self, next: &Program) {
        let shape = &self.program.shape;
        let compared = next
            .shape
            .compare_commands(shape, &shape.0.command.variants());

        for mismatch in &compared.mismatches {
            let Some(name) = mismatch.missing_optional_field() else {
                continue;
            };

            if next.retires(mismatch, &self.program) {
                self.lost_fields.insert(name.to_owned());
            } else {
                self.lost_fields.remove(name);
            }
        }
    }
}

/// Counts plain bytes in the place of a `ByName` as a mismatch, if both shapes are of a kind that tells the two apart.
fn report_doubtful(compared: &mut Comparison, program: &Program, stored: &Program) {
    if program.was_tried() && stored.was_tried() {
        compared.mismatches.append(&mut compared.doubtful);
    }
}

/// Fails unless each mismatch is a retired field, or the change is `accepted`. Returns the names of the fields that are lost.
fn accept(
    mismatches: Vec<Mismatch>,
    program: &Program,
    stored: &Program,
    accepted: Option<&str>,
) -> Result<Vec<String>, Conflict> {
    let lost = mismatches
        .iter()
        .filter_map(Mismatch::missing_optional_field)
        .map(str::to_owned)
        .collect();

    // The override covers the whole change, so the message must name a mismatch that it does not make safe.
    let worst = mismatches
        .into_iter()
        .filter(|mismatch| !program.retires(mismatch, stored))
        .min_by_key(|mismatch| mismatch.missing_optional_field().is_some());

    if let Some(mismatch) = worst {
        let change_id = program.shape.change_id(&stored.shape);
        if accepted != Some(&change_id) {
            return Err(Conflict {
                mismatch,
                change_id,
            });
        }
    }
    Ok(lost)
}

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let condition = match self.mismatch.missing_optional_field() {
            Some(name) => format!(
                "To remove it, add {name:?} to the RETIRED_FIELDS or retired_fields of your state. To drop its values without \
                 that, as in a rollback"
            ),
            None => "If no such command or response is left".to_owned(),
        };

        write!(
            f,
            "{}. {condition}, set accept_shape = \"{}\"",
            self.mismatch, self.change_id
        )
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use serde::de::DeserializeOwned;
    use uuid::Uuid;

    use super::*;
    use crate::ByName;
    use crate::edits::shape::types::Shape;

    #[derive(Serialize, Deserialize)]
    enum First {
        Add,
    }

    #[derive(Serialize, Deserialize)]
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
    fn only_the_release_that_adds_a_skipped_variant_is_rejected() {
        #[derive(Serialize, Deserialize)]
        enum Skipping {
            #[serde(skip)]
            _Tick,
            Add,
            Split,
        }

        let skipping = Program::new(Shape::of_program::<Skipping, ()>(&[]), Some(0));
        let tried = Program::new(Shape::of_program::<Second, ()>(&[]), Some(0));
        assert!(
            Record::assume(tried)
                .replace(skipping.clone(), None)
                .is_err()
        );

        let answering = Program::new(Shape::of_program::<(), Second>(&[]), Some(0));
        let skipping_response = Program::new(Shape::of_program::<(), Skipping>(&[]), Some(0));
        assert!(
            Record::assume(answering)
                .replace(skipping_response, None)
                .is_err()
        );

        let released = Record::assume(program::<Skipping, ()>());
        let upgraded = released.replace(skipping.clone(), None).unwrap();
        upgraded.replace(skipping, None).unwrap();
    }

    #[test]
    fn a_variant_that_was_always_behind_a_skipped_one_does_not_excuse_a_further_one() {
        #[derive(Serialize, Deserialize)]
        enum Late {
            Add,
            #[serde(skip)]
            _Tick,
            Split,
        }

        #[derive(Serialize, Deserialize)]
        enum Early {
            #[serde(skip)]
            _Tick,
            Add,
            Split,
        }

        let late = Program::new(Shape::of_program::<Late, ()>(&[]), Some(0));
        let early = Program::new(Shape::of_program::<Early, ()>(&[]), Some(0));

        let record = Record::assume(late.clone()).replace(late, None).unwrap();
        let conflict = record.replace(early, None).unwrap_err().to_string();
        assert!(conflict.contains("Add does not decode"), "{conflict}");
    }

    #[test]
    fn a_record_without_names_counts_all_as_used_and_a_peer_without_them_adds_none() {
        let released = Record::assume(Program::new(
            Shape::of::<ByName<First>, ()>().without_names(),
            Some(0),
        ));
        let peer = Profile {
            is_assumed: false,
            ..released.own.clone()
        };

        let mut record = released
            .replace(program::<ByName<First>, ()>(), None)
            .unwrap();
        record.merge(&peer, None).unwrap();

        let mut record = record
            .replace(program::<ByName<Second>, ()>(), None)
            .unwrap();
        record.merge(&peer, None).unwrap();
        assert_eq!(record.own.used.len(), 1);
    }

    #[test]
    fn no_other_bytes_take_the_place_of_a_value_with_names() {
        fn tried<T: Serialize + DeserializeOwned>() -> Program {
            Program::new(Shape::of_program::<T, ()>(&[]), Some(0))
        }

        let named = tried::<ByName<First>>();
        for other in [tried::<Bytes>(), tried::<Vec<u8>>(), tried::<Uuid>()] {
            for (old, new) in [(&other, &named), (&named, &other)] {
                let stored = Record::assume(old.clone());
                let mut empty = Record::assume(new.clone());

                assert!(empty.merge(&stored.own, None).is_err());
                assert!(stored.replace(new.clone(), None).is_err());
            }
        }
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
