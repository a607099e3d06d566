//! Validates members' addresses, so that a typo is rejected before it gets into the log.
//!
//! An address is checked where it enters a group: in an initial membership, in a membership change,
//! and when a member announces its own. Addresses in a stored membership are never checked, so a
//! node with an invalid one still starts, and its members can be moved or removed.

mod host;

use std::collections::BTreeMap;
use std::net::SocketAddr;

pub use self::host::AddressHost;
use crate::id::NodeId;
use crate::membership::Membership;

/// The form of the addresses that a [transport](crate::transport::Transport::address_form) dials.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum AddressForm {
    /// Any text of 1 to 4,096 bytes without control characters. Members may share an address,
    /// because the transport may find them by their ids.
    #[default]
    Opaque,
    /// `HOST:PORT`, at most 255 bytes, with an IPv6 host in brackets. The [host](AddressHost) is an
    /// IP address or a DNS name, and not a wildcard such as `0.0.0.0`. Each member has its own
    /// address. Names are not resolved, so two names of one host count as different.
    HostPort,
}

/// An invalid address of a member.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("node {node} cannot have the address {excerpt:?}: {reason}")]
pub struct AddressError {
    node: NodeId,
    /// The beginning of the address.
    excerpt: String,
    reason: String,
}

const OPAQUE_BYTES_MAX: usize = 4_096;
/// An error quotes at most this many characters of the address.
const EXCERPT_CHARS: usize = 64;

impl AddressForm {
    /// Checks the syntax and the length of one member's address.
    ///
    /// # Errors
    /// The reason, as a clause such as "it has no port".
    pub fn check(self, address: &str) -> Result<(), &'static str> {
        match self {
            _ if address.is_empty() => Err("it is empty"),
            Self::Opaque if address.len() > OPAQUE_BYTES_MAX => Err("it is longer than 4096 bytes"),
            _ if address.contains(char::is_control) => Err("it contains a control character"),
            Self::Opaque => Ok(()),
            Self::HostPort if AddressHost::of(address)?.is_wildcard() => {
                Err("its host is a wildcard, at which a node can listen but not be reached")
            }
            Self::HostPort => Ok(()),
        }
    }

    /// Checks the addresses in `next` and in its goal. Skips those that the same members already
    /// have in `current`.
    ///
    /// # Errors
    /// [`AddressError`] for the first address that is malformed, or is the address of a different
    /// member.
    #[doc(hidden)]
    pub fn check_members(
        self,
        next: &Membership,
        current: Option<&Membership>,
    ) -> Result<(), AddressError> {
        let members = next.goal().map_or(next.members(), |goal| &goal.members);
        let mut owners: BTreeMap<String, Vec<NodeId>> = BTreeMap::new();
        for (&node, member) in members {
            if let Some(address) = self.unique_form(&member.address) {
                owners.entry(address).or_default().push(node);
            }
        }

        for (&node, member) in members {
            let address = member.address.as_str();
            let before = current.and_then(|current| current.members().get(&node));
            if before.is_some_and(|before| before.address == address) {
                continue;
            }

            let error = |reason| AddressError {
                node,
                excerpt: address.chars().take(EXCERPT_CHARS).collect(),
                reason,
            };
            self.check(address)
                .map_err(|why| error(format!("{why}. {}", self.advice())))?;
            let sharing = self.unique_form(address).and_then(|form| owners.get(&form));
            if let Some(other) = sharing.into_iter().flatten().find(|other| **other != node) {
                return Err(error(format!(
                    "node {other} has it. Choose a different address, or remove or move node {other} in the same change"
                )));
            }
        }

        Ok(())
    }

    /// The canonical spelling of an address, for finding duplicates. `None` if members may share an
    /// address.
    fn unique_form(self, address: &str) -> Option<String> {
        match self {
            Self::Opaque => None,
            Self::HostPort => match address.parse::<SocketAddr>() {
                Ok(socket) => Some(socket.to_string()),
                Err(_) => Some(address.to_ascii_lowercase()),
            },
        }
    }

    fn advice(self) -> &'static str {
        match self {
            Self::Opaque => "Write it in the form that the transport dials",
            Self::HostPort => "Write HOST:PORT, for example \"10.0.0.1:7001\"",
        }
    }
}

impl AddressError {
    /// The member whose address is invalid.
    pub fn node(&self) -> NodeId {
        self.node
    }
}

#[cfg(test)]
mod tests {
    use super::AddressForm::{HostPort, Opaque};
    use super::*;
    use crate::change::MembershipChange;
    use crate::id::LogId;

    #[test]
    fn each_form_has_its_own_syntax_and_length() {
        let long = |bytes: usize| format!("{}:1", "a".repeat(bytes - 2));
        for both in [
            "a:1",
            "[::1]:9000",
            "[fe80::1%eth0]:1",
            "db_1.example.:80",
            &long(255),
        ] {
            assert_eq!(
                (HostPort.check(both), Opaque.check(both)),
                (Ok(()), Ok(())),
                "{both}"
            );
        }

        for opaque in [
            "a",
            "a:0",
            "::1:80",
            "[a:1",
            "$(POD_IP):1",
            "0.0.0.0:1",
            "[::]:1",
            "[::ffff:0.0.0.0]:1",
            "tcp://a:1",
            "/run/my node",
            &long(256),
            &long(4_096),
        ] {
            assert!(HostPort.check(opaque).is_err(), "{opaque}");
            assert_eq!(Opaque.check(opaque), Ok(()), "{opaque}");
        }

        for neither in ["", "\u{1b}[2J:1", "a\n:1", &long(4_097)] {
            assert!(HostPort.check(neither).is_err() && Opaque.check(neither).is_err());
        }
    }

    #[test]
    fn only_the_addresses_that_a_change_brings_are_checked() {
        let stored = [
            (1, "a:1"),
            (2, "a:1"),
            (3, "no port"),
            (4, "[::1]:1"),
            (6, "0.0.0.0:1"),
        ];
        let stored = Membership::of_voters(stored).unwrap();
        let check = |form: AddressForm, change: MembershipChange| {
            let next = change.first_step(&stored, LogId::ORIGIN).unwrap();
            form.check_members(&next, Some(&stored))
        };
        let new = MembershipChange::new;
        for allowed in [
            new().remove(1),
            new().set_address(3, "c:1"),
            new().remove(4).add_voter(5, "[::1]:1"),
        ] {
            assert_eq!(check(HostPort, allowed), Ok(()));
        }
        for taken in ["A:1", "[0::1]:1"] {
            let error = check(HostPort, new().add_learner(5, taken)).unwrap_err();
            assert!(error.to_string().contains(" has it. "), "{error}");
            assert_eq!(check(Opaque, new().add_learner(5, taken)), Ok(()));
        }
    }

    #[test]
    fn an_error_is_short_and_safe_to_print() {
        let members = Membership::of_voters([(1, "\u{1b}".repeat(10_000))]).unwrap();
        let text = Opaque
            .check_members(&members, None)
            .unwrap_err()
            .to_string();
        assert!(
            text.len() < 600 && !text.contains(char::is_control),
            "{text}"
        );
    }
}
