//! The commands that work on the data directory of a stopped node.
//!
//! `Raftctl` includes them. A program that wants only these, such as `kv`, flattens
//! [`OfflineCommand`] into its own parser:
//!
//! ```
//! use clap::Parser;
//! use raft_admin::{OfflineCommand, WithConfig};
//!
//! #[derive(Parser)]
//! enum Orders {
//!     /// Run a node.
//!     Serve,
//!     #[command(flatten)]
//!     Offline(WithConfig<OfflineCommand>),
//! }
//! ```

#[cfg(feature = "client")]
pub(crate) mod backups;
#[cfg(feature = "certs")]
pub mod certs;
mod config_option;
mod find_group;
mod hosted;
mod hosted_salvage;
mod inspect;
mod migrate;
mod recover;
mod salvage;
mod staged;

pub use config_option::WithConfig;
pub use inspect::entries::DescribeCommand;

use std::path::Path;

use clap::Subcommand;
use raft_backends::{StoreConfig, StoreKind, StoreName, StoreSettings};

use self::inspect::InspectOptions;
use self::migrate::MigrateOptions;
use self::recover::RecoverOptions;
use crate::cli::failure::Failure;
use crate::cli::terminal::complain;

/// Commands for the directory of a stopped node.
#[derive(Clone, Debug, Subcommand)]
pub enum OfflineCommand {
    /// Show and verify a data directory or a backup.
    ///
    /// The node or host must be stopped. Changes nothing.
    Inspect(InspectOptions),
    /// Move a data directory to a different store backend.
    ///
    /// The node or host must be stopped. The moved data is verified. If the command is interrupted, repeat it to continue.
    Migrate(MigrateOptions),
    /// Recover a group that has permanently lost its quorum.
    ///
    /// This is disaster recovery. With --lost, it recovers all such groups of a host. Shows what would be lost, and does
    /// nothing without --yes.
    Recover(RecoverOptions),
    /// Create certificates for nodes and operators.
    ///
    /// Also creates the certificate authority (CA) that signs them.
    #[cfg(feature = "certs")]
    Certs(certs::CertsOptions),
}

impl OfflineCommand {
    /// Runs the command, with the default or registered settings of each store. `describe`
    /// describes the service's commands for `inspect --entries`.
    ///
    /// # Errors
    /// [`Failure`] says what was not done, and how to fix that.
    pub fn run(&self, describe: DescribeCommand) -> Result<(), Failure> {
        self.run_on(&StoreSettings::default(), describe)
    }

    /// As [`Self::run`], with the stores' sections below `[raft]` in the TOML file `config`, which [`WithConfig`] reads from the
    /// command line. The environment variables of the service `name` override that file. Without a file, it warns before it opens
    /// a registered store.
    ///
    /// # Errors
    /// As [`Self::run`], and if the file cannot be read or is invalid.
    pub fn run_with_config(
        &self,
        config: Option<&Path>,
        name: &str,
        describe: DescribeCommand,
    ) -> Result<(), Failure> {
        if let Some(path) = config {
            return self.run_on(&config_option::read_settings(path, name)?, describe);
        }

        if let Some(store) = self.registered_store() {
            complain(format_args!(
                "warning: without --config, the section [raft.{store}] is not read: if the node's file has one, add --config FILE"
            ));
        }
        self.run(describe)
    }

    /// As [`Self::run_with_config`], for the file of the embedding program's own `--config`. That
    /// file may serve another purpose, so it is ignored unless it has valid sections for the
    /// stores.
    #[cfg(feature = "client")]
    pub(super) fn run_with_shared_config(&self, config: &Path, name: &str) -> Result<(), Failure> {
        let settings = config_option::read_settings(config, name).unwrap_or_else(|failure| {
            if let Some(store) = self.registered_store() {
                complain(format_args!(
                    "warning: the section [raft.{store}] is not read: {failure}"
                ));
            }
            StoreSettings::default()
        });
        self.run_on(&settings, |_| None)
    }

    /// The store of this command, if it is not built in. Only such a store may need its settings to
    /// read its data.
    fn registered_store(&self) -> Option<StoreName> {
        let (directory, created) = match self {
            Self::Inspect(options) => (&options.directory, None),
            Self::Migrate(options) => (&options.from, Some(options.to_store)),
            Self::Recover(options) => (&options.directory, options.store),
            #[cfg(feature = "certs")]
            Self::Certs(_) => return None,
        };

        let found = StoreConfig::detect(directory).map(|store| store.name());
        created
            .into_iter()
            .chain(found)
            .find(|name| !StoreKind::ALL.map(StoreName::from).contains(name))
    }

    fn run_on(&self, settings: &StoreSettings, describe: DescribeCommand) -> Result<(), Failure> {
        match self {
            Self::Inspect(options) => inspect::run(options, settings, describe),
            Self::Migrate(options) => migrate::run(options, settings),
            Self::Recover(options) => recover::run(options, settings),
            #[cfg(feature = "certs")]
            Self::Certs(options) => certs::run(options),
        }
    }
}
