//! Tidy finds what it is there to find: each test plants one fault.

use super::source::Source;
use super::{loops, manual, rings, rules, style};

#[track_caller]
fn assert_found(path: &str, text: &str, expected: &[&str]) {
    let source = Source::new(path, text);
    let found = [style::check(&source), rings::check(&source)].concat();
    assert_findings(&found, expected);
}

#[track_caller]
fn assert_findings(found: &[String], expected: &[&str]) {
    assert_eq!(found.len(), expected.len(), "{found:#?}");
    for (found, expected) in found.iter().zip(expected) {
        assert!(found.contains(expected), "{found} does not say {expected}");
    }
}

const CORE_FILE: &str = "raft-core/src/consensus/a.rs";

#[test]
fn clean_code_has_no_findings() {
    let text =
        "use crate::id::Term;\n// Why: not bincode, see .unwrap() and crate::node.\nfn a() {}\n";
    assert_found(CORE_FILE, text, &[]);
}

#[test]
fn a_confirmed_command_in_a_message_is_found() {
    let path = "raft-admin/src/a.rs";
    for text in [
        r#"f("run `raftctl restore {file} --yes`");"#,
        r#"words.push("--yes");"#,
    ] {
        assert_found(path, text, &["without --yes"]);
    }
    for text in [r#"f("repeat with --yes");"#, "// As for `restore --yes`."] {
        assert_found(path, text, &[]);
    }
}

#[test]
fn a_deprecated_item_is_found() {
    let path = "raft-admin/src/a.rs";
    for text in [
        "#[deprecated]",
        "#![deprecated]",
        r#"#[deprecated(note = "use b")]"#,
        "#[cfg_attr(unix, deprecated)]",
        "#[cfg_attr(\n    unix,\n    deprecated(note = \"use b\")\n)]",
    ] {
        assert_found(path, text, &["only for old programs"]);
    }

    let of_a_dependency =
        "#[expect(\n    deprecated,\n    reason = \"the crate has no other way\"\n)]";
    assert_found(path, of_a_dependency, &[]);
}

#[test]
fn an_import_from_an_outer_ring_is_found() {
    let text = "use crate::id::Term;\nuse crate::node::Node;\n";
    let expected = "a.rs:2: `consensus` may not import `node`";
    assert_found(CORE_FILE, text, &[expected]);
    for (file, import, expected) in [
        ("id.rs", "consensus::Raft", &["`id` may not"][..]),
        ("store/log.rs", "consensus::Raft", &["`store` may"]),
        ("node/mod.rs", "consensus::Raft", &[]),
        ("node/mod.rs", "typed::Typed", &["`node` may not"]),
    ] {
        let path = format!("raft-core/src/{file}");
        assert_found(&path, &format!("use crate::{import};"), expected);
    }
}

#[test]
fn an_import_that_hides_its_module_is_found() {
    for text in ["use crate::Config;", "use crate::{id, node};"] {
        assert_found(CORE_FILE, text, &["module that defines it"]);
    }
    assert_found(CORE_FILE, "use crate::HardState;", &[]);
}

#[test]
fn a_module_without_a_ring_is_found() {
    assert_found("raft-core/src/clever.rs", "", &["`clever` has no ring"]);
}

#[test]
fn a_test_may_import_everything() {
    let text = "#[cfg(test)]\nmod tests {\n    use crate::node::Node;\n}\n";
    assert_found(CORE_FILE, text, &[]);
}

/// The circles among files below `raft-core/src`.
fn circles(files: &[(&str, &str)]) -> Vec<String> {
    let source = |(path, text): &(&str, &str)| Source::new(&format!("raft-core/src/{path}"), text);
    let sources: Vec<Source> = files.iter().map(source).collect();
    loops::check(&sources)
}

#[test]
fn modules_that_import_each_other_are_found() {
    let found = circles(&[
        ("node/mod.rs", "mod a;\nmod b;\nmod c;\n"),
        ("node/a.rs", "use super::b::{self, B};\n"),
        (
            "node/b.rs",
            "use std::fmt;\n\nuse crate::node::c::{d::D, C};\n",
        ),
        ("node/c.rs", "fn c() { super::a::a() }\n"),
    ]);
    assert_findings(&found, &["src/node: a -> b -> c -> a import"]);
}

