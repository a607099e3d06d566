//! Chooses the variants of a test, and runs each in a process of its own.
//!
//! In that process every thread belongs to the test, so the paused clock can wait for all of them.

use std::io::{self, Read as _};
use std::pin::Pin;
use std::process::{self, Command, Stdio};
use std::{env, thread};

use raft_core::internal::sim::make_scratch;
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};

use crate::clock::block_while_threads_work;
use crate::variant::{Backend, Kind, Variant, sampled};

/// Selects one variant for all tests.
const SELECTED: &str = "RAFT_VARIANT";
/// If this is set, each test runs on a single variant, which its name chooses.
const SINGLE: &str = "RAFT_SINGLE_VARIANT";
/// Tells a process to run its only test itself, on this variant.
const IN_PROCESS: &str = "RAFT_VARIANT_IN_PROCESS";

/// A test with the attribute `cluster_test`, whose arguments are these methods.
#[derive(Default)]
pub struct ClusterTest {
    /// The name by which the test program selects it.
    name: String,
    start_paused: bool,
    worker_threads: Option<usize>,
    kind: Option<Kind>,
    backend: Option<Backend>,
}

impl ClusterTest {
    pub fn new(module: &str, function: &str) -> Self {
        let path = Vec::from_iter(module.split("::").skip(1).chain([function]));
        Self {
            name: path.join("::"),
            ..Self::default()
        }
    }

    /// Time passes only while all tasks and threads wait, and the event loops run on the test's thread.
    pub fn start_paused(mut self, start_paused: bool) -> Self {
        self.start_paused = start_paused;
        self
    }

    /// Tasks run on this many threads, so the test itself may block.
    pub fn worker_threads(mut self, count: usize) -> Self {
        self.worker_threads = Some(count);
        self
    }

    /// The test concerns only lone nodes, for this reason.
    pub fn lone(mut self, _reason: &str) -> Self {
        self.kind = Some(Kind::Lone);
        self
    }

    /// The test concerns only hosts, for this reason.
    pub fn host(mut self, _reason: &str) -> Self {
        self.kind = Some(Kind::Host);
        self
    }

    /// The test needs stores in memory, for this reason.
    pub fn memory(mut self, _reason: &str) -> Self {
        self.backend = Some(Backend::Memory);
        self
    }

    pub fn run(self, body: fn() -> Pin<Box<dyn Future<Output = ()>>>) {
        if let Some(variant) = Variant::named_by(IN_PROCESS) {
            variant.make_current();
            exit_with_parent();
            self.runtime().block_on(body());
            let is_needed = self.possible().len() > 1;
            assert!(
                Variant::was_read() || !is_needed,
                "the test ignores its variant: use Cluster"
            );
            return;
        }
        let mut variants = self.possible();
        match Variant::named_by(SELECTED) {
            Some(selected) => variants.retain(|it| *it == selected),
            None if env::var_os(SINGLE).is_some() => variants = vec![self.chosen()],
            None => variants = sampled(self.sample(), variants),
        }
        let failures = Vec::from_iter(variants.iter().filter_map(|it| self.run_child(*it).err()));
        assert!(failures.is_empty(), "{}", failures.join("\n"));
    }

    fn possible(&self) -> Vec<Variant> {
        // Only on Linux does the paused clock wait for the threads of a real store.
        let may_block = !self.start_paused || cfg!(target_os = "linux");
        Variant::all()
            .filter(|it| may_block || it.backend == Backend::Memory)
            .filter(|it| self.kind.is_none_or(|kind| kind == it.kind))
            .filter(|it| self.backend.is_none_or(|backend| backend == it.backend))
            .collect()
    }

    /// The variant that the test's name chooses.
    fn chosen(&self) -> Variant {
        let variants = self.possible();
        let hash = crc32c::crc32c(self.name.as_bytes()) as usize;
        variants[hash % variants.len()]
    }

    /// The chosen variant, and the other kind in memory.
    fn sample(&self) -> Vec<Variant> {
        let chosen = self.chosen();
        let mut variants = self.possible();
        variants.retain(|it| match it.kind == chosen.kind {
            true => it.backend == chosen.backend,
            false => it.backend == Backend::Memory,
        });
        variants
    }

    fn runtime(&self) -> Runtime {
        let mut builder = Builder::new_current_thread();
        if let Some(count) = self.worker_threads {
            builder = Builder::new_multi_thread();
            builder.worker_threads(count);
        }
        if self.start_paused {
            #[cfg(feature = "paused-clock")]
            builder.start_paused(true);
            builder.on_thread_park(block_while_threads_work);
        }
        builder.enable_all().build().unwrap()
    }

    /// Returns the output of a run that fails.
    fn run_child(&self, variant: Variant) -> Result<(), String> {
        let scratch = make_scratch(TempDir::new_in).unwrap();
        let mut log = tempfile::NamedTempFile::new_in(&scratch).unwrap();
        let output = log.reopen().unwrap();
        let mut child = Command::new(env::current_exe().unwrap())
            .args([&self.name, "--exact", "--include-ignored", "--nocapture"])
            .env(IN_PROCESS, variant.to_string())
            .env("TMPDIR", scratch.path())
            .stdin(Stdio::piped())
            .stdout(output.try_clone().unwrap())
            .stderr(output)
            .spawn()
            .unwrap();
        // `wait` would close it.
        let _input = child.stdin.take();
        let status = child.wait().unwrap();
        let mut said = Vec::new();
        log.read_to_end(&mut said).unwrap();
        let said = String::from_utf8_lossy(&said);
        // A name that selects no test is a success too.
        match status.success() && said.contains(" 1 passed;") {
            true => Ok(()),
            false => Err(format!(
                "failed with {SELECTED}={variant} ({status}):{said}"
            )),
        }
    }
}

/// Ends this process when its standard input is closed, so that a test that hangs does not outlive its runner.
fn exit_with_parent() {
    let watch = || {
        drop(io::copy(&mut io::stdin(), &mut io::sink()));
        process::exit(1);
    };
    thread::Builder::new().spawn(watch).unwrap();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_sample_has_both_kinds_and_every_variant_is_in_some_sample() {
        let mut unseen = Vec::from_iter(Variant::all());
        for number in 0..50 {
            let sample = ClusterTest::new("it::node", &format!("test_{number}")).sample();
            assert_eq!(sample.len(), 2);
            assert_ne!(sample[0].kind, sample[1].kind);
            unseen.retain(|it| !sample.contains(it));
        }
        assert_eq!(unseen, []);
    }

    #[test]
    fn a_run_fails_if_its_test_fails_or_does_not_exist() {
        const NAME: &str = "a_run_fails_if_its_test_fails_or_does_not_exist";
        if let Some(variant) = Variant::named_by(IN_PROCESS) {
            return assert_eq!(variant.kind, Kind::Lone);
        }
        for variant in Variant::all() {
            let result = ClusterTest::new(module_path!(), NAME).run_child(variant);
            assert_eq!(result.is_ok(), variant.kind == Kind::Lone, "{result:?}");
        }
        let missing = ClusterTest::new(module_path!(), "missing");
        assert!(missing.run_child(Variant::default()).is_err());
    }
}
