//! Durations and sizes as people write them: `150ms`, `2s`, `64MiB`.
//!
//! Settings use these types because a plain number in a configuration file does not tell its unit.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::de::{self, Deserialize, Deserializer, Error as _, Visitor};
use serde::ser::{Serialize, Serializer};

/// A length of time, written as whole numbers with units, such as `150ms`, `2s` or `1m 30s`. The
/// unit `M` is rejected, because it could mean minutes or months.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HumanDuration(pub Duration);

/// A number of bytes, written as a whole number and a unit in any letter case: `B`; `KiB`, `MiB`,
/// `GiB` or `TiB` (powers of 1,024, also without the `B`); or `kB`, `MB`, `GB` or `TB` (powers of
/// 1,000).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ByteSize(pub u64);

/// A text that is not a quantity of the expected kind.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} {problem}")]
pub struct UnitError {
    text: String,
    problem: &'static str,
}

impl HumanDuration {
    /// A number of milliseconds.
    pub const fn from_millis(millis: u64) -> Self {
        Self(Duration::from_millis(millis))
    }
}

impl ByteSize {
    /// The size as a number of bytes in memory; the greatest possible one if it does not fit.
    pub fn in_memory(self) -> usize {
        usize::try_from(self.0).unwrap_or(usize::MAX)
    }
}

impl FromStr for HumanDuration {
    type Err = UnitError;

    fn from_str(text: &str) -> Result<Self, UnitError> {
        let mut units = text.split(|c: char| !c.is_alphabetic());
        let problem = match humantime::parse_duration(text) {
            Ok(_) if units.any(|unit| unit == "M") => {
                r#"is ambiguous: write the unit "m" for minutes, or "months""#
            }
            Ok(duration) => return Ok(Self(duration)),
            Err(_) => {
                r#"is not a duration: write a whole number and its unit, for example "150ms""#
            }
        };
        let text = text.to_owned();
        Err(UnitError { text, problem })
    }
}

impl FromStr for ByteSize {
    type Err = UnitError;

    fn from_str(text: &str) -> Result<Self, UnitError> {
        let bytes = bytes_in(text.trim()).ok_or_else(|| UnitError {
            text: text.to_owned(),
            problem: r#"is not a size: write a whole number and its unit, for example "64MiB""#,
        })?;
        Ok(Self(bytes))
    }
}

impl<'de> Deserialize<'de> for HumanDuration {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = Quoted::DURATION.read(deserializer)?;
        text.parse().map_err(D::Error::custom)
    }
}

impl<'de> Deserialize<'de> for ByteSize {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = Quoted::SIZE.read(deserializer)?;
        text.parse().map_err(D::Error::custom)
    }
}

impl Serialize for HumanDuration {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl Serialize for ByteSize {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl fmt::Display for HumanDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        humantime::format_duration(self.0).fmt(f)
    }
}

/// Prints the exact number in the largest possible unit, so that a written setting is read as it
/// was.
impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fits = |bytes: u64| self.0.is_multiple_of(bytes) && self.0 >= bytes;
        match SIZE_UNITS.iter().rev().find(|(_, bytes)| fits(*bytes)) {
            Some((name, bytes)) => write!(f, "{}{name}", self.0 / bytes),
            None => write!(f, "{}B", self.0),
        }
    }
}

