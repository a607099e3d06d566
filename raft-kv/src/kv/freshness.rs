//! The consistency that a client can choose for a read, in the text form that the HTTP API and the
//! command line use.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use raft_core::node::ReadMode;
use raft_core::units::HumanDuration;
use serde::Deserialize;

/// See [`ReadMode`] for the guarantee and the cost of each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub enum Freshness {
    /// Linearizable: reflects every change that was acknowledged before the read began.
    #[default]
    Linearizable,
    /// The same, and faster if the cluster allows lease reads (`lease_reads` in `[raft.tuning]`).
    Lease,
    /// As new as every change acknowledged at least this long before.
    Bounded {
        /// The maximum staleness. More than zero.
        lag: Duration,
    },
    /// The server's local value, which may be arbitrarily stale.
    Local,
}

impl Freshness {
    /// The corresponding mode of the node.
    pub fn mode(self) -> ReadMode {
        match self {
            Self::Linearizable => ReadMode::Linearizable,
            Self::Lease => ReadMode::Lease,
            Self::Bounded { lag } => ReadMode::Bounded { lag },
            Self::Local => ReadMode::Local,
        }
    }
}

impl FromStr for Freshness {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once('=') {
            None if text == "linearizable" => Ok(Self::Linearizable),
            None if text == "lease" => Ok(Self::Lease),
            None if text == "local" => Ok(Self::Local),
            Some(("bounded", lag)) => match lag.parse::<HumanDuration>() {
                Ok(HumanDuration(lag)) if lag.is_zero() => {
                    Err("bounded=0 is the same as linearizable: use linearizable".into())
                }
                Ok(HumanDuration(lag)) => Ok(Self::Bounded { lag }),
                Err(error) => Err(error.to_string()),
            },
            _ => {
                Err("use linearizable, lease, bounded=LAG (for example bounded=2s) or local".into())
            }
        }
    }
}

impl TryFrom<String> for Freshness {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl fmt::Display for Freshness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Linearizable => f.write_str("linearizable"),
            Self::Lease => f.write_str("lease"),
            Self::Bounded { lag } => write!(f, "bounded={}", HumanDuration(*lag)),
            Self::Local => f.write_str("local"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_freshness_is_read_as_it_is_written() {
        for text in ["linearizable", "lease", "bounded=250ms", "local"] {
            assert_eq!(text.parse::<Freshness>().unwrap().to_string(), text);
        }
        for bad in [
            "",
            "stale",
            "bounded",
            "bounded=0s",
            "bounded=5",
            "local=1s",
        ] {
            assert!(bad.parse::<Freshness>().is_err(), "{bad}");
        }
    }
}
