//! Checks that a state machine on disk survives a kill. A child process applies batches and
//! restores snapshots until it is killed, and the parent then reopens the machine. [`crate::kill`]
//! describes the mechanism.

use std::fs;
use std::path::PathBuf;

use raft_core::state_machine::StateMachine;

use super::reference::{Reference, SNAPSHOT_EVERY, restore};
use super::script::{ENTRIES, Script};
use super::tested::TestedMachine;
use crate::store::directory;
use crate::store::kill::{ChildTask, KillPoint, Report, report};

/// After a kill at any point, a machine has exactly the state after its `last_applied`, and continues from there.
/// It may have lost its latest batches. A machine in memory has lost all of them.
///
/// `test` is the path of the calling test, including the name of its crate.
pub fn last_applied_matches_the_state_after_a_kill(test: &str, tested: &impl TestedMachine) {
    kill(test, tested, Script::plain(tested));
}

/// As [`last_applied_matches_the_state_after_a_kill`], with sessions and retries in the log.
pub fn sessions_match_the_state_after_a_kill(test: &str, tested: &impl TestedMachine) {
    kill(test, tested, Script::with_sessions(tested));
}

fn kill(test: &str, tested: &impl TestedMachine, script: Script) {
    if let Some(task) = ChildTask::given() {
        work(&task, tested, &script);
    }
    assert!(tested.kills() > 0, "a test without kills proves nothing");
    let (reference, place) = (Reference::new(tested, script), directory());
    for seed in 0..tested.kills() {
        let (task, moment) = (ChildTask::new(seed, place.path()), KillPoint::random(seed));
        for position in (SNAPSHOT_EVERY..=ENTRIES).step_by(SNAPSHOT_EVERY) {
            let snapshot = reference.snapshot(position);
            fs::write(snapshot_file(&task, position), snapshot).expect("a file");
        }
        let own = machine_directory(&task);
        fs::create_dir(&own).expect("a directory");
        task.give(test, moment);
        let who = format!("a machine that was killed {moment}");
        let (mut machine, position) = reference.reopen(&own, &who);
        reference.follow(&mut machine, position..ENTRIES, ENTRIES, &who);
        drop(machine);
        fs::remove_dir_all(own).expect("the machine's files are removed");
    }
}

/// The work of the child. Three batches and a restore cover at most twelve entries, so there are at least twenty
/// steps, which is more than any [`KillPoint`] waits for.
fn work(task: &ChildTask, tested: &impl TestedMachine, script: &Script) -> ! {
    let mut machine = tested.open(&machine_directory(task));
    let (mut position, mut step) = (0, 0);
    while position < ENTRIES {
        step += 1;
        report(Report::Begun, step);
        let size = usize::try_from((task.seed + step) % 4).expect("it is small");
        if size == 0 {
            position = (position + 1).next_multiple_of(SNAPSHOT_EVERY);
            let snapshot = fs::read(snapshot_file(task, position)).expect("the parent's file");
            restore(&mut machine, script.id(position), &snapshot);
        } else {
            let end = ENTRIES.min(position + size);
            machine.apply(script.entries(position..end)).expect("apply");
            position = end;
        }
        report(Report::Done, step);
    }
    // The machine is not closed, however late the kill comes.
    std::process::exit(0)
}

fn machine_directory(task: &ChildTask) -> PathBuf {
    task.directory.join("machine")
}

fn snapshot_file(task: &ChildTask, position: usize) -> PathBuf {
    task.directory.join(format!("snapshot-{position}"))
}
