//! Reads the text that people write: configurations, secrets, PEM and JSON. It is UTF-8, with or
//! without a byte order mark.

use std::path::Path;
use std::{fs, io};

/// Reads a text file.
///
/// # Errors
/// I/O errors, and the errors of [`decode_text`].
pub fn read_text(path: &Path) -> io::Result<String> {
    decode_text(&fs::read(path)?).map(str::to_owned)
}

/// The text in `bytes`, without a byte order mark at its start.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`], which names the line and quotes nothing.
pub fn decode_text(bytes: &[u8]) -> io::Result<&str> {
    let valid = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    // Stop at a NUL too, because ASCII text in UTF-16 is valid UTF-8 with a NUL beside each
    // character.
    let text = valid.split_once('\0').map_or(valid, |(before, _)| before);
    if text.len() == bytes.len() {
        return Ok(without_byte_order_mark(text));
    }

    let line = text.matches('\n').count() + 1;
    Err(io::Error::new(
        io::ErrorKind::InvalidData,
        format!(
            "line {line} is in UTF-16 or a different encoding, or is not text: save it as UTF-8"
        ),
    ))
}

/// Strips leading byte order marks. For text that `cat` has copied from the start of a file into a
/// variable, or into the middle of a different file.
pub fn without_byte_order_mark(text: &str) -> &str {
    text.trim_start_matches('\u{feff}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_byte_order_mark_at_the_start_is_removed() {
        for (bytes, text) in [
            ("", ""),
            ("\u{feff}ö\r\n", "ö\r\n"),
            ("a\u{feff}", "a\u{feff}"),
        ] {
            assert_eq!(decode_text(bytes.as_bytes()).unwrap(), text);
        }
    }

    #[test]
    fn a_different_encoding_is_rejected_with_its_line() {
        for (bytes, line) in [
            (&b"\xff\xfea\0"[..], "line 1 "),
            (b"a\0\n\0", "line 1 "),
            (b"a\n# K\xf6ln\n", "line 2 "),
            (b"a\nb\n\xc3", "line 3 "),
        ] {
            let error = decode_text(bytes).unwrap_err().to_string();
            assert!(error.starts_with(line), "{error}");
        }
    }
}
