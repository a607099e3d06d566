//! The commands for stopped nodes, as a part of any command line.

#[cfg(feature = "client")]
pub(crate) mod backups;
#[cfg(feature = "certs")]
pub mod certs;
mod find_group;
mod hosted;
mod hosted_salvage;
pub mod inspect;
pub mod migrate;
pub mod recover;
mod salvage;
mod staged;

pub use inspect::entries::DescribeCommand;

use clap::Subcommand;

use self::inspect::InspectOptions;
use self::migrate::MigrateOptions;
use self::recover::RecoverOptions;
use crate::cli::failure::Failure;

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
    /// Carries out the command. `describe` describes the commands in the log.
    ///
    /// # Errors
    /// [`Failure`] says what was not done, and gives the remedy.
    pub fn run(&self, describe: DescribeCommand) -> Result<(), Failure> {
        match self {
            Self::Inspect(options) => inspect::run(options, describe),
            Self::Migrate(options) => migrate::run(options),
            Self::Recover(options) => recover::run(options),
            #[cfg(feature = "certs")]
            Self::Certs(options) => certs::run(options),
        }
    }
}
