//! The former paths of moved and renamed items. Programs that use them still compile.

pub(crate) mod modules {
    // The compiler does not warn of a deprecated re-export.
    #[cfg(any(feature = "tls", feature = "quic"))]
    #[doc(hidden)]
    pub use raft_admin::certs;
    #[doc(hidden)]
    pub use raft_admin::{failure, inspect, terminal};
    #[doc(hidden)]
    pub use raft_bench as bench;
    #[doc(hidden)]
    pub use raft_kv::{api, client, demo, kv, local, server, session};

    #[doc(hidden)]
    pub use super::{cli, config};
}

/// [`raft_kv::cli`], with the items that are now in `raft_admin`.
pub mod cli {
    pub use raft_kv::cli::*;

    #[doc(hidden)]
    #[deprecated(note = "use `raft_admin::migrate::MigrateOptions`")]
    pub type MigrateOptions = raft_admin::migrate::MigrateOptions;
    #[doc(hidden)]
    #[deprecated(note = "use `raft_admin::recover::RecoverOptions`")]
    pub type RecoverOptions = raft_admin::recover::RecoverOptions;

    #[doc(hidden)]
    #[deprecated(note = "use `raft_admin::recover::run`")]
    pub fn recover(
        options: &raft_admin::recover::RecoverOptions,
    ) -> Result<(), raft_admin::failure::Failure> {
        raft_admin::recover::run(options)
    }
}

/// [`raft_kv::config`], with the items that are now in `raft_backends`.
pub mod config {
    pub use raft_kv::config::*;

    #[doc(hidden)]
    #[deprecated(note = "use `raft_backends::TransportConfig`")]
    pub type NetworkSection = raft_backends::TransportConfig;
    #[doc(hidden)]
    #[deprecated(note = "use `raft_backends::RedbSection`")]
    pub type RedbSection = raft_backends::RedbSection;
    #[doc(hidden)]
    #[deprecated(note = "use `raft_backends::RocksdbSection`")]
    pub type RocksdbSection = raft_backends::RocksdbSection;
}

#[cfg(test)]
#[expect(deprecated, reason = "the former names are tested")]
mod tests {
    use std::any::TypeId;

    use crate::{cli, config};

    #[track_caller]
    fn same<Former: 'static, Current: 'static>() {
        assert_eq!(TypeId::of::<Former>(), TypeId::of::<Current>());
    }

    #[test]
    fn former_names_name_the_same_types() {
        same::<cli::MigrateOptions, raft_admin::migrate::MigrateOptions>();
        same::<cli::RecoverOptions, raft_admin::recover::RecoverOptions>();
        same::<config::NetworkSection, raft_backends::TransportConfig>();
        same::<config::RedbSection, raft_backends::RedbSection>();
        same::<config::RocksdbSection, raft_backends::RocksdbSection>();
        same::<crate::inspect::InspectOptions, raft_admin::inspect::InspectOptions>();
        same::<crate::terminal::Table, raft_admin::terminal::Table>();
        #[cfg(any(feature = "tls", feature = "quic"))]
        same::<crate::certs::CertsOptions, raft_admin::certs::CertsOptions>();
        let _: fn(&cli::RecoverOptions) -> Result<(), crate::failure::Failure> = cli::recover;
    }

    #[test]
    fn members_is_another_word_for_status() {
        use clap::Parser as _;
        let options = cli::KvOptions::parse_from(["kv", "members", "--servers", "a:1"]);
        assert!(matches!(options.command, cli::KvCommand::Status { .. }));
    }
}
