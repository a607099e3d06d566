//! Executes a random scenario command by command, with a few checks that only hold for random ones.
//! It catches a failure, and keeps the commands and the last output for the report.

use super::super::commands::Harness;
use super::super::failure::{Failure, caught};
use super::sense::makes_sense;

/// The record of a scenario up to its end or its failure.
#[derive(Debug)]
pub(super) struct PlayedScenario {
    /// The commands that were carried out.
    pub(super) commands: Vec<String>,
    /// The failure, if there was one.
    pub(super) failure: Option<Failure>,
    /// The output of the last commands.
    pub(super) seen: Vec<String>,
}

/// The number of lines of output that are kept.
const SEEN_MAX: usize = 40;

/// Carries out the commands that `next` returns, except those that make no sense at their turn.
pub(super) fn perform(mut next: impl FnMut(&Harness) -> Option<String>) -> PlayedScenario {
    let mut harness = Harness::default();
    let (mut commands, mut seen) = (Vec::new(), Vec::new());
    let failure = caught(|| {
        while let Some(command) = next(&harness) {
            if !makes_sense(&harness, &command) {
                continue;
            }
            commands.push(command.clone());
            seen.push(format!("> {command}"));
            let is_invented = command.starts_with("inject");
            seen.extend(harness.play(&[command]));
            if is_invented {
                harness.script.invalid_message.clear();
            }
            seen.drain(..seen.len().saturating_sub(SEEN_MAX));
            judge(&harness);
        }
    });
    seen.append(&mut harness.script.seen);
    seen.drain(..seen.len().saturating_sub(SEEN_MAX));
    PlayedScenario {
        commands,
        failure,
        seen,
    }
}

/// Conditions for random scenarios only. Their commands are all different, and no message or disk lies
/// unless the peers are faulty.
fn judge(harness: &Harness) {
    let script = &harness.script;
    if script.has_faulty_peers() {
        return;
    }

    let halted = script.halted.first();
    assert_eq!(halted, None, "a node stops to protect its data");
    assert_eq!(
        script.invalid_message.first(),
        None,
        "a node dropped a message of a correct node as invalid"
    );

    for (node, member) in &script.members {
        let commands = member.list.commands();
        let mut applied: Vec<&String> = commands.iter().collect();
        let count = applied.len();
        applied.sort_unstable();
        applied.dedup();
        assert_eq!(
            applied.len(),
            count,
            "node {node} has applied a command twice"
        );

        let refused = applied.iter().find(|command| {
            let refused = &script.refused;
            refused
                .iter()
                .any(|bytes| bytes.as_ref() == command.as_bytes())
        });
        assert_eq!(refused, None, "node {node} has applied what was refused");

        for (command, place) in harness.clients.answered() {
            let found = commands.get(place - 1);
            let is_there = found.is_none_or(|found| found == command);
            assert!(
                is_there,
                "{command} was answered {place}, where node {node} has {found:?}"
            );
        }
    }
}
