//! Shrinks a failing random scenario until a person can read it. It removes commands and nodes and
//! simplifies arguments, and keeps each change after which the scenario still fails in the same
//! place.

use super::super::command::Command;
use super::super::failure::Failure;
use super::stage::{PlayedScenario, perform};

/// A scenario that fails, and is being shortened.
struct Shrinker {
    commands: Vec<String>,
    failure: Failure,
    seen: Vec<String>,
    /// How many more times it may be run.
    plays: usize,
}

/// The greatest number of runs, which takes a few seconds.
const PLAYS_MAX: usize = 2_000;
/// Typical times: less than a heartbeat, about a heartbeat, about an election timeout, and longer.
const TIMES_MS: [u64; 8] = [10, 50, 100, 200, 300, 600, 1_000, 2_000];

/// The shortest scenario that fails in the same place.
pub(super) fn shorten(failed: PlayedScenario) -> PlayedScenario {
    let Some(failure) = failed.failure.clone() else {
        return failed;
    };
    let mut shrinker = Shrinker {
        commands: failed.commands,
        failure,
        seen: failed.seen,
        plays: PLAYS_MAX,
    };
    while shrinker.drop_commands() | shrinker.drop_nodes() | shrinker.simplify_commands() {}
    PlayedScenario {
        commands: shrinker.commands,
        failure: Some(shrinker.failure),
        seen: shrinker.seen,
    }
}

impl Shrinker {
    /// Removes as many commands as possible, many together first. Returns whether it has removed any.
    fn drop_commands(&mut self) -> bool {
        let before = self.commands.len();
        let mut count = before / 2;
        while count > 0 {
            let mut end = self.commands.len();
            while end > 1 {
                // The first command creates the group, and stays.
                let start = end.saturating_sub(count).max(1);
                let mut shorter = self.commands.clone();
                shorter.drain(start..end);
                self.accept(shorter);
                end = start.min(self.commands.len());
            }
            count /= 2;
        }
        self.commands.len() < before
    }

    /// Makes each command as simple as possible. Returns whether it has changed any.
    fn simplify_commands(&mut self) -> bool {
        let mut is_any_simpler = false;
        let mut at = 0;
        while let Some(command) = self.commands.get(at).cloned() {
            let is_simpler = simpler(&command).into_iter().any(|simpler| {
                let mut commands = self.commands.clone();
                commands[at] = simpler;
                self.accept(commands)
            });
            is_any_simpler |= is_simpler;
            if !is_simpler {
                at += 1;
            }
        }
        is_any_simpler
    }

    /// Uses fewer nodes if possible.
    fn drop_nodes(&mut self) -> bool {
        let (group, rest) = self.commands.split_first().expect("the group comes first");
        let (group, rest) = (group.clone(), rest.to_vec());
        let last = Command::new(&group).nodes(0).len();
        (1..last).any(|fewer| {
            let group = group.replacen(&format!("1..{last}"), &format!("1..{fewer}"), 1);
            let rest = rest.iter().map(|command| without_nodes(command, fewer));
            self.accept(std::iter::once(group).chain(rest).collect())
        })
    }

    /// Accepts these commands if they fail in the same way as the scenario.
    fn accept(&mut self, commands: Vec<String>) -> bool {
        if self.plays == 0 {
            return false;
        }
        self.plays -= 1;
        let mut commands = commands.into_iter();
        let played = perform(|_| commands.next());
        let failure = played.failure.filter(|found| found.at == self.failure.at);
        let is_same = failure.is_some();
        if let Some(failure) = failure {
            self.failure = failure;
            self.commands = played.commands;
            self.seen = played.seen;
        }
        is_same
    }
}

/// Simpler commands that may replace this one, the simplest first.
fn simpler(command: &str) -> Vec<String> {
    let words: Vec<&str> = command.split(' ').collect();
    let with = |at: usize, word: String| {
        let mut words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
        words[at] = word;
        words.join(" ")
    };
    let argument = words.get(1).copied().unwrap_or_default();
    let mut found = Vec::new();
    if let Some(time) = argument.strip_suffix("ms") {
        let time: u64 = time.parse().expect("a time is a number");
        let shorter = TIMES_MS.into_iter().filter(|shorter| *shorter < time);
        found.extend(shorter.map(|shorter| with(1, format!("{shorter}ms"))));
    }
    // The first word after the name is the node. Repeated seeds would cause failures of their own.
    for at in (2..words.len()).filter(|at| words[*at] != "seeds=fresh") {
        let mut words = words.clone();
        words.remove(at);
        found.push(words.join(" "));
    }
    found
}

/// A partition without the nodes after `last`. Other commands for such a node make no sense then, and are
/// removed for that reason.
fn without_nodes(command: &str, last: usize) -> String {
    let Some(groups) = command.strip_prefix("partition ") else {
        return command.to_owned();
    };
    let is_left = |node: &&str| node.parse().is_ok_and(|node: usize| node <= last);
    let groups = groups.split('|').map(|group| {
        let nodes: Vec<&str> = group.split(',').filter(is_left).collect();
        nodes.join(",")
    });
    let groups: Vec<String> = groups.filter(|group| !group.is_empty()).collect();
    format!("partition {}", groups.join("|"))
}

/// The commands of random scenarios are all different, so a command that is applied twice is a failure.
#[test]
fn a_scenario_that_fails_is_shortened_to_what_it_takes() {
    let quiet = (1..20).map(|count| format!("propose 1 word-{count}"));
    let twice = [
        "propose 1 again",
        "run 300ms",
        "propose 1 again",
        "run 300ms",
    ];
    let mut scenario = vec!["nodes 1..5".to_owned(), "elect 1".to_owned()];
    scenario.extend(quiet.chain(twice.map(str::to_owned)));
    let mut commands = scenario.into_iter();
    let found = perform(|_| commands.next());
    let at = found.failure.as_ref().map(|failure| failure.at.clone());
    assert!(at.is_some(), "{:?}", found.seen);
    let short = shorten(found);
    assert_eq!(short.failure.map(|failure| failure.at), at);
    assert!(short.commands.len() <= 6, "{:?}", short.commands);
}
