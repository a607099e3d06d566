//! The commands of the key-value store and their responses, with their encoding in the log.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use raft_core::codec;
use raft_core::id::LogId;
use serde::{Deserialize, Serialize};

/// A change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The key.
    pub key: String,
    /// The new value. `None` removes the key.
    pub value: Option<Bytes>,
    /// The condition for this change, and for the others of its command.
    pub condition: Condition,
}

/// The state that a key must have for a change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    /// No condition.
    #[default]
    Always,
    /// The key exists.
    Exists,
    /// The key does not exist.
    Absent,
    /// The entry with this index was the last to change the key.
    ChangedBy(u64),
}

/// Changes that are made together, in order. If a condition is not met, none of them is made.
///
/// Applying a command a second time would undo the changes that others have made meanwhile. So a
/// client that retries needs a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command(pub Vec<Change>);

/// The machine's response: the effect of a command, and its entry. A session returns the same
/// response to every repetition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Done {
    /// The entry.
    pub id: LogId,
    /// The effect of the command.
    pub effect: Effect,
}

/// The effect of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Effect {
    /// The changes are made.
    Changed {
        /// Whether one of the keys existed before.
        existed: bool,
    },
    /// A condition was not met. Nothing changed.
    ConditionFailed {
        /// The position of the change whose condition failed. Conditions on keys that the command
        /// does not change (guards) are counted after all its changes.
        change: u32,
        /// The entry that was the last to change its key. `None` if the key does not exist.
        changed_by: Option<u64>,
    },
    /// The bytes are not a command of this version. Nothing changed, on any replica.
    NotUnderstood,
}

/// Bytes that are not a valid command or response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the bytes are not a command or response of the key-value store")]
pub struct CommandError;

/// The longest key, in bytes.
pub const KEY_BYTES_MAX: usize = 4096;

/// The header of an encoded change: everything but its value, and that value's length.
#[derive(Serialize, Deserialize)]
struct Head {
    key: String,
    value_bytes: Option<u32>,
    condition: Condition,
}

const FORMAT: u8 = 3;
/// The first bytes of the commands in the first format, which may still be in a log.
const FIRST_PUT: u8 = 1;
const FIRST_DELETE: u8 = 2;

impl Change {
    /// Sets a key to a value, whatever it was before.
    pub fn put(key: impl Into<String>, value: impl Into<Bytes>) -> Self {
        Self {
            key: key.into(),
            value: Some(value.into()),
            condition: Condition::Always,
        }
    }

    /// Removes a key, if it exists.
    pub fn delete(key: impl Into<String>) -> Self {
        Self {
            key: key.into(),
            value: None,
            condition: Condition::Always,
        }
    }
}

impl Condition {
    /// Whether a key meets the condition. `changed_by` is the entry that last changed the key, or
    /// `None` if it does not exist.
    pub fn is_met(self, changed_by: Option<u64>) -> bool {
        match self {
            Self::Always => true,
            Self::Exists => changed_by.is_some(),
            Self::Absent => changed_by.is_none(),
            Self::ChangedBy(entry) => changed_by == Some(entry),
        }
    }
}

impl Command {
    /// Encodes the command: the format (1 byte), the length of the heads (4, little-endian), the
    /// changes without their values, and all values.
    ///
    /// # Errors
    /// [`CommandError`] if a key or a value is too long, or if there are too many changes.
    pub fn encode(&self) -> Result<Bytes, CommandError> {
        let head = |change: &Change| {
            let length = |value: &Bytes| u32::try_from(value.len()).map_err(|_| CommandError);
            let is_valid = (1..=KEY_BYTES_MAX).contains(&change.key.len());
            is_valid.then_some(()).ok_or(CommandError)?;
            Ok(Head {
                key: change.key.clone(),
                value_bytes: change.value.as_ref().map(length).transpose()?,
                condition: change.condition,
            })
        };
        let heads: Vec<Head> = self.0.iter().map(head).collect::<Result<_, _>>()?;
        let heads = codec::encode("command", &heads).map_err(|_| CommandError)?;
        let values = || self.0.iter().filter_map(|change| change.value.as_ref());
        let value_bytes: usize = values().map(Bytes::len).sum();
        let mut bytes = BytesMut::with_capacity(5 + heads.len() + value_bytes);
        bytes.put_u8(FORMAT);
        bytes.put_u32_le(u32::try_from(heads.len()).map_err(|_| CommandError)?);
        bytes.put_slice(&heads);
        values().for_each(|value| bytes.put_slice(value));
        Ok(bytes.freeze())
    }

