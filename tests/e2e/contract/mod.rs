//! The programs keep everything that the latest release offers to scripts and clients.
//!
//! Each test notes what the real programs offer, one item on a line, and compares it with a list in this folder.
//! Additions pass. At a release, `RECORD_RELEASE=1` adds them to the lists. `keys.toml` is extended by hand.

mod command_lines;
mod configuration;
mod global_options;
mod hosts;
mod services;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::common::{KV, succeeds};

/// The items that the programs of this build offer.
#[derive(Default)]
struct Offered(BTreeSet<String>);

impl Offered {
    fn note(&mut self, item: String) {
        self.0.insert(item);
    }

    /// Notes every field of the JSON values in a text.
    fn note_json(&mut self, source: &str, text: &str) {
        for value in serde_json::Deserializer::from_str(text).into_iter() {
            assert!(value.is_ok(), "{source}: {value:?}: {text}");
            self.note_fields(&format!("{source} "), &value.unwrap());
        }
    }

    fn note_fields(&mut self, path: &str, value: &Value) {
        for item in value.as_array().into_iter().flatten() {
            self.note_fields(&format!("{path}[]"), item);
        }
        for (name, field) in value.as_object().into_iter().flatten() {
            let is_node = name.parse::<u64>().is_ok();
            let path = format!("{path}.{}", if is_node { "NODE" } else { name });
            self.note_fields(&path, field);
            self.note(path);
        }
    }

    /// Fails with every line of this list that is not offered.
    #[track_caller]
    fn includes(mut self, list: &str) {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/e2e/contract");
        let path = folder.join(list);
        let released = fs::read_to_string(&path).unwrap();
        if std::env::var_os("RECORD_RELEASE").is_some() {
            self.0.extend(released.lines().map(str::to_owned));
            let lines: String = self.0.into_iter().map(|item| item + "\n").collect();
            return fs::write(path, lines).unwrap();
        }
        assert!(!released.is_empty(), "{list} is empty");
        let gone = released.lines().filter(|item| !self.0.contains(*item));
        let gone = gone.collect::<Vec<_>>().join("\n");
        assert!(
            gone.is_empty(),
            "released in {list}, and now missing; keep them:\n{gone}"
        );
    }
}

/// A program of this workspace with its arguments, separated by spaces.
fn command(line: &str) -> Command {
    let mut words = line.split(' ');
    let program = Path::new(KV).with_file_name(words.next().unwrap());
    assert!(
        program.exists(),
        "build {program:?} first: cargo build -p raft-admin -p raft-bench -p raft-sim"
    );
    let mut command = Command::new(program);
    command.args(words);
    command
}

/// The standard output of a command that must succeed.
fn output(command: &mut Command) -> String {
    succeeds(&command.output().unwrap())
}
