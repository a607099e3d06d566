//! Builds a copy of the workspace that contains all mutations. A build for each would take too
//! long, so the copy is compiled once, and an environment variable selects the active mutation.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;

use super::edit::{mutation_before, with_mutations};
use super::mutation::Mutation;

/// The file of the [`switch`], which only the copy has. Deleting it would make cargo compile the whole copy again.
const SWITCH_FILE: &str = "raft-core/src/planted.rs";

/// The test programs of the copy, by the folder of their package and their name.
#[derive(Clone, Debug)]
pub(crate) struct Copy {
    tests: BTreeMap<(String, String), PathBuf>,
}

impl Copy {
    /// Writes and compiles the copy below the target directory. Unchanged files are not compiled again.
    pub(crate) fn build(mutations: &[Mutation]) -> Self {
        let sources = Self::write_sources(mutations);
        let tests = compile(&sources);
        Self { tests }
    }

    /// The numbers of the mutations that do not compile. Their errors may hide those of further
    /// ones.
    pub(crate) fn rejected(mutations: &[Mutation]) -> BTreeSet<usize> {
        let sources = Self::write_sources(mutations);
        let mut cargo = cargo("check", &sources);
        cargo.args(["--package", "raft-cluster", "--message-format", "json"]);
        let output = cargo.output().expect("cargo can be run");
        let blamed = |message: Value| {
            let spans = message["message"]["spans"].as_array()?;
            let span = spans.iter().find(|span| span["is_primary"] == true)?;
            let source = fs::read_to_string(sources.join(span["file_name"].as_str()?)).ok()?;
            mutation_before(&source, span["line_start"].as_u64()?.try_into().ok()?)
        };
        let errors = messages(&output.stdout).filter(|it| it["message"]["level"] == "error");
        errors.filter_map(blamed).collect()
    }

    fn write_sources(mutations: &[Mutation]) -> PathBuf {
        let sources = Path::new(env!("CARGO_TARGET_TMPDIR")).join("planted-faults/sources");
        // All of the workspace, for the same versions and profiles.
        for name in ["Cargo.toml", "Cargo.lock"] {
            let text = fs::read(workspace().join(name)).expect("the workspace has it");
            write(&sources.join(name), &text);
        }
        let planted = |path: &Path, text: String| {
            let file = path.strip_prefix(workspace());
            let file = file.expect("it is in the workspace").to_string_lossy();
            planted(&file.replace('\\', "/"), &text, mutations)
        };
        // Some tests read the manual and the fixtures.
        let read_by_tests = ["docs", "tests/fixtures"].map(OsString::from);
        for name in crates().into_iter().chain(read_by_tests) {
            mirror(&workspace().join(&name), &sources.join(&name), &planted);
        }
        write(&sources.join(SWITCH_FILE), switch(mutations).as_bytes());
        sources
    }

    /// A command that runs a test program of the package in this folder: `it`, or the unit tests by the name of the library.
    pub(crate) fn test(&self, package: &str, name: &str) -> Command {
        let program = self.tests.get(&(package.to_owned(), name.to_owned()));
        Command::new(
            program.unwrap_or_else(|| panic!("cargo has built no test {name} of {package}")),
        )
    }
}

/// The root of the workspace.
pub(crate) fn workspace() -> &'static Path {
    let parent = Path::new(env!("CARGO_MANIFEST_DIR")).parent();
    parent.expect("the crate lies in the workspace")
}

/// The text that the copy has in place of `text`.
fn planted(file: &str, text: &str, mutations: &[Mutation]) -> String {
    let text = match file {
        "raft-core/src/lib.rs" => format!("{text}\n#[doc(hidden)]\npub mod planted;\n"),
        _ => with_mutations(file, text, mutations).expect("every edit finds its lines"),
    };
    match file.ends_with("/src/lib.rs") {
        true => format!("#![allow(warnings)]\n{text}"),
        false => text,
    }
}

/// The folders of the workspace's crates.
fn crates() -> Vec<OsString> {
    let manifest = fs::read_to_string(workspace().join("Cargo.toml")).expect("it can be read");
    let (_, members) = manifest
        .split_once("\nmembers = [")
        .expect("it has members");
    let (members, _) = members.split_once(']').expect("the list ends");
    let names = members.split('"').skip(1).step_by(2);
    names.map(OsString::from).collect()
}

