//! Runs every scenario file below `raft-core/tests/testdata`, and compares its output with the recorded one.

use std::path::{Path, PathBuf};
use std::{env, fs};

use super::commands::Harness;
use super::failure::{Failure, caught};
use super::format;

/// `SCENARIO=election/votes_may_split` selects the files whose path contains this text. `REGENERATE=1`
/// records their output.
#[test]
fn every_file_has_its_recorded_output() {
    let wanted = env::var("SCENARIO").unwrap_or_default();
    let regenerates = env::var_os("REGENERATE").is_some();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../raft-core/tests/testdata");
    let (count, failures) = run_folder(&root, &wanted, regenerates);
    assert!(count > 0, "SCENARIO={wanted} selects no file");
    assert!(
        failures.is_empty(),
        "{}\n\n{} of {count} scenarios failed. To run one: \
         SCENARIO=FOLDER/NAME cargo test -p raft-sim --lib scenario::recorded",
        failures.join("\n\n"),
        failures.len()
    );
}

/// Returns the number of selected files, and a report for each one that fails.
fn run_folder(root: &Path, wanted: &str, regenerates: bool) -> (usize, Vec<String>) {
    let (mut count, mut failures) = (0, Vec::new());
    for path in files(root) {
        let name = path.strip_prefix(root).unwrap().to_string_lossy();
        let name = name.replace('\\', "/");
        if name.ends_with(".txt") && format!("raft-core/tests/testdata/{name}").contains(wanted) {
            count += 1;
            let failure = run_file(&path, regenerates).err();
            failures.extend(failure.map(|failure| format!("{name}: {failure}")));
        }
    }
    (count, failures)
}

fn run_file(path: &Path, regenerates: bool) -> Result<(), String> {
    let recorded = fs::read_to_string(path).map_err(|error| error.to_string())?;
    let mut scenes = format::parse(&recorded);
    let mut harness = Harness::default();
    for scene in &mut scenes {
        let failure = caught(|| scene.output = harness.play(&scene.commands));
        if let Some(Failure { at, text }) = failure {
            let commands = scene.commands.join("; ");
            return Err(format!("{text}\n  at {at}\n  in the scene `{commands}`"));
        }
    }
    let found = format::render(&scenes);
    match format::difference(&recorded, &found) {
        None => Ok(()),
        Some(_) if regenerates => fs::write(path, found).map_err(|error| error.to_string()),
        Some(difference) => Err(difference),
    }
}

/// The files at any depth below `path`, sorted.
fn files(path: &Path) -> Vec<PathBuf> {
    if !path.is_dir() {
        return vec![path.to_owned()];
    }
    let entries = fs::read_dir(path).unwrap();
    let mut found: Vec<_> = entries
        .flat_map(|item| files(&item.unwrap().path()))
        .collect();
    found.sort();
    found
}

#[test]
fn each_failure_names_its_file_and_regenerating_hides_no_failed_check() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    fs::create_dir(root.join("new")).unwrap();
    let write = |name: &str, text: &str| fs::write(root.join(name), text).unwrap();
    write("new/differs.txt", "nodes 1\nstatus\n----\nwrong\n");
    write("new/panics.txt", "nodes 1\nrestart 1\n----\n");
    write("new/passes.txt", "nodes 1\n----\n");
    let failing = |wanted, regenerates| {
        let (count, failures) = run_folder(root, wanted, regenerates);
        let names = failures
            .iter()
            .map(|failure| failure.split_once(':').unwrap().0);
        (count, names.collect::<Vec<_>>().join(" "))
    };
    let both = "new/differs.txt new/panics.txt";
    assert_eq!(failing("", false), (3, both.to_owned()));
    assert_eq!(failing("new/passes", false), (1, String::new()));
    assert_eq!(failing("", true), (3, "new/panics.txt".to_owned()));
    assert_eq!(failing("differs", false), (1, String::new()));
}
