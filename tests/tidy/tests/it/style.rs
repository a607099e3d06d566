//! Habits that no lint of the workspace covers.

use std::collections::BTreeMap;

use super::source::{Line, Source};

/// Every finding in one source.
pub(crate) fn check(source: &Source) -> Vec<String> {
    let mut findings = Vec::new();
    let mut lines = source.lines.iter();
    let is_paused = lines.any(|line| {
        line.code.contains("start_paused = true") || line.code.contains(".start_paused(true)")
    });
    for line in &source.lines {
        findings.extend(forbidden(&source.path, line, is_paused).map(|text| source.at(line, text)));
    }
    findings
}

/// The forbidden parts of this line, each with the remedy. `is_paused` says that the file's tests pause the clock.
fn forbidden<'a>(path: &str, line: &Line, is_paused: bool) -> impl Iterator<Item = &'a str> {
    let code = line.code.as_str();
    let in_tidy = path.starts_with("tests/tidy/");
    let rules = [
        (
            unfinished(&line.text) && !in_tidy,
            "unfinished work: finish it, or write it down as an issue",
        ),
        (is_ruler(&line.text), "a ruler is a file waiting to be made"),
        (
            code.contains("#![allow("), // Clippy finds only the outer attribute.
            "use #[expect(.., reason = \"..\")]",
        ),
        (
            is_deprecation(code),
            "keep nothing only for old programs: keep a documented name, and delete any other",
        ),
        (
            code.contains("bincode::") && path != "internal/shape/src/codec/mod.rs",
            "only internal/shape/src/codec/mod.rs names bincode",
        ),
        (
            code.contains("sleep(") && line.is_test && !is_paused,
            "a test waits for the event, never for a while",
        ),
        (
            code.contains("#[tokio::test") && path.starts_with("raft-core/tests/it/node/"),
            "use #[cluster_test], so that the test runs on hosts and real stores too",
        ),
        (
            code.contains("#[path")
                && line.text.contains("../raft-")
                && !line.text.contains("/fuzzing/")
                && !path.starts_with("tests/fuzz/"),
            "include no file of a different crate: move it to tests/support",
        ),
        (
            code.contains("_ => {}") && path.starts_with("raft-core/src/consensus/"),
            "name what is ignored here, and say why",
        ),
        (
            confirms_command(line) && !RUN_COMMANDS.iter().any(|folder| path.starts_with(folder)),
            "people paste commands: print it without --yes, so that it first describes its effect",
        ),
    ];

    rules
        .into_iter()
        .filter(|(found, _)| *found)
        .map(|(_, text)| text)
}

/// The programs that run `raftctl` themselves, on clusters of their own.
const RUN_COMMANDS: [&str; 3] = ["benches/", "raft-kv/src/demo/", "tests/"];

/// Whether a string has `--yes` as an argument of a command. A sentence may ask for it, as in "repeat with --yes".
fn confirms_command(line: &Line) -> bool {
    let text = line.text.strip_suffix(&line.comment).unwrap_or(&line.text);
    let mut befores = text.match_indices("--yes").map(|(at, _)| &text[..at]);
    let is_in_sentence = |before: &str| {
        let before = before.trim_end_matches([' ', '`']).to_lowercase();
        ["with", "without", "add"]
            .iter()
            .any(|word| before.ends_with(word))
    };
    !line.is_test && befores.any(|before| !is_in_sentence(before))
}

/// Whether this is the attribute `deprecated`, also within `cfg_attr`, where it may have a line of its own. With a comma and
/// nothing else, that line is the lint's name within `expect`.
fn is_deprecation(code: &str) -> bool {
    let code = code.trim();
    let is_conditional = code.contains("cfg_attr(") && code.contains(", deprecated");
    let is_continued = code
        .strip_prefix("deprecated")
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('(') || rest.starts_with(" ="));

    code.contains("[deprecated") || is_conditional || is_continued
}

fn unfinished(text: &str) -> bool {
    ["TODO", "FIXME", "XXX"]
        .iter()
        .any(|word| text.contains(word))
}

fn is_ruler(text: &str) -> bool {
    let Some(comment) = text.trim_start().strip_prefix("//") else {
        return false;
    };
    let comment = comment.trim_start_matches(['/', '!']).trim();
    ["-", "=", "*", "#", "~"]
        .iter()
        .any(|mark| comment.starts_with(&mark.repeat(4)))
}

/// Every module file that no `mod` item declares. The compiler ignores such a file, so it is dead code.
pub(crate) fn check_declared(sources: &[Source]) -> Vec<String> {
    let by_path = BTreeMap::from_iter(sources.iter().map(|it| (it.path.as_str(), it)));
    let is_declared = |folder: &str, name: &str| {
        let item = format!("mod {name};");
        let paths = ["/lib", "/main", "/mod", ""].map(|end| format!("{folder}{end}.rs"));
        let parents = paths.iter().filter_map(|path| by_path.get(path.as_str()));
        let mut lines = parents.flat_map(|parent| &parent.lines);
        lines.any(|line| line.code.ends_with(&item))
    };
    let undeclared = sources.iter().filter(|source| {
        let module = source.path.trim_end_matches(".rs").trim_end_matches("/mod");
        let (folder, name) = module.rsplit_once('/').unwrap_or_default();
        let is_root = ["lib", "main"].contains(&name) || folder.ends_with("/src/bin");
        module.contains("/src/") && !is_root && !is_declared(folder, name)
    });
    undeclared
        .map(|source| format!("{}:1: no `mod` item declares this file", source.path))
        .collect()
}

/// A crate's manifest: who may depend on what.
pub(crate) fn check_manifest(path: &str, text: &str) -> Vec<String> {
    let names_it = text.lines().any(|line| line.starts_with("bincode"));
    if names_it && path != "internal/shape/Cargo.toml" {
        return vec![format!("{path}:1: only raft-shape depends on bincode")];
    }
    let adapter = path.starts_with("raft-store-") || path.starts_with("raft-transport-");
    text.lines()
        .filter(|line| {
            let sibling = line.starts_with("raft-store-") || line.starts_with("raft-transport-");
            // The crate that all transports share is not an adapter.
            let shared =
                path.starts_with("raft-transport-") && line.starts_with("raft-transport-stream");
            adapter && sibling && !shared
        })
        .map(|line| format!("{path}:1: an adapter knows no other adapter: {line}"))
        .collect()
}
