//! The section `[access]` of a configuration file, and the rule that follows from it.
//!
//! A token that anybody can know, such as an unexpanded `${TOKEN}`, must not grant anything. Such
//! lines are rejected or dropped while the file is read, and no error quotes a token.

use raft_core::id::ClusterId;
use raft_transport_stream::tls::secret_lines;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

use super::certificates::Certificates;
use super::rule::Access;
use super::tokens::{Tokens, each_token};

/// The permissions of HTTPS clients, as a section of any configuration file. Every client with a
/// certificate that the cluster's CA has signed may read.
///
/// In a file, each token may be a list of tokens, which become the lines of its field, as in
/// [`Tokens`].
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AccessConfig {
    /// The names in certificates that may change the data of the service, and not the group.
    pub writers: Vec<String>,
    /// The names in certificates that may change the data and the group
    /// (`raftctl certs --operator NAME`).
    pub operators: Vec<String>,
    /// A token that gives [`Right::Read`](super::Right::Read). An empty token gives nothing.
    #[serde(deserialize_with = "secret")]
    pub read_token: String,
    /// A token that gives [`Right::Write`](super::Right::Write). An empty token gives nothing.
    #[serde(deserialize_with = "secret")]
    pub write_token: String,
    /// A token that gives [`Right::Operate`](super::Right::Operate). An empty token gives nothing.
    #[serde(deserialize_with = "secret")]
    pub operate_token: String,
}

/// Permissions were configured for a server without TLS. Tokens would travel in plain text, and no
/// client could present a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "[access] grants permissions by certificates and tokens, which need HTTPS: write https = true"
)]
pub struct NeedsTls;

impl AccessConfig {
    /// The rule for a server with or without TLS. Without it, only programs on the same machine
    /// have access: see [`Access::Loopback`].
    ///
    /// # Errors
    /// [`NeedsTls`].
    pub fn rule(&self, cluster: ClusterId, has_tls: bool) -> Result<Access, NeedsTls> {
        if !has_tls {
            return match *self == Self::default() {
                true => Ok(Access::Loopback),
                false => Err(NeedsTls),
            };
        }

        let mut rules = vec![Access::Certificates(Certificates {
            cluster,
            writers: self.writers.clone(),
            operators: self.operators.clone(),
        })];
        // A node that has no token must not ask for one.
        let fields = [&self.read_token, &self.write_token, &self.operate_token];
        if fields
            .iter()
            .any(|field| each_token(field).next().is_some())
        {
            rules.push(Access::Tokens(Tokens {
                read: self.read_token.clone(),
                write: self.write_token.clone(),
                operate: self.operate_token.clone(),
            }));
        }
        Ok(Access::Any(rules))
    }
}

impl std::fmt::Debug for AccessConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AccessConfig")
            .field("writers", &self.writers)
            .field("operators", &self.operators)
            .finish_non_exhaustive()
    }
}

/// Reads a token, or a list of them. The usual error for a value of the wrong type would quote it.
fn secret<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Secret {
        One(String),
        Several(Vec<String>),
    }

    let field = match Secret::deserialize(from) {
        // An environment variable is read as a list only after it has failed as a string.
        Ok(Secret::One(token)) if !is_written_as_list(&token) => token,
        Ok(Secret::Several(tokens)) => secret_lines::of_list(&tokens),
        Ok(Secret::One(_)) | Err(_) => {
            return Err(D::Error::custom(
                "a token must be a string, or a list of strings: put each in quotes",
            ));
        }
    };
    without_public_lines(field).map_err(D::Error::custom)
}

/// Fails if the field has nothing but lines that anybody can know.
fn without_public_lines(field: String) -> Result<String, String> {
    let mut real = Vec::new();
    let mut public = None;
    for line in secret_lines::read(&field) {
        match line.fault() {
            Some(fault) => public = Some(fault),
            None => real.push(line.text.to_owned()),
        }
    }

    match public {
        None => Ok(field),
        Some(fault) if real.is_empty() => Err(format!(
            "the token {fault}. Make one with `head -c 32 /dev/urandom | base64`"
        )),
        Some(fault) => {
            tracing::warn!("a token in [access] {fault}. That line grants nothing");
            Ok(secret_lines::of_list(&real))
        }
    }
}

/// `[]` counts too, or it would be a token that anybody can guess.
fn is_written_as_list(text: &str) -> bool {
    let inner = text
        .trim()
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    inner
        .map(str::trim)
        .is_some_and(|inner| inner.is_empty() || inner.starts_with(['"', '\'']))
}
