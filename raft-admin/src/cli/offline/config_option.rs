//! `--config`: the node's file, for the settings of its stores.

use std::path::{Path, PathBuf};

use clap::{Arg, ArgMatches, Command, FromArgMatches, Subcommand, value_parser};
use raft_backends::{StoreConfig, StoreSettings};

use crate::cli::config_source::{document, read_text, variables};
use crate::cli::failure::{Failure, OrFail as _};

/// Adds the option `--config FILE` to `inspect`, `migrate` and `recover`. `C` is [`OfflineCommand`](crate::OfflineCommand), or
/// flattens it.
///
/// ```no_run
/// use clap::Parser;
/// use raft_admin::{OfflineCommand, WithConfig};
///
/// #[derive(Parser)]
/// enum Command {
///     #[command(flatten)]
///     Offline(WithConfig<OfflineCommand>),
/// }
///
/// let Command::Offline(WithConfig { command, config, .. }) = Command::parse();
/// command.run_with_config(config.as_deref(), "counter", |_| None)?;
/// # Ok::<(), raft_admin::failure::Failure>(())
/// ```
// The commands cannot have the option themselves, because `InspectOptions` and `OfflineCommand` are exhaustive.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct WithConfig<C> {
    /// The command, with its other options.
    pub command: C,
    /// The node's configuration file. `None` without the option, and for all other commands.
    pub config: Option<PathBuf>,
}

impl<C> From<C> for WithConfig<C> {
    fn from(command: C) -> Self {
        Self {
            command,
            config: None,
        }
    }
}

impl<C: FromArgMatches> FromArgMatches for WithConfig<C> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self {
            command: C::from_arg_matches(matches)?,
            config: given_file(matches),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.config = given_file(matches).or(self.config.take());
        self.command.update_from_arg_matches(matches)
    }
}

impl<C: Subcommand> Subcommand for WithConfig<C> {
    fn augment_subcommands(parser: Command) -> Command {
        C::augment_subcommands(parser).mut_subcommands(add_option)
    }

    fn augment_subcommands_for_update(parser: Command) -> Command {
        C::augment_subcommands_for_update(parser).mut_subcommands(add_option)
    }

    fn has_subcommand(name: &str) -> bool {
        C::has_subcommand(name)
    }
}

/// The stores' sections in a file, with the environment variables of the service.
pub(super) fn read_settings(path: &Path, service: &str) -> Result<StoreSettings, Failure> {
    let text = read_text(path)?;
    let variables = variables(service, std::env::vars_os())?;

    let settings = document(&text, &variables).and_then(|mut file| file.take("raft"));
    let settings = settings.or_fail(|| path.display().to_string())?;
    settings.ok_or_else(|| {
        Failure::new(format!(
            "{} has no section [raft]: give --config the node's configuration file",
            path.display()
        ))
    })
}

/// The option within a suggested command for a different node. Empty unless this node's stores have settings.
pub(super) fn for_other_node(store: &StoreConfig) -> &'static str {
    if StoreSettings::of(store) == StoreSettings::default() {
        ""
    } else {
        " --config ITS-FILE"
    }
}

fn add_option(command: Command) -> Command {
    if !COMMANDS.contains(&command.get_name()) {
        return command;
    }

    let option = Arg::new(OPTION)
        .long(OPTION)
        .value_name("FILE")
        .value_parser(value_parser!(PathBuf))
        .help("The node's configuration file. Each store is opened with the settings of its section there, such as an encryption key");
    command.arg(option)
}

fn given_file(matches: &ArgMatches) -> Option<PathBuf> {
    let (_, options) = matches
        .subcommand()
        .filter(|(name, _)| COMMANDS.contains(name))?;
    options.get_one(OPTION).cloned()
}

const OPTION: &str = "config";
/// The commands that open stores.
const COMMANDS: [&str; 3] = ["inspect", "migrate", "recover"];
