//! Checks that each of a list of steps is atomic and durable. The steps first run without faults,
//! which gives the contents after each step. After a failed system call or a power failure, the
//! store must match one of those.

use std::fmt;
use std::path::Path;

use raft_core::store::StoreError;

use super::Open;
use super::child::{ChildRunner, Errno, Fault, FaultMode, in_words, reporter};
use super::failing::{assert_honest, sample};
use super::script::ChildProgress;
use crate::store::kill::ChildTask;

/// A named group of calls, which must take effect atomically and be durable on return.
pub(super) type Step<S> = (&'static str, fn(&mut S) -> Result<(), StoreError>);

/// Steps on a new store of the type `S`.
pub(super) struct Plan<'a, S> {
    pub(super) open: Open<'a, S>,
    pub(super) steps: &'a [Step<S>],
    /// Describes the contents of a freshly opened store, for comparison.
    pub(super) describe: fn(&mut S) -> Result<String, StoreError>,
}

impl<S> Plan<'_, S> {
    /// Cuts the power after each step. Also cuts it at about `runs` other moments, and fails as many system calls.
    pub(super) fn check<D: AsRef<Path>>(
        &self,
        test: &str,
        directory: impl FnOnce() -> D,
        runs: usize,
    ) {
        if let Some(task) = ChildTask::given() {
            return self.work(&task.directory);
        }

        let directory = directory();
        let runner = ChildRunner::new(test, directory.as_ref());
        let states = self.states(&runner);
        let whole = runner.run(&runner.directory("stores"), None);
        assert_eq!(whole.died, None);
        assert_eq!(whole.told.returned, self.steps.len(), "{:?}", whole.failure);

        // The first crash after a step has only the bytes that were fsynced.
        let disk = &whole.disk;
        let mut returned = None;
        let after_steps = disk.bare_crashes().filter(|crash| {
            let now = disk.progress_at(crash).returned;
            returned.replace(now) != Some(now)
        });
        let within_steps = disk.crashes(runs).filter(|crash| crash.is_in_order);
        for crash in after_steps.chain(within_steps) {
            let image = runner.lay_out("image", disk, &crash.files);
            self.judge(&image, &states, disk.progress_at(&crash), &crash);
        }

        // The properties of a failing disk cover the opening.
        let calls = sample(whole.calls - whole.opening_calls, runs);
        runner.in_lanes(&calls, &|runner, &call| {
            self.fail_at(runner, &states, whole.opening_calls + call);
        });
    }

    /// The contents before the first step, and after each.
    fn states(&self, runner: &ChildRunner) -> Vec<String> {
        let directory = runner.directory("reference");
        let mut states = vec![self.contents(&directory).expect("a new store")];
        for (name, step) in self.steps {
            (self.open)(&directory)
                .and_then(|mut store| step(&mut store))
                .expect(name);
            states.push(self.contents(&directory).expect(name));
        }
        states
    }

    fn contents(&self, directory: &Path) -> Result<String, StoreError> {
        (self.describe)(&mut (self.open)(directory)?)
    }

    /// Fails one system call, and cuts the power once the child has ended.
    fn fail_at(&self, runner: &ChildRunner, states: &[String], call: u64) {
        let fault = Fault {
            call,
            errno: Errno::InputOutput,
            mode: FaultMode::Once,
        };
        let run = runner.run(&runner.directory("stores"), Some(fault));
        let moment = format!("a failure of {:?}, and a loss of power", run.faults);
        assert_eq!(run.died, None, "{moment}");
        if let Some(failure) = &run.failure {
            assert_honest(failure, &moment);
        }

        let image = runner.lay_out("image", &run.disk, &run.disk.synced_files());
        self.judge(&image, states, run.told, &moment);
    }

    fn judge(
        &self,
        image: &Path,
        states: &[String],
        told: ChildProgress,
        moment: &dyn fmt::Display,
    ) {
        let possible = states
            .get(told.returned..=told.begun)
            .expect("a state for each step");
        let last_step = self.steps.iter().take(told.returned).next_back();
        let name = last_step.map_or("the opening", |(name, _)| name);

        let found = self.contents(image);
        assert!(
            found.as_ref().is_ok_and(|found| possible.contains(found)),
            "after {name}, {moment}: found {found:?}, expected one of {possible:#?}"
        );
    }

    /// The work of the child.
    fn work(&self, directory: &Path) {
        let mut tell = reporter();
        let outcome = (self.open)(directory).and_then(|mut store| {
            for (_, step) in self.steps {
                tell("begun");
                step(&mut store)?;
                tell("returned");
            }
            Ok(())
        });
        if let Err(error) = outcome {
            tell(&in_words(&error));
        }
    }
}
