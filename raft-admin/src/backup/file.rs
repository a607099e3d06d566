//! The format of a backup file: one line of JSON, and after it the bytes that the state machine wrote.
//!
//! The line has the version `format`, the fields of [`Header`], on a host those of [`Hosted`], and last `line_checksum`: the CRC-32C of the bytes
//! before that field's comma, as eight hexadecimal digits. A line without a version has format 1. Readers ignore
//! unknown fields, and only `cluster` and `snapshot` are required.

use std::cmp::Ordering;
use std::io;

use raft_core::node::BackupDescription;
use raft_core::snapshot::ContentDigest;
use serde::{Deserialize, Serialize};
use serde_json::Value;

const FORMAT: u64 = 1;
/// More than the description of the largest membership needs.
const LINE_BYTES_MAX: usize = 8 << 20;

/// The first line of a backup file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Header {
    #[serde(flatten)]
    pub(crate) backup: BackupDescription,
    /// The recovery epoch of the node that took the backup. `None` if that is not recorded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) recovery_epoch: Option<u64>,
    /// The file name that a schedule gave the backup. `None` if it was taken on request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) scheduled_as: Option<String>,
}

/// Identifies the hosted group that a backup was taken of, so that an operator can create it again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hosted {
    pub(crate) group: u64,
    pub(crate) label: String,
}

/// The fields that are read before the others.
#[derive(Deserialize)]
struct Envelope {
    format: Option<Value>,
    line_checksum: Option<Value>,
}

/// The fields of [`Header`] besides the description. They are parsed separately, because serde
/// cannot deserialize a flattened struct that has numbers as map keys.
#[derive(Deserialize)]
struct Origin {
    recovery_epoch: Option<u64>,
    scheduled_as: Option<String>,
}

/// Verifies a backup file while its bytes arrive, in pieces of any size.
#[derive(Debug, Default)]
pub(crate) struct Verifier {
    line: Vec<u8>,
    header: Option<Header>,
    found: ContentDigest,
}

impl Header {
    /// Encodes the file's first line.
    #[cfg(feature = "server")]
    pub(crate) fn to_line(&self, hosted: Option<&Hosted>) -> io::Result<Vec<u8>> {
        #[derive(Serialize)]
        struct Versioned<'a> {
            format: u64,
            #[serde(flatten)]
            header: &'a Header,
            #[serde(flatten)]
            hosted: Option<&'a Hosted>,
        }
        let (format, header) = (FORMAT, self);
        let mut line = serde_json::to_vec(&Versioned {
            format,
            header,
            hosted,
        })?;
        line.pop(); // The closing brace.
        line.extend(ending(&line).bytes());
        match line.len() <= LINE_BYTES_MAX {
            true => Ok(line),
            false => Err(io::Error::other(format!(
                "the backup's description takes more than {LINE_BYTES_MAX} bytes: shorten the cluster name or the \
                 state machine's kind"
            ))),
        }
    }

    /// Reads the first line. `data` is then at the first byte of the state machine.
    #[cfg(feature = "server")]
    pub(crate) fn read(data: &mut impl io::BufRead) -> io::Result<Self> {
        use io::{BufRead as _, Read};
        let mut line = Vec::new();
        Read::take(data, LINE_BYTES_MAX as u64).read_until(b'\n', &mut line)?;
        Self::parse(&line)
    }

    fn parse(line: &[u8]) -> io::Result<Self> {
        let invalid = |error| {
            let text = format!("this is not a backup, or its first line is corrupt: {error}");
            io::Error::new(io::ErrorKind::InvalidData, text)
        };
        let envelope: Envelope = serde_json::from_slice(line).map_err(invalid)?;
        if let Some(found) = envelope.format.filter(|found| *found != FORMAT) {
            let text = format!(
                "the backup has format {found}, this build reads {FORMAT}: use the build that wrote it, or a \
                 later one"
            );
            return Err(io::Error::new(io::ErrorKind::Unsupported, text));
        }
        let (covered, end) = line.split_at(line.len().saturating_sub(ending(&[]).len()));
        if envelope.line_checksum.is_some() && end != ending(covered).as_bytes() {
            return Err(corrupt("its first line does not match its checksum"));
        }
        let origin: Origin = serde_json::from_slice(line).map_err(invalid)?;
        Ok(Self {
            backup: serde_json::from_slice(line).map_err(invalid)?,
            recovery_epoch: origin.recovery_epoch,
            scheduled_as: origin.scheduled_as,
        })
    }
}

