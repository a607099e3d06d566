//! The limits of sessions and named requests: their lifetime, and how much memory they may take.

use std::time::Duration;

use bytes::{Buf, BufMut};

/// The limits of one session. They are part of the command that opens it, so that every replica
/// uses the same numbers, even while a new version of the program is rolled out.
///
/// If all clients of the group use the same limits, the table holds at most
/// `sessions_max * window_max * response_bytes_max` bytes of responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionLimits {
    /// A session that no command has used for this long ends. Measured in the group's time, in
    /// whole microseconds. Default 1 hour: longer than most outages of a client.
    pub lifetime: Duration,
    /// The session is not opened if the group has this many already. Default 10,000. No session is
    /// ever closed to make room for another, because its client relies on it. Named requests do not
    /// count. While the group remembers named requests, concurrent calls may exceed this limit by
    /// up to 4,096.
    pub sessions_max: u32,
    /// The largest number of concurrent commands, at most 4,096. Default 64.
    pub window_max: u32,
    /// The size of the largest response that is kept, in bytes, at most 1 MiB. A client that
    /// repeats a command with a larger response learns that the command was applied, without the
    /// response. Default 4 KiB.
    pub response_bytes_max: u32,
}

/// The limits of [named requests](super::execute_named_with). They are part of each request, so
/// that every replica uses the same numbers.
///
/// The defaults sustain 1,000 requests a second with responses of any size that is kept, and 7,000
/// with responses of 50 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NamedLimits {
    /// How long the group remembers a request, in the group's time. Default 10 minutes.
    pub lifetime: Duration,
    /// The size of the largest response that is kept, in bytes, at most 1 MiB. A client that
    /// repeats a request with a larger response learns that it was applied, without the response.
    /// Default 1 KiB.
    pub response_bytes_max: u32,
    /// The size of the table of named requests, in bytes. Each request counts 200 bytes and its
    /// response. The table is full when it has no room for 256 more of the largest responses, or a
    /// little later. A full table rejects new names until old ones expire, and still answers
    /// repetitions. The bound holds if all clients use the same limits. Default 1 GiB; at least
    /// room for 256 of the largest responses.
    pub table_bytes_max: u64,
}

/// Limits that are not valid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidLimits(pub &'static str);

/// The memory that one named request takes in its table and the indexes, without its response.
pub(super) const NAMED_BYTES: u64 = 200;
/// The limit on the number of named requests is rounded to steps of this size, because its low byte
/// carries a flag (`request.rs`).
pub(super) const LIMIT_STEP: u32 = 256;
const WINDOW_LIMIT: u32 = 4_096;
const RESPONSE_BYTES_LIMIT: u32 = 1 << 20;

impl Default for SessionLimits {
    fn default() -> Self {
        Self {
            lifetime: Duration::from_secs(3_600),
            sessions_max: 10_000,
            window_max: 64,
            response_bytes_max: 4 << 10,
        }
    }
}

impl SessionLimits {
    /// Checks every field.
    ///
    /// # Errors
    /// [`InvalidLimits`] names the field and its range.
    pub fn validate(&self) -> Result<(), InvalidLimits> {
        let micros = self.lifetime.as_micros();
        if micros == 0 || u64::try_from(micros).is_err() {
            return Err(InvalidLimits("lifetime must be at least one microsecond"));
        }
        if self.sessions_max == 0 {
            return Err(InvalidLimits("sessions_max must be at least 1"));
        }
        if !(1..=WINDOW_LIMIT).contains(&self.window_max) {
            return Err(InvalidLimits("window_max must be from 1 to 4096"));
        }
        if self.response_bytes_max > RESPONSE_BYTES_LIMIT {
            return Err(InvalidLimits("response_bytes_max must be at most 1 MiB"));
        }
        Ok(())
    }

    pub(super) fn lifetime_micros(&self) -> u64 {
        u64::try_from(self.lifetime.as_micros()).unwrap_or(u64::MAX)
    }

    /// Appends the fields, as requests and saved tables have them.
    pub(super) fn encode_into(&self, out: &mut impl BufMut) {
        out.put_u64_le(self.lifetime_micros());
        out.put_u32_le(self.sessions_max);
        out.put_u32_le(self.window_max);
        out.put_u32_le(self.response_bytes_max);
    }

    /// Takes the fields from the front of `bytes`, and does not validate them.
    pub(super) fn take(bytes: &mut &[u8]) -> Option<Self> {
        Some(Self {
            lifetime: Duration::from_micros(bytes.try_get_u64_le().ok()?),
            sessions_max: bytes.try_get_u32_le().ok()?,
            window_max: bytes.try_get_u32_le().ok()?,
            response_bytes_max: bytes.try_get_u32_le().ok()?,
        })
    }
}

impl Default for NamedLimits {
    fn default() -> Self {
        Self {
            lifetime: Duration::from_secs(600),
            response_bytes_max: 1 << 10,
            table_bytes_max: 1 << 30,
        }
    }
}

impl NamedLimits {
    /// Checks every field.
    ///
    /// # Errors
    /// [`InvalidLimits`] names the field and its range.
    pub fn validate(&self) -> Result<(), InvalidLimits> {
        let shared = SessionLimits {
            lifetime: self.lifetime,
            response_bytes_max: self.response_bytes_max,
            ..SessionLimits::default()
        };
        shared.validate()?;
        let largest = NAMED_BYTES + u64::from(self.response_bytes_max);
        if self.table_bytes_max < u64::from(LIMIT_STEP) * largest {
            return Err(InvalidLimits(
                "table_bytes_max must be at least 256 * (200 + response_bytes_max)",
            ));
        }
        Ok(())
    }
}