#[test]
fn every_crate_is_checked_for_cycles_by_itself() {
    let found = |first: &str, second: &str| {
        loops::check(&[
            Source::new(&format!("{first}/a.rs"), "use crate::b::B;\n"),
            Source::new(&format!("{second}/b.rs"), "use crate::a::A;\n"),
        ])
    };
    for root in ["raft-sim/src", "raft-sim/src/bin/simulate"] {
        let cycles = found(root, root);
        assert!(
            cycles[0].starts_with(&format!("{root}/: a -> b -> a")),
            "{cycles:?}"
        );
    }
    assert!(found("raft-sim/src", "raft-admin/src").is_empty());
}

#[test]
fn a_folder_that_imports_what_needs_it_is_found() {
    let whole = "pub(crate) mod a;\nmod b;\n\npub use b::B;\nuse self::a::A;\n\npub struct Node;\n";
    let found = circles(&[
        ("node/mod.rs", whole),
        ("node/a.rs", "use super::Node;\n"),
        ("node/b.rs", "use super::Node;\n"),
    ]);
    assert_findings(&found, &["src/node: a -> mod -> a import"]);
    let files = [
        ("wire/mod.rs", "use crate::store::log::Log;\n"),
        ("store/mod.rs", "pub mod log;\npub mod error;\n"),
        ("store/error.rs", "use crate::wire::Frame;\n"),
        ("store/log.rs", "pub struct Log;\n"),
    ];
    assert_findings(&circles(&files), &["src/: store -> wire -> store import"]);
}

#[test]
fn what_is_given_out_again_is_imported_from_where_it_is_defined() {
    let found = circles(&[
        (
            "node/mod.rs",
            "mod a;\nmod b;\npub use a::A;\npub(crate) use b::B;\n",
        ),
        (
            "node/a.rs",
            "use super::B;\n#[cfg(test)]\nmod tests {\n    use super::*;\n}\n",
        ),
        (
            "node/b.rs",
            "// Not crate::node::A.\n#[cfg(test)]\nuse super::A;\n",
        ),
    ]);
    assert!(found.is_empty(), "{found:?}");
}

#[test]
fn forbidden_words_are_found() {
    for (text, expected) in [
        ("// TODO", "unfinished"),
        ("// ------- helpers", "ruler"),
        ("#![allow(dead_code)]", "#[expect("),
        ("use bincode::config;", "names bincode"),
        ("match a { _ => {} }", "name what is ignored"),
    ] {
        assert_found(CORE_FILE, text, &[expected]);
    }
}

#[test]
fn a_test_that_sleeps_is_found() {
    let path = "raft-core/tests/a.rs";
    assert_found(path, "thread::sleep(SECOND);", &["waits for the event"]);
    let paused = "#[tokio::test(start_paused = true)]\nasync fn a() { sleep(SECOND).await }";
    assert_found(path, paused, &[]);
}

#[test]
fn a_rule_applies_only_to_its_files() {
    assert_found("raft-store-redb/src/a.rs", "match a { _ => {} }", &[]);
    assert_found(
        "internal/shape/src/codec/mod.rs",
        "use bincode::config;",
        &[],
    );
}

#[test]
fn a_manifest_that_names_what_it_must_not_know_is_found() {
    for (folder, dependency, findings) in [
        ("internal/shape", "bincode", 0),
        ("examples", "bincode", 1),
        ("raft-store-redb", "raft-transport-tcp", 1),
        ("raft-transport-stream", "raft-transport-tcp", 1),
        ("examples", "raft-transport-tcp", 0),
        ("raft-transport-quic", "raft-transport-stream", 0),
        ("raft-store-redb", "raft-transport-stream", 1),
    ] {
        let text = format!("{dependency}.workspace = true");
        let found = style::check_manifest(&format!("{folder}/Cargo.toml"), &text);
        assert_eq!(found.len(), findings, "{folder}: {text}");
    }
}

