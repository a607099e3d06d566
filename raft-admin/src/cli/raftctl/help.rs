//! Groups the commands under headings in `--help`, because clap itself lists them all under one.

use clap::Command;
use clap::builder::Styles;

/// The commands by task, in the order of the help and of the reference.
pub(super) const SECTIONS: [(&str, &[&str]); 7] = [
    (
        "Everyday commands",
        &[
            "status", "hosts", "groups", "events", "drain", "can-stop", "resume", "wait",
            "replace", "backup", "restore", "settings",
        ],
    ),
    (
        "Membership commands",
        &[
            "add",
            "remove",
            "promote",
            "demote",
            "set-address",
            "abort",
            "bootstrap",
        ],
    ),
    (
        "Leadership commands",
        &["transfer", "priority", "rebalance"],
    ),
    (
        "Group commands",
        &["create-group", "destroy-group", "place", "pin"],
    ),
    (
        "Diagnosis and repair commands",
        &[
            "verify",
            "dismiss",
            "debug",
            "snapshot",
            "restart-group",
            "discard-group",
            "copies",
            "bring-back",
            "drop-copy",
            "forget-group",
        ],
    ),
    (
        "Offline commands",
        &["inspect", "backups", "recover", "migrate"],
    ),
    ("Setup commands", &["certs", "token", "completions"]),
];

const EXAMPLES: &str = "\
Commands for running nodes ask any node's admin API, and find the leader:

  export RAFT_NODES=https://10.0.0.1:8001/raft,https://10.0.0.2:8001/raft
  export RAFT_CA=authority.pem RAFT_CERT=ann.pem RAFT_KEY=ann.key
  raftctl status                      the group, or all hosts of a cluster
  raftctl status --group acme         one group of a cluster, by name or id
  raftctl verify --groups 'name=a*'   a selection of groups
  raftctl hosts remove 2 --dry-run    show the moves, and change nothing

Offline commands take the data directory of a stopped node or host:

  raftctl inspect /var/lib/kv --verify

`raftctl help COMMAND` describes a command and its options.";

/// Replaces the list of commands in the parser's help with the [`SECTIONS`].
pub(super) fn with_headings(parser: Command) -> Command {
    let styles = parser.get_styles();
    let header = styles.get_header();
    let name_width = parser
        .get_subcommands()
        .map(|command| command.get_name().len())
        .max()
        .unwrap_or(0);

    let mut lines = vec!["{about-with-newline}\n{usage-heading} {usage}".to_owned()];
    for (heading, names) in SECTIONS {
        lines.push(format!("\n{header}{heading}:{header:#}"));
        // A build may lack the feature for a command.
        for command in names.iter().filter_map(|name| parser.find_subcommand(name)) {
            lines.push(summary(command, name_width, styles));
        }
    }
    lines.push(format!(
        "\n{header}Options:{header:#}\n{{options}}{{after-help}}"
    ));

    parser.help_template(lines.join("\n")).after_help(EXAMPLES)
}

fn summary(command: &Command, name_width: usize, styles: &Styles) -> String {
    let literal = styles.get_literal();
    let name = command.get_name();
    let about = command.get_about().unwrap_or_default();

    let mut line = format!("  {literal}{name:name_width$}{literal:#}  {about}");
    for alias in command.get_visible_aliases() {
        line += &format!(" [alias: {alias}]");
    }
    line
}

#[cfg(test)]
mod tests {
    use crate::cli::raftctl::Raftctl;

    #[test]
    fn the_help_lists_every_command_once_on_a_short_line() {
        let help = Raftctl::parser("raftctl").render_help().to_string();

        assert!(
            help.contains("<COMMAND>\n\nEveryday commands:\n  status "),
            "{help}"
        );
        for command in Raftctl::parser("raftctl").get_subcommands() {
            let name = command.get_name();
            let count = help.matches(&format!("\n  {name} ")).count();
            assert_eq!(count, 1, "list {name} in one of the SECTIONS");
        }
        for line in help.lines() {
            assert!(line.len() <= 80, "shorten the first paragraph: {line}");
        }
    }
}
