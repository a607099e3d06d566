//! Generates the manual's reference of the commands from the parser, and checks that the page is current.

use std::fs;

use clap::{Arg, Args as _, Command, CommandFactory as _};
use raft_admin::Raftctl;
use raft_admin::online::AdminClient;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/raftctl.md");
/// The page's introduction, which is not generated, ends with this line.
const MARKER: &str =
    "<!-- The rest is generated: REGENERATE=1 cargo test -p raft-admin --bin raftctl -->";

#[test]
fn the_reference_page_is_current() {
    let page = fs::read_to_string(PAGE).unwrap();
    let (introduction, _) = page.split_once(MARKER).unwrap();
    let current = format!("{introduction}{MARKER}\n\n{}\n", blocks().join("\n\n"));

    if std::env::var_os("REGENERATE").is_some() {
        fs::write(PAGE, current).unwrap();
    } else {
        assert!(page == current, "{PAGE} is outdated: set REGENERATE=1");
    }
}

/// The generated headings, paragraphs and tables.
fn blocks() -> Vec<String> {
    let parser = Raftctl::command();
    let mut common = AdminClient::augment_args(Command::new("common")).disable_help_flag(true);
    common.build();

    let mut blocks = vec![
        "## Common options".to_owned(),
        "Every command for running nodes takes these options.".to_owned(),
        table(common.get_arguments()),
    ];
    for (heading, names) in Raftctl::SECTIONS {
        let mut rows = vec!["| command | purpose |\n|---|---|".to_owned()];
        for name in names {
            rows.extend(describe("", parser.find_subcommand(name).unwrap()));
        }
        blocks.extend([format!("## {heading}"), rows.join("\n")]);
    }
    blocks
}

/// A row for a command, and one for each of its subcommands.
fn describe(prefix: &str, command: &Command) -> Vec<String> {
    let name = command.get_name();
    let mut purpose = markdown(&command.get_about().unwrap().to_string());
    for alias in command.get_visible_aliases() {
        purpose += &format!(" Alias: `{alias}`.");
    }

    let mut rows = vec![format!("| `{prefix}{name}` | {purpose} |")];
    let prefix = format!("{prefix}{name} ");
    for subcommand in command.get_subcommands() {
        rows.extend(describe(&prefix, subcommand));
    }
    rows
}

fn table<'a>(arguments: impl IntoIterator<Item = &'a Arg>) -> String {
    let mut rows = vec!["| argument | meaning |\n|---|---|".to_owned()];
    for argument in arguments {
        let short = argument
            .get_short()
            .map(|letter| format!("`-{letter}`, "))
            .unwrap_or_default();
        rows.push(format!("| {short}`{argument}` | {} |", meaning(argument)));
    }
    rows.join("\n")
}

fn meaning(argument: &Arg) -> String {
    let help = argument.get_long_help().or(argument.get_help()).unwrap();
    let mut sentences = vec![markdown(&help.to_string()).replace("\n\n", " ")];

    if argument.is_required_set() && !argument.is_positional() {
        sentences.push("Required.".to_owned());
    }

    let values: Vec<String> = argument
        .get_possible_values()
        .iter()
        .map(|value| format!("`{}`", value.get_name()))
        .collect();
    if !values.is_empty() {
        sentences.push(format!("One of {}.", values.join(", ")));
    }

    if let [default] = argument.get_default_values()
        && argument.get_action().takes_values()
        && !argument.is_hide_default_value_set()
    {
        sentences.push(format!("Default: `{}`.", default.display()));
    }

    if let Some(variable) = argument.get_env() {
        sentences.push(format!("Environment: `{}`.", variable.display()));
    }
    sentences.join(" ")
}

/// Marks the options and URLs in a help text as code, and restores the full stop that clap removes.
fn markdown(help: &str) -> String {
    let mut text = String::new();
    for word in help.split_inclusive(char::is_whitespace) {
        let bare = word.trim_end().trim_matches(['(', ')', ',', '.', ':', ';']);
        let is_in_code = text.matches('`').count() % 2 == 1;
        if !is_in_code && (bare.starts_with("--") || bare.starts_with("http://") || bare == "*") {
            text += &word.replace(bare, &format!("`{bare}`"));
        } else {
            text += word;
        }
    }

    if !text.ends_with('.') {
        text.push('.');
    }
    text
}
