//! Reads the workspace's sources and pages, and checks what no compiler or lint does: which module may import which,
//! forbidden constructs, links, and tables that name files.

#![cfg(test)] // Tells Clippy that the helpers are test code too.

mod loops;
mod manual;
mod planted;
mod rings;
mod rules;
mod source;
mod style;

mod workspace {
    use std::fs;
    use std::path::{Path, PathBuf};

    use super::manual::root;
    use super::source::Source;
    use super::{loops, manual, rings, rules, style};

    /// The table that maps every rule to its tests.
    const RULES: &str = "tests/tidy/rules.md";

    #[test]
    fn the_sources_are_tidy() {
        let root = root();
        let mut findings = Vec::new();
        let (mut sources, mut seen_rules) = (Vec::new(), false);

        for path in folders(root).iter().flat_map(|folder| files(folder)) {
            let name = relative(root, &path);
            let Ok(text) = fs::read_to_string(&path) else {
                continue; // Not text: a golden file, a store of a test.
            };
            if !name.starts_with("tests/tidy/tests/") {
                findings.extend(rules::check_citations(&name, &text));
            }
            match path.extension().and_then(|extension| extension.to_str()) {
                Some("rs") => {
                    let source = Source::new(&name, &text);
                    findings.extend(style::check(&source));
                    findings.extend(rings::check(&source));
                    sources.push(source);
                }
                Some("toml") => findings.extend(style::check_manifest(&name, &text)),
                Some("md") => {
                    let read = |file: &str| fs::read_to_string(root.join(file)).ok();
                    findings.extend(manual::check(&name, &text, &read));
                    if name == RULES {
                        findings.extend(rules::check(&name, &text, &read));
                        seen_rules = true;
                    }
                }
                Some(_) | None => {}
            }
        }

        findings.extend(loops::check(&sources));
        findings.extend(style::check_declared(&sources));
        let seen = sources.len();

        assert!(seen > 15, "only {seen} sources found below {root:?}");
        assert!(seen_rules, "{RULES} is not there");
        assert!(
            findings.is_empty(),
            "{} findings:\n{}",
            findings.len(),
            findings.join("\n")
        );
    }

    #[test]
    fn the_central_folders_can_be_read_at_a_glance() {
        for folder in [
            "raft-core/src/consensus",
            "raft-core/src/node",
            "raft-sim/src",
        ] {
            let entries = fs::read_dir(root().join(folder)).unwrap().count();
            assert!(entries <= 20, "{folder} has {entries} entries: group some");
        }
    }

    /// The folders of the root that hold our sources and pages.
    fn folders(root: &Path) -> Vec<PathBuf> {
        let entries = fs::read_dir(root)
            .unwrap()
            .map(|entry| entry.unwrap().path());
        let is_ours = |path: &PathBuf| {
            let name = relative(root, path);
            name.starts_with("raft-")
                || ["benches", "docs", "examples", "internal", "tests"].contains(&name.as_str())
        };
        let mut folders: Vec<PathBuf> = entries.filter(is_ours).collect();
        folders.sort();
        folders
    }

    fn relative(root: &Path, path: &Path) -> String {
        let relative = path.strip_prefix(root).unwrap_or(path);
        relative.to_string_lossy().replace('\\', "/")
    }

    /// Every file below `folder`, in order.
    fn files(folder: &Path) -> Vec<PathBuf> {
        let mut found = Vec::new();
        let mut folders = vec![folder.to_path_buf()];
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(&folder).into_iter().flatten().flatten() {
                let path = entry.path();
                if path.file_name().is_some_and(|name| name == "target") {
                    continue;
                }
                match path.is_dir() {
                    true => folders.push(path),
                    false => found.push(path),
                }
            }
        }
        found.sort();
        found
    }
}
