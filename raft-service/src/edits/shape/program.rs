//! What a node records and announces about its program: the shape, the command version and the retired fields.

use std::sync::Arc;

use super::types::{Shape, Shifted};
use raft_core::internal::program::{Mismatch, RealSamples, Variants, types_of};
use raft_core::state_machine::CommandVersions;
use serde::{Deserialize, Serialize};

/// One release of the application, as far as its commands are concerned. It is stored and sent as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Program {
    #[serde(with = "as_types")]
    pub(crate) shape: Shape,
    /// The latest command version. `None` if the groups of a host may have different ones.
    pub(super) version: Option<u16>,
    /// Its `RETIRED_FIELDS`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) retired_fields: Vec<String>,
    /// Whether it is known that none of its variants follows a skipped one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_unshifted: bool,
    /// Those variants, if it is known to have some.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    shifted: Option<Shifted>,
    /// Whether it reads format 2 of `ByName`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) reads_marks: bool,
}

impl Program {
    pub(crate) fn new(shape: Shape, version: Option<u16>) -> Self {
        let retired_fields = shape
            .0
            .code
            .iter()
            .flat_map(|code| code.retired_fields)
            .map(|entry| (*entry).to_owned())
            .collect();
        let is_unshifted = shape.0.shifted == Some(Shifted::default());
        let shifted = shape.0.shifted.clone().filter(|_| !is_unshifted);

        Self {
            shape,
            version,
            retired_fields,
            is_unshifted,
            shifted,
            reads_marks: true,
        }
    }

    /// Whether the program's variants were tested for following a skipped one. Its shape then also has the names inside
    /// `ByName`.
    pub(super) fn was_tried(&self) -> bool {
        self.is_unshifted || self.shifted.is_some()
    }

    /// The first variant that follows a skipped one in this program, although the `stored` program has `used` or
    /// returned it correctly. A variant that was always shifted does not count, because it may never have been used.
    pub(super) fn newly_shifted(&self, stored: &Self, used: &Variants) -> Option<Mismatch> {
        if self.is_unshifted || !stored.was_tried() {
            return None;
        }

        let before = stored.shifted.clone().unwrap_or_default();
        let intact = used - &before.commands;
        let compared = self.shape.compare_commands(&stored.shape, &intact);

        let command = self.shape.first_shifted_command(&compared.used);
        let response = self.shape.first_shifted_response();
        command.or(response.filter(|_| before.responses.is_empty()))
    }

    /// See [`Shape::opened`].
    pub(super) fn opened(&self, samples: &RealSamples) -> Self {
        Self::new(self.shape.opened(samples), self.version)
    }

    /// The entries of `RETIRED_FIELDS` for fields with this name.
    pub(super) fn retirements_of(&self, name: &str) -> impl Iterator<Item = &String> {
        self.retired_fields
            .iter()
            .filter(move |entry| entry.rsplit('.').next() == Some(name))
    }

    /// Whether this program retires the `missing` field, under any of its names, by an entry that the `earlier` one lacks.
    pub(super) fn retires(&self, missing: &Mismatch, earlier: &Self) -> bool {
        missing
            .missing_spellings()
            .iter()
            .flat_map(|name| self.retirements_of(name))
            .any(|entry| !earlier.retired_fields.contains(entry))
    }

    /// The program with this machine. `None` if its commands are bytes without versions, and no shape is `declared`.
    pub(crate) fn of_machine(versions: &CommandVersions, declared: Option<Shape>) -> Option<Self> {
        let traced = || types_of(versions).map(|types| Shape::of_types(types, &[]));
        let opaque = || (versions.latest() > 0).then(|| Shape(Arc::default()));
        let shape = declared.or_else(traced).or_else(opaque)?;
        Some(Self::new(shape, Some(versions.latest())))
    }
}

/// Keeps the stored form out of the public API of [`Shape`].
mod as_types {
    use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer};

    use crate::edits::shape::types::{Shape, Types};

    pub(super) fn serialize<S: Serializer>(shape: &Shape, to: S) -> Result<S::Ok, S::Error> {
        Types::serialize(&shape.0, to)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Shape, D::Error> {
        Ok(Shape(Types::deserialize(from)?.into()))
    }
}
