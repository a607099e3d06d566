//! Reads the blocks of a PEM file, so that none is skipped and no error quotes one.
//!
//! rustls parses each block. But it takes a line that it does not recognize for a comment, so it
//! would skip a revocation list that is indented or that follows a file without a final line break.
//! And its errors quote lines, which may be a key.

use std::fmt;
use std::path::Path;

use raft_core::internal::text::without_byte_order_mark;
use rustls::pki_types::pem::{self, PemObject as _, SectionKind};

use super::error::TlsError;

/// A certificate, a revocation list or a private key.
pub struct PemBlock {
    /// The block, with the comments that belong to it. It ends with a line break.
    pub text: String,
    /// The decoded content.
    pub der: Vec<u8>,
    pub(super) kind: SectionKind,
    /// The line on which the block begins.
    pub(super) line: usize,
}

/// Leaves out the content, which may be a key.
impl fmt::Debug for PemBlock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PemBlock").finish_non_exhaustive()
    }
}

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";
/// `openssl ecparam -genkey` writes this before a key, which names its curve too.
const CURVE: &str = "-----BEGIN EC PARAMETERS-----";
const NO_END: &str = "begins a block that has no matching END line: copy the file again";

/// All blocks in the `text` of the file `path`.
///
/// # Errors
/// [`TlsError::Pem`] for a block that is malformed, or of a kind that TLS does not use.
pub fn pem_blocks(path: &Path, text: &str) -> Result<Vec<PemBlock>, TlsError> {
    let invalid = |line, reason| TlsError::Pem {
        path: path.to_owned(),
        line,
        reason,
    };
    let breaks = |text: &str| text.matches('\n').count();

    let (mut blocks, mut line, mut rest) = (Vec::<PemBlock>::new(), 1, text);
    loop {
        let (comments, begun) = rest.split_at(rest.find(BEGIN).unwrap_or(rest.len()));
        if let Some((before, _)) = comments.split_once(END) {
            let reason = "ends a block that has no BEGIN line: copy the file again";
            return Err(invalid(line + breaks(before), reason));
        }
        if begun.is_empty() {
            if let Some(last) = blocks.last_mut() {
                last.text += &as_lines(comments);
            }
            return Ok(blocks);
        }

        line += breaks(comments);
        let indentation = comments.rsplit(['\n', '\r']).next().unwrap_or_default();
        if !trimmed(indentation).is_empty() {
            // It may be a certificate that is commented out, and must not be trusted.
            let reason =
                "has text before the BEGIN of a block: remove that text, or the whole block";
            return Err(invalid(line, reason));
        }

        let (block, after) = split_block(begun).ok_or_else(|| invalid(line, NO_END))?;
        if !block.starts_with(CURVE) {
            let lines = as_lines(block);
            let (kind, der) = parse(&lines).map_err(|reason| invalid(line, reason))?;
            blocks.push(PemBlock {
                text: as_lines(comments) + &lines,
                der,
                kind,
                line,
            });
        }
        line += breaks(block);
        rest = after;
    }
}

/// Splits a text that begins with a block after that block. `None` if the block does not end before
/// the next one begins.
fn split_block(text: &str) -> Option<(&str, &str)> {
    let (_, last_line) = text.split_once(END)?;
    let (label, after) = last_line.split_once(DASHES)?;
    let block = text.strip_suffix(after)?;

    let is_whole = !label.contains('\n') && block.matches(BEGIN).count() == 1;
    is_whole.then_some((block, after))
}

fn parse(block: &str) -> Result<(SectionKind, Vec<u8>), &'static str> {
    use SectionKind::{Certificate, Crl, EcPrivateKey, PrivateKey, RsaPrivateKey};

    if block.lines().count() == 1 {
        return Err(
            "has a whole block on one line: restore its line breaks, and put a shell variable in double quotes",
        );
    }
    match <(SectionKind, Vec<u8>)>::from_pem_slice(block.as_bytes()) {
        Ok(used @ (Certificate | Crl | EcPrivateKey | PrivateKey | RsaPrivateKey, _)) => Ok(used),
        Ok(_) | Err(pem::Error::NoItemsFound) => Err(
            "begins a block that is not a CERTIFICATE, an X509 CRL or an unencrypted PRIVATE KEY: convert it, or remove it",
        ),
        Err(pem::Error::MissingSectionEnd { .. }) => Err(NO_END),
        Err(_) => Err("begins a block that is corrupt or encrypted: copy it again, or decrypt it"),
    }
}

