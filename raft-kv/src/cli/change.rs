//! `kv put`, `kv get` and `kv del`.

use std::io::{Read as _, Write as _};
use std::process::ExitCode;

use raft_admin::failure::{Failure, OrFail};
use raft_admin::terminal::{complain, say};

use super::options::ServersOptions;
use crate::client::ClientError;
use crate::kv::Freshness;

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

/// The exit code if nothing was done, or the outcome is unknown.
fn not_done(error: &ClientError) -> ExitCode {
    complain(format_args!("kv: {error}"));
    match error {
        ClientError::Unknown { .. } => ExitCode::from(OUTCOME_UNKNOWN),
        ClientError::Refused(_) | ClientError::NotDone { .. } => ExitCode::FAILURE,
    }
}

/// Writes bytes unchanged.
fn put_out(bytes: &[u8]) -> Result<(), Failure> {
    let mut out = std::io::stdout().lock();
    out.write_all(bytes)
        .and_then(|()| out.flush())
        .or_fail(|| "cannot write the output".into())
}

const OUTCOME_UNKNOWN: u8 = 3;
