//! Identifies the running executable by its content.

use std::fs::File;
use std::io::{self, BufReader};
use std::sync::LazyLock;

use crc32c::Crc32cWriter;

use crate::entry::build_id::BuildId;

/// A text that differs between executables. The first call reads the whole file.
pub fn fingerprint() -> &'static io::Result<String> {
    static OF_EXECUTABLE: LazyLock<io::Result<String>> = LazyLock::new(|| {
        // The link names the running file, even if a deployment has already replaced that.
        let executable =
            File::open("/proc/self/exe").or_else(|_| File::open(std::env::current_exe()?))?;
        fingerprint_of(executable)
    });

    &OF_EXECUTABLE
}

/// The build of a process that has no ledger. `None` if its executable cannot be read. Blocks.
pub(crate) fn build() -> Option<BuildId> {
    let fingerprint = fingerprint().as_ref().ok()?;
    Some(BuildId::of(fingerprint.as_bytes()))
}

/// Uses the length and the CRC, which is fast enough for the large executable of a debug build.
fn fingerprint_of(executable: impl io::Read) -> io::Result<String> {
    let mut checksum = Crc32cWriter::new(io::sink());
    let length = io::copy(
        &mut BufReader::with_capacity(64 << 10, executable),
        &mut checksum,
    )?;
    Ok(format!("{length} {}", checksum.crc32c()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_content_of_an_executable_identifies_its_build() {
        let build = |code: &str| fingerprint_of(code.as_bytes()).unwrap();
        assert_eq!(build("x + 1"), build("x + 1"));
        assert_ne!(build("x + 1"), build("x + 2"));
    }
}
