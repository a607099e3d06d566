//! Mutation tests: each mutation breaks one rule of the protocol on purpose, and a test must find it.
//!
//! A test that never fails proves nothing. The text files in `tests/faults` list mutations, with
//! the tests that must fail and the changed lines of the sources. [`fault`] explains the format.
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
    use super::edit::with_faults;
    use super::hunt::hunt;
    use super::mutation::{self, Fault, Finder};

    #[test]
    fn every_edit_finds_its_lines() {
        let faults = mutation::all();
        assert!(faults.len() >= 165, "{} faults are left", faults.len());
        let names: BTreeSet<&str> = faults.iter().map(|fault| fault.name.as_str()).collect();
        assert_eq!(names.len(), faults.len(), "two faults have one name");
        let mut problems = Vec::new();
        for file in mutation::files(&faults) {
            let source = fs::read_to_string(workspace().join(file));
            let source = source.unwrap_or_else(|error| panic!("{file}: {error}"));
            if let Err(found) = with_faults(file, &source, &faults) {
                problems.extend(found);
            }
        }
        // A scenario test that does not exist would fail, and so seem to find its mutation.
        for finder in faults.iter().flat_map(|fault| &fault.finders) {
            if let Finder::Story(name) = finder {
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
        let faults = mutation::all();
        let wanted = env::var("FAULTS").unwrap_or_default();
        let wanted: Vec<&str> = wanted.split(',').filter(|name| !name.is_empty()).collect();
        let is_wanted = |fault: &&Fault| wanted.is_empty() || wanted.contains(&&*fault.name);
        let hunted: Vec<&Fault> = faults.iter().filter(is_wanted).collect();
        assert!(hunted.len() >= wanted.len().max(1), "FAULTS: {wanted:?}");
        let copy = Copy::build(&faults);
        let survivors = hunt(&copy, &hunted);
        assert!(
            survivors.is_empty(),
            "the tests do not notice:\n{}",
            survivors.join("\n")
        );
    }
}
