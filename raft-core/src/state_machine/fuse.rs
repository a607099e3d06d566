//! Makes sure that a state machine cannot ignore an I/O error while it writes or reads a snapshot.
//!
//! Ordinary code does ignore them: a `BufWriter` ignores the error of its last write, and
//! `lines().map_while(Result::ok)` takes an error for the end. A part of the state would then count
//! as the whole. So the machine gets a [`Fuse`], which remembers the first error.

use std::io::{self, ErrorKind, Read, Write};

use crate::machine_error::StateMachineError;

/// A writer or a reader that keeps failing after its first error.
pub(crate) struct Fuse<T> {
    stream: T,
    /// The kind and the text of that error.
    failure: Option<(ErrorKind, String)>,
}

impl<T> Fuse<T> {
    pub(crate) fn new(stream: T) -> Self {
        Self {
            stream,
            failure: None,
        }
    }

    /// Lets `work` use the stream. Fails if the stream has failed, whatever `work` returns.
    pub(crate) fn lend(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<(), StateMachineError>,
    ) -> Result<(), StateMachineError> {
        work(self)?;
        Ok(self.check()?)
    }

    /// Repeats the first error, if there was one.
    pub(crate) fn check(&self) -> io::Result<()> {
        match &self.failure {
            Some((kind, text)) => Err(io::Error::new(*kind, text.as_str())),
            None => Ok(()),
        }
    }

    fn call<R>(&mut self, call: impl FnOnce(&mut T) -> io::Result<R>) -> io::Result<R> {
        self.check()?;
        call(&mut self.stream).inspect_err(|error| {
            // An interrupted call has lost nothing, and callers repeat it.
            if error.kind() != ErrorKind::Interrupted {
                self.failure = Some((error.kind(), error.to_string()));
            }
        })
    }
}

impl<T: Write> Write for Fuse<T> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.call(|stream| match stream.write(bytes)? {
            0 if !bytes.is_empty() => Err(ErrorKind::WriteZero.into()),
            count => Ok(count),
        })
    }

    fn flush(&mut self) -> io::Result<()> {
        self.call(Write::flush)
    }
}

impl<T: Read> Read for Fuse<T> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.call(|stream| stream.read(into))
    }
}

#[cfg(test)]
mod tests {
    use std::io::BufWriter;

    use super::*;
    use crate::state_machine::SnapshotView;

    /// Takes one byte at a time, and fails once when it has `fails_at` of them.
    struct Flaky {
        taken: Vec<u8>,
        fails_at: usize,
        error: Option<ErrorKind>,
    }

    impl Write for Flaky {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            if let Some(kind) = self.error.take_if(|_| self.taken.len() == self.fails_at) {
                return Err(kind.into());
            }
            self.taken.push(bytes[0]);
            Ok(1)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    const STATE: &[u8] = b"the whole state";

    fn careless_view(buffer_bytes: usize) -> SnapshotView {
        SnapshotView::new(move |out| {
            let mut out = BufWriter::with_capacity(buffer_bytes, out);
            for piece in STATE.chunks(4) {
                let _ = out.write_all(piece);
            }
            Ok(())
        })
    }

    #[test]
    fn a_view_succeeds_only_if_its_writer_has_taken_every_byte() {
        for buffer_bytes in [0, 1, 5, 100] {
            for fails_at in 0..=STATE.len() {
                for kind in [ErrorKind::StorageFull, ErrorKind::Interrupted] {
                    let mut out = Flaky {
                        taken: Vec::new(),
                        fails_at,
                        error: Some(kind),
                    };
                    let written = careless_view(buffer_bytes).write(&mut out);

                    let is_whole = fails_at == STATE.len() || kind == ErrorKind::Interrupted;
                    let end = if is_whole { STATE.len() } else { fails_at };
                    assert_eq!(written.is_ok(), is_whole);
                    assert_eq!(out.taken, STATE[..end]);
                }
            }
        }
    }

    #[test]
    fn a_writer_that_takes_no_more_bytes_has_failed() {
        let mut room = [0; 3];
        assert!(careless_view(100).write(&mut room.as_mut_slice()).is_err());
    }
}
