//! A segment: one file of the log.
//!
//! ```text
//! magic 8 | store 8 | number 8 | salt 8 | checksum 4 | 0 4 | frame with the state so far | commits ...
//! ```
//!
//! Each commit begins at a multiple of [`BLOCK_BYTES`]. Earlier [`VERSIONS`] have a smaller
//! alignment. They are read, and never written to.
//!
//! A lone node's segment begins with the whole state except the entries, so earlier segments are
//! needed only for their entries. After the last frame there may be zeros, or frames from an
//! earlier use of the file, which have a different salt.

use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};

use raft_core::store::StoreError;

use crate::format::blocks::BLOCK_BYTES;
use crate::format::frame::{ALIGNMENT, Fields, Header};

/// The first bytes of a segment's file. The last character is the version.
const MAGIC: &[u8; 8] = b"raftwal3";
/// The first bytes of a segment in a host's log, which does not begin with the state.
const HOST_MAGIC: &[u8; 8] = b"raftwal4";
/// The first bytes of each version that this build reads, and the alignment of its commits.
const VERSIONS: [(&[u8; 8], usize); 4] = [
    (b"raftwal1", ALIGNMENT),
    (b"raftwal2", 512),
    (MAGIC, BLOCK_BYTES),
    (HOST_MAGIC, BLOCK_BYTES),
];
/// The size of a segment's own header.
pub(crate) const HEAD_BYTES: usize = 40;

/// The header of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Head {
    /// A random number that all segments of a store share.
    pub(crate) store: u64,
    /// The number of the segment. Segments are counted up by one.
    pub(crate) number: u64,
    /// The salt with which the segment's frames are marked.
    pub(crate) salt: u64,
    /// Each commit begins at a multiple of this.
    pub(crate) alignment: u64,
    /// Whether the segment belongs to a host's log.
    pub(crate) is_host: bool,
}

impl Head {
    /// The header that segment `number` of a host's `store` was written with.
    pub(crate) fn of_host(store: u64, number: u64) -> Self {
        Self {
            store,
            number,
            salt: store.wrapping_add(number.wrapping_mul(SALT_STEP)),
            alignment: BLOCK_BYTES as u64,
            is_host: true,
        }
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        let mut bytes = if self.is_host { HOST_MAGIC } else { MAGIC }.to_vec();
        for field in [self.store, self.number, self.salt] {
            bytes.extend_from_slice(&field.to_le_bytes());
        }
        bytes.extend_from_slice(&crc32c::crc32c(&bytes).to_le_bytes());
        bytes.resize(HEAD_BYTES, 0);
        bytes
    }

    /// The header of the segment with this number. `None` if it is not intact, or if the file is an
    /// older one whose new name was lost in a crash.
    pub(crate) fn at(directory: &Path, number: u64) -> Result<Option<Self>, StoreError> {
        let path = path_of(directory, number);
        let place = path.display().to_string();
        let mut bytes = Vec::new();
        File::open(&path)
            .and_then(|file| file.take(HEAD_BYTES as u64).read_to_end(&mut bytes))
            .map_err(StoreError::reading(place))?;
        Ok(Self::decode(&bytes).filter(|head| head.number == number))
    }

    /// The frame at the beginning of `bytes`, if it is intact and belongs to this segment.
    pub(crate) fn frame(self, bytes: &[u8]) -> Option<(Header, &[u8])> {
        let header = Header::parse(bytes).filter(|header| header.salt == self.salt)?;
        Some((header, header.body(bytes)?))
    }

    /// The part of an intact header before its checksum.
    fn checked(bytes: &[u8]) -> Option<&[u8]> {
        let (checked, rest) = bytes.split_at_checked(HEAD_BYTES - 8)?;
        let expected = u32::from_le_bytes(*rest.first_chunk()?);
        (crc32c::crc32c(checked) == expected).then_some(checked)
    }

    /// The version in a segment header that this build cannot read: a later version, or a host's
    /// unless `is_host`. `None` for a known version.
    fn unknown_version(bytes: &[u8], is_host: bool) -> Option<String> {
        let (version, rest) = bytes.strip_prefix(b"raftwal")?.split_first()?;
        let rest = rest.get(..HEAD_BYTES - MAGIC.len()).unwrap_or(rest);
        // A later version's header may have any layout. But if the checksum matches with a known
        // version in its place, only the version byte is corrupt. A zero means that the write was
        // cut off before the version.
        let is_ours = |(magic, _): &(&[u8; 8], usize)| {
            magic.ends_with(&[*version]) || Self::checked(&[&magic[..], rest].concat()).is_some()
        };
        let mut known = VERSIONS
            .iter()
            .filter(|(magic, _)| is_host || *magic != HOST_MAGIC);
        let is_later = *version != 0 && !known.any(is_ours);
        is_later.then(|| version.escape_ascii().to_string())
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let checked = Self::checked(bytes)?;
        let (fields, alignment) = VERSIONS
            .into_iter()
            .find_map(|(magic, alignment)| Some((checked.strip_prefix(magic)?, alignment)))?;
        let mut fields = Fields(fields);
        Some(Self {
            store: fields.u64()?,
            number: fields.u64()?,
            salt: fields.u64()?,
            alignment: alignment as u64,
            is_host: checked.starts_with(HOST_MAGIC),
        })
    }
}

/// A segment that was read completely.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) path: PathBuf,
    pub(crate) head: Head,
    pub(crate) bytes: Vec<u8>,
}

impl Segment {
    /// Reads the segment with this number. `None` if its header is not intact, or belongs to
    /// another segment. `bytes` is memory to be used again, which is faster than getting new pages
    /// from the system.
    pub(crate) fn read(
        directory: &Path,
        number: u64,
        bytes: Vec<u8>,
    ) -> Result<Option<Self>, StoreError> {
        Self::read_for(directory, number, bytes, false)
    }

