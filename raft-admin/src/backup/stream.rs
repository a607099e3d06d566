//! Backup files as asynchronous streams.

use std::io::{self, Cursor, Read, Write};

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::{BoxStream, try_unfold};

use super::file::{Header, Hosted};
use crate::erased::spawn_blocking;

const PIECE_BYTES: usize = 256 << 10;

/// The bytes of a file. The stream ends after an error.
pub(crate) type Pieces = BoxStream<'static, io::Result<Bytes>>;

/// A backup file as a stream of known length.
pub(crate) struct BackupStream {
    /// The size of the whole file, in bytes.
    pub(crate) length: u64,
    pub(crate) pieces: Pieces,
}

impl BackupStream {
    /// The file with this header and these bytes of the state machine.
    pub(crate) fn new(
        header: &Header,
        hosted: Option<&Hosted>,
        state: impl Read + Send + 'static,
    ) -> io::Result<Self> {
        let line = header.to_line(hosted)?;
        Ok(Self {
            length: (line.len() as u64).saturating_add(header.backup.snapshot.size),
            pieces: pieces(Cursor::new(line).chain(state)),
        })
    }
}

/// Reads `data` on the runtime's blocking threads. No thread waits for a slow consumer.
pub(crate) fn pieces(data: impl Read + Send + 'static) -> Pieces {
    pieces_of_any(Box::new(data))
}

fn pieces_of_any(data: Box<dyn Read + Send>) -> Pieces {
    let next = async |mut data| {
        let read = spawn_blocking(move || {
            let mut piece = Vec::with_capacity(PIECE_BYTES);
            Read::take(&mut data, PIECE_BYTES as u64).read_to_end(&mut piece)?;
            Ok((!piece.is_empty()).then(|| (piece.into(), data)))
        });
        read.await?
    };
    try_unfold(data, next).boxed()
}

/// Writes and flushes `piece` on a blocking thread, and gives `out` back.
pub(crate) async fn write_piece<W: Write + Send + 'static>(
    mut out: W,
    piece: Bytes,
) -> io::Result<W> {
    spawn_blocking(move || {
        out.write_all(&piece)
            .and_then(|()| out.flush())
            .map(|()| out)
    })
    .await?
}