impl Verifier {
    /// Takes the next bytes. Fails as soon as the file is known to be invalid.
    pub(crate) fn add(&mut self, bytes: &[u8]) -> io::Result<()> {
        let Some(header) = &self.header else {
            let end = bytes.iter().position(|byte| *byte == b'\n');
            let (line, rest) = bytes.split_at(end.map_or(bytes.len(), |at| at + 1));
            self.line.extend(line);
            if end.is_none() && self.line.len() < LINE_BYTES_MAX {
                return Ok(());
            }
            self.line.truncate(LINE_BYTES_MAX);
            self.header = Some(Header::parse(&self.line)?);
            return self.add(rest);
        };
        self.found.add(bytes);
        match self.found.size > header.backup.snapshot.size {
            true => compare(self.found, header),
            false => Ok(()),
        }
    }

    /// The first line, as soon as it is complete and valid.
    pub(crate) fn header(&self) -> Option<&Header> {
        self.header.as_ref()
    }

    /// The group in the first line. `None` until that is complete, and for the backup of a lone node.
    pub(crate) fn hosted(&self) -> Option<Hosted> {
        serde_json::from_slice(&self.line).ok()
    }

    /// Checks that the file is complete and intact.
    pub(crate) fn finish(self) -> io::Result<Header> {
        let header = self.header.map_or_else(|| Header::parse(&self.line), Ok)?;
        compare(self.found, &header)?;
        Ok(header)
    }
}