/// Reads the text of a quantity. For a value that is not a string, such as a bare number, the error
/// shows the right form.
pub(crate) struct Quoted(&'static str);

impl Quoted {
    const DURATION: Self = Self(r#"a duration in quotes with its unit, for example "150ms""#);
    pub(crate) const SIZE: Self = Self(r#"a size in quotes with its unit, for example "64MiB""#);

    pub(crate) fn read<'de, D: Deserializer<'de>>(self, from: D) -> Result<String, D::Error> {
        from.deserialize_string(self)
    }
}

impl Visitor<'_> for Quoted {
    type Value = String;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<String, E> {
        Ok(text.to_owned())
    }
}

/// For `#[serde(with = "duration")]`: a [`Duration`] that is written as a [`HumanDuration`].
pub(crate) mod duration {
    use super::*;

    pub(crate) fn serialize<S: Serializer>(value: &Duration, to: S) -> Result<S::Ok, S::Error> {
        HumanDuration(*value).serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
        Ok(HumanDuration::deserialize(from)?.0)
    }
}

/// For `#[serde(with = "optional_duration")]`: as [`duration`], for a setting that may be `"off"`.
pub(crate) mod optional_duration {
    use super::*;

    pub(crate) fn serialize<S: Serializer>(
        value: &Option<Duration>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        value.map(HumanDuration).serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Duration>, D::Error> {
        Ok(Option::<Period>::deserialize(from)?.and_then(|period| period.0))
    }

    struct Period(Option<Duration>);

    impl<'de> Deserialize<'de> for Period {
        fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
            let text = Some(Quoted::DURATION.read(from)?).filter(|text| text != "off");
            let period = text.map(|text| text.parse::<HumanDuration>()).transpose();
            Ok(Self(
                period.map_err(D::Error::custom)?.map(|duration| duration.0),
            ))
        }
    }
}

/// For `#[serde(with = "automatic_duration")]`: as [`duration`], where `"off"` is zero, and
/// `"auto"` leaves the choice to the node.
pub(crate) mod automatic_duration {
    pub(crate) use super::optional_duration::serialize;
    use super::*;

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Duration>, D::Error> {
        Ok(Option::<Choice>::deserialize(from)?.and_then(|choice| choice.0))
    }

    struct Choice(Option<Duration>);

    impl<'de> Deserialize<'de> for Choice {
        fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
            Ok(Self(match Quoted::DURATION.read(from)?.as_str() {
                "auto" => None,
                "off" => Some(Duration::ZERO),
                text => Some(text.parse::<HumanDuration>().map_err(D::Error::custom)?.0),
            }))
        }
    }
}

/// For `#[serde(with = "size")]`: a number of bytes that is written as a [`ByteSize`].
pub(crate) mod size {
    use super::*;

    pub(crate) fn serialize<T, S>(value: &T, to: S) -> Result<S::Ok, S::Error>
    where
        T: Copy + TryInto<u64>,
        S: Serializer,
    {
        let bytes = (*value).try_into().unwrap_or(u64::MAX);
        ByteSize(bytes).serialize(to)
    }

    pub(crate) fn deserialize<'de, T, D>(from: D) -> Result<T, D::Error>
    where
        T: TryFrom<u64>,
        D: Deserializer<'de>,
    {
        let size = ByteSize::deserialize(from)?;
        T::try_from(size.0).map_err(|_| D::Error::custom(format!("{size} is too large here")))
    }
}

/// The units in which sizes are printed, smallest first, each with its number of bytes.
const SIZE_UNITS: [(&str, u64); 4] = [
    ("B", 1),
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
];

fn bytes_in(text: &str) -> Option<u64> {
    let unit_at = text.find(|c: char| !c.is_ascii_digit())?;
    let (number, unit) = text.split_at(unit_at);
    let unit = unit.trim_start().to_ascii_lowercase();
    let bytes = match unit.split_at_checked(1)? {
        ("b", "") => 1,
        (prefix, rest) => {
            let base: u64 = match rest {
                "i" | "ib" => 1_024,
                "b" => 1_000,
                _ => return None,
            };
            let mut powers = ["k", "m", "g", "t"].into_iter().zip(1..);
            base.pow(powers.find(|(name, _)| *name == prefix)?.1)
        }
    };
    number.parse::<u64>().ok()?.checked_mul(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantities_are_read_and_printed_as_people_write_them() {
        for text in ["150ms", "2s", "5m", "1h", "7us", "0s", "1m 30s"] {
            assert_eq!(text.parse::<HumanDuration>().unwrap().to_string(), text);
        }
        for text in ["64MiB", "1GiB", "3KiB", "17B"] {
            assert_eq!(text.parse::<ByteSize>().unwrap().to_string(), text);
        }
        assert_eq!("64 MiB".parse::<ByteSize>().unwrap(), ByteSize(64 << 20));
    }

    #[test]
    fn sizes_have_binary_and_decimal_units_in_any_letter_case() {
        for (text, bytes) in [
            ("2b", 2),
            ("2Ki", 2 << 10),
            (" 2 mib ", 2 << 20),
            ("2TiB", 2 << 40),
            ("2kB", 2_000),
            ("2GB", 2_000_000_000),
        ] {
            assert_eq!(text.parse(), Ok(ByteSize(bytes)), "{text}");
        }
        for text in ["64M", "64", "64bb", "64PiB", "64\u{e9}", "1.5GB"] {
            assert!(text.parse::<ByteSize>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_unit_that_could_mean_minutes_or_months_is_rejected() {
        for text in ["10M", "1h 10M", "10M 5s"] {
            let error = text.parse::<HumanDuration>().unwrap_err().to_string();
            assert!(error.contains("is ambiguous"), "{error}");
        }
        assert!("10months".parse::<HumanDuration>().is_ok());
    }

    #[test]
    fn a_period_may_be_off_and_a_bare_number_is_rejected_with_an_example() {
        let read =
            |json| optional_duration::deserialize(&mut serde_json::Deserializer::from_str(json));
        assert_eq!(read(r#""off""#).unwrap(), None);
        assert_eq!(read("null").unwrap(), None);
        assert_eq!(read(r#""2s""#).unwrap(), Some(Duration::from_secs(2)));
        let error = read("300").unwrap_err().to_string();
        assert!(error.contains(Quoted::DURATION.0), "{error}");
        let error = serde_json::from_str::<ByteSize>("300").unwrap_err();
        assert!(error.to_string().contains(Quoted::SIZE.0), "{error}");
    }

    #[test]
    fn a_quantity_without_a_unit_or_beyond_64_bits_is_rejected_with_an_example() {
        for text in ["", "150", "ms", "-1s", "9 parsecs", "99999999999999999999h"] {
            let error = text.parse::<HumanDuration>().unwrap_err().to_string();
            assert!(error.contains("for example \"150ms\""), "{error}");
        }
        let fraction = "1.5s".parse::<HumanDuration>().unwrap();
        assert_eq!(fraction.0, Duration::from_millis(1_500));
        assert!("18446744073709551615GiB".parse::<ByteSize>().is_err());
    }
}