#[test]
fn a_table_that_names_what_is_not_there_is_found() {
    let read = |file: &str| (file == "src/a.rs").then(|| "fn is_there() {}".to_owned());
    let check = |text: &str| manual::check("m.md", text, &read);
    assert_eq!(
        check("| `src/a.rs` | `src/a.rs::is_there` | `Node::start` |"),
        [""; 0]
    );
    assert_eq!(
        check("| 1 | `src/b.rs` |"),
        ["m.md:1: `src/b.rs` does not exist"]
    );
    assert_eq!(
        check("\n| `src/a.rs::is_the` |"),
        ["m.md:2: `src/a.rs` has no function `is_the`"]
    );
    assert_eq!(check("In prose, `src/b.rs` may be an example."), [""; 0]);
}

#[test]
fn a_table_of_rules_with_a_gap_or_an_empty_promise_is_found() {
    const CHECKS: &str = "raft-sim/src/check/a.rs";
    let read = |file: &str| match file {
        "a.rs" => Some("#[test]\nfn runs() {}\n\nfn helps() {}\n".to_owned()),
        CHECKS => Some("fn writes() {}\n".to_owned()),
        "raft-sim/tests/faults/a.txt" => Some("VotesTwice: x\nfound by 9 lives\n".to_owned()),
        _ => None,
    };
    let check = |rows: &str| {
        let mut findings = rules::check("m.md", &format!("## Rules\n{rows}"), &read);
        let end = findings.pop();
        assert!(end.is_some_and(|end| end.starts_with("m.md: the list ends with")));
        findings
    };

    let good = "| 1 | x | `a.rs::runs` |\n| 2 | x | cannot be broken: y |\n| 3 | x | `raft-sim/src/check/a.rs::writes`, `raft-sim/tests/faults/a.txt::VotesTwice` |";
    assert_eq!(check(good), [""; 0]);

    assert_eq!(
        check("| 2 | x | `a.rs::runs` |\n| 2 | x | does not apply: y |"),
        ["m.md:3: rule 2 is listed twice", "m.md: rule 1 is missing"]
    );
    assert_eq!(
        check("| 2 | x | `a.rs::runs` |\n| 1 | x | `a.rs::runs` |"),
        [""; 0]
    );
    assert_eq!(
        check("| 1 | x | later |\n| 2 | x | `Node::start` |"),
        [
            "m.md:2: nothing holds rule 1",
            "m.md:3: nothing holds rule 2"
        ]
    );
    assert_eq!(
        check(
            "| 1 | x | `a.rs::runs`, `a.rs::helps` |\n| 2 | x | `raft-sim/tests/faults/a.txt::VotesNever`, `a.rs::runs` |"
        ),
        [
            "m.md:2: nothing runs `a.rs::helps`",
            "m.md:3: nothing runs `raft-sim/tests/faults/a.txt::VotesNever`"
        ]
    );
}

#[test]
fn a_citation_of_a_rule_that_is_not_in_the_list_is_found() {
    let text = "// (rule 12)\n// (rule 900)\n// RULE 7\n// a rule that holds, rules 3 and 4";
    let found = rules::check_citations("a.rs", text);
    let lines = found.iter().map(|finding| finding.split(':').nth(1));
    assert_eq!(lines.collect::<Vec<_>>(), [Some("2"), Some("3")]);
}

#[test]
fn a_file_that_no_module_declares_is_found() {
    let sources = [
        ("a/src/lib.rs", "mod used;\n// mod dead;"),
        ("a/src/used/mod.rs", "pub mod inner;"),
        ("a/src/used/inner.rs", ""),
        ("a/src/bin/tool.rs", ""),
        ("a/src/dead.rs", ""),
    ];
    let sources = sources.map(|(path, text)| Source::new(path, text));
    let expected = "a/src/dead.rs:1: no `mod` item declares this file";
    assert_eq!(style::check_declared(&sources), [expected]);
}
