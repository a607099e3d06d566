//! The limit of open files, which connections count against.

/// Raises the limit of this process as far as the system permits. Returns how many clients may be connected, at
/// most `wanted`, so that the store and the other nodes always have enough files left.
pub(super) fn connections_max(wanted: usize) -> usize {
    let limit = raise_limit().and_then(|files| usize::try_from(files).ok());
    let free = limit.map_or(wanted, |files| files.saturating_sub(KEPT_BACK));
    wanted.min(free).max(1)
}

/// Returns the limit that holds afterwards, or `None` if there is no limit.
#[cfg(unix)]
fn raise_limit() -> Option<u64> {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: maximum,
        maximum,
    };
    match setrlimit(Resource::Nofile, raised) {
        Ok(()) => maximum,
        Err(_) => current,
    }
}

/// Windows does not limit the open files of a process.
#[cfg(not(unix))]
fn raise_limit() -> Option<u64> {
    None
}

const KEPT_BACK: usize = 256;
