//! The file names of scheduled backups: `orders_g0_2026-03-01T02-00-00Z_n1_e0_i1234.backup`.

use std::time::{Duration, UNIX_EPOCH};

/// The folder for the states that restores have replaced, and the last word of their prefix.
pub(crate) const REPLACED: &str = "replaced";

/// The last second of the year 9999. Later times have no RFC 3339 form.
const TIME_MAX: u64 = 253_402_300_799;

/// The parts of a file name after its prefix. They sort by time first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name {
    /// When the backup began, in seconds since 1970.
    pub(super) time: u64,
    /// The recovery epoch.
    pub(super) epoch: u64,
    /// The last log index in the backup.
    pub(super) index: u64,
    /// The node that wrote it.
    pub(super) node: u64,
}

impl Name {
    pub(super) fn with(self, prefix: &str) -> String {
        // Windows allows no colon in a name.
        let time = rfc3339(self.time).replace(':', "-");
        let (node, epoch, index) = (self.node, self.epoch, self.index);
        format!("{prefix}_{time}_n{node}_e{epoch}_i{index}.backup")
    }

    /// Parses a file name. `None` unless [`Name::with`] would produce exactly this text.
    pub(super) fn parse(text: &str, prefix: &str) -> Option<Self> {
        let parts = text.strip_prefix(prefix)?.strip_suffix(".backup")?;
        let mut parts = parts.split('_').skip(1);
        let (day, time) = parts.next()?.split_once('T')?;
        let time = humantime::parse_rfc3339(&format!("{day}T{}", time.replace('-', ":"))).ok()?;
        let mut number = |letter| parts.next()?.strip_prefix(letter)?.parse().ok();
        let name = Self {
            time: time.duration_since(UNIX_EPOCH).ok()?.as_secs(),
            node: number('n')?,
            epoch: number('e')?,
            index: number('i')?,
        };
        (name.with(prefix) == text).then_some(name)
    }

    /// As [`Name::parse`], with any prefix.
    #[cfg(feature = "client")]
    pub(super) fn of_any_group(text: &str) -> Option<Self> {
        Self::parse(text, prefix_of(text))
    }
}

/// The part of a backup's name that has its cluster and its group.
#[cfg(feature = "client")]
pub(super) fn prefix_of(file: &str) -> &str {
    const PARTS: usize = 4;
    file.rsplitn(PARTS + 1, '_').last().unwrap_or(file)
}

/// The group in the name of a scheduled backup. `None` for any other file.
#[cfg(feature = "client")]
pub(super) fn group_of(file: &str) -> Option<u64> {
    Name::of_any_group(file)?;
    let (_, rest) = prefix_of(file).rsplit_once("_g")?;
    rest.split('_').next()?.parse().ok()
}

/// Whether this file has a state that a restore has replaced. Any other prefix ends with the group's id.
#[cfg(feature = "client")]
pub(super) fn is_of_replaced_state(file: &str) -> bool {
    let last_part = prefix_of(file).rsplit('_').next();
    last_part == Some(REPLACED)
}

/// Formats a time in seconds since 1970.
pub(crate) fn rfc3339(time: u64) -> String {
    let time = UNIX_EPOCH + Duration::from_secs(time.min(TIME_MAX));
    humantime::format_rfc3339_seconds(time).to_string()
}

/// The seconds since 1970 of a time in UTC.
pub(crate) fn parse_rfc3339(text: &str) -> Option<u64> {
    let time = humantime::parse_rfc3339_weak(text).ok()?;
    Some(time.duration_since(UNIX_EPOCH).ok()?.as_secs())
}

/// A human-readable range from the earliest to the latest of `times`. `None` if there are none.
#[cfg(feature = "client")]
pub(crate) fn time_span(times: impl Iterator<Item = u64> + Clone) -> Option<String> {
    let first = rfc3339(times.clone().min()?);
    let last = rfc3339(times.max()?);
    if first == last {
        return Some(first);
    }
    Some(format!("{first} to {last}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(feature = "client")]
    fn a_name_tells_its_group() {
        let group = |prefix| group_of(&format!("{prefix}_2026-03-01T02-00-00Z_n1_e0_i9.backup"));
        assert_eq!(group("a_g1_g7"), Some(7));
        assert_eq!(group("a_g7_replaced"), Some(7));
        assert_eq!(group("a"), None);
        assert_eq!(group_of("g7.backup"), None);
    }

    #[test]
    fn only_the_exact_form_is_a_name() {
        let text = "a_b_g0_2026-03-01T02-00-00Z_n1_e7_i1234.backup";
        let name = Name {
            time: 1_772_330_400,
            epoch: 7,
            index: 1234,
            node: 1,
        };
        assert_eq!(name.with("a_b_g0"), text);
        assert_eq!(Name::parse(text, "a_b_g0"), Some(name));
        assert_eq!(Name::parse(text, "a_b_g"), None);
        for (part, other) in [
            ("n1", "n01"),
            ("i1234", "i1234_copy"),
            (".backup", ".backup.gz"),
            ("-03-", "-13-"),
            ("g0", "g01"),
        ] {
            assert_eq!(Name::parse(&text.replace(part, other), "a_b_g0"), None);
        }
    }
}
