//! The mutations, and the format of their lists.
//!
//! ```text
//! VotesTwice: a node votes though it has voted for another
//! found by 50 seeds
//! found by model a_crash_between_any_two_actions_breaks_nothing
//! in raft-core/src/consensus/election/vote.rs
//! - Some(candidate) => candidate == from,
//! + Some(candidate) => true,
//! ```
//!
//! The lines below `in FILE` are consecutive lines of that file. The mutation removes lines that begin with
//! `-` and adds lines that begin with `+`. The other lines only show the place. Together the lines must
//! occur in the file exactly once; indentation and comments are ignored. A mutation may have several edits in
//! any files of the copied crates.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// A mutation.
#[derive(Clone, Debug)]
pub(crate) struct Mutation {
    /// Its name, which describes the wrong behaviour.
    pub(crate) name: String,
    /// The tests that must fail with it.
    pub(crate) finders: Vec<Finder>,
    /// Its changes of the sources.
    pub(crate) edits: Vec<Edit>,
}

/// A test that finds the mutation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Finder {
    /// `found by N seeds`: the simulator finds it with one of the seeds below this number.
    Seeds(u64),
    /// `found by N host seeds`: the same for the simulator of hosts.
    HostSeeds(u64),
    /// `found by N durable host seeds`: the same for hosts whose state machines are on disk.
    DurableHostSeeds(u64),
    /// `found by random scenarios`.
    RandomScenarios,
    /// `found by scenario CHAPTER/NAME`: the mutation changes the output of this scenario test.
    Scenario(String),
    /// `found by model NAME`: this search of the model check fails.
    Model(String),
    /// `found by unit NAME`: this unit test of `raft-core` fails.
    Unit(String),
    /// `found by core NAME`: this integration test of `raft-core` fails.
    Core(String),
    /// `found by wal NAME`: this test of the WAL in `tests/backends` fails.
    Wal(String),
    /// `found by cluster FILTER`: one of these unit tests of `raft-cluster` fails, with all seeds of its simulation.
    Cluster(String),
}

/// A change of consecutive lines of one file.
#[derive(Clone, Debug)]
pub(crate) struct Edit {
    /// The file, relative to the root of the workspace.
    pub(crate) file: String,
    /// The number of the first line, from zero. Without it, the lines are searched for.
    pub(crate) start: Option<usize>,
    /// The lines.
    pub(crate) lines: Vec<(Mark, String)>,
}

/// The kind of a line in an edit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mark {
    /// The line is unchanged.
    Context,
    /// The mutation removes the line.
    Removed,
    /// The mutation adds the line.
    Added,
}

/// All mutations that `tests/faults` lists.
pub(crate) fn all() -> Vec<Mutation> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/faults");
    let files = fs::read_dir(folder).expect("the folder of the faults is there");
    let files = files.map(|file| file.expect("it can be listed").path());
    let mut lists: Vec<_> = files
        .filter(|file| file.extension().is_some_and(|extension| extension == "txt"))
        .collect();
    lists.sort();
    let read = |file| fs::read_to_string(file).expect("a list of faults is text");
    lists
        .iter()
        .map(read)
        .flat_map(|text| parse(&text))
        .collect()
}

/// The files that mutations change.
pub(crate) fn files(mutations: &[Mutation]) -> BTreeSet<&str> {
    let edits = mutations.iter().flat_map(|mutation| &mutation.edits);
    edits.map(|edit| edit.file.as_str()).collect()
}

/// Parses a list of mutations. Each ends with a blank line.
pub(crate) fn parse(text: &str) -> Vec<Mutation> {
    let entries = text.split("\n\n").map(str::trim_end);
    entries
        .filter(|entry| !entry.is_empty())
        .map(parse_one)
        .collect()
}

fn parse_one(entry: &str) -> Mutation {
    let mut lines = entry.lines();
    let first = lines.next().and_then(|line| line.split_once(": "));
    let (name, _) =
        first.unwrap_or_else(|| panic!("a fault begins with `Name: what it breaks`: {entry}"));
    let mut mutation = Mutation {
        name: name.to_owned(),
        finders: Vec::new(),
        edits: Vec::new(),
    };
    for line in lines {
        if let Some(finder) = line.strip_prefix("found by ") {
            mutation.finders.push(parse_finder(finder));
        } else if let Some(file) = line.strip_prefix("in ") {
            mutation.edits.push(Edit {
                file: file.to_owned(),
                start: None,
                lines: Vec::new(),
            });
        } else {
            let mark = match line.get(..1) {
                Some(" ") => Mark::Context,
                Some("-") => Mark::Removed,
                Some("+") => Mark::Added,
                _ => panic!("{name}: a line of an edit begins with a space, - or +: {line}"),
            };
            let edit = mutation.edits.last_mut();
            let edit = edit.unwrap_or_else(|| panic!("{name}: in which file is `{line}`?"));
            edit.lines.push((mark, line[1..].to_owned()));
        }
    }
    let is_whole = !mutation.finders.is_empty() && !mutation.edits.is_empty();
    assert!(is_whole, "{name}: it needs `found by ..` and `in ..`");
    mutation
}

fn parse_finder(text: &str) -> Finder {
    let words: Vec<&str> = text.split(' ').collect();
    let number = |text: &str| {
        text.parse()
            .unwrap_or_else(|_| panic!("{text} is no number"))
    };
    match words[..] {
        [count, "seeds"] => Finder::Seeds(number(count)),
        [count, "host", "seeds"] => Finder::HostSeeds(number(count)),
        [count, "durable", "host", "seeds"] => Finder::DurableHostSeeds(number(count)),
        ["random", "scenarios"] => Finder::RandomScenarios,
        ["scenario", name] => Finder::Scenario(name.to_owned()),
        ["model", name] => Finder::Model(name.to_owned()),
        ["unit", name] => Finder::Unit(name.to_owned()),
        ["core", name] => Finder::Core(name.to_owned()),
        ["wal", name] => Finder::Wal(name.to_owned()),
        ["cluster", filter] => Finder::Cluster(filter.to_owned()),
        _ => panic!(
            "`found by {text}`: by N seeds, N host seeds, N durable host seeds, random scenarios, scenario NAME, model NAME, unit NAME, core NAME, wal NAME or cluster FILTER"
        ),
    }
}

#[test]
fn a_fault_is_read_as_it_is_written() {
    let text = "A: b\nfound by 50 seeds\nfound by scenario c/d\nin e.rs\n  f\n-     g\n+ h\n\nB: c\nfound by model i\nin e.rs\n- j\n";
    let mutations = parse(text);
    assert_eq!(mutations.len(), 2);
    let finders = [Finder::Seeds(50), Finder::Scenario("c/d".to_owned())];
    assert_eq!(
        (&*mutations[0].name, &mutations[0].finders[..]),
        ("A", &finders[..])
    );
    let lines = [
        (Mark::Context, " f".to_owned()),
        (Mark::Removed, "     g".to_owned()),
        (Mark::Added, " h".to_owned()),
    ];
    assert_eq!(mutations[0].edits[0].lines, lines);
}
