//! Checks the Markdown pages: the files and tests that tables name exist, links resolve, and a reader can find
//! every page.

use std::fs;
use std::path::{Path, PathBuf};

/// Every row of a table in `text` that names a file, or a test in a file, that is not there.
///
/// In a table, `` `a/b.rs` `` names a file from the workspace's root, and `` `a/b.rs::fact` `` a
/// function in it, or with a capital letter a mutation. `read` returns a file's text.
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

/// Whether a list of mutations has one of this name.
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

/// The numbered lines of a page that are outside fenced blocks.
fn prose(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut is_code = false;
    (1..).zip(text.lines()).filter(move |(_, line)| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        !is_code && !is_fence
    })
}

/// The target of each link, image and link definition of a page, with its line.
fn links(text: &str) -> Vec<(usize, String)> {
    let mut links = Vec::new();
    for (number, line) in prose(text) {
        let line: String = line.split('`').step_by(2).collect();
        let defined = line
            .strip_prefix('[')
            .and_then(|rest| rest.split_once("]: "));
        let targets = line
            .split("](")
            .skip(1)
            .chain(defined.map(|(_, target)| target));
        let targets = targets.filter_map(|rest| rest.split([')', ' ']).next());
        links.extend(targets.map(|target| (number, target.to_owned())));
    }
    links
}

/// The anchors that a code host gives to the headings of a page. A repeated heading gets a number.
fn anchors(text: &str) -> Vec<String> {
    let mut anchors = Vec::new();
    for (_, line) in prose(text).filter(|(_, line)| line.starts_with('#')) {
        let title = line.trim_start_matches('#').trim().to_lowercase();
        let is_dropped = |char: char| !char.is_alphanumeric() && !" -_".contains(char);
        let plain = title.replace(is_dropped, "").replace(' ', "-");
        let numbered = (1..).map(|number| format!("{plain}-{number}"));
        let mut candidates = std::iter::once(plain.clone()).chain(numbered);
        anchors.extend(candidates.find(|anchor| !anchors.contains(anchor)));
    }
    anchors
}

/// Every relative link of a page whose file or heading does not exist. `read` gets a link's path, which is empty for the
/// page itself, and returns the text there if the path exists.
fn broken_links(text: &str, read: &dyn Fn(&str) -> Option<String>) -> Vec<String> {
    let is_external = |target: &str| target.contains("://") || target.starts_with("mailto:");
    let resolves = |target: &str| match target.split_once('#') {
        Some((path, anchor)) => {
            read(path).is_some_and(|text| anchors(&text).iter().any(|found| found == anchor))
        }
        None => read(target).is_some(),
    };
    links(text)
        .into_iter()
        .filter(|(_, target)| !is_external(target) && !resolves(target))
        .map(|(line, target)| format!("{line}: the link to `{target}` is broken"))
        .collect()
}

/// Every Markdown file below `folder`, except in hidden folders and build output.
fn pages(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.ends_with(".md") {
            found.push(entry.path());
        } else if name != "target" && !name.starts_with('.') {
            found.extend(pages(&entry.path()));
        }
    }
    found
}

/// The canonical paths of the Markdown files to which `page` links.
fn linked_pages(page: &Path) -> Vec<PathBuf> {
    let folder = page.parent().unwrap();
    links(&fs::read_to_string(page).unwrap())
        .iter()
        .filter_map(|(_, target)| target.split('#').next())
        .filter(|path| path.ends_with(".md"))
        .filter_map(|path| folder.join(path).canonicalize().ok())
        .collect()
}

/// The root of the workspace.
pub(crate) fn root() -> &'static Path {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    package.ancestors().nth(2).unwrap()
}

#[test]
fn every_relative_link_and_anchor_resolves() {
    let pages = pages(root());
    assert!(pages.len() > 20, "only {pages:?} found");
    let mut findings = Vec::new();
    for page in pages {
        let read = |path: &str| {
            let target = match path {
                "" => page.clone(),
                path => page.parent()?.join(path),
            };
            // A folder or a picture has no text, and so no anchors.
            target
                .exists()
                .then(|| fs::read_to_string(&target).unwrap_or_default())
        };
        let name = page.strip_prefix(root()).unwrap().display();
        let broken = broken_links(&read("").unwrap(), &read);
        findings.extend(broken.iter().map(|finding| format!("{name}:{finding}")));
    }
    assert!(findings.is_empty(), "\n{}", findings.join("\n"));
}

#[test]
fn the_index_of_the_manual_lists_every_page() {
    let index = root().join("docs/README.md");
    let listed = linked_pages(&index);

    let mut missing = pages(&root().join("docs"));
    missing.retain(|page| *page != index && !listed.contains(&page.canonicalize().unwrap()));
    assert!(missing.is_empty(), "add to docs/README.md: {missing:?}");
}

#[test]
fn the_main_tasks_are_at_most_two_links_from_the_readme() {
    let mut reachable = linked_pages(&root().join("README.md"));
    for page in reachable.clone() {
        reachable.extend(linked_pages(&page));
    }

    for (name, heading) in [
        ("concepts/guarantees.md", "guarantees"),
        ("start/getting-started.md", "build-your-own-service"),
        ("build/backends.md", "choose-a-store"),
        ("build/backends.md", "write-a-store"),
        ("operate/resize.md", "replace-or-remove-a-node"),
        ("operate/resize.md", "replace-a-host"),
        ("operate/restore.md", "restore-a-cluster-of-hosts"),
    ] {
        let page = root().join("docs").join(name).canonicalize().expect(name);
        assert!(reachable.contains(&page), "link to {name} from README.md");

        let headings = anchors(&fs::read_to_string(page).unwrap());
        assert!(
            headings.iter().any(|found| found == heading),
            "{name} has no heading `{heading}`"
        );
    }
}

#[test]
fn the_rust_examples_of_every_page_are_compiled() {
    let compiled = fs::read_to_string(root().join("examples/src/pages.rs")).unwrap();

    for page in pages(&root().join("docs")) {
        let has_example = fs::read_to_string(&page)
            .unwrap()
            .lines()
            .any(|line| line.starts_with("```rust") && !line.contains("ignore"));
        let name = page
            .strip_prefix(root())
            .unwrap()
            .to_string_lossy()
            .replace('\\', "/");

        assert!(
            !has_example || compiled.contains(&name),
            "add {name} to examples/src/pages.rs"
        );
    }
}

#[test]
fn a_link_to_a_missing_file_or_heading_is_found() {
    const PAGE: &str = "# From `v0.1`, or_later\n```sh\n# A comment\n```\n## Notes\n## Notes\n";
    let read = |path: &str| ["", "a.md"].contains(&path).then(|| PAGE.to_owned());
    for good in [
        "[a](a.md), [b](a.md#from-v01-or_later), [c](#notes-1)",
        "[a](https://example.org/b.md), `[b](b.md)`",
        "```text\n[b](b.md)\n```",
    ] {
        assert_eq!(broken_links(good, &read), [""; 0], "{good}");
    }
    for (bad, target) in [
        ("[a](a.md) and ![b](b.png)", "b.png"),
        ("[`Node`](crate::Node)", "crate::Node"),
        ("[a](a.md#a-comment)", "a.md#a-comment"),
        ("[a](#notes-2)", "#notes-2"),
        ("[b]: b.md", "b.md"),
    ] {
        let expected = format!("2: the link to `{target}` is broken");
        assert_eq!(broken_links(&format!("\n{bad}"), &read), [expected]);
    }
}
