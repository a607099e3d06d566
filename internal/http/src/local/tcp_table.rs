//! Finds the process or user that owns a TCP socket, from Linux's `/proc/self/net/tcp`. The local
//! token needs this to find a server's port, and to recognize other nodes on this machine. These
//! functions block, and fail on other systems.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::addresses::{canonical, wildcard};

/// A socket of this network namespace.
struct Row {
    local: SocketAddr,
    remote: SocketAddr,
    is_listening: bool,
    user: u32,
    /// The target of a link in `/proc/PID/fd`.
    link: PathBuf,
}

const OWN_PROCESS: &str = "/proc/self";
/// `TCP_LISTEN` of the kernel.
const LISTENING: &str = "0A";

/// The address at which this process listens for the connection that it has with `client`. `None`
/// if that has ended.
pub(super) fn own_listener_of(client: SocketAddr) -> io::Result<Option<SocketAddr>> {
    let mut rows = rows()?;
    let own = open_files(Path::new(OWN_PROCESS));
    rows.retain(|row| own.contains(&row.link));

    let Some(accepted) = rows.iter().find(|row| row.remote == client) else {
        return Ok(None);
    };
    let listener = rows.iter().find(|row| row.listens_at(accepted.local));
    Ok(listener.map(|row| match row.local.ip().is_unspecified() {
        // A port for IPv6 may take IPv4 too, and this connection proves only its own family.
        true => wildcard(accepted.local),
        false => accepted.local,
    }))
}

/// The user who has opened the port at `address`.
#[cfg(unix)]
pub(super) fn user_at(address: SocketAddr) -> Option<u32> {
    let rows = rows().ok()?;
    let listener = rows.iter().find(|row| row.listens_at(address))?;
    Some(listener.user)
}

/// Whether the connection from `client` belongs to a process of this user that listens at one of
/// these addresses.
pub(super) fn is_from_process_at(
    client: SocketAddr,
    server: Option<SocketAddr>,
    listeners: &[SocketAddr],
) -> io::Result<bool> {
    let rows = rows()?;
    let is_to_server = |row: &&Row| server.is_none_or(|server| row.remote == server);
    let from_client = rows.iter().filter(|row| row.local == client);
    let connections: Vec<&Row> = from_client.filter(is_to_server).collect();
    // Connections to different servers may share a port, and then any of them could be meant.
    if connections.is_empty() || !connections.iter().all(|row| is_own_user(row.user)) {
        return Ok(false);
    }

    let is_listener = |row: &&Row| listeners.iter().any(|address| row.listens_at(*address));
    let listeners: Vec<&Row> = rows.iter().filter(is_listener).collect();
    Ok(fs::read_dir("/proc")?.flatten().any(|process| {
        let files = open_files(&process.path());
        let is_open = |row: &&Row| files.contains(&row.link);
        connections.iter().all(is_open) && listeners.iter().any(is_open)
    }))
}

fn is_own_user(user: u32) -> bool {
    #[cfg(unix)]
    let own = Some(rustix::process::geteuid().as_raw());
    #[cfg(not(unix))]
    let own = None;
    own == Some(user)
}

/// Empty if the process has ended, or may not be inspected.
fn open_files(process: &Path) -> BTreeSet<PathBuf> {
    let descriptors = fs::read_dir(process.join("fd")).into_iter().flatten();
    descriptors
        .filter_map(|descriptor| fs::read_link(descriptor.ok()?.path()).ok())
        .collect()
}

fn rows() -> io::Result<Vec<Row>> {
    let of_ipv4 = fs::read_to_string(format!("{OWN_PROCESS}/net/tcp"))?;
    // The kernel may lack IPv6.
    let of_ipv6 = fs::read_to_string(format!("{OWN_PROCESS}/net/tcp6")).unwrap_or_default();
    let lines = of_ipv4.lines().chain(of_ipv6.lines());
    Ok(lines.filter_map(Row::parse).collect())
}

impl Row {
    /// `None` for the heading.
    fn parse(line: &str) -> Option<Self> {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        let [_, local, remote, state, _, _, _, user, _, inode, ..] = fields.as_slice() else {
            return None;
        };

        Some(Self {
            local: parse_address(local)?,
            remote: parse_address(remote)?,
            is_listening: *state == LISTENING,
            user: user.parse().ok()?,
            link: format!("socket:[{inode}]").into(),
        })
    }

    fn listens_at(&self, address: SocketAddr) -> bool {
        let is_on_all = self.local.ip().is_unspecified() && self.local.port() == address.port();
        self.is_listening && (self.local == address || is_on_all)
    }
}

/// The kernel prints each four bytes of an address as a number of this machine's byte order.
fn parse_address(text: &str) -> Option<SocketAddr> {
    let (ip, port) = text.split_once(':')?;
    let mut bytes = Vec::new();
    for word in ip.as_bytes().chunks(8) {
        let word = u32::from_str_radix(std::str::from_utf8(word).ok()?, 16).ok()?;
        bytes.extend(word.to_ne_bytes());
    }

    let ip = match <[u8; 4]>::try_from(bytes) {
        Ok(ipv4) => IpAddr::from(ipv4),
        Err(bytes) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?),
    };
    Some(canonical((ip, u16::from_str_radix(port, 16).ok()?).into()))
}
