//! The stored format of stamps and migration entries. A test pins it.
//!
//! A *stamp* is what the proposing node adds to a command so that all members get the same result:
//! a date, a random seed, the last migration that it expects, and a description of its extensions.
//! A *preparation* is an entry that carries migrations instead of a command.

use raft_core::codec;
use raft_core::internal::stamps::{Envelope, STAMP_VERSION};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::{Error, Rejection};
use crate::functions::moment::Moment;
use crate::migrations::Script;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CommandStamp {
    pub(crate) moment: Moment,
    pub(crate) requirement: Requirement,
}

/// The schema that the proposer of a command expects. With it, members with different migrations
/// give the command the same result.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Requirement {
    /// The proposer has no migrations.
    Nothing,
    /// The number of its last one.
    Migration(i64),
    /// One has failed or was edited. Only stored commands of the first format have this.
    Unmet(Rejection),
}

/// A preparation of the first format.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Migration {
    pub(crate) moment: Moment,
    pub(crate) script: Script,
}

/// A preparation of the second format: the migrations that a database lacks.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Plan {
    /// The fingerprint of the history for which the plan was made. On any other, it does nothing.
    pub(crate) basis: u64,
    /// Those whose effect the database has already, without their SQL.
    pub(crate) adopted: Vec<Script>,
    pub(crate) migrations: Vec<Migration>,
}

/// Entries of this format keep their [own rules](crate::old_rules::first_format).
pub(crate) const FIRST_FORMAT: u16 = 1;
/// An entry of this format describes the extensions of its proposer.
pub(crate) const SECOND_FORMAT: u16 = 2;

/// The latest stamp format that fits beside a program's command versions, because both share one
/// 16-bit version. 0 means no stamps.
pub(crate) const fn latest_format(command_version: u16) -> u16 {
    if command_version <= u16::MAX - SECOND_FORMAT * STAMP_VERSION {
        SECOND_FORMAT
    } else if command_version < STAMP_VERSION {
        FIRST_FORMAT
    } else {
        0
    }
}

/// Writes the second format if there is a description of the `program`.
pub(crate) fn encode<T: Serialize + DeserializeOwned>(
    program: Option<&[u8]>,
    value: &T,
) -> Result<Vec<u8>, Error> {
    let fields = codec::encode_command(value).map_err(|error| Error::Failed(error.into()))?;
    let Some(program) = program else {
        return Ok([[1].as_slice(), &fields].concat());
    };

    let length = u16::try_from(program.len()).map_err(|_| {
        Error::Failed("`Options::on_connect` registers more than 10,000 functions".into())
    })?;
    Ok([[2].as_slice(), &length.to_le_bytes(), program, &fields].concat())
}

/// The description of the proposer's program. `None` in the first format.
pub(crate) fn program(bytes: &[u8]) -> Option<&[u8]> {
    Envelope::split_program(bytes).map(|(program, _)| program)
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    let of_second = Envelope::split_program(bytes).map(|(_, fields)| fields);
    let Some(fields) = of_second.or_else(|| bytes.strip_prefix(&[1])) else {
        return Err(Error::Failed(
            "an entry has a stamp of a later format: upgrade this node".into(),
        ));
    };
    codec::decode_large("stamp", fields).map_err(|error| Error::Failed(error.into()))
}
