//! The servers that can be overloaded.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::ValueEnum;
use raft_admin::failure::{Failure, OrFail};
use raft_backends::TransportName;
use raft_core::config::Config;
use serde::Serialize;

use crate::service::Server;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Subject {
    /// A slow async state machine.
    Slow,
    /// The same as one group on hosts.
    SlowHosted,
    /// Handlers that block the application's runtime, where Raft shares their port. Needs the feature `grpc`.
    BusyOnePort,
    /// The same where Raft has its own port.
    BusyTwoPorts,
    /// The program `kv`.
    Kv,
    /// etcd. It gets the rates of `kv`, if that is measured too.
    Etcd,
}

const ETCD_ELECTION_TIMEOUT: Duration = Duration::from_secs(1);

impl Subject {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Slow => "slow",
            Self::SlowHosted => "slow-hosted",
            Self::BusyOnePort => "busy-one-port",
            Self::BusyTwoPorts => "busy-two-ports",
            Self::Kv => "kv",
            Self::Etcd => "etcd",
        }
    }

    /// The program of the servers, if they can run.
    pub(super) fn program(self, programs: Option<&Path>, etcd: &Path) -> Result<PathBuf, Failure> {
        match self {
            Self::Kv => Server::Kv.program(programs, etcd),
            Self::Etcd => Server::Etcd.program(programs, etcd),
            Self::BusyOnePort if TransportName::GRPC.provider().is_err() => Err(Failure::new(
                "one port needs the transport `grpc`: build this program with `--features grpc`",
            )),
            Self::Slow | Self::SlowHosted | Self::BusyOnePort | Self::BusyTwoPorts => {
                std::env::current_exe().or_fail(|| "cannot find this program".into())
            }
        }
    }

    /// The default of the server.
    pub(super) fn election_timeout(self) -> Duration {
        if self == Self::Etcd {
            ETCD_ELECTION_TIMEOUT
        } else {
            Config::default().election_timeout
        }
    }

    /// The closed-loop clients that measure the capacity: enough to keep the servers busy, and too few to overload them.
    pub(super) fn clients(self) -> u16 {
        match self {
            Self::Slow | Self::SlowHosted => 18,
            Self::BusyOnePort | Self::BusyTwoPorts => 48,
            Self::Kv | Self::Etcd => 512,
        }
    }
}
