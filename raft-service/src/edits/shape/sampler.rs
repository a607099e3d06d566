//! Collects real values of validated types from the commands that a node applies.
//!
//! A *gap* is a part of the shape that is hidden behind a type which rejects all made-up values. One real value of that
//! type closes the gap. [`sampled`](super::sampled) stores the values, and compares programs with them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;
use raft_core::Committed;
use raft_core::internal::program::{Gaps, RealSamples, TypeReader};
use raft_core::sessions::machine_command;
use tokio::sync::watch;

use super::sampled::Sampled;
use super::types::Shape;

/// The samples of one node or host.
pub(crate) struct Sampler {
    pub(super) shape: Shape,
    /// Whether any gap is left. If not, a batch of commands costs only a look at this flag.
    has_gaps: AtomicBool,
    taken: RwLock<TakenSamples>,
    published: watch::Sender<RealSamples>,
}

#[derive(Default)]
struct TakenSamples {
    samples: RealSamples,
    gaps: Gaps,
    /// The types that were sampled since the start. A second sample would not help.
    fresh: BTreeSet<String>,
    /// `None` if the node stores nothing.
    directory: Option<PathBuf>,
}

const SAMPLES_MAX: usize = 64;
const SAMPLE_BYTES_MAX: usize = 4 << 10;

impl Sampler {
    pub(crate) fn new(shape: Shape) -> Self {
        Self {
            shape,
            has_gaps: AtomicBool::new(false),
            taken: RwLock::default(),
            published: watch::Sender::default(),
        }
    }

    /// Begins with the samples of earlier starts and of peers. Writes nothing.
    pub(crate) fn begin(&self, samples: RealSamples, directory: Option<&Path>) {
        let mut taken = self.taken.write();
        *taken = TakenSamples {
            samples,
            directory: directory.map(Path::to_owned),
            ..TakenSamples::default()
        };

        if let Some(reader) = self.reader_with_gaps() {
            self.find_gaps(reader, &mut taken);
        }
        if let Some(type_name) = taken.gaps.first() {
            tracing::info!(
                "edits of the values after `{type_name}` in a tuple are checked only once such a command was applied; named \
                 fields are always checked"
            );
        }
    }

    /// Stores the samples with this program's shape. Blocks.
    pub(crate) fn save(&self) {
        self.save_taken(&self.taken.write());
    }

    /// All samples, each time that one is taken.
    pub(crate) fn subscribe(&self) -> watch::Receiver<RealSamples> {
        self.published.subscribe()
    }

    /// Blocks if a command has a new sample.
    pub(super) fn observe_batch(&self, batch: &[Committed]) {
        if self.has_gaps.load(Ordering::Relaxed) {
            for committed in batch {
                if let Ok(Some(command)) = machine_command(&committed.command) {
                    self.observe(&command);
                }
            }
        }
    }

    fn observe(&self, command: &[u8]) {
        let is_wanted = self.taken.read().wanted_in(command).is_some();
        let Some(reader) = self.shape.0.reader().filter(|_| is_wanted) else {
            return;
        };

        let mut taken = self.taken.write();
        while let Some((type_name, sample)) = taken.wanted_in(command) {
            taken.add(type_name, sample);
            self.find_gaps(reader, &mut taken);
        }
        self.save_taken(&taken);
        self.published.send_replace(taken.samples.clone());
    }

    fn reader_with_gaps(&self) -> Option<TypeReader> {
        let types = &self.shape.0;
        types.reader().filter(|_| types.command.has_opaque_part())
    }

    fn find_gaps(&self, reader: TypeReader, taken: &mut TakenSamples) {
        taken.gaps = reader.gaps(&taken.samples);
        self.has_gaps
            .store(taken.gaps.first().is_some(), Ordering::Relaxed);
    }

    fn save_taken(&self, taken: &TakenSamples) {
        if let (Some(directory), Some(reader)) = (&taken.directory, self.shape.0.reader())
            && !taken.samples.is_empty()
        {
            Sampled::new(taken.samples.clone(), reader.shape(&taken.samples)).save(directory);
        }
    }
}

impl TakenSamples {
    /// The name of a type and its sample, if `command` has one that is worth taking.
    fn wanted_in(&self, command: &[u8]) -> Option<(String, Vec<u8>)> {
        let (type_name, sample) = self.gaps.sample_in(command)?;
        let fits = sample.len() <= SAMPLE_BYTES_MAX && self.fresh.len() < SAMPLES_MAX;

        (fits && !self.fresh.contains(type_name)).then(|| (type_name.to_owned(), sample.to_vec()))
    }

    fn add(&mut self, type_name: String, sample: Vec<u8>) {
        self.fresh.insert(type_name.clone());
        self.samples.insert(type_name, sample);

        // The older samples may be of types that no longer exist. A needed one is taken again.
        if self.samples.len() > SAMPLES_MAX {
            self.samples.retain(|name, _| self.fresh.contains(name));
        }
    }
}