impl io::Write for Verifier {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.add(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The checksum field and the closing brace of a first line that begins with `covered`.
fn ending(covered: &[u8]) -> String {
    let mut digest = ContentDigest::NOTHING;
    digest.add(covered);
    format!(",\"line_checksum\":\"{:08x}\"}}\n", digest.checksum)
}

fn compare(found: ContentDigest, header: &Header) -> io::Result<()> {
    let (size, checksum) = (header.backup.snapshot.size, header.backup.snapshot.checksum);
    Err(corrupt(&match found.size.cmp(&size) {
        Ordering::Equal if found.checksum == checksum => return Ok(()),
        Ordering::Equal => format!("checksum {:08x}, expected {checksum:08x}", found.checksum),
        Ordering::Less => format!("it ends after {} of {size} bytes", found.size),
        Ordering::Greater => format!("it continues after its {size} bytes"),
    }))
}

fn corrupt(fault: &str) -> io::Error {
    let text = format!("the backup is corrupt ({fault}): use a different copy");
    io::Error::new(io::ErrorKind::InvalidData, text)
}

#[cfg(test)]
#[cfg(feature = "server")]
pub(super) mod tests {
    use super::*;
    use crate::backup::fuzzing::verified;

    /// A first line in its earliest stored form.
    const OLDEST: &str = r#"{"cluster":"0532a9790d3c64bf6f16e4e4b3a8a83f","snapshot":{"header":{"last":{"id":{"term":3,"index":228},"checksum":832665776},"time":25952736,"membership":{"voters":[2],"outgoing":[],"members":{"2":{"address":"127.0.0.1:25102","priority":100,"incarnation":17149775729599072182}},"goal":null,"founding":5147132567049871240},"membership_at":{"term":2,"index":226},"command_version":0},"size":9,"checksum":3808858755}}"#;
    /// The same backup as this build writes it.
    const CURRENT: &str = r#"{"format":1,"cluster":"0532a9790d3c64bf6f16e4e4b3a8a83f","snapshot":{"header":{"last":{"id":{"term":3,"index":228},"checksum":832665776},"time":25952736,"membership":{"voters":[2],"outgoing":[],"members":{"2":{"address":"127.0.0.1:25102","priority":100,"incarnation":17149775729599072182}},"goal":null,"founding":5147132567049871240},"membership_at":{"term":2,"index":226},"command_version":0},"size":9,"checksum":3808858755},"kind":null,"cluster_name":null,"created_at":null,"line_checksum":"52cc0e56"}"#;
    pub(in crate::backup) const STATE: &[u8] = b"123456789";

    /// The header of a backup of [`STATE`].
    pub(in crate::backup) fn header() -> Header {
        Header::parse(OLDEST.as_bytes()).unwrap()
    }

    fn file(line: &str) -> Vec<u8> {
        [line.as_bytes(), b"\n", STATE].concat()
    }

    #[test]
    fn files_with_and_without_a_line_checksum_are_read_in_pieces_of_any_size() {
        let written = String::from_utf8(header().to_line(None).unwrap()).unwrap();
        assert_eq!(written, format!("{CURRENT}\n"));
        for line in [OLDEST, CURRENT] {
            for piece_bytes in [1, 7, line.len(), line.len() + 1, usize::MAX] {
                assert_eq!(verified(&file(line), piece_bytes).unwrap(), header());
            }
        }
    }

    #[test]
    #[cfg(feature = "client")]
    fn the_group_of_a_host_adds_fields_that_a_released_reader_ignores() {
        let (group, label) = (7, "a\"b".to_owned());
        let line = header().to_line(Some(&Hosted { group, label })).unwrap();
        let text = String::from_utf8(line.clone()).unwrap();
        assert!(text.starts_with(CURRENT.split_once("\"line_checksum").unwrap().0));
        assert!(text.contains(r#","group":7,"label":"a\"b","line_checksum""#));
        serde_json::from_str::<raft_core::node::BackupMeta>(&text).unwrap();
        let mut verifier = Verifier::default();
        verifier.add(&[&line, STATE].concat()).unwrap();
        assert_eq!(verifier.hosted().unwrap().label, "a\"b");
        assert_eq!(verifier.finish().unwrap(), header());
    }

    #[test]
    fn a_released_reader_accepts_the_line() {
        let meta: raft_core::node::BackupMeta = serde_json::from_str(CURRENT).unwrap();
        assert_eq!(meta.snapshot, header().backup.snapshot);
    }

    /// A flip in the name `line_checksum` hides that field, and leaves all others intact.
    #[test]
    fn no_flipped_bit_changes_a_backup_unnoticed() {
        let intact = file(CURRENT);
        let name = CURRENT.find("line_checksum").unwrap();
        for bit in 0..intact.len() * 8 {
            let mut file = intact.clone();
            file[bit / 8] ^= 1 << (bit % 8);
            if let Ok(found) = verified(&file, usize::MAX) {
                assert!((name..name + 13).contains(&(bit / 8)), "bit {bit}");
                assert_eq!(found, header());
            }
        }
    }

    #[test]
    fn every_cut_and_every_extra_byte_is_noticed() {
        let intact = file(CURRENT);
        for end in 0..intact.len() {
            assert!(verified(&intact[..end], 64).is_err(), "{end}");
        }
        let longer = [&intact[..], b"\n"].concat();
        assert!(Verifier::default().add(&longer).is_err());
    }

    #[test]
    fn input_without_a_line_feed_is_not_buffered_without_limit() {
        let error = Verifier::default().add(&vec![0; LINE_BYTES_MAX]);
        assert!(error.unwrap_err().to_string().contains("not a backup"));
    }

    #[test]
    fn a_later_format_is_named_before_its_fields_are_judged() {
        let mut later = &b"{\"format\":2,\"snapshot\":7,\"line_checksum\":0}\ndata"[..];
        let error = Header::read(&mut later).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::Unsupported);
        assert!(error.to_string().contains("format 2, this build reads 1"));
    }
}
