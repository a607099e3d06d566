//! Commands with *guards*: conditions on keys that the command need not change. They have a command
//! version of their own, so they are accepted only when every member can apply them.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use raft_core::codec;
use serde::{Deserialize, Serialize};

use super::command::{Change, Command, CommandError, Condition};

/// Changes that are made only if their own conditions and all guards hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Transaction {
    pub(crate) guards: Vec<Guard>,
    pub(crate) command: Command,
}

/// A condition on one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Guard {
    pub(crate) key: String,
    pub(crate) test: Test,
}

/// The states of a key that a guard accepts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Test {
    AnyOf(Vec<Condition>),
    NoneOf(Vec<Condition>),
}

/// The version of a command with guards. That of a plain [`Command`] is 0.
const GUARDS_VERSION: u16 = 1;
/// The latest command version. No command has it, so it never prevents a rollback. It only tells a
/// server of 0.1.8 that this server recognizes a write whose `Idempotency-Key` has no reservation
/// (see `server::keyed`).
pub(super) const VERSION: u16 = 2;
/// The first byte of a command with guards. Those of [`Command`] are lower.
const FORMAT: u8 = 4;

impl Test {
    /// Whether a key with the version `changed_by` passes the test. `changed_by` is `None` if the
    /// key does not exist.
    pub(crate) fn is_met(&self, changed_by: Option<u64>) -> bool {
        let any = |all: &[Condition]| all.iter().any(|one| one.is_met(changed_by));
        match self {
            Self::AnyOf(conditions) => any(conditions),
            Self::NoneOf(conditions) => !any(conditions),
        }
    }

    /// The condition that means the same, if there is one.
    fn as_condition(&self) -> Option<Condition> {
        match self {
            Self::AnyOf(all) if all.len() == 1 => all.first().copied(),
            Self::NoneOf(all) if *all == [Condition::Exists] => Some(Condition::Absent),
            Self::AnyOf(_) | Self::NoneOf(_) => None,
        }
    }
}

impl Transaction {
    /// A change of one key that must pass these tests. It needs command version 1 only if the
    /// change's own condition cannot express them.
    pub(crate) fn of_key(mut change: Change, mut tests: Vec<Test>) -> Self {
        if let [test] = tests.as_slice()
            && let Some(condition) = test.as_condition()
        {
            change.condition = condition;
            tests.clear();
        }
        let guard = |test| Guard {
            key: change.key.clone(),
            test,
        };
        Self {
            guards: tests.into_iter().map(guard).collect(),
            command: Command(vec![change]),
        }
    }

    /// The keys of the changes, and then those of the guards. `Effect::ConditionFailed` refers to a
    /// position in this sequence.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &str> {
        let changed = self.command.0.iter().map(|change| change.key.as_str());
        changed.chain(self.guards.iter().map(|guard| guard.key.as_str()))
    }

    /// Encodes the format (1 byte), the length of the guards (4, little-endian), the guards, and
    /// the command. Without guards it encodes the command alone, which members of every version can
    /// apply.
    pub(crate) fn encode(&self) -> Result<Bytes, CommandError> {
        let command = self.command.encode()?;
        if self.guards.is_empty() {
            return Ok(command);
        }
        let guards = codec::encode("guards", &self.guards).map_err(|_| CommandError)?;
        let mut bytes = BytesMut::with_capacity(5 + guards.len() + command.len());
        bytes.put_u8(FORMAT);
        bytes.put_u32_le(u32::try_from(guards.len()).map_err(|_| CommandError)?);
        bytes.put_slice(&guards);
        bytes.put_slice(&command);
        Ok(bytes.freeze())
    }

    /// Decodes a command of any version.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, CommandError> {
        let (guards, command) = split(bytes)?;
        let guards = guards.map(|guards| codec::decode("guards", guards).map_err(|_| CommandError));
        Ok(Self {
            guards: guards.transpose()?.unwrap_or_default(),
            command: Command::decode(command)?,
        })
    }
}

/// The command version of encoded bytes. `None` if they may not be proposed.
pub(super) fn version_of(bytes: &[u8]) -> Option<u16> {
    let (guards, command) = split(bytes).ok()?;
    Command::is_known(command).then_some(guards.map_or(0, |_| GUARDS_VERSION))
}

/// The encoded [`Command`] within a command of any version.
pub(super) fn without_guards(bytes: &[u8]) -> &[u8] {
    split(bytes).map_or(bytes, |(_, command)| command)
}

/// Describes a command of any version in words.
pub(crate) fn describe(bytes: &[u8]) -> Option<String> {
    let Transaction { guards, command } = Transaction::decode(bytes).ok()?;
    let guards = guards.iter().map(|guard| format!("check {:?}", guard.key));
    let changes = command
        .0
        .iter()
        .map(|Change { key, value, .. }| match value {
            Some(value) => format!("put {key:?}, {} bytes", value.len()),
            None => format!("delete {key:?}"),
        });
    Some(guards.chain(changes).collect::<Vec<_>>().join("; "))
}

/// The encoded guards, if the format has any, and the encoded [`Command`].
fn split(bytes: &[u8]) -> Result<(Option<&[u8]>, &[u8]), CommandError> {
    let Some(mut rest) = bytes.strip_prefix(&[FORMAT]) else {
        return Ok((None, bytes));
    };
    let length = rest.try_get_u32_le().map_err(|_| CommandError)? as usize;
    let (guards, command) = rest.split_at_checked(length).ok_or(CommandError)?;
    Ok((Some(guards), command))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(tests: Vec<Test>) -> Transaction {
        Transaction::of_key(Change::put("k", "v"), tests)
    }

    /// Logs contain these bytes, so they must never change.
    #[test]
    fn guards_have_a_fixed_encoding_that_version_0_does_not_decode() {
        let transaction = put(vec![
            Test::AnyOf(vec![Condition::Exists]),
            Test::NoneOf(vec![Condition::ChangedBy(7)]),
        ]);
        let stored = [
            &b"\x04\x42\0\0\0\x02\0\0\0\0\0\0\0"[..],
            b"\x01\0\0\0\0\0\0\0k\0\0\0\0\x01\0\0\0\0\0\0\0\x01\0\0\0",
            b"\x01\0\0\0\0\0\0\0k\x01\0\0\0\x01\0\0\0\0\0\0\0\x03\0\0\0\x07\0\0\0\0\0\0\0",
            b"\x03\x1a\0\0\0\x01\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0k\x01\x01\0\0\0\0\0\0\0v",
        ]
        .concat();
        assert_eq!(transaction.encode().unwrap(), stored);
        assert_eq!(Transaction::decode(&stored), Ok(transaction));
        assert_eq!(version_of(&stored), Some(1));
        assert!(!Command::is_known(&stored) && Command::decode(&stored).is_err());
        for end in 0..stored.len() {
            assert!(Transaction::decode(&stored[..end]).is_err(), "{end}");
        }
        let words = r#"check "k"; check "k"; put "k", 1 bytes"#;
        assert_eq!(describe(&stored).unwrap(), words);
    }

    #[test]
    fn a_single_condition_keeps_version_0() {
        for (test, condition) in [
            (Test::AnyOf(vec![Condition::Exists]), Condition::Exists),
            (Test::NoneOf(vec![Condition::Exists]), Condition::Absent),
        ] {
            let bytes = put(vec![test]).encode().unwrap();
            assert_eq!(version_of(&bytes), Some(0));
            assert_eq!(Command::decode(&bytes).unwrap().0[0].condition, condition);
        }
    }
}
