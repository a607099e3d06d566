//! Checks that the suites cover the contracts. Every sentence of the backend traits' documentation
//! must be quoted in `src/contract` with a property or an exemption, and every property needs a
//! macro that runs it and a broken backend that fails it.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::{env, fs};

use raft_conformance::files::read_files;

use crate::quiet::quietly;

/// The files with the traits that a backend implements.
const TRAITS: [&str; 6] = [
    "raft-core/src/store/log.rs",
    "raft-core/src/store/stable.rs",
    "raft-core/src/store/snapshot.rs",
    "raft-core/src/store/host.rs",
    "raft-core/src/transport.rs",
    "raft-transport-stream/src/streams/mod.rs",
];

const CONTRACT: &str = concat!(
    include_str!("../../src/contract/engines.txt"),
    "\n",
    include_str!("../../src/contract/stores.txt"),
    "\n",
    include_str!("../../src/contract/transports.txt"),
);

/// The public functions of the suites that are not properties.
const HELPERS: [&str; 11] = [
    "among_others",
    "command",
    "commits_of_a_vote_with_an_entry",
    "directory",
    "entries_after",
    "lose_power_during",
    "read_files",
    "sized",
    "store_snapshot",
    "work",
    "write_files",
];

#[test]
fn every_sentence_of_the_traits_is_quoted() {
    let quoted: BTreeSet<&str> = CONTRACT.lines().filter(|line| is_sentence(line)).collect();
    let mut documented: Vec<String> = TRAITS.into_iter().flat_map(sentences).collect();

    let missing: Vec<_> = documented
        .iter()
        .filter(|line| !quoted.contains(line.as_str()))
        .collect();
    assert!(
        missing.is_empty(),
        "give these a property or an exemption in src/contract: {missing:#?}"
    );

    // The provider's methods have working defaults, so only some of its sentences are quoted.
    documented.extend(sentences("raft-backends/src/provider/store.rs"));
    // An engine is tested through its store, so only the sentences that explain a failure are quoted.
    documented.extend(sentences("raft-backends/src/key_value/engine.rs"));
    let outdated: Vec<_> = quoted
        .iter()
        .filter(|line| !documented.iter().any(|it| it == *line))
        .collect();
    assert!(
        outdated.is_empty(),
        "no trait says these any more: {outdated:#?}"
    );
}

#[test]
fn every_sentence_has_a_property_and_a_cause_or_is_exempt() {
    for paragraph in CONTRACT.split("\n\n") {
        let count = |key| values(paragraph, key).count();
        let tests = count("property: ") + count("symptom: ") + count("topic: ");
        let keys = (tests, count("cause: "), count("exempt: "));

        assert!(paragraph.lines().any(is_sentence), "{paragraph}");
        assert!(matches!(keys, (1.., 1, 0) | (0, 0, 1)), "{paragraph}");
    }
}

#[test]
fn every_topic_for_engines_is_defined_and_used() {
    let used = BTreeSet::from_iter(values(CONTRACT, "engine: ").chain(["values"]));
    assert_eq!(used, values(CONTRACT, "topic: ").collect());
}

#[test]
fn every_property_has_its_sentences_a_macro_and_a_broken_backend() {
    let suites = sources(&[
        "src/store",
        "src/transport",
        "src/cluster",
        "src/registered",
    ]);
    let broken = sources(&["tests/it/broken_stores", "tests/it/broken_transports"]);
    let defined: BTreeSet<&str> = values(&suites, "pub fn ")
        .map(first_word)
        .filter(|name| !HELPERS.contains(name))
        .collect();

    for name in values(CONTRACT, "property: ") {
        assert!(defined.contains(name), "there is no property `{name}`");
    }
    for name in defined {
        let paragraphs = values(CONTRACT, "property: ")
            .filter(|it| *it == name)
            .count();
        assert_eq!(
            paragraphs, 1,
            "`{name}` needs one paragraph in src/contract"
        );
        assert!(
            suites.contains(&format!("            {name},\n")),
            "no macro runs `{name}`"
        );
        assert!(broken.contains(name), "no broken backend fails `{name}`");
    }
}

