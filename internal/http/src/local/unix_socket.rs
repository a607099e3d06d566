//! The channel of the local token on Unix: a socket, whose two ends learn each other's user from
//! the kernel.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::time::Duration;
use std::{fs, io};

use rustix::process::geteuid;
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::addresses::listeners_for;
use super::tcp_table;

/// An abstract name belongs to the network namespace, as a port does, and ends with its process.
const HAS_ABSTRACT_NAMES: bool = cfg!(any(target_os = "linux", target_os = "android"));
/// Not `temp_dir`, which differs between the node's user and root.
const PLACE: &str = if HAS_ABSTRACT_NAMES { "\0" } else { "/tmp/" };
const ROOT: u32 = 0;
const BACKLOG: i32 = 1024;
/// The pause after a failed `accept`, most likely for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
const ANSWER_BYTES_MAX: u64 = 256;
/// The time for which root waits for a different user, who may have taken the name only to stall
/// it.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct Channel {
    socket: Socket,
    path: String,
}

fn usual_path(listener: SocketAddr) -> String {
    format!("{PLACE}raft-token-{listener}")
}

impl Channel {
    pub(super) fn open(listener: SocketAddr) -> io::Result<Self> {
        let usual = usual_path(listener);
        if !HAS_ABSTRACT_NAMES {
            // This process has the port, so the file is left from a crash. If it stays, `bind`
            // fails.
            let _ = fs::remove_file(&usual);
        }

        // Any user may have taken the usual name.
        Self::bind(usual.clone()).or_else(|error| {
            let random = getrandom::u64().map_err(|_| error)?;
            Self::bind(format!("{usual}-{random:016x}"))
        })
    }

    fn bind(path: String) -> io::Result<Self> {
        let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
        socket.bind(&SockAddr::unix(&path)?)?;
        socket.listen(BACKLOG)?;
        socket.set_nonblocking(true)?;
        Ok(Self { socket, path })
    }

    /// Sends `answer` to each caller that is entitled to it. Returns only if it cannot begin.
    pub(super) async fn serve(self, answer: &str) -> io::Error {
        let socket = self.socket.try_clone().map(OwnedFd::from);
        let listener = match socket.and_then(|socket| UnixListener::from_std(socket.into())) {
            Ok(listener) => listener,
            Err(error) => return error,
        };

        loop {
            let Ok((mut caller, _)) = listener.accept().await else {
                sleep(ACCEPT_PAUSE).await;
                continue;
            };
            let user = caller.peer_cred();
            if user.is_ok_and(|user| is_entitled(user.uid(), geteuid().as_raw())) {
                // It fits into the socket's buffer, so no caller can stall this. One that has left
                // needs no answer.
                let _ = caller.write_all(answer.as_bytes()).await;
            }
        }
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        if !HAS_ABSTRACT_NAMES {
            // A file that stays does no harm.
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// The answer of the server at `address`. `None` if nobody answers this user.
pub(super) async fn read(address: SocketAddr) -> Option<String> {
    let own = geteuid().as_raw();
    let usual = listeners_for(address).map(usual_path);
    // A busy server is as slow with the request itself, and the caller limits that time.
    if let Some(answer) = read_first(&usual, Some(own)).await {
        return Some(answer);
    }

    let beginnings = usual.clone();
    let spare = spawn_blocking(move || spare_paths(&beginnings))
        .await
        .ok()?;
    if let Some(answer) = read_first(&spare, Some(own)).await {
        return Some(answer);
    }
    if own != ROOT {
        return None;
    }

    // Root trusts only the user who owns the port. If root owns it, it may have been handed to any
    // user.
    let user = spawn_blocking(move || tcp_table::user_at(address)).await;
    let user = user.ok()?.filter(|user| *user != ROOT);
    let all = [usual.as_slice(), &spare].concat();
    timeout(ANSWER_WITHIN, read_first(&all, user)).await.ok()?
}

/// Reads from the first of these sockets at which `user` listens. `None` accepts any user.
async fn read_first(paths: &[String], user: Option<u32>) -> Option<String> {
    for path in paths {
        let Ok(stream) = UnixStream::connect(path).await else {
            continue;
        };
        let server = stream.peer_cred().ok().map(|server| server.uid());
        if user.is_some() && server != user {
            continue;
        }

        let mut answer = String::new();
        let mut stream = stream.take(ANSWER_BYTES_MAX);
        if stream.read_to_string(&mut answer).await.is_ok() && !answer.is_empty() {
            return Some(answer);
        }
    }
    None
}

/// The existing sockets whose names are one of these with a random suffix. It blocks.
fn spare_paths(usual: &[String]) -> Vec<String> {
    let names: BTreeSet<String> = if HAS_ABSTRACT_NAMES {
        let table = fs::read("/proc/self/net/unix").unwrap_or_default();
        String::from_utf8_lossy(&table)
            .lines()
            .filter_map(|line| Some(line.split_once(" @")?.1.to_owned()))
            .collect()
    } else {
        let files = fs::read_dir(PLACE).into_iter().flatten();
        files
            .filter_map(|file| file.ok()?.file_name().into_string().ok())
            .collect()
    };

    let is_spare = |path: &String| {
        let mut ends = usual.iter().filter_map(|usual| path.strip_prefix(usual));
        ends.any(|end| end.starts_with('-'))
    };
    let paths = names.iter().map(|name| format!("{PLACE}{name}"));
    paths.filter(is_spare).collect()
}

fn is_entitled(client: u32, server: u32) -> bool {
    client == server || client == ROOT
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_servers_user_and_root_are_entitled_to_its_token() {
        assert!(is_entitled(1000, 1000) && is_entitled(ROOT, 1000));
        assert!(!is_entitled(1001, 1000) && !is_entitled(1000, ROOT));
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_client_reads_only_from_the_expected_user() {
        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = port.local_addr().unwrap();
        tokio::spawn(Channel::open(address).unwrap().serve("answer"));
        let (paths, own) = ([usual_path(address)], geteuid().as_raw());

        assert_eq!(tcp_table::user_at(address), Some(own));
        assert_eq!(read_first(&paths, Some(own)).await.unwrap(), "answer");
        assert_eq!(read_first(&paths, Some(own + 1)).await, None);
    }
}