/// The module that tells the copy which mutation is active. `PLANTED_FAULT` names it.
fn switch(mutations: &[Mutation]) -> String {
    let names: Vec<&str> = mutations
        .iter()
        .map(|mutation| mutation.name.as_str())
        .collect();
    format!(
        "use std::sync::LazyLock;\n\
         const NAMES: &[&str] = &{names:?};\n\
         static PLANTED: LazyLock<Option<usize>> = LazyLock::new(|| {{\n\
             let name = std::env::var(\"PLANTED_FAULT\").ok()?;\n\
             Some(NAMES.iter().position(|known| *known == name).expect(\"a fault has this name\"))\n\
         }});\n\
         pub fn is(fault: usize) -> bool {{ *PLANTED == Some(fault) }}\n"
    )
}

/// Copies the folder `from` to `to`. `changed` edits the sources.
fn mirror(from: &Path, to: &Path, changed: &dyn Fn(&Path, String) -> String) {
    let names = |folder: &Path| -> BTreeSet<_> {
        let entries = fs::read_dir(folder).into_iter().flatten().flatten();
        entries.map(|entry| entry.file_name()).collect()
    };
    let wanted = names(from);
    for gone in names(to).difference(&wanted) {
        let gone = to.join(gone);
        if gone.ends_with(SWITCH_FILE) {
            continue;
        }

        let removed = match gone.is_dir() {
            true => fs::remove_dir_all(&gone),
            false => fs::remove_file(&gone),
        };
        removed.expect("the copy can be changed");
    }
    for name in wanted.iter().filter(|name| *name != "target") {
        let (from, to) = (from.join(name), to.join(name));
        if from.is_dir() {
            mirror(&from, &to, changed);
            continue;
        }
        let bytes = fs::read(&from).expect("a source can be read");
        if from.extension().is_some_and(|extension| extension == "rs") {
            let text = String::from_utf8(bytes).expect("a source is text");
            write(&to, changed(&from, text).as_bytes());
        } else {
            write(&to, &bytes);
        }
    }
}

/// Writes a file, unless it has this content already. Otherwise cargo would compile it again.
fn write(file: &Path, content: &[u8]) {
    if fs::read(file).is_ok_and(|there| there == content) {
        return;
    }
    let folder = file.parent().expect("a file lies in a folder");
    fs::create_dir_all(folder).expect("the copy's folder can be made");
    fs::write(file, content).expect("the copy can be written");
}

/// A command of cargo for the copy, without network access.
fn cargo(command: &str, sources: &Path) -> Command {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args([command, "--locked", "--offline"]);
    cargo
        .arg("--target-dir")
        .arg(sources.with_file_name("target"));
    cargo.current_dir(sources).stderr(Stdio::inherit());
    cargo
}

fn messages(output: &[u8]) -> impl Iterator<Item = Value> {
    let lines = output.split(|byte| *byte == b'\n');
    lines.filter_map(|line| serde_json::from_slice(line).ok())
}

/// Compiles the tests that look for mutations.
fn compile(sources: &Path) -> BTreeMap<(String, String), PathBuf> {
    let mut cargo = cargo("test", sources);
    cargo.args(["--no-run", "--message-format", "json-render-diagnostics"]);
    cargo.args(["--package", "raft-core", "--package", "raft-sim"]);
    cargo.args(["--package", "raft-cluster", "--package", "raft-admin"]);
    cargo.args(["--package", "raft-test-backends"]);
    cargo.args(["--lib", "--test", "it", "--test", "wal"]);
    // These programs run hundreds of times, so optimising them pays. The scripts' wrapper would prevent it.
    cargo.env_remove("RUSTC_WORKSPACE_WRAPPER");
    cargo.args(["--config", "profile.test.package.raft-cluster.opt-level=2"]);
    let output = cargo.output().expect("cargo can be run");
    assert!(
        output.status.success(),
        "the copy does not compile: see above"
    );
    let root = sources.canonicalize().expect("the copy exists");
    let program = |message: Value| {
        let name = message["target"]["name"].as_str()?.to_owned();
        let program = message["executable"].as_str()?;
        let folder = Path::new(message["manifest_path"].as_str()?).parent()?;
        let folder = folder.canonicalize().ok()?;
        let package = folder.strip_prefix(&root).ok()?.to_str()?.to_owned();
        Some(((package, name), PathBuf::from(program)))
    };
    messages(&output.stdout).filter_map(program).collect()
}
