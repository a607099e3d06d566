//! Checks `tests/tidy/rules.md`: every number occurs once. Each rule has tests that run, or a reason why it needs
//! none, and every citation names a rule of the list.

use std::collections::BTreeSet;

use super::manual::has_fault;

/// The number of rules.
const RULES: usize = 493;
/// The beginning of a row that names no test.
const REASONS: [&str; 2] = ["cannot be broken: ", "does not apply: "];
/// Functions here are checkers, which run after every step of every scenario or simulated run.
const CHECKERS: [&str; 2] = [
    "raft-core/src/consensus/invariants.rs",
    "raft-sim/src/check/",
];
/// The conformance suites that list properties of other files besides their own.
const SUITES: [&str; 3] = [
    "raft-conformance/src/store/kill.rs",
    "raft-conformance/src/store/log.rs",
    "raft-conformance/src/transport/mod.rs",
];
/// Lists of planted faults, which tests must notice.
const FAULTS: &str = "raft-sim/tests/faults/";

/// Every gap, repetition and empty promise in the table `text`. `read` returns a file's text.
pub(crate) fn check(path: &str, text: &str, read: &dyn Fn(&str) -> Option<String>) -> Vec<String> {
    let mut findings = Vec::new();
    let mut numbers = BTreeSet::new();
    for (at, line) in text.lines().enumerate() {
        let mut find = |what: String| findings.push(format!("{path}:{}: {what}", at + 1));
        let cells: Vec<&str> = line.split(" | ").collect();
        let number = cells[0].strip_prefix("| ").map(str::parse::<usize>);
        let (Some(Ok(number)), [_, _, held]) = (number, cells.as_slice()) else {
            continue;
        };

        if !numbers.insert(number) {
            find(format!("rule {number} is listed twice"));
        }

        let mut holds = 0;
        for name in held.split('`').skip(1).step_by(2) {
            if runs(name, read) {
                holds += 1;
            } else if name.contains(".rs::") || name.contains(".txt::") {
                find(format!("nothing runs `{name}`"));
            }
        }
        if holds == 0 && !REASONS.iter().any(|reason| held.starts_with(reason)) {
            find(format!("nothing holds rule {number}"));
        }
    }

    // The rows are grouped by subject, so only the whole list shows a gap.
    let last = numbers.last().copied().unwrap_or(0);
    for missing in (1..last).filter(|number| !numbers.contains(number)) {
        findings.push(format!("{path}: rule {missing} is missing"));
    }
    if last != RULES {
        findings.push(format!(
            "{path}: the list ends with rule {last}, not {RULES}"
        ));
    }
    findings
}

/// Every citation in `text` of a rule that is not in the list, such as `rule 900` or `RULES 3`.
pub(crate) fn check_citations(path: &str, text: &str) -> Vec<String> {
    let mut findings = Vec::new();
    for (at, line) in text.lines().enumerate() {
        for word in ["rule ", "rules ", "RULE ", "RULES "] {
            for (found, _) in line.match_indices(word) {
                let number = &line[found + word.len()..];
                let end = number.find(|char: char| !char.is_ascii_digit());
                let number = number[..end.unwrap_or(number.len())].parse::<usize>();
                let is_listed = |number| (1..=RULES).contains(&number) && word.starts_with('r');
                if number.is_ok_and(|number| !is_listed(number)) {
                    let line = at + 1;
                    findings.push(format!("{path}:{line}: the list of rules has no such rule"));
                }
            }
        }
    }
    findings
}

/// Whether `name` is a scenario, a test, a property of the conformance suite, a checker or a mutation.
fn runs(name: &str, read: &dyn Fn(&str) -> Option<String>) -> bool {
    let Some((file, item)) = name.split_once("::") else {
        return name.starts_with("raft-core/tests/testdata/") && name.ends_with(".txt");
    };
    let Some(text) = read(file) else {
        return false;
    };
    if item.starts_with(char::is_uppercase) {
        return file.starts_with(FAULTS) && has_fault(&text, item);
    }
    if CHECKERS.iter().any(|checkers| file.starts_with(checkers)) {
        return text.contains(&format!("fn {item}("));
    }
    if file.starts_with("raft-conformance/src/") {
        let suites = SUITES.iter().filter_map(|suite| read(suite));
        return suites.chain([text]).any(|suite| {
            let mut lines = suite.lines().map(|line| line.trim().trim_end_matches(','));
            lines.any(|listed| listed == item)
        });
    }
    is_test(&text, item)
}

/// Whether what stands right before the function says that it is a test.
fn is_test(text: &str, function: &str) -> bool {
    text.match_indices(&format!("fn {function}("))
        .any(|(at, _)| {
            let before = text[..at].rsplit('\n').skip(1).map(str::trim);
            let mut above = before.take_while(|line| !line.is_empty() && *line != "}");
            above.any(|line| line.starts_with("#[") && line.contains("test"))
        })
}
