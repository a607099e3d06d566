//! Parses `restore --at`, and formats the times in the plan of a restore.
//!
//! A time without an offset is in UTC. The plan also shows local time, so that an operator who
//! meant that notices the mistake.

use std::fmt;
use std::str::FromStr;

use chrono::{DateTime, FixedOffset, Local};

use crate::api::now;
use crate::backup::name::{parse_rfc3339, rfc3339, time_span};

const INVALID: &str =
    "write a time such as 2026-03-01T14:30:00Z or '2026-03-01 15:30 +0100', or `latest`";
const FUTURE: &str = "a time without an offset is in UTC, and this one is in the future. For local time add the offset, such as +01:00";

/// The time to restore to. There is no relative form, because an interrupted command must mean the
/// same when it is repeated.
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

    /// A line for the plan, so that an operator who meant local time notices. `None` if the local zone is UTC.
    pub(super) fn note(self) -> Option<String> {
        let local = local(self.seconds())?;
        Some(format!("--at is {self}, which is {local} local time"))
    }
}

impl FromStr for PointInTime {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == "latest" {
            return Ok(Self::Latest);
        }

        let (clock, offset) = parse(text).ok_or(INVALID)?;
        if offset.is_none() && clock > now() / 1000 {
            return Err(FUTURE);
        }

        let seconds = clock.checked_add_signed(-offset.unwrap_or(0));
        seconds.map(Self::At).ok_or(INVALID)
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

/// A time in seconds since 1970, in UTC and in the local zone if that differs.
pub(super) fn in_both_zones(seconds: u64) -> String {
    span([seconds].into_iter()).unwrap_or_default()
}

/// As [`in_both_zones`], for the first and the last of some times. `None` if there are none.
pub(super) fn span(times: impl Iterator<Item = u64> + Clone) -> Option<String> {
    let utc = time_span(times.clone())?;
    let first = local(times.clone().min()?);
    let last = local(times.max()?);

    Some(match (first, last) {
        (Some(first), Some(last)) if first != last => {
            format!("{utc} ({first} to {last} local time)")
        }
        (Some(only), _) | (_, Some(only)) => format!("{utc} ({only} local time)"),
        (None, None) => utc,
    })
}

/// In a form that `--at` accepts. `None` if the local zone is UTC at that time.
fn local(seconds: u64) -> Option<DateTime<FixedOffset>> {
    let time = DateTime::from_timestamp(seconds.try_into().ok()?, 0)?;
    let time = time.with_timezone(&Local).fixed_offset();
    (time.offset().local_minus_utc() != 0).then_some(time)
}

/// Parses a time. Returns its value as if it were in UTC, and its offset east of UTC if it has one.
/// Both are in seconds.
fn parse(text: &str) -> Option<(u64, Option<i64>)> {
    let text = text.trim().to_ascii_uppercase();
    let (day, rest) = text.split_once(['T', ' '])?;

    // The names of backups have hyphens for colons. Anywhere else, a hyphen begins an offset.
    let is_as_in_names = rest.len() == "14-30-00Z".len() && rest.ends_with('Z');
    let rest = match rest.split('-').count() {
        3 if is_as_in_names => rest.replace('-', ":"),
        _ => rest.to_owned(),
    };

    let is_of_clock = |it: char| it.is_ascii_digit() || ":.".contains(it);
    let (clock, zone) = rest.split_at(rest.find(|it| !is_of_clock(it)).unwrap_or(rest.len()));
    let seconds = if clock.len() == "14:30".len() {
        ":00"
    } else {
        ""
    };
    let time = parse_rfc3339(&format!("{day}T{clock}{seconds}Z"))?;

    let offset = match zone.trim_start() {
        "" => None,
        "Z" | "UTC" | "GMT" => Some(0),
        offset => Some(parse_offset(offset)?),
    };
    Some((time, offset))
}

/// The seconds east of UTC for `+01:00`, `+0100` or `+01`.
fn parse_offset(text: &str) -> Option<i64> {
    let (sign, digits) = text.split_at_checked(1)?;
    let (hours, minutes) = digits.split_at_checked(2)?;
    let minutes = match minutes {
        "" => "00",
        minutes => minutes.strip_prefix(':').unwrap_or(minutes),
    };
    if minutes.len() != 2 {
        return None;
    }

    let seconds = parse_rfc3339(&format!("1970-01-01T{hours}:{minutes}:00Z"))?;
    let seconds = i64::try_from(seconds).ok()?;
    match sign {
        "+" => Some(seconds),
        "-" => Some(-seconds),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_in_utc_unless_it_has_an_offset() {
        for text in [
            "2020-03-01T02:00:00Z",
            "2020-03-01 02:00:00",
            "2020-03-01T07:30:00+05:30",
            "2020-02-29T21:00:00.5-05:00",
            "2020-03-01T02:00",
            "2020-03-01t02:00z",
            "2020-03-01 02:00 UTC",
            "2020-03-01T03:00:00+0100",
            "2020-03-01 03:00:00 +01:00",
            "2020-02-29T21:00-05",
            "2020-03-01T02-00-00Z",
        ] {
            assert_eq!(text.parse(), Ok(PointInTime::At(1_583_028_000)), "{text}");
        }
        for text in [
            "",
            "2020-03-01",
            "2020-03-01T02",
            "2020-03-01T02-00-00",
            "2020-03-01T02:00:00+25:00",
            "2020-03-01T02:00:00+1",
            "2020-03-01T02:00:00+010",
            "2020-03-01 02:00 CET",
            "1970-01-01T00:00+01",
            "ééééé éééééééé",
            "2020-03-01T02:00+é1",
        ] {
            assert_eq!(text.parse::<PointInTime>(), Err(INVALID), "{text}");
        }
    }

    #[test]
    fn a_time_in_the_future_needs_its_zone() {
        assert_eq!("9000-03-01 02:00".parse::<PointInTime>(), Err(FUTURE));
        assert!("9000-03-01 02:00Z".parse::<PointInTime>().is_ok());
    }
}
