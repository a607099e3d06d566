//! A service that only counts its commands, which have ordinary types.

use axum::Router;
use bytes::Bytes;
use raft_admin::failure::{Failure, OrFail as _};
use raft_service::testing::{Build, TestCluster};
use raft_service::{ByName, EntryMeta, Group, Replicated, Service};
use rand_core::{Rng as _, SeedableRng as _};
use rand_pcg::Pcg64Mcg;
use serde::{Deserialize, Serialize};

use crate::survey::nodes::{NAME, concurrently};

/// The elements of all commands so far.
#[derive(Default, Deserialize, Serialize)]
pub(super) struct Tally {
    elements: u64,
}

#[derive(Clone, Deserialize, Serialize)]
pub(super) enum Command {
    Payload(Bytes),
    Bytes(List<u8>),
    NamedBytes(ByName<List<u8>>),
    Floats(List<f32>),
    NamedFloats(ByName<List<f32>>),
    Lines(List<Line>),
    NamedLines(ByName<List<Line>>),
}

#[derive(Clone, Deserialize, Serialize)]
pub(super) struct List<T> {
    pub(super) name: String,
    pub(super) content: Vec<T>,
}

/// A line of an order.
#[derive(Clone, Deserialize, Serialize)]
pub(super) struct Line {
    pub(super) article: String,
    pub(super) quantity: u32,
    pub(super) cents: i64,
    pub(super) note: Option<String>,
}

/// The size of an ordinary write.
pub(super) const PAYLOAD_BYTES: usize = 256;

impl Command {
    pub(super) fn payload(bytes: usize) -> Self {
        Self::Payload(noise(0, bytes).into())
    }

    /// The number of its bytes, floats or lines.
    pub(super) fn elements(&self) -> u64 {
        let length = match self {
            Self::Payload(bytes) => bytes.len(),
            Self::Bytes(list) => list.content.len(),
            Self::NamedBytes(list) => list.content.len(),
            Self::Floats(list) => list.content.len(),
            Self::NamedFloats(list) => list.content.len(),
            Self::Lines(list) => list.content.len(),
            Self::NamedLines(list) => list.content.len(),
        };
        length as u64
    }
}

impl Replicated for Tally {
    type Command = Command;
    type Response = ();

    fn apply(&mut self, _: EntryMeta, command: Command) {
        self.elements += command.elements();
    }
}

pub(super) fn build() -> Build {
    Build::new(|| Service::one_group(NAME, Group::in_memory(Tally::default), Router::new()))
}

/// Executes `command` `count` times, from `writers` tasks.
pub(super) async fn write(
    group: &Group<Tally>,
    writers: u64,
    count: u64,
    command: &Command,
) -> Result<(), Failure> {
    let (group, command) = (group.clone(), command.clone());
    let call = move || {
        let (group, command) = (group.clone(), command.clone());
        async move { group.execute(command).await }
    };
    concurrently(writers, count, call).await
}

/// The elements that a node has counted, once it has applied all commands.
pub(super) async fn elements(cluster: &TestCluster, node: usize) -> Result<u64, Failure> {
    let group = cluster.group::<Tally>(node)?;
    let elements = group.read(|tally| tally.elements).await;
    elements.or_fail(|| format!("cannot read at node {node}"))
}

/// Bytes of all values, as in a compressed file. Their encoding may depend on the value.
pub(super) fn noise(seed: u64, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    Pcg64Mcg::seed_from_u64(seed).fill_bytes(&mut bytes);
    bytes
}
