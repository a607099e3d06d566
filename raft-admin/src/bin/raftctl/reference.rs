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
    let mut parser = Raftctl::command()
        .disable_help_flag(true)
        .disable_help_subcommand(true);
    parser.build();
    let mut common = AdminClient::augment_args(Command::new("common")).disable_help_flag(true);
    common.build();

    let mut blocks = vec![
        "## Commands".to_owned(),
        index(),
        "## Common options".to_owned(),
        "Every command for running nodes takes these options.".to_owned(),
        table(common.get_arguments()),
    ];
    for (heading, names) in Raftctl::SECTIONS {
        blocks.push(format!("## {heading}"));
        for name in names {
            blocks.extend(describe(
                name,
                parser.find_subcommand(name).unwrap(),
                &common,
            ));
        }
    }
    blocks
}

fn index() -> String {
    let lines = Raftctl::SECTIONS.map(|(heading, names)| {
        let links = Vec::from_iter(names.iter().map(|name| format!("[`{name}`](#{name})")));
        format!("- {heading}: {}", links.join(", "))
    });
    lines.join("\n")
}

/// The blocks for a command and its subcommands, without the `common` options.
fn describe(path: &str, command: &Command, common: &Command) -> Vec<String> {
    let about = command.get_long_about().or(command.get_about()).unwrap();
    let mut blocks = vec![format!("### {path}"), markdown(&about.to_string())];
    blocks.extend(
        command
            .get_visible_aliases()
            .map(|alias| format!("Alias: `{alias}`.")),
    );

    let is_online = command
        .get_arguments()
        .any(|argument| argument.get_id() == "nodes");
    let is_common = |argument: &Arg| {
        is_online
            && common
                .get_arguments()
                .any(|other| other.get_id() == argument.get_id())
    };
    let mut own: Vec<&Arg> = command
        .get_arguments()
        .filter(|argument| !argument.is_hide_set() && !is_common(argument))
        .collect();
    own.sort_by_key(|argument| !argument.is_positional());
    if !own.is_empty() {
        blocks.push(table(own));
    }

    for subcommand in command.get_subcommands() {
        let path = format!("{path} {}", subcommand.get_name());
        blocks.extend(describe(&path, subcommand, common));
    }
    blocks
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
