//! A test that parses every `raftctl` command in the repository's Markdown files and alerts, so
//! that the manual shows none that is invalid.
//!
//! `tests/e2e/operating/procedures.rs` also runs those of the operator's procedures.

use std::fs;
use std::path::{Path, PathBuf};

use clap::error::{ContextKind, ErrorKind};
use clap::{Command, CommandFactory as _, FromArgMatches as _};
use raft_admin::Raftctl;

/// The changelog describes the commands of earlier releases.
const SKIPPED: [&str; 3] = ["CHANGELOG.md", "node_modules", "target"];
/// Each of these ends a command in a line of a script.
const COMMAND_ENDS: [&str; 7] = [";", ")", " |", " &", " <", " >", " 2>"];

#[test]
fn every_command_of_the_manual_parses() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let mut count = 0;
    let mut findings = Vec::new();

    let alerts = root.join("raft-admin/alerts.yml");
    for page in pages(root).into_iter().chain([alerts]) {
        for command in commands(&fs::read_to_string(&page).unwrap()) {
            count += 1;
            if let Err(error) = command.parse() {
                findings.push(format!("{}: {:?}: {error}", page.display(), command.words));
            }
        }
    }

    assert!(count > 200, "only {count} commands were found");
    assert!(findings.is_empty(), "\n{}", findings.join("\n"));
}

#[test]
fn a_wrong_command_is_found_wherever_it_is_printed() {
    for text in [
        "Run `raftctl repair`.",
        "Run `raftctl status\n--wach`.",
        "| `raftctl replace 2` | Lacks the new node. |",
        "`raftctl wait soon`",
        "```sh\nraftctl restore\n```",
        "```sh\nraftctl status; until raftctl drain three | cat; do :; done\n```",
        "```sh\nraftctl status \\\n  --wach\n```",
        "1. Step\n\n   ```text\n   $ raftctl backup a b\n   ```",
    ] {
        let wrong = commands(text)
            .into_iter()
            .filter(|command| command.parse().is_err());
        assert_eq!(wrong.count(), 1, "{text}");
    }
}

/// A command as a page prints it, with examples in the place of its variables.
struct Printed {
    words: Vec<String>,
    /// A sentence may name a command or an option without the operands, as in "see `raftctl recover --follow`".
    may_be_incomplete: bool,
}

impl Printed {
    fn parse(&self) -> Result<(), clap::Error> {
        let parsed = with_nodes(Raftctl::command())
            .try_get_matches_from(&self.words)
            .and_then(|matches| Raftctl::from_arg_matches(&matches));
        let Err(error) = parsed else {
            return Ok(());
        };

        let lacks_value = error
            .get(ContextKind::InvalidValue)
            .is_some_and(|value| value.to_string().is_empty());
        let is_accepted = match error.kind() {
            ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => true,
            ErrorKind::MissingRequiredArgument
            | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => self.may_be_incomplete,
            ErrorKind::InvalidValue => self.may_be_incomplete && lacks_value,
            _ => false,
        };
        if is_accepted { Ok(()) } else { Err(error) }
    }
}

/// Lets every command parse as if `RAFT_NODES` were set, which the manual assumes.
fn with_nodes(parser: Command) -> Command {
    parser.mut_subcommands(with_nodes).mut_args(|argument| {
        if argument.get_env().is_some_and(|name| name == "RAFT_NODES") {
            argument
                .required(false)
                .default_value("http://127.0.0.1:8001/raft")
        } else {
            argument
        }
    })
}

/// The commands in the fenced blocks and the inline code of a page.
fn commands(page: &str) -> Vec<Printed> {
    let mut found = Vec::new();

    for prose in page.split("```").step_by(2) {
        for code in prose.split('`').skip(1).step_by(2) {
            for words in commands_in_line(&code.replace('\n', " ")) {
                let has_only_names = words
                    .concat()
                    .chars()
                    .all(|letter| letter.is_ascii_lowercase() || letter == '-');
                found.push(Printed {
                    words,
                    may_be_incomplete: has_only_names,
                });
            }
        }
    }

    let blocks = page.split("```").skip(1).step_by(2);
    for block in blocks.filter(|block| !block.starts_with("mermaid")) {
        for words in block
            .replace("\\\n", " ")
            .lines()
            .flat_map(commands_in_line)
        {
            found.push(Printed {
                words,
                may_be_incomplete: false,
            });
        }
    }

    found
}

/// The words of each `raftctl` command in a line of a script, except in its comment.
fn commands_in_line(line: &str) -> Vec<Vec<String>> {
    line.match_indices("raftctl ")
        .map(|(start, _)| line.split_at(start))
        .filter(|(before, _)| !before.ends_with("--bin ") && !before.contains("# "))
        .map(|(_, rest)| {
            let end = COMMAND_ENDS.iter().filter_map(|end| rest.find(end)).min();
            let words = shlex::split(&rest[..end.unwrap_or(rest.len())]).expect(line);
            words
                .iter()
                .map(|word| example_of(word).to_owned())
                .collect()
        })
        .collect()
}

/// A value for a shell variable or a placeholder in capitals. Any other word stands for itself.
fn example_of(word: &str) -> &str {
    let is_variable =
        word.starts_with('$') || word.chars().all(|letter| letter.is_ascii_uppercase());
    match word {
        "COMMAND" => "status",
        "HOST:PORT" => "127.0.0.1:7001",
        _ if is_variable => "1",
        _ => word,
    }
}

/// Every Markdown file below `folder`, except for hidden and [`SKIPPED`] ones.
fn pages(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy();
        if name.starts_with('.') || SKIPPED.contains(&name.as_ref()) {
            continue;
        }

        if path.is_dir() {
            found.extend(pages(&path));
        } else if path.extension().is_some_and(|end| end == "md") {
            found.push(path);
        }
    }
    found
}
