//! Keeps the state machines from using up the process's file descriptors. Without a free one, a
//! write to the host's store would fail and stop the host.

use crate::state_machine::StateMachineError;

/// Checks that the process has room for the files of one more state machine.
///
/// A new file gets the lowest free descriptor. So this check fails if the lowest free one is near
/// the limit, which keeps the highest descriptors in reserve.
#[cfg(target_os = "linux")]
pub(super) fn check_room() -> Result<(), StateMachineError> {
    use std::os::fd::AsRawFd as _;

    use rustix::fs::{Mode, OFlags, open};
    use rustix::io::{Errno, fcntl_dupfd_cloexec};

    const RESERVED_MAX: i32 = 64;
    let lowest = open("/", OFlags::PATH | OFlags::CLOEXEC, Mode::empty());
    let beyond_reserve = lowest.and_then(|lowest| {
        let used = lowest.as_raw_fd();
        fcntl_dupfd_cloexec(&lowest, used + RESERVED_MAX.min(used / 4))
    });
    match beyond_reserve {
        Err(Errno::INVAL | Errno::MFILE) => Err(StateMachineError::new(
            "the process is near its limit of open files: raise the limit (`ulimit -n`, or LimitNOFILE), or move \
             groups to a different host",
        )),
        Ok(_) | Err(_) => Ok(()),
    }
}

#[cfg(not(target_os = "linux"))]
#[expect(clippy::unnecessary_wraps, reason = "it can fail on Linux")]
pub(super) fn check_room() -> Result<(), StateMachineError> {
    Ok(())
}
