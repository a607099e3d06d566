//! A program that embeds `Raftctl` keeps its global options when a release adds an option of the same name.

use std::fs;
use std::path::Path;

use clap::{Arg, ArgMatches, Command, CommandFactory as _, FromArgMatches as _};
use raft_admin::{OfflineCommand, Raftctl, WithConfig};

/// The options that were added to existing commands since 0.1.5. Every later one is checked for as long as it is not released.
const ADDED: [&str; 1] = ["config"];

#[test]
fn a_new_option_gives_way_to_a_global_option_of_the_program() {
    let mut raftctl = Raftctl::command();
    raftctl.build();

    for (path, option) in new_options(&raftctl, "raftctl") {
        let long = option.get_long().unwrap().to_owned().leak();
        let id = option.get_id().as_str();
        assert!(
            id.starts_with("raft-"),
            "{path} --{long}: begin its id with `raft-`, which no program uses"
        );

        let own = Arg::new("own")
            .long(&*long)
            .short(option.get_short())
            .global(true);
        let mut program = Raftctl::command().arg(own);
        program.build();

        let names = path.split(' ').skip(1);
        let command = names.fold(&program, |it, name| it.find_subcommand(name).unwrap());
        let mut options = command.get_arguments();
        assert!(
            options.all(|it| it.get_id() != id),
            "{path} --{long} hides the program's option"
        );
    }
}

#[test]
fn the_commands_run_beside_a_file_that_is_not_the_nodes() {
    let folder = tempfile::tempdir().unwrap();
    let place = folder.path().to_str().unwrap();
    fs::write(folder.path().join("app.json"), "{}").unwrap();
    fs::write(folder.path().join("app.toml"), "[raft.peers]\none = 1").unwrap();
    fs::create_dir(folder.path().join("data")).unwrap();

    let commands = [
        format!("inspect {place}/data"),
        format!("recover {place}/data --dry-run"),
        format!("migrate --from {place}/data --to {place}/new --to-store wal"),
    ];
    for command in commands {
        // The data directory is empty, so this failure shows that the command has come as far as its stores.
        let expected = run(&parse(None, &command));

        for id in ["config", "settings"] {
            let with_default = own_option(id).default_value("missing.json");
            assert_eq!(run(&parse(Some(with_default), &command)), expected);

            for file in [format!("{place}/app.json"), format!("{place}/app.toml")] {
                for line in [
                    format!("--config {file} {command}"),
                    format!("{command} --config {file}"),
                    format!("{command} -c {file}"),
                ] {
                    let matches = parse(Some(own_option(id)), &line);
                    assert_eq!(matches.get_one(id), Some(&file), "{line}");
                    assert_eq!(run(&matches), expected, "{line}");
                }
            }
        }
    }
}

#[test]
fn a_command_line_with_config_shares_the_option_of_its_program() {
    for (id, line) in [
        ("config", "app --config node.toml inspect data"),
        ("config", "app inspect data --config node.toml"),
        ("settings", "app inspect data --config node.toml"),
    ] {
        let program = Command::new("app").arg(own_option(id));
        let program =
            <WithConfig<OfflineCommand> as clap::Subcommand>::augment_subcommands(program);
        let matches = program.try_get_matches_from(line.split(' ')).unwrap();

        let parsed = WithConfig::<OfflineCommand>::from_arg_matches(&matches).unwrap();
        assert_eq!(
            parsed.config.as_deref(),
            Some(Path::new("node.toml")),
            "{line}"
        );
    }
}

/// The options of released commands that are [`ADDED`] or not released, each with the path of its command.
fn new_options<'a>(command: &'a Command, path: &str) -> Vec<(String, &'a Arg)> {
    let is_released = |item: &str| {
        include_str!("commands.txt")
            .lines()
            .any(|line| line == item)
    };
    let is_new = |long| ADDED.contains(&long) || !is_released(&format!("{path} --{long}"));

    let options = command.get_arguments();
    let options = options.filter(|it| !it.is_hide_set() && it.get_long().is_some_and(is_new));
    let mut found: Vec<_> = options.map(|it| (path.to_owned(), it)).collect();

    for subcommand in command.get_subcommands() {
        let path = format!("{path} {}", subcommand.get_name());
        if is_released(&path) {
            found.extend(new_options(subcommand, &path));
        }
    }
    found
}

/// Its value is a `String`.
fn own_option(id: &'static str) -> Arg {
    Arg::new(id).short('c').long("config").global(true)
}

fn parse(own: Option<Arg>, line: &str) -> ArgMatches {
    let words = ["app"].into_iter().chain(line.split(' '));
    Raftctl::command()
        .args(own)
        .try_get_matches_from(words)
        .unwrap()
}

/// The failure of a command.
fn run(matches: &ArgMatches) -> String {
    let command = Raftctl::from_arg_matches(matches).unwrap();
    command.run("app").unwrap_err().to_string()
}