#[test]
fn a_failure_names_the_sentence_and_the_usual_cause() {
    let name = "truncating_beyond_the_end_removes_nothing";
    let message =
        quietly(|| raft_conformance::explained::<()>(name, &mut || panic!())).unwrap_err();

    assert!(
        message
            .contains("LogStore::truncate_suffix: Does nothing if `from` is after the last entry.")
    );
    assert!(message.contains("\nUsual cause: "), "{message}");
}

#[test]
fn the_output_of_a_failure_fits_on_a_screen() {
    const CHILD: &str = "FAILS_WITH_A_LONG_MESSAGE";
    if env::var_os(CHILD).is_some() {
        return raft_conformance::explained("a_disk_that_fails_once_loses_nothing", &mut || {
            assert_eq!(vec![1; 100_000], vec![2; 100_000]);
        });
    }

    let output = Command::new(env::current_exe().unwrap())
        .args(["the_output_of_a_failure_fits_on_a_screen", "--nocapture"])
        .envs([(CHILD, "1"), ("RUST_BACKTRACE", "0")])
        .output()
        .unwrap();

    let said = String::from_utf8(output.stderr).unwrap();
    let rows: usize = said.lines().map(|line| line.len() / 120 + 1).sum();
    assert!(rows <= 40, "{rows} rows");
    assert!(said.contains("right: [2, 2"), "{said}");
    assert!(said.contains("Usual cause"), "{said}");
}

fn is_sentence(line: &str) -> bool {
    line.starts_with(char::is_uppercase)
}

fn values<'a>(text: &'a str, key: &'a str) -> impl Iterator<Item = &'a str> {
    text.lines().filter_map(move |line| line.strip_prefix(key))
}

fn first_word(text: &str) -> &str {
    text.split(['(', '<', ':', ' ']).next().unwrap()
}

/// The text of all files below these folders of the crate.
fn sources(folders: &[&str]) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    folders
        .iter()
        .flat_map(|folder| read_files(&root.join(folder)).unwrap().into_values())
        .map(|bytes| String::from_utf8(bytes).unwrap())
        .collect()
}

/// The documentation of the traits in a file of the workspace, as lines of the form `Trait::method: Sentence.`
fn sentences(file: &str) -> Vec<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(file);
    let source = fs::read_to_string(path).unwrap();

    let mut found = Vec::new();
    let mut comment = Vec::new();
    let mut within = None;
    let mut in_attribute = false;
    for line in source.lines() {
        if in_attribute || line.trim().starts_with("#[") {
            in_attribute = !line.contains(']');
            continue;
        }
        if let Some(text) = line.trim().strip_prefix("///") {
            comment.push(text);
            continue;
        }

        let item = if line == "}" || line.starts_with("pub trait ") && line.ends_with("{}") {
            within = None;
            None
        } else if let Some(rest) = line.strip_prefix("pub trait ") {
            within = Some(first_word(rest));
            within.map(str::to_owned)
        } else {
            within
                .zip(line.strip_prefix("    fn "))
                .map(|(name, rest)| format!("{name}::{}", first_word(rest)))
        };

        if let Some(item) = item {
            let text = without_markup(&comment.concat());
            found.extend(
                text.split_inclusive(". ")
                    .map(|sentence| format!("{item}: {}", sentence.trim())),
            );
        }
        comment.clear();
    }
    found
}

/// Removes the targets of links, and the headings of paragraphs.
fn without_markup(comment: &str) -> String {
    let mut text = comment.replace("# Errors", "Errors:");
    while let Some((before, rest)) = text.split_once("](") {
        text = format!("{before}{}", rest.split_once(')').unwrap().1);
    }

    let words: Vec<&str> = text
        .split_whitespace()
        .filter(|word| !word.starts_with("**"))
        .collect();
    words.join(" ").replace(['[', ']'], "")
}