/// The lines that are not blank, without indentation and each with a line break.
fn as_lines(text: &str) -> String {
    text.split(['\n', '\r'])
        .map(trimmed)
        .filter(|line| !line.is_empty())
        .flat_map(|line| [line, "\n"])
        .collect()
}

fn trimmed(line: &str) -> &str {
    without_byte_order_mark(line.trim()).trim_start()
}

#[cfg(test)]
mod tests {
    use super::*;

    const CA: &str = "-----BEGIN CERTIFICATE-----\nAQID\n-----END CERTIFICATE-----\n";
    const LIST: &str = "-----BEGIN X509 CRL-----\nBAUG\n-----END X509 CRL-----\n";
    const KEY: &str = "-----BEGIN PRIVATE KEY-----\nc2VjcmV0\n-----END PRIVATE KEY-----\n";

    fn read(text: &str) -> Result<Vec<PemBlock>, TlsError> {
        pem_blocks(Path::new("file.pem"), text)
    }

    #[test]
    fn blocks_are_found_however_their_files_were_saved_and_joined() {
        let forms: [fn(&str) -> String; 7] = [
            |block| block.into(),
            |block| block.trim_end().into(),
            |block| block.replace('\n', "\r\n"),
            |block| block.replace('\n', " \t\n\n"),
            |block| format!("\u{feff}{block}"),
            |block| format!("  {}", block.replace('\n', "\n  ")),
            |block| format!("subject=CN = a\n{block}# the end\n"),
        ];

        for first in forms {
            for second in forms {
                let text = first(CA) + &second(LIST);
                let found: Vec<_> = read(&text)
                    .unwrap()
                    .into_iter()
                    .map(|block| block.der)
                    .collect();
                assert_eq!(found, [[1, 2, 3], [4, 5, 6]], "{text:?}");
            }
        }
    }

    #[test]
    fn the_texts_of_the_blocks_keep_the_comments() {
        let text = format!("# first\n{CA}# second\n{LIST}# last\n");
        let blocks = read(&text).unwrap();
        assert_eq!(
            String::from_iter(blocks.into_iter().map(|block| block.text)),
            text
        );
    }

    #[test]
    fn a_block_that_cannot_be_used_is_rejected_with_its_line_and_is_not_quoted() {
        for (block, line, cause) in [
            (KEY.replace('\n', " "), 4, "on one line"),
            (KEY.replace('\n', "\\n"), 4, "on one line"),
            (KEY.replacen('\n', " ", 1), 4, "corrupt"),
            (
                KEY.replace("c2V", "Proc-Type: 4,ENCRYPTED\nc2V"),
                4,
                "encrypted",
            ),
            (
                KEY.replace("PRIVATE", "ENCRYPTED PRIVATE"),
                4,
                "unencrypted",
            ),
            (KEY.replace("PRIVATE", "PUBLIC"), 4, "is not a CERTIFICATE"),
            (
                KEY.replace("END PRIVATE", "END PUBLIC"),
                4,
                "no matching END",
            ),
            (KEY.replace("-----END", "END"), 4, "no matching END"),
            (KEY.replace("-----BEGIN", "----BEGIN"), 6, "no BEGIN"),
            (format!("# {KEY}"), 4, "text before"),
        ] {
            for after in ["", LIST] {
                let error = read(&format!("{CA}{block}{after}")).err().unwrap();
                let text = format!("{error} {error:?}");
                assert!(
                    text.contains(&format!("line {line} ")) && text.contains(cause),
                    "{text}"
                );
                assert!(!text.contains("c2V") && !text.contains("99, 50"), "{text}");
            }
        }
    }

    #[test]
    fn a_key_may_follow_the_name_of_its_curve() {
        let text = CA.replace("CERTIFICATE", "EC PARAMETERS") + KEY;
        assert_eq!(read(&text).unwrap().len(), 1);
    }
}
