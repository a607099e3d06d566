//! The value of `restore --at`.

use std::fmt;
use std::str::FromStr;

use crate::backup::name::{parse_rfc3339, rfc3339};

/// A time that chooses among backups. There is no relative form, because an interrupted command is repeated later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PointInTime {
    /// The newest backup, whichever group it is of.
    Latest,
    /// In seconds since 1970.
    At(u64),
}

impl PointInTime {
    pub(super) fn seconds(self) -> u64 {
        match self {
            Self::Latest => u64::MAX,
            Self::At(seconds) => seconds,
        }
    }
}

impl FromStr for PointInTime {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == "latest" {
            return Ok(Self::Latest);
        }

        parse_with_offset(text)
            .or_else(|| parse_rfc3339(text))
            .map(Self::At)
            .ok_or("write a time such as 2026-03-01T14:30:00Z or 2026-03-01T15:30:00+01:00, or `latest`")
    }
}

impl fmt::Display for PointInTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latest => f.write_str("latest"),
            Self::At(seconds) => f.write_str(&rfc3339(*seconds)),
        }
    }
}

fn parse_with_offset(text: &str) -> Option<u64> {
    let (local, offset) = text.split_at_checked(text.len().checked_sub("+01:00".len())?)?;
    let (sign, offset) = offset.split_at_checked(1)?;
    let local = parse_rfc3339(local)?;
    let offset = parse_rfc3339(&format!("1970-01-01T{offset}:00Z"))?;

    match sign {
        "+" => local.checked_sub(offset),
        "-" => local.checked_add(offset),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_in_utc_unless_it_has_an_offset() {
        for text in [
            "2026-03-01T02:00:00Z",
            "2026-03-01 02:00:00",
            "2026-03-01T07:30:00+05:30",
            "2026-02-28T21:00:00.5-05:00",
        ] {
            assert_eq!(text.parse(), Ok(PointInTime::At(1_772_330_400)), "{text}");
        }
        for text in [
            "",
            "2026-03-01",
            "2026-03-01T02:00:00+25:00",
            "2026-03-01T02:00:00.5+0100",
            "ééééééééééééé",
        ] {
            assert!(text.parse::<PointInTime>().is_err(), "{text}");
        }
    }
}
