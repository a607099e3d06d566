//! Tables in the manual name files and tests: each must exist. Code that a chapter quotes must be the code
//! of the program.

/// The chapter that walks through a program, and the program. Rustdoc cannot compile the quotes: raft-core
/// does not depend on what the program uses.
const WALK_THROUGH: (&str, &str) = ("docs/getting-started.md", "examples/src/bin/locks.rs");

/// Every row of a table in `text` that names a file, or a test in a file, that is not there.
///
/// In a table, `` `a/b.rs` `` names a file from the workspace's root, and `` `a/b.rs::fact` `` a
/// function in it, or with a capital letter a planted fault. `read` returns a file's text.
pub(crate) fn check(path: &str, text: &str, read: &dyn Fn(&str) -> Option<String>) -> Vec<String> {
    let mut findings = Vec::new();
    for (at, line) in text.lines().enumerate() {
        if !line.trim_start().starts_with('|') {
            continue;
        }
        for name in line
            .split('`')
            .skip(1)
            .step_by(2)
            .filter(|name| is_file(name))
        {
            if let Some(problem) = problem(name, read) {
                findings.push(format!("{path}:{}: {problem}", at + 1));
            }
        }
    }
    findings
}

/// Every function that a crate's documentation names as `` `file.rs::function` ``, below `src`, and that is not there.
pub(crate) fn check_journey(
    path: &str,
    text: &str,
    read: &dyn Fn(&str) -> Option<String>,
) -> Vec<String> {
    let folder = path.rsplit_once('/').map_or("", |(folder, _)| folder);
    let docs = text.lines().enumerate();
    let names = docs
        .filter(|(_, line)| line.starts_with("//!"))
        .flat_map(|(at, line)| {
            let names = line.split('`').skip(1).step_by(2);
            names.map(move |name| (at, name))
        });
    let functions = names.filter(|(_, name)| name.contains(".rs::"));
    let problems = functions.filter_map(|(at, name)| {
        let problem = problem(&format!("{folder}/{name}"), read)?;
        Some(format!("{path}:{}: {problem}", at + 1))
    });
    problems.collect()
}

/// Every line of the walk-through's Rust blocks that the program does not have where the quote has it.
pub(crate) fn check_quotes(
    path: &str,
    text: &str,
    read: &dyn Fn(&str) -> Option<String>,
) -> Vec<String> {
    let (chapter, program) = WALK_THROUGH;
    if path != chapter {
        return Vec::new();
    }
    let code = read(program).unwrap_or_default();
    let code: Vec<&str> = code.lines().map(str::trim).collect();
    let mut findings = Vec::new();
    let mut lines = text.lines().enumerate();
    while let Some((at, _)) = lines.by_ref().find(|(_, line)| *line == "```ignore") {
        let quote = lines.by_ref().map(|(_, line)| line.trim());
        let quote: Vec<&str> = quote.take_while(|line| *line != "```").collect();
        if !code.windows(quote.len()).any(|lines| lines == quote) {
            let line = at + 1;
            findings.push(format!("{path}:{line}: this is not the code of {program}"));
        }
    }
    findings
}

/// Whether a list of planted faults has one of this name.
pub(crate) fn has_fault(list: &str, name: &str) -> bool {
    let names = list.lines().filter_map(|line| line.split_once(": "));
    names.into_iter().any(|(listed, _)| listed == name)
}

fn is_file(name: &str) -> bool {
    let file = name.split("::").next().unwrap_or(name);
    let known = [".rs", ".txt", ".md", ".toml", ".sh"];
    file.contains('/') && known.iter().any(|end| file.ends_with(end))
}

fn problem(name: &str, read: &dyn Fn(&str) -> Option<String>) -> Option<String> {
    let (file, function) = match name.split_once("::") {
        Some((file, function)) => (file, Some(function)),
        None => (name, None),
    };
    let Some(text) = read(file) else {
        return Some(format!("`{file}` does not exist"));
    };
    let function = function?;
    if function.starts_with(char::is_uppercase) {
        return (!has_fault(&text, function))
            .then(|| format!("`{file}` has no fault `{function}`"));
    }
    let declared = format!("fn {function}");
    let found = text.match_indices(&declared).any(|(at, _)| {
        !text[at + declared.len()..].starts_with(|char: char| char.is_alphanumeric() || char == '_')
    });
    (!found).then(|| format!("`{file}` has no function `{function}`"))
}
