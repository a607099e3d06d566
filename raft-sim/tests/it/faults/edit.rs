//! Adds all mutations to a source file. Which one is active is decided when the program starts.
//!
//! A function with mutations gets an additional body for each of them:
//!
//! ```text
//! fn has_majority(..) -> bool {
//!     if crate::planted::is(17) {
//!         .. the body with fault 17 ..
//!     } else {
//!         .. the body as it is ..
//!     }
//! }
//! ```
//!
//! So several mutations may change the same line, and each is written as plain code. Lines that an
//! edit adds outside functions are always present.

use std::collections::BTreeMap;
use std::ops::Range;

use super::mutation::{Edit, Mark, Mutation};

/// The effect of an edit on a source: removed lines, and lines that are added before others.
#[derive(Clone, Debug, Default)]
struct Change {
    removed: Vec<usize>,
    added: BTreeMap<usize, Vec<String>>,
}

/// The range of lines of a function, and of its body.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Function {
    start: usize,
    end: usize,
    body: (usize, usize),
}

/// `source` with all mutations of `file`. Returns an error for each edit that does not fit.
pub(crate) fn with_mutations(
    file: &str,
    source: &str,
    mutations: &[Mutation],
) -> Result<String, Vec<String>> {
    let lines: Vec<&str> = source.lines().collect();
    let mut always = Change::default();
    let mut functions: BTreeMap<Function, BTreeMap<usize, Change>> = BTreeMap::new();
    let mut problems = Vec::new();
    for (number, mutation) in mutations.iter().enumerate() {
        for edit in mutation.edits.iter().filter(|edit| edit.file == file) {
            let change = match change(&lines, edit) {
                Ok(change) => change,
                Err(problem) => {
                    problems.push(format!("{}: {file}: {problem}", mutation.name));
                    continue;
                }
            };
            match function_around(&lines, change.first()) {
                Some(function) => {
                    let faulty = functions.entry(function).or_default();
                    faulty.entry(number).or_default().join(change);
                }
                None if change.removed.is_empty() => always.join(change),
                None => {
                    let problem = "outside of functions an edit can only add";
                    problems.push(format!("{}: {file}: {problem}", mutation.name));
                }
            }
        }
    }
    if !problems.is_empty() {
        return Err(problems);
    }

    let module = match file.starts_with("raft-core/") {
        true => "crate::planted",
        false => "raft_core::planted",
    };
    let mut out = Vec::new();
    let mut at = 0;
    for (function, faulty) in &functions {
        let (body, end) = function.body;
        always.write(&lines, at..body, &mut out);
        for (number, change) in faulty {
            out.push(format!("if {module}::is({number}) {{"));
            change.write(&lines, body..end, &mut out);
            out.push("} else".to_owned());
        }
        out.push("{".to_owned());
        Change::default().write(&lines, body..end, &mut out);
        out.push("}".to_owned());
        at = end;
    }
    always.write(&lines, at..lines.len(), &mut out);
    Ok(out.join("\n") + "\n")
}

impl Change {
    /// The first changed line.
    fn first(&self) -> usize {
        let removed = self.removed.first();
        let added = self.added.keys().next();
        let first = removed.into_iter().chain(added).min();
        *first.expect("an edit changes something")
    }

    fn join(&mut self, other: Self) {
        self.removed.extend(other.removed);
        for (at, lines) in other.added {
            self.added.entry(at).or_default().extend(lines);
        }
    }

    /// Writes these lines of the source with the changes, and the lines that are added after them.
    fn write(&self, lines: &[&str], range: Range<usize>, out: &mut Vec<String>) {
        let added = |at: usize| self.added.get(&at).into_iter().flatten().cloned();
        for at in range.clone() {
            out.extend(added(at));
            if !self.removed.contains(&at) {
                out.push(lines[at].to_owned());
            }
        }
        out.extend(added(range.end));
    }
}

/// The number of the mutation whose body begins last before this line of a changed source. Lines
/// count from one.
pub(crate) fn mutation_before(source: &str, line: usize) -> Option<usize> {
    let number = |line: &str| {
        let (_, call) = line.split_once("::planted::is(")?;
        call.strip_suffix(") {")?.parse().ok()
    };
    source.lines().take(line).filter_map(number).last()
}

