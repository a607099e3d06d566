//! The errors of certificates and their files.

use std::io;
use std::path::{Path, PathBuf};

use rustls::pki_types::pem;

/// Certificates that cannot be used. Each error names the file.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// A file cannot be read, or is not text.
    #[error("cannot read {what} from {path:?}: {source}")]
    Unreadable {
        /// The expected content.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// The error of reading it.
        source: pem::Error,
    },
    /// A PEM block is malformed, or does not belong in its file. The text never quotes the file.
    #[error("{path:?} cannot be used: line {line} {reason}")]
    #[non_exhaustive]
    Pem {
        /// The file.
        path: PathBuf,
        /// The number of the line, from 1.
        line: usize,
        /// The fault, and the remedy.
        reason: &'static str,
    },
    /// A file lacks its expected content.
    #[error("{path:?} contains no {what}")]
    Missing {
        /// The expected content.
        what: &'static str,
        /// The file.
        path: PathBuf,
    },
    /// The content of a file is corrupt, or does not fit the other files.
    #[error("{path:?} cannot be used: {source}")]
    Unusable {
        /// The file.
        path: PathBuf,
        /// The error of TLS.
        source: rustls::Error,
    },
    /// The certificate belongs to a different node, so every other node would reject this one.
    #[error("{path:?} is not the certificate of this node: {reason}")]
    AnotherNode {
        /// The file.
        path: PathBuf,
        /// The name that the certificate must have.
        reason: String,
    },
    /// The transport uses plain text and has no files to read.
    #[error("this transport sends plain text and has no certificates")]
    PlainText,
    /// The certificate has expired, so every other node would reject this one.
    #[error(
        "the certificate {path:?} expired {days} days ago, and no other node accepts it: issue a new one \
         (`raftctl certs --renew`)"
    )]
    Expired {
        /// The file.
        path: PathBuf,
        /// The whole days since then.
        days: u64,
    },
    /// A node with the same CAs and revocation lists would reject the certificate chain.
    #[error("nodes would reject the certificate {path:?}: {reason}")]
    Untrusted {
        /// The file.
        path: PathBuf,
        /// The fault, and the remedy.
        reason: String,
    },
    /// The cluster's secret cannot be read, is too short, or does not fit the other settings. The
    /// text has the remedy, and never the secret.
    #[error("{0}")]
    Secret(String),
}

pub(super) fn unusable(path: &Path) -> impl FnOnce(rustls::Error) -> TlsError {
    let path = path.to_owned();
    move |source| TlsError::Unusable { path, source }
}

/// The path of an unreadable file, as an error may show it. A user may have put a key or a secret
/// of at least `characters_min` where a path belongs. So the part of the path that does not exist
/// is hidden, unless it is too short to be one.
pub(super) fn shown_path(path: &Path, characters_min: usize) -> PathBuf {
    let existing = path.ancestors().find(|part| part.exists());
    let existing = existing.unwrap_or(Path::new(""));

    if path.as_os_str().len() - existing.as_os_str().len() < characters_min {
        path.to_owned()
    } else {
        existing.join("(not shown, because it may be a secret instead of a path)")
    }
}

impl From<TlsError> for io::Error {
    fn from(error: TlsError) -> Self {
        Self::new(io::ErrorKind::InvalidInput, error)
    }
}
