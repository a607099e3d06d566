//! Maps node and cluster IDs to the DNS names in certificates, and back. That is how a certificate
//! is tied to one node.

use std::fmt;
use std::str::FromStr;

use raft_core::Identity;
use raft_core::id::{ClusterId, NodeId};
use rustls::pki_types::{CertificateDer, ServerName};
use serde::{Deserialize, Serialize};
use webpki::EndEntityCert;

/// The pattern of the DNS name in a node's certificate (a subject alternative name). `{node}`
/// stands for the node's id, and `{cluster}` for the cluster's id as 32 hexadecimal digits.
///
/// The default distinguishes clusters with the same CA. A pattern without `{cluster}` is enough if
/// the cluster has a CA of its own. The names are only compared; no DNS server needs to know them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct NamePattern(String);

/// The node that a name in a certificate stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeName {
    /// The node.
    pub node: NodeId,
    /// The node's cluster. `None` if the pattern has no clusters, because each has a CA of its own.
    pub cluster: Option<ClusterId>,
}

/// The pattern is not valid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not a valid name pattern: write a DNS name with {{node}} in it, and {{cluster}} if clusters \
     share a CA, for example {DEFAULT:?}"
)]
pub struct NamePatternError(String);

const DEFAULT: &str = "node-{node}.{cluster}.raft.internal";
/// The length of a cluster's id in a name.
const CLUSTER_DIGITS: usize = 32;

impl NamePattern {
    /// The name that the certificate of this node must have. Group, incarnation and epoch do not
    /// matter.
    pub fn name_of(&self, node: Identity) -> String {
        self.name(node.node, node.cluster)
    }

    /// The name that the certificate of a node must have.
    pub fn name(&self, node: NodeId, cluster: ClusterId) -> String {
        self.0
            .replace("{node}", &node.to_string())
            .replace("{cluster}", &cluster.to_string())
    }

    /// The node that has this name. `None` if no node can have it.
    pub fn parse(&self, name: &str) -> Option<NodeName> {
        let (mut pattern, mut rest) = (self.0.as_str(), name);
        let (mut node, mut cluster) = (None, None);
        while let Some(next) = pattern.chars().next() {
            if let Some(after) = pattern.strip_prefix("{node}") {
                let end = rest.find(|char: char| !char.is_ascii_digit());
                let (digits, after_digits) = rest.split_at(end.unwrap_or(rest.len()));
                node = Some(NodeId::new(digits.parse().ok()?));
                (pattern, rest) = (after, after_digits);
            } else if let Some(after) = pattern.strip_prefix("{cluster}") {
                let (digits, after_digits) = rest.split_at_checked(CLUSTER_DIGITS)?;
                cluster = Some(ClusterId::new(u128::from_str_radix(digits, 16).ok()?));
                (pattern, rest) = (after, after_digits);
            } else {
                rest = rest.strip_prefix(next)?;
                pattern = pattern.strip_prefix(next)?;
            }
        }
        let node = node?;
        // Each node has exactly one name, so `node-01` is not valid.
        let exact = self.name(node, cluster.unwrap_or(ClusterId::new(0)));
        (exact == name).then_some(NodeName { node, cluster })
    }
}

impl NodeName {
    /// Whether the node may belong to `cluster`.
    pub fn is_in(self, cluster: ClusterId) -> bool {
        self.cluster.is_none_or(|own| own == cluster)
    }
}

impl Default for NamePattern {
    fn default() -> Self {
        Self(DEFAULT.to_owned())
    }
}

impl FromStr for NamePattern {
    type Err = NamePatternError;

    fn from_str(text: &str) -> Result<Self, NamePatternError> {
        let pattern = Self(text.to_owned());
        // The longest name that the pattern gives. Apart from the placeholders, it must consist of
        // valid characters.
        let longest = pattern.name(NodeId::new(u64::MAX), ClusterId::new(u128::MAX));
        match ServerName::try_from(longest) {
            Ok(ServerName::DnsName(_)) if text.contains("{node}") => Ok(pattern),
            _ => Err(NamePatternError(text.to_owned())),
        }
    }
}

impl TryFrom<String> for NamePattern {
    type Error = NamePatternError;

    fn try_from(text: String) -> Result<Self, NamePatternError> {
        text.parse()
    }
}

impl From<NamePattern> for String {
    fn from(pattern: NamePattern) -> Self {
        pattern.0
    }
}

impl fmt::Display for NamePattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The DNS names in a certificate.
pub(super) fn names_in(certificate: &CertificateDer<'_>) -> Vec<String> {
    let parsed = EndEntityCert::try_from(certificate);
    parsed.map_or_else(
        |_| Vec::new(),
        |parsed| parsed.valid_dns_names().map(str::to_owned).collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_of_a_cluster_has_a_name_of_its_own() {
        let cluster = ClusterId::new(0xabc);
        let name = NamePattern::default().name(NodeId::new(7), cluster);
        assert_eq!(
            name,
            "node-7.00000000000000000000000000000abc.raft.internal"
        );
    }

    #[test]
    fn a_name_leads_back_to_its_node() {
        let (node, cluster) = (NodeId::new(7), ClusterId::new(0xabc));
        for text in [DEFAULT, "{cluster}{node}.example", "db{node}.example.com"] {
            let pattern: NamePattern = text.parse().unwrap();
            let name = pattern.name(node, cluster);
            let found = pattern.parse(&name).unwrap();
            assert!(found.node == node && found.is_in(cluster), "{name}");
            assert!(pattern.parse(&format!("{name}.org")).is_none());
            assert!(pattern.parse(&name.replace('7', "07")).is_none());
            let is_of_another = found.is_in(ClusterId::new(1));
            assert_eq!(is_of_another, !text.contains("{cluster}"));
        }
    }

    #[test]
    fn a_pattern_that_names_no_node_is_rejected_with_an_example() {
        for wrong in [
            "",
            "db.example",
            "{node}.{zone}.example",
            "node {node}",
            "10.0.0.{node}",
        ] {
            let error = wrong.parse::<NamePattern>().unwrap_err().to_string();
            assert!(error.contains("node-{node}.{cluster}"), "{wrong}: {error}");
        }
        for right in ["db{node}.example.com", "{node}.{cluster}.example"] {
            assert_eq!(right.parse::<NamePattern>().unwrap().to_string(), right);
        }
    }
}
