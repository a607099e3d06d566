//! The stamps of commands and the entries of migrations, as the log stores them. A test pins the format.

use raft_core::codec;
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

/// The schema that the proposer of a command expects. Members with different migrations thus give it the same result.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Requirement {
    /// The proposer has no migrations.
    Nothing,
    /// The number of its last one.
    Migration(i64),
    /// One has failed or was edited.
    Unmet(Rejection),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Migration {
    pub(crate) moment: Moment,
    pub(crate) script: Script,
}

const FORMAT: u8 = 1;

pub(crate) fn encode<T: Serialize + DeserializeOwned>(value: &T) -> Result<Vec<u8>, Error> {
    let mut bytes =
        codec::encode_command(value, true).map_err(|error| Error::Failed(error.into()))?;
    bytes.insert(0, FORMAT);
    Ok(bytes)
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    let Some(fields) = bytes.strip_prefix(&[FORMAT]) else {
        return Err(Error::Failed(
            "an entry has a stamp of a later format: upgrade this node".into(),
        ));
    };
    codec::decode_large("stamp", fields).map_err(|error| Error::Failed(error.into()))
}