    /// Whether the bytes have the format of [`Command::encode`]. Earlier formats may not be
    /// proposed.
    pub fn is_known(bytes: &[u8]) -> bool {
        bytes.first() == Some(&FORMAT)
    }

    /// Decodes a command. The values are copied, because a slice would keep the whole received
    /// message in memory.
    ///
    /// # Errors
    /// [`CommandError`] for anything else.
    pub fn decode(mut bytes: &[u8]) -> Result<Self, CommandError> {
        match bytes.try_get_u8() {
            Ok(FORMAT) => {}
            Ok(kind) => return Self::decode_first_format(kind, bytes),
            Err(_) => return Err(CommandError),
        }

        let head_bytes = bytes.try_get_u32_le().map_err(|_| CommandError)? as usize;
        let (heads, mut values) = bytes.split_at_checked(head_bytes).ok_or(CommandError)?;
        let heads: Vec<Head> = codec::decode("command", heads).map_err(|_| CommandError)?;

        let change = |head: Head| {
            let value = match head.value_bytes {
                Some(length) => {
                    let cut = values.split_at_checked(length as usize);
                    let (value, rest) = cut.ok_or(CommandError)?;
                    values = rest;
                    Some(Bytes::copy_from_slice(value))
                }
                None => None,
            };
            Ok(Change {
                key: head.key,
                value,
                condition: head.condition,
            })
        };

        let changes = heads.into_iter().map(change).collect::<Result<_, _>>()?;
        match values {
            [] => Ok(Self(changes)),
            _ => Err(CommandError),
        }
    }

    /// Decodes what follows the `kind`: the key's length (2 bytes, little-endian), the key, and the
    /// value.
    fn decode_first_format(kind: u8, mut bytes: &[u8]) -> Result<Self, CommandError> {
        let length = bytes.try_get_u16_le().map_err(|_| CommandError)?;
        let (key, value) = bytes.split_at_checked(length.into()).ok_or(CommandError)?;
        let key = str::from_utf8(key).map_err(|_| CommandError)?;
        let change = match kind {
            _ if key.len() > KEY_BYTES_MAX => return Err(CommandError),
            FIRST_PUT => Change::put(key, Bytes::copy_from_slice(value)),
            FIRST_DELETE if value.is_empty() => Change::delete(key),
            _ => return Err(CommandError),
        };
        Ok(Self(vec![change]))
    }
}

impl Done {
    /// Encodes the response.
    pub fn encode(self) -> Bytes {
        let encoded = codec::encode("response", &self);
        encoded.expect("a few numbers can always be encoded").into()
    }

    /// Decodes a response.
    ///
    /// # Errors
    /// [`CommandError`] for anything else.
    pub fn decode(bytes: &[u8]) -> Result<Self, CommandError> {
        codec::decode("response", bytes).map_err(|_| CommandError)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command() -> Command {
        let mut compared = Change::put("a", "2");
        compared.condition = Condition::ChangedBy(7);
        Command(vec![
            Change::put("städte/köln", Bytes::from_static(b"1 \0 million")),
            Change::delete("b"),
            compared,
        ])
    }

    #[test]
    fn commands_survive_their_encoding() {
        let bytes = command().encode().unwrap();
        assert!(Command::is_known(&bytes));
        assert_eq!(Command::decode(&bytes), Ok(command()));
    }

    #[test]
    fn bytes_that_are_no_command_are_rejected() {
        let bytes = command().encode().unwrap();
        for end in 0..bytes.len() {
            assert_eq!(Command::decode(&bytes[..end]), Err(CommandError), "{end}");
        }
        let longer = [&bytes[..], b"1"].concat();
        assert_eq!(Command::decode(&longer), Err(CommandError));
    }

    #[test]
    fn a_key_that_is_empty_or_too_long_is_rejected() {
        for key in [String::new(), "k".repeat(KEY_BYTES_MAX + 1)] {
            let command = Command(vec![Change::delete(key)]);
            assert_eq!(command.encode(), Err(CommandError));
        }
    }
}
