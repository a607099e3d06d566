//! Reads and writes at a position of a file, by the names that the standard library has for them on Unix.

#[cfg(unix)]
pub(crate) use std::os::unix::fs::FileExt;

#[cfg(windows)]
pub(crate) use self::windows::FileExt;

#[cfg(windows)]
mod windows {
    use std::fs::File;
    use std::io::{self, Read, Write};
    use std::os::windows::fs::FileExt as _;

    /// Unlike on Unix, these calls move the file's cursor.
    pub(crate) trait FileExt {
        fn read_exact_at(&self, bytes: &mut [u8], at: u64) -> io::Result<()>;
        fn write_all_at(&self, bytes: &[u8], at: u64) -> io::Result<()>;
    }

    impl FileExt for File {
        fn read_exact_at(&self, bytes: &mut [u8], at: u64) -> io::Result<()> {
            Position { file: self, at }.read_exact(bytes)
        }

        fn write_all_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
            Position { file: self, at }.write_all(bytes)
        }
    }

    /// A cursor that no other thread moves.
    struct Position<'a> {
        file: &'a File,
        at: u64,
    }

    impl Read for Position<'_> {
        fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
            let count = self.file.seek_read(bytes, self.at)?;
            self.at += count as u64;
            Ok(count)
        }
    }

    impl Write for Position<'_> {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let count = self.file.seek_write(bytes, self.at)?;
            self.at += count as u64;
            Ok(count)
        }

        fn flush(&mut self) -> io::Result<()> {
            self.file.flush()
        }
    }
}
