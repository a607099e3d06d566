//! A seeded sample of the mutants that `cargo-mutants` generates.
//!
//! They go into one [copy](super::copy), because a build for each would take longer than its tests.

use std::fs;
use std::process::{Command, Stdio};
use std::slice;

use serde::Deserialize;

use super::copy::{Copy, workspace};
use super::edit::with_mutations;
use super::mutation::{Edit, Mark, Mutation};

const FILES: [&str; 4] = [
    "raft-core/src/consensus/**",
    "raft-core/src/host/groups/**",
    "raft-core/src/host/health.rs",
    "internal/cluster/src/health/verdict.rs",
];

/// These files are checks themselves. Only a second mutation could show that one is missing.
const CHECKS: [&str; 2] = ["invariants.rs", "checker_view.rs"];

/// An element of `cargo mutants --list --json`.
#[derive(Deserialize)]
struct Mutant {
    /// `FILE:LINE:COLUMN: DESCRIPTION`.
    name: String,
    file: String,
    span: Span,
    replacement: String,
}

#[derive(Deserialize)]
struct Span {
    start: Position,
    /// The first character after the span.
    end: Position,
}

/// Both count from one.
#[derive(Deserialize)]
struct Position {
    line: usize,
    column: usize,
}

/// Draws `count` mutants, and returns those that compile. A larger sample of the same seed contains a smaller one, and a
/// change of the sources leaves most of it as it is.
pub(crate) fn draw(seed: u64, count: usize) -> Vec<Mutation> {
    let mut ranked = Vec::new();
    for mutant in generate() {
        let source = fs::read_to_string(workspace().join(&mutant.file)).expect("a source is text");
        let mutation = mutant.as_mutation(&source);
        // A constant cannot be chosen while the program runs.
        if with_mutations(&mutant.file, &source, slice::from_ref(&mutation)).is_ok() {
            ranked.push((rank(seed, &mutation), mutation));
        }
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    println!("drawing {count} of {} mutants", ranked.len());
    let mut drawn: Vec<Mutation> = ranked
        .into_iter()
        .take(count)
        .map(|(_, mutation)| mutation)
        .collect();
    loop {
        let rejected = Copy::rejected(&drawn);
        if rejected.is_empty() {
            return drawn;
        }
        for number in rejected.into_iter().rev() {
            println!("does not compile: {}", drawn.remove(number).name);
        }
    }
}

/// The name of a mutant without its line and column.
pub(crate) fn lasting_name(mutant: &Mutation) -> String {
    let (_, description) = mutant
        .name
        .split_once(": ")
        .expect("a name has a description");
    format!("{}: {description}", mutant.edits[0].file)
}

fn rank(seed: u64, mutant: &Mutation) -> u64 {
    let text = format!("{} {:?}", lasting_name(mutant), mutant.edits[0].lines);
    xxhash_rust::xxh3::xxh3_64_with_seed(text.as_bytes(), seed)
}

fn generate() -> Vec<Mutant> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args([
        "mutants",
        "--list",
        "--json",
        "--package",
        "raft-core",
        "--package",
        "raft-cluster",
    ]);
    cargo.args(FILES.iter().flat_map(|files| ["--file", files]));
    cargo.args(CHECKS.iter().flat_map(|file| ["--exclude", file]));
    cargo.current_dir(workspace()).stderr(Stdio::inherit());
    let output = cargo.output().expect("cargo can be run");
    assert!(
        output.status.success(),
        "cargo-mutants has failed: `scripts/long.sh mutants` installs it"
    );
    serde_json::from_slice(&output.stdout).expect("cargo-mutants lists its mutants")
}

impl Mutant {
    fn as_mutation(&self, source: &str) -> Mutation {
        let Span { start, end } = &self.span;
        let old: Vec<&str> = source.lines().take(end.line).skip(start.line - 1).collect();
        let before: String = old[0].chars().take(start.column - 1).collect();
        let after: String = old[old.len() - 1].chars().skip(end.column - 1).collect();
        let mut lines: Vec<_> = old
            .into_iter()
            .map(|line| (Mark::Removed, line.to_owned()))
            .collect();
        lines.push((Mark::Added, format!("{before}{}{after}", self.replacement)));
        Mutation {
            name: self.name.clone(),
            finders: Vec::new(),
            edits: vec![Edit {
                file: self.file.clone(),
                start: Some(start.line - 1),
                lines,
            }],
        }
    }
}

#[test]
fn a_mutant_changes_its_own_span_among_equal_lines() {
    let source = "fn f() {\n    g(\"§\", a && b);\n    g(\"§\", a && b);\n}\n";
    let mutant = Mutant {
        name: "a.rs:3:14: replace && with || in f".to_owned(),
        file: "a.rs".to_owned(),
        span: Span {
            start: Position {
                line: 3,
                column: 14,
            },
            end: Position {
                line: 3,
                column: 16,
            },
        },
        replacement: "||".to_owned(),
    };
    let mutation = mutant.as_mutation(source);
    assert_eq!(lasting_name(&mutation), "a.rs: replace && with || in f");
    let changed = with_mutations("a.rs", source, &[mutation]).unwrap();
    assert!(
        changed.contains("a && b);\n    g(\"§\", a || b);\n} else"),
        "{changed}"
    );
}
