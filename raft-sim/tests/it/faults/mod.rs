//! Mutation tests: each mutation breaks one rule of the protocol on purpose, and a test must find it.
//!
//! A test that never fails proves nothing. The text files in `tests/faults` list mutations, with
//! the tests that must fail and the changed lines of the sources. [`mutation`] explains the format.
//! The changes are made in a copy, so the sources contain nothing about the mutations.
//!
//! `cargo test -p raft-sim --test it faults:: -- --ignored --nocapture` builds the copy, and prints which test has found
//! each mutation. Put `FAULTS=VotesTwice,LowMedian` before the command to try only these.

#[cfg(test)]
mod copy;
#[cfg(test)]
mod edit;
#[cfg(test)]
mod hunt;
#[cfg(test)]
mod mutation;
#[cfg(test)]
mod outcome;
#[cfg(test)]
mod sample;
#[cfg(test)]
mod sieve;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::env;
    use std::fs;

    use super::copy::{Copy, workspace};
    use super::edit::with_mutations;
    use super::hunt::hunt;
    use super::mutation::{self, Finder, Mutation};

    #[test]
    fn every_edit_finds_its_lines() {
        let mutations = mutation::all();
        assert!(
            mutations.len() >= 165,
            "{} faults are left",
            mutations.len()
        );
        let names: BTreeSet<&str> = mutations
            .iter()
            .map(|mutation| mutation.name.as_str())
            .collect();
        assert_eq!(names.len(), mutations.len(), "two faults have one name");
        let mut problems = Vec::new();
        for file in mutation::files(&mutations) {
            let source = fs::read_to_string(workspace().join(file));
            let source = source.unwrap_or_else(|error| panic!("{file}: {error}"));
            if let Err(found) = with_mutations(file, &source, &mutations) {
                problems.extend(found);
            }
        }
        // A scenario test that does not exist would fail, and so seem to find its mutation.
        for finder in mutations.iter().flat_map(|mutation| &mutation.finders) {
            if let Finder::Scenario(name) = finder {
                let file = format!("raft-core/tests/testdata/{name}.txt");
                if !workspace().join(&file).is_file() {
                    problems.push(format!("{file} does not exist"));
                }
            }
        }
        assert!(problems.is_empty(), "{}", problems.join("\n"));
    }

    #[test]
    #[ignore = "starts cargo; scripts/long.sh runs it"]
    fn every_fault_is_found() {
        let mutations = mutation::all();
        let wanted = env::var("FAULTS").unwrap_or_default();
        let wanted: Vec<&str> = wanted.split(',').filter(|name| !name.is_empty()).collect();
        let is_wanted =
            |mutation: &&Mutation| wanted.is_empty() || wanted.contains(&&*mutation.name);
        let hunted: Vec<&Mutation> = mutations.iter().filter(is_wanted).collect();
        assert!(hunted.len() >= wanted.len().max(1), "FAULTS: {wanted:?}");
        let copy = Copy::build(&mutations);
        let survivors = hunt(&copy, &hunted);
        assert!(
            survivors.is_empty(),
            "the tests do not notice:\n{}",
            survivors.join("\n")
        );
    }
}