    /// As [`Segment::read`]. With `is_host`, a segment of a host's log is not an unknown format.
    pub(crate) fn read_for(
        directory: &Path,
        number: u64,
        mut bytes: Vec<u8>,
        is_host: bool,
    ) -> Result<Option<Self>, StoreError> {
        let path = path_of(directory, number);
        let place = path.display().to_string();
        bytes.clear();
        File::open(&path)
            .and_then(|mut file| file.read_to_end(&mut bytes))
            .map_err(StoreError::reading(&place))?;
        if let Some(found) = Head::unknown_version(&bytes, is_host) {
            return Err(StoreError::Format {
                place,
                found,
                known: if is_host { "1 to 4" } else { "1, 2, 3" }.to_owned(),
            });
        }
        let head = Head::decode(&bytes).filter(|head| head.number == number);
        Ok(head.map(|head| Self { path, head, bytes }))
    }

    /// The frame at `offset`, if an intact one of this segment is there.
    pub(crate) fn frame(&self, offset: usize) -> Option<(Header, &[u8])> {
        self.head.frame(self.bytes.get(offset..)?)
    }

    /// The body of the last intact frame from `offset` on that belongs to a commit after `commit`.
    /// If there is one, `commit` was durable, so a gap before that frame is corruption and not a
    /// torn write.
    pub(crate) fn last_frame_after(&self, offset: usize, commit: u64) -> Option<&[u8]> {
        let places = (offset..self.bytes.len()).step_by(ALIGNMENT);
        let found = places.filter_map(|at| self.frame(at));
        let mut later = found.filter(|(header, _)| header.commit > commit);
        later.next_back().map(|(_, body)| body)
    }
}

/// The step of splitmix64 reaches every number before it repeats one.
const SALT_STEP: u64 = 0x9e37_79b9_7f4a_7c15;

/// The salt of the next segment. Each segment has a new one, so that old frames in a reused file
/// are not mistaken for its own. The sequence starts from the store's ID.
pub(crate) fn next_salt(salt: u64) -> u64 {
    salt.wrapping_add(SALT_STEP)
}

/// Derives the store's ID from the salt of the newest commit in `bytes`, which are the content of
/// segment `number`. This works even if the segment's header is corrupt.
pub(crate) fn store_by_frames(bytes: &[u8], number: u64) -> Option<u64> {
    let starts = (0..bytes.len()).step_by(BLOCK_BYTES);
    let headers = starts.filter_map(|at| Header::parse(bytes.get(at.max(HEAD_BYTES)..)?));
    let newest = headers.max_by_key(|header| header.commit)?;
    Some(newest.salt.wrapping_sub(number.wrapping_mul(SALT_STEP)))
}

/// The file of a segment.
pub(crate) fn path_of(directory: &Path, number: u64) -> PathBuf {
    directory.join(name_of(number))
}

fn name_of(number: u64) -> String {
    format!("{number:016x}.segment")
}

/// The number of the segment with this name. `None` for every other file.
fn number_of(name: &str) -> Option<u64> {
    let number = u64::from_str_radix(name.strip_suffix(".segment")?, 16).ok()?;
    (name_of(number) == name).then_some(number)
}

/// The numbers of the segments in `directory`, the oldest first.
pub(crate) fn list(directory: &Path) -> Result<Vec<u64>, StoreError> {
    list_by(directory, number_of)
}

/// The values that `pick` makes of the names of the files in `directory`, sorted.
pub(crate) fn list_by<T: Ord>(
    directory: &Path,
    pick: impl Fn(&str) -> Option<T>,
) -> Result<Vec<T>, StoreError> {
    let place = directory.display().to_string();
    let files = match fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotADirectory => {
            return Err(StoreError::damaged(place, "the whole log", &error));
        }
        listed => listed.map_err(StoreError::reading(&place))?,
    };
    let mut picked = Vec::new();
    for file in files {
        let name = file.map_err(StoreError::reading(&place))?.file_name();
        picked.extend(name.to_str().and_then(&pick));
    }
    picked.sort_unstable();
    Ok(picked)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_head_is_read_back_and_every_altered_byte_of_it_is_noticed() {
        let head = Head {
            store: 7,
            number: 8,
            salt: 9,
            alignment: BLOCK_BYTES as u64,
            is_host: false,
        };
        let bytes = head.encode();
        assert_eq!(Head::decode(&bytes), Some(head));
        for at in 0..HEAD_BYTES - 4 {
            let mut altered = bytes.clone();
            altered[at] ^= 4;
            assert_eq!(Head::decode(&altered), None, "byte {at}");
        }
        assert_eq!(Head::decode(&bytes[..HEAD_BYTES - 9]), None);
    }

    #[test]
    fn a_later_version_is_not_corruption() {
        let mut bytes = b"raftwal4".to_vec();
        bytes.resize(HEAD_BYTES - 8, 0);
        bytes.extend_from_slice(&crc32c::crc32c(&bytes).to_le_bytes());
        bytes.resize(HEAD_BYTES, 0);
        assert_eq!(Head::unknown_version(&bytes, false).as_deref(), Some("4"));
        bytes[20] = 1;
        let later = Head::unknown_version(&bytes, false);
        assert_eq!(later.as_deref(), Some("4"), "its checksum may be elsewhere");
        bytes[7] = b'2';
        let check = crc32c::crc32c(&bytes[..HEAD_BYTES - 8]);
        bytes[HEAD_BYTES - 8..][..4].copy_from_slice(&check.to_le_bytes());
        bytes[7] ^= 4;
        assert_eq!(
            Head::unknown_version(&bytes, false),
            None,
            "a bit has flipped"
        );
    }
}