/// The numbers of the lines that `edit` quotes. They must occur exactly once.
fn place(lines: &[&str], edit: &Edit) -> Result<Vec<usize>, String> {
    let all = lines.iter().enumerate().map(|(at, line)| (at, code(line)));
    let all: Vec<(usize, &str)> = all.filter(|(_, code)| !code.is_empty()).collect();
    let old = edit.lines.iter().filter(|(mark, _)| *mark != Mark::Added);
    let old: Vec<&str> = old.map(|(_, line)| code(line)).collect();
    let is_here = |window: &&[(usize, &str)]| {
        let codes = window.iter().map(|(_, code)| *code);
        codes.eq(old.iter().copied())
    };
    let places = all.windows(old.len().max(1)).filter(is_here);
    let places: Vec<_> = places.collect();
    let [place] = places[..] else {
        let (count, old) = (places.len(), old.join("\n"));
        return Err(format!("this is there {count} times, not once:\n{old}"));
    };
    Ok(place.iter().map(|(at, _)| *at).collect())
}

/// Converts `edit` to changes of `lines`.
fn change(lines: &[&str], edit: &Edit) -> Result<Change, String> {
    let place = match edit.start {
        Some(start) => (start..lines.len()).collect(),
        None => place(lines, edit)?,
    };
    let mut change = Change::default();
    let mut next = place[0];
    let mut place = place.into_iter();
    for (mark, line) in &edit.lines {
        if *mark == Mark::Added {
            change.added.entry(next).or_default().push(line.clone());
            continue;
        }
        let at = place.next().expect("the lines were compared");
        next = at + 1;
        if *mark == Mark::Removed {
            change.removed.push(at);
        }
    }
    Ok(change)
}

/// A line without its indentation and its comment.
fn code(line: &str) -> &str {
    let code = line.trim();
    let end = match code.starts_with("//") {
        true => 0,
        false => code.find(" // ").unwrap_or(code.len()),
    };
    code[..end].trim_end()
}

/// The function whose body contains the line `at`. Uses the indentation that rustfmt produces.
fn function_around(lines: &[&str], at: usize) -> Option<Function> {
    let indentation = |line: &str| line.len() - line.trim_start().len();
    let begins = |line: &str| {
        let words = line.split_whitespace();
        let mut words = words.skip_while(|word| {
            // The visibility `pub(in path)` has two words.
            let is_visibility = word.starts_with("pub") || word.starts_with("crate::");
            is_visibility || ["const", "async", "unsafe"].contains(word)
        });
        words.next() == Some("fn")
    };

    for start in (0..at).rev().filter(|start| begins(lines[*start])) {
        let level = indentation(lines[start]);
        let at_level = |line: &str| indentation(line) == level && !line.trim().is_empty();
        let rest = start..lines.len();
        let head = rest
            .clone()
            .find(|at| at_level(lines[*at]) && lines[*at].ends_with('{'));
        let end = rest
            .clone()
            .find(|at| at_level(lines[*at]) && lines[*at].trim() == "}");
        if let (Some(head), Some(end)) = (head, end)
            && (head + 1..=end).contains(&at)
        {
            let body = (head + 1, end);
            return Some(Function { start, end, body });
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::super::mutation::parse;
    use super::*;

    const SOURCE: &str =
        "use a;\n\n/// Doc.\nfn f(\n    x: u8,\n) -> u8 {\n    let y = x; // Why.\n    y\n}\n";

    fn planted(edits: &str) -> Result<String, Vec<String>> {
        let mutations = parse(&format!("A: a\nfound by 1 seeds\n{edits}\n"));
        with_mutations("raft-core/a.rs", SOURCE, &mutations)
    }

    #[test]
    fn a_fault_gets_a_body_of_its_own() {
        let text = planted("in raft-core/a.rs\n- let y = x;\n+ let y = 0;\n  y").unwrap();
        let body = "if crate::planted::is(0) {\n let y = 0;\n    y\n} else\n{\n    let y = x; // Why.\n    y\n}\n}\n";
        assert!(text.ends_with(&format!(") -> u8 {{\n{body}")), "{text}");
    }

    #[test]
    fn what_is_added_outside_of_functions_is_always_there() {
        let text = planted("in raft-core/a.rs\n+ fn g() {}\n  fn f(").unwrap();
        assert!(text.contains(" fn g() {}\nfn f(\n"), "{text}");
    }

    #[test]
    fn a_line_of_a_changed_body_leads_to_its_fault() {
        let text = planted("in raft-core/a.rs\n- let y = x;\n+ let y = 0;").unwrap();
        assert_eq!(mutation_before(&text, 6), None);
        assert_eq!(mutation_before(&text, 8), Some(0));
    }

    #[test]
    fn an_edit_without_its_lines_is_named() {
        let problems = planted("in raft-core/a.rs\n- let z = x;").unwrap_err();
        assert_eq!(problems.len(), 1);
        assert!(
            problems[0].starts_with("A: raft-core/a.rs: "),
            "{problems:?}"
        );
        assert!(planted("in raft-core/a.rs\n- use a;").is_err());
    }
}
