//! The channel of the local token without Unix sockets: a file in the user's own temporary
//! directory.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::{env, fs, io};

use super::addresses::listeners_for;

#[derive(Debug)]
pub(super) struct Channel {
    path: PathBuf,
}

fn path(listener: SocketAddr) -> PathBuf {
    env::temp_dir().join(format!("raft-token-{listener}").replace(':', "_"))
}

impl Channel {
    pub(super) fn open(listener: SocketAddr) -> io::Result<Self> {
        let path = path(listener);
        // This process has the port, so the file is left from a crash. A new one inherits the
        // directory's permissions.
        let _ = fs::remove_file(&path);
        fs::File::create_new(&path)?;
        Ok(Self { path })
    }

    /// Keeps `answer` in the file. Returns only if it cannot begin.
    pub(super) async fn serve(self, answer: &str) -> io::Error {
        match fs::write(&self.path, answer) {
            Ok(()) => std::future::pending().await,
            Err(error) => error,
        }
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        // A file that stays has a token that ends with this process.
        let _ = fs::remove_file(&self.path);
    }
}

/// `None` if this user runs no server there.
pub(super) async fn read(address: SocketAddr) -> Option<String> {
    let mut paths = listeners_for(address).into_iter().map(path);
    let read = move || paths.find_map(|path| fs::read_to_string(path).ok());
    tokio::task::spawn_blocking(read).await.ok()?
}
