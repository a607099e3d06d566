//! Commands, options, environment variables, and the JSON of programs that need no node.

use super::{Offered, command, output};
use crate::common::texts;

#[test]
fn every_released_command_option_and_variable_exists() {
    let mut offered = Offered::default();
    for program in ["kv", "locks", "shards", "raftctl", "bench", "simulate"] {
        note_help(&mut offered, program);
    }
    offered.includes("commands.txt");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "some figures exist only on Linux")]
fn reports_and_logs_have_every_released_field() {
    let mut offered = Offered::default();
    for (source, options) in [
        ("simulate run", "--hours 0.001 --seed 1"),
        ("simulate model", "--depth 2"),
        (
            "bench",
            "writes restart --only wal --rate 20 --entries 100 --runs 1 --seconds 0 --election-timeout 2s",
        ),
    ] {
        let report = output(&mut command(&format!("{source} {options} --json")));
        offered.note_json(source, &report);
    }
    // These name what has happened in one run, which changes with the simulator.
    offered
        .0
        .retain(|item| !item.starts_with("simulate run .counts."));
    let log = |levels: &str| {
        let mut serve = command("kv serve --config missing.toml --log-format json");
        texts(&serve.env("RUST_LOG", levels).output().unwrap()).1
    };
    offered.note_json("kv serve", &log("error"));
    assert_eq!(log("off"), "", "RUST_LOG is ignored");
    offered.includes("reports.txt");
}

/// Notes everything in the help of a command, and in that of its subcommands.
fn note_help(offered: &mut Offered, path: &str) {
    let help = output(&mut command(&format!("{path} -h")));
    let mut arguments = 0;
    for (section, entry) in entries(&help) {
        let words = entry.split_whitespace();
        let names = match section {
            "Commands:" => words.take(1).filter(|name| *name != "help").collect(),
            "Arguments:" => {
                arguments += 1;
                offered.note(format!("{path} ARGUMENT{arguments}"));
                for value in listed(&entry, "possible values") {
                    offered.note(format!("{path} ARGUMENT{arguments} {value}"));
                }
                Vec::new()
            }
            _ => words.take_while(|word| word.starts_with('-')).collect(),
        };

        for name in names {
            let item = format!("{path} {}", name.trim_end_matches(','));
            for alias in listed(&entry, "alias").chain(listed(&entry, "aliases")) {
                let item = format!("{path} {alias}");
                if section == "Commands:" {
                    note_help(offered, &item);
                }
                offered.note(item);
            }
            for value in listed(&entry, "possible values") {
                offered.note(format!("{item} {value}"));
            }
            for variable in listed(&entry, "env") {
                offered.note(format!("{item} ${}", variable.split('=').next().unwrap()));
            }
            if section == "Commands:" {
                note_help(offered, &item);
            }
            offered.note(item);
        }
    }
}

/// Each entry of a help text with the heading of its section. A description may be on the lines below its name.
fn entries(help: &str) -> Vec<(&str, String)> {
    let mut entries: Vec<(&str, String)> = Vec::new();
    let mut section = "";
    for line in help.lines() {
        let indent = line.len() - line.trim_start().len();
        match indent {
            // `raftctl` has a heading for each task.
            0 if line.ends_with(" commands:") => section = "Commands:",
            0 => section = line,
            _ if !["Commands:", "Arguments:", "Options:"].contains(&section) => {}
            1..=6 => entries.push((section, line.to_owned())),
            _ => entries.last_mut().unwrap().1.push_str(line),
        }
    }
    entries
}

/// The words of a remark such as `[possible values: text, json]`.
fn listed<'a>(entry: &'a str, label: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let rest = entry.split_once(&format!("[{label}: "));
    let list = rest.and_then(|(_, rest)| rest.split(']').next());
    list.into_iter().flat_map(|list| list.split(", "))
}
