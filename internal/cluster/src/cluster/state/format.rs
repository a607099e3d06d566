//! The stored format of the directory.
//!
//! | data | bytes |
//! |---|---|
//! | command | the [`Format`], then a [`Command`] |
//! | response | nothing, or the reason for a rejection |
//! | snapshot | the format, then a [`Head`], each host and each group, all with a length of 4 bytes before them |
//! | snapshot of format 2 | the same, followed by the number of [`Extra`] records and by each of them |
//!
//! Everything is written in the earliest format that can hold it. The leader admits a command of a later format only when every
//! member knows that format, so a host never gets bytes that it cannot read.

use std::io::Read;

use bytes::Bytes;
use raft_core::codec::{self, CONTROL_BYTES_MAX, CodecError};
use raft_core::state_machine::{CommandVersions, StateMachineError};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::command::{Command, Format};
use super::records::DirectoryData;
use super::restores::RestoreRow;

const WHAT: &str = "the cluster's directory";

#[derive(Serialize, Deserialize)]
struct Head {
    census_epoch: Option<u64>,
    is_complete: bool,
    hosts: u64,
    groups: u64,
}

/// A record that format 1 lacks. The order of the variants is part of the format.
#[derive(Serialize, Deserialize)]
enum Extra {
    Upgraded,
    Restore(RestoreRow),
}

/// Maps each command's format to a command version. Format 1 is version 0, a state machine's
/// default.
pub(super) fn command_versions() -> CommandVersions {
    let version = |format: Format| format as u16 - 1;
    CommandVersions::new(version(Format::Two), move |command| {
        read_format(&mut command.as_ref()).ok().map(version)
    })
}

impl Command {
    pub(crate) fn encode(&self) -> Result<Bytes, CodecError> {
        let mut bytes = vec![self.format() as u8];
        bytes.extend(codec::encode(WHAT, self)?);
        Ok(bytes.into())
    }

    pub(super) fn decode(mut bytes: &[u8]) -> Result<Self, StateMachineError> {
        read_format(&mut bytes)?;
        codec::decode(WHAT, bytes).map_err(StateMachineError::new)
    }
}

impl DirectoryData {
    pub(super) fn encode(&self) -> Result<Vec<u8>, StateMachineError> {
        let extras = self.extras();
        let format = if extras.is_empty() {
            Format::One
        } else {
            Format::Two
        };
        let head = Head {
            census_epoch: self.census_epoch,
            is_complete: self.is_complete,
            hosts: self.hosts.len() as u64,
            groups: self.groups.len() as u64,
        };

        let mut bytes = vec![format as u8];
        write_part(&mut bytes, &head)?;
        for host in &self.hosts {
            write_part(&mut bytes, &host)?;
        }
        for group in &self.groups {
            write_part(&mut bytes, &group)?;
        }

        if format == Format::Two {
            write_part(&mut bytes, &(extras.len() as u64))?;
            for extra in &extras {
                write_part(&mut bytes, extra)?;
            }
        }
        Ok(bytes)
    }

    pub(super) fn decode(from: &mut dyn Read) -> Result<Self, StateMachineError> {
        let format = read_format(from)?;
        let head: Head = read_part(from)?;
        let mut state = Self {
            census_epoch: head.census_epoch,
            is_complete: head.is_complete,
            hosts: (0..head.hosts)
                .map(|_| read_part(from))
                .collect::<Result<_, _>>()?,
            groups: (0..head.groups)
                .map(|_| read_part(from))
                .collect::<Result<_, _>>()?,
            ..Self::default()
        };

        if format == Format::Two {
            let extras: u64 = read_part(from)?;
            for _ in 0..extras {
                state.add_extra(read_part(from)?);
            }
        }
        Ok(state)
    }

    /// The records that need format 2. Empty until a command of that format is applied.
    fn extras(&self) -> Vec<Extra> {
        let mut extras = Vec::new();
        extras.extend(self.is_upgraded.then_some(Extra::Upgraded));
        extras.extend(self.restores.rows().map(Extra::Restore));
        extras
    }

    fn add_extra(&mut self, extra: Extra) {
        match extra {
            Extra::Upgraded => self.is_upgraded = true,
            Extra::Restore(row) => self.restores.insert(row),
        }
    }
}

fn read_format(from: &mut dyn Read) -> Result<Format, StateMachineError> {
    let mut format = [0];
    from.read_exact(&mut format)?;
    match format {
        [1] => Ok(Format::One),
        [2] => Ok(Format::Two),
        [found] => Err(StateMachineError::new(format!(
            "{WHAT} has format {found}, and this build reads only formats 1 and 2: upgrade this host"
        ))),
    }
}

fn write_part(to: &mut Vec<u8>, value: &impl Serialize) -> Result<(), StateMachineError> {
    let part = codec::encode(WHAT, value).map_err(StateMachineError::new)?;
    let length = u32::try_from(part.len()).map_err(StateMachineError::new)?;
    to.extend(length.to_le_bytes());
    to.extend(part);
    Ok(())
}

fn read_part<T: DeserializeOwned>(from: &mut dyn Read) -> Result<T, StateMachineError> {
    let mut length = [0; 4];
    from.read_exact(&mut length)?;
    let length = u32::from_le_bytes(length) as usize;
    if length > CONTROL_BYTES_MAX {
        return Err(StateMachineError::new(format!(
            "{WHAT} is corrupt: a record claims {length} bytes"
        )));
    }
    let mut part = vec![0; length];
    from.read_exact(&mut part)?;
    codec::decode(WHAT, &part).map_err(StateMachineError::new)
}
