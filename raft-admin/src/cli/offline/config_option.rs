//! Adds the option `--config` to the offline commands, which names the node's configuration file.
//!
//! A store may need its settings, such as an encryption key, to be opened at all. The program that
//! embeds these commands may already have a global `--config`, and then that option is used
//! instead.

use std::path::{Path, PathBuf};

use clap::{Arg, ArgGroup, ArgMatches, Command, FromArgMatches, Id, Subcommand, value_parser};
use raft_backends::{StoreConfig, StoreSettings};

use crate::cli::config_source::{document, read_text, variables};
use crate::cli::failure::{Failure, OrFail as _};

/// Adds the option `--config FILE` to `inspect`, `migrate` and `recover`. `C` is [`OfflineCommand`](crate::OfflineCommand), or
/// flattens it.
///
/// If your program has a global `--config` already, the commands share that option. If its file is not the node's, use
/// `OfflineCommand` without this type.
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
// The commands cannot declare the option, because it must give way to a global `--config` of the program.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct WithConfig<C> {
    /// The command, with its other options.
    pub command: C,
    /// The node's configuration file. `None` without the option, and for all other commands.
    pub config: Option<PathBuf>,
    /// Whether `config` is the value of a global option of the program, which may mean a different file.
    pub(in crate::cli) is_shared: bool,
}

impl<C> WithConfig<C> {
    fn read_option(&mut self, matches: &ArgMatches) {
        let subcommand = matches.subcommand();
        let Some((_, options)) = subcommand.filter(|(name, _)| COMMANDS.contains(name)) else {
            return;
        };

        // The program's option may have any type.
        let file_of = |id: &str| Some(PathBuf::from(options.try_get_raw(id).ok()??.next_back()?));
        let shared = options.try_get_one::<Id>(SHARED).ok().flatten();

        if let Some(file) = file_of(OWN) {
            self.config = Some(file);
            self.is_shared = false;
        } else if let Some(file) = file_of(shared.map_or(LONG, Id::as_str)) {
            self.config = Some(file);
            self.is_shared = true;
        }
    }
}

impl<C> From<C> for WithConfig<C> {
    fn from(command: C) -> Self {
        Self {
            command,
            config: None,
            is_shared: false,
        }
    }
}

impl<C: FromArgMatches> FromArgMatches for WithConfig<C> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut parsed = Self::from(C::from_arg_matches(matches)?);
        parsed.read_option(matches);
        Ok(parsed)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.read_option(matches);
        self.command.update_from_arg_matches(matches)
    }
}

impl<C: Subcommand> Subcommand for WithConfig<C> {
    fn augment_subcommands(parser: Command) -> Command {
        C::augment_subcommands(parser).mut_subcommands(defer_option)
    }

    fn augment_subcommands_for_update(parser: Command) -> Command {
        C::augment_subcommands_for_update(parser).mut_subcommands(defer_option)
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

/// The `--config` option to append to a suggested command for another node. Empty unless this
/// node's stores have settings.
pub(super) fn for_other_node(store: &StoreConfig) -> &'static str {
    if StoreSettings::of(store) == StoreSettings::default() {
        ""
    } else {
        " --config ITS-FILE"
    }
}

/// Adds the option lazily, because a subcommand inherits the program's global options only when
/// clap builds it.
fn defer_option(command: Command) -> Command {
    if COMMANDS.contains(&command.get_name()) {
        command.defer(add_option)
    } else {
        command
    }
}

fn add_option(command: Command) -> Command {
    let has_the_name = |option: &&Arg| {
        let aliases = option.get_all_aliases().unwrap_or_default();
        option.get_long() == Some(LONG) || aliases.contains(&LONG)
    };
    let existing = command.get_arguments().find(has_the_name);
    if let Some(id) = existing.map(|option| option.get_id().clone()) {
        return command.group(ArgGroup::new(SHARED).arg(id));
    }

    let option = Arg::new(OWN)
        .long(LONG)
        .value_name("FILE")
        .value_parser(value_parser!(PathBuf))
        .help("The node's configuration file. Each store is opened with the settings of its section there, such as an encryption key");
    command.arg(option)
}

const LONG: &str = "config";
/// The id of the option. Clap would merge its value with that of any global option with the same id.
const OWN: &str = "raft-config";
/// A group whose value is the id of the program's `--config`, if that follows the command.
const SHARED: &str = "raft-shared-config";
/// The commands that open stores.
const COMMANDS: [&str; 3] = ["inspect", "migrate", "recover"];
