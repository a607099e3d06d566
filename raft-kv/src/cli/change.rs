//! The commands for one key: `kv put`, `kv get`, `kv del` and `kv cas`. Their exit code tells a
//! failed write from one with an unknown outcome.

use std::io::{IsTerminal as _, Read as _, Write as _};
use std::process::ExitCode;

use clap::Args;
use raft_admin::failure::{Failure, OrFail};
use raft_admin::terminal::{complain, escaped, say};

use super::servers::ServersOptions;
use crate::api::ReadOptions;
use crate::client::{Client, ClientError};
use crate::kv::{Change, Condition, Freshness};

/// The arguments of `kv cas`.
#[derive(Debug, Args)]
pub(super) struct Cas {
    /// The key.
    key: String,
    /// The new value; `-` takes it from the standard input.
    #[arg(required_unless_present = "delete")]
    value: Option<String>,
    /// Remove the key instead.
    #[arg(long, conflicts_with = "value")]
    delete: bool,
    #[command(flatten)]
    expected: Expected,
    #[command(flatten)]
    servers: ServersOptions,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct Expected {
    /// The version that the key must have: the entry that `kv put` or `kv list` has printed.
    #[arg(long, value_name = "VERSION")]
    if_version: Option<u64>,
    /// The value that the key must have. The command also fails if the key is written while it runs.
    #[arg(long, value_name = "VALUE")]
    if_value: Option<String>,
    /// The key must not exist.
    #[arg(long)]
    if_absent: bool,
}

impl Cas {
    pub(super) async fn run(self) -> Result<ExitCode, Failure> {
        let client = self.servers.client()?;
        let value = self.value.as_deref().map(bytes_of).transpose()?;
        let changed = async {
            let change = Change {
                key: self.key.clone(),
                value: value.map(Into::into),
                condition: self.condition(&client).await?,
            };
            client.change(change, self.servers.within()).await
        };
        let what = if self.delete { "removed" } else { "stored" };
        match changed.await {
            Ok(changed) => say(format_args!("{what} as entry {}", changed.index)),
            Err(error) => return Ok(not_done(&error)),
        }
        Ok(ExitCode::SUCCESS)
    }

    async fn condition(&self, client: &Client) -> Result<Condition, ClientError> {
        let Some(expected) = &self.expected.if_value else {
            let version = self.expected.if_version;
            return Ok(version.map_or(Condition::Absent, Condition::ChangedBy));
        };
        // Read the key's value and version with a listing: a key is the first result when it is its
        // own prefix.
        let first = ReadOptions {
            prefix: self.key.clone(),
            limit: Some(1),
            ..ReadOptions::default()
        };
        let page = client.list(&first, self.servers.within()).await?;
        match page.entries.first().filter(|entry| entry.key == self.key) {
            Some(entry) if entry.value.as_ref() == Some(expected) => {
                Ok(Condition::ChangedBy(entry.changed_by))
            }
            Some(_) => Err(ClientError::Rejected(
                "the condition was not met: the key has a different value".into(),
            )),
            None => Err(ClientError::ConditionFailed { changed_by: None }),
        }
    }
}

pub(super) async fn put(
    key: &str,
    value: &str,
    servers: &ServersOptions,
) -> Result<ExitCode, Failure> {
    let (client, value) = (servers.client()?, bytes_of(value)?);
    match client.put(key, &value, servers.within()).await {
        Ok(changed) => say(format_args!("stored as entry {}", changed.index)),
        Err(error) => return Ok(not_done(&error)),
    }
    Ok(ExitCode::SUCCESS)
}

pub(super) async fn delete(key: &str, servers: &ServersOptions) -> Result<ExitCode, Failure> {
    let changed = match servers.client()?.delete(key, servers.within()).await {
        Ok(changed) => changed,
        Err(error) => return Ok(not_done(&error)),
    };
    let what = match changed.existed {
        true => "removed",
        false => "did not exist; the delete is stored",
    };
    say(format_args!("{what} as entry {}", changed.index));
    Ok(ExitCode::SUCCESS)
}

pub(super) async fn get(
    key: &str,
    read: Freshness,
    servers: &ServersOptions,
) -> Result<ExitCode, Failure> {
    match servers.client()?.get_as(key, read, servers.within()).await {
        Ok(Some(value)) if std::io::stdout().is_terminal() => {
            let text = String::from_utf8_lossy(&value);
            text.split('\n')
                .for_each(|line| say(format_args!("{}", escaped(line))));
        }
        Ok(Some(value)) => put_out(&[value.as_ref(), b"\n"].concat())?,
        Ok(None) => return Err(Failure::new(format!("there is no key {key:?}"))),
        Err(error) => return Ok(not_done(&error)),
    }
    Ok(ExitCode::SUCCESS)
}

fn bytes_of(value: &str) -> Result<Vec<u8>, Failure> {
    if value != "-" {
        return Ok(value.as_bytes().to_vec());
    }
    let mut bytes = Vec::new();
    std::io::stdin()
        .lock()
        .read_to_end(&mut bytes)
        .or_fail(|| "cannot read the value from the standard input".into())?;
    Ok(bytes)
}

/// Prints the error, and returns the exit code, which tells "nothing was done" from "the outcome is
/// unknown".
fn not_done(error: &ClientError) -> ExitCode {
    complain(format_args!("kv: {error}"));
    match error {
        ClientError::Unknown { .. } => ExitCode::from(OUTCOME_UNKNOWN),
        ClientError::Rejected(_)
        | ClientError::ConditionFailed { .. }
        | ClientError::NotDone { .. } => ExitCode::FAILURE,
    }
}

/// Writes bytes to the standard output, unchanged.
fn put_out(bytes: &[u8]) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    out.write_all(bytes)
        .and_then(|()| out.flush())
        .or_fail(|| "cannot write the output".into())
}

const OUTCOME_UNKNOWN: u8 = 3;
