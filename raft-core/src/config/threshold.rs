//! Tells `"auto"` from an exact value in the two snapshot thresholds.
//!
//! Their public fields are plain numbers, so one value of each stands for `"auto"`. Those values
//! are not round, so a user is unlikely to choose one by accident. They are serialized as numbers.

use std::fmt;

use serde::Deserializer;
use serde::de::{Error, Unexpected, Visitor};

use crate::units::{ByteSize, Quoted};

/// The amount of log after which a node takes a snapshot, in entries or in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Threshold {
    /// The node also waits until its log has grown in proportion to its last snapshot.
    Auto {
        minimum: u64,
    },
    Exact(u64),
}

pub(super) const AUTO_ENTRIES: u64 = 99_999;
pub(super) const AUTO_BYTES: u64 = 255 << 20;
const AUTO: &str = "auto";

impl Threshold {
    /// The meaning of `value` in a field where `auto` stands for `"auto"`.
    #[inline]
    pub(super) fn decode(value: u64, auto: u64) -> Self {
        if value == auto {
            Self::Auto { minimum: value }
        } else {
            Self::Exact(value)
        }
    }
}

/// Reads a number of entries, or `"auto"`.
pub(super) fn deserialize_entries<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
    if from.is_human_readable() {
        from.deserialize_any(EntriesVisitor)
    } else {
        from.deserialize_u64(EntriesVisitor)
    }
}

/// Reads a size with its unit, or `"auto"`.
pub(super) fn deserialize_bytes<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
    let text = Quoted::SIZE.read(from)?;
    if text == AUTO {
        return Ok(AUTO_BYTES);
    }

    let ByteSize(bytes) = text.parse().map_err(D::Error::custom)?;
    Ok(bytes)
}

struct EntriesVisitor;

impl Visitor<'_> for EntriesVisitor {
    type Value = u64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a number of entries, or {AUTO:?}")
    }

    fn visit_u64<E: Error>(self, entries: u64) -> Result<u64, E> {
        Ok(entries)
    }

    fn visit_i64<E: Error>(self, entries: i64) -> Result<u64, E> {
        u64::try_from(entries).map_err(|_| E::invalid_value(Unexpected::Signed(entries), &self))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<u64, E> {
        if text == AUTO {
            return Ok(AUTO_ENTRIES);
        }

        // A source without types, such as the environment, gives numbers as text.
        text.parse()
            .map_err(|_| E::invalid_value(Unexpected::Str(text), &self))
    }
}
