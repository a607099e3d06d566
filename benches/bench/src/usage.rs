//! The costs of this process so far, as the system counts them.
//!
//! The program that measures the peers compiles this file, too, so that both count alike.

use std::fs::{read_dir, read_to_string};
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Costs of all threads of this process together. Only Linux counts more than `cpu`, and only Unix
/// counts that. A cost that is not counted is zero, and must not be reported.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Usage {
    /// CPU time in user and system mode.
    pub(crate) cpu: Duration,
    /// CPU time of all processes of the machine, with that which the host gave to other machines.
    pub(crate) machine_cpu: Duration,
    /// How often a thread has stopped running, because it waited or because another one took its core.
    pub(crate) switches: u64,
    /// The system calls that read or write, except `send` and `recv`. Other calls, such as those that wait or
    /// sync, are not counted.
    pub(crate) calls: u64,
    /// The bytes that all programs wrote to the disk of the temporary files. The system's count for one process
    /// is no use: it counts a whole group of pages when one of them changes.
    pub(crate) disk_bytes: u64,
}

impl Usage {
    /// The costs until now.
    pub(crate) fn now() -> Self {
        Self {
            machine_cpu: machine_cpu(),
            disk_bytes: disk_bytes(),
            ..Self::of_process("/proc/self", cpu().unwrap_or_default())
        }
    }

    /// The costs of the process with this directory in `/proc`, without the figures of the whole machine.
    pub(crate) fn of_process(process: &str, cpu: Duration) -> Self {
        let io = read_to_string(format!("{process}/io")).unwrap_or_default();
        Self {
            cpu,
            switches: switches(process),
            calls: number(&io, "syscr") + number(&io, "syscw"),
            ..Self::default()
        }
    }

    /// Adds the costs of another process. The figures of the whole machine contain those already.
    pub(crate) fn with(self, other: Self) -> Self {
        Self {
            cpu: self.cpu + other.cpu,
            switches: self.switches + other.switches,
            calls: self.calls + other.calls,
            ..self
        }
    }

    /// The costs since `earlier`.
    pub(crate) fn since(self, earlier: Self) -> Self {
        Self {
            cpu: self.cpu.saturating_sub(earlier.cpu),
            machine_cpu: self.machine_cpu.saturating_sub(earlier.machine_cpu),
            switches: self.switches.saturating_sub(earlier.switches),
            calls: self.calls.saturating_sub(earlier.calls),
            disk_bytes: self.disk_bytes.saturating_sub(earlier.disk_bytes),
        }
    }
}

/// The CPU time of this process, if the system counts it.
pub(crate) fn cpu() -> Option<Duration> {
    #[cfg(unix)]
    return rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime)
        .try_into()
        .ok();
    #[cfg(not(unix))]
    None
}

/// The busy time of all cores together.
fn machine_cpu() -> Duration {
    let stat = read_to_string("/proc/stat").unwrap_or_default();
    let times = stat.lines().next().unwrap_or_default().split_whitespace();
    let times: Vec<u64> = times.skip(1).filter_map(|time| time.parse().ok()).collect();
    // user, nice, system, idle, iowait, irq, softirq, steal; the rest is contained in the first two.
    let busy = times.iter().take(8).enumerate();
    let busy = busy.filter(|(kind, _)| !matches!(kind, 3 | 4));
    Duration::from_millis(busy.map(|(_, time)| time * TICK_MILLIS).sum())
}

/// The bytes written to the disk that has the temporary files, if the system counts them.
fn disk_bytes() -> u64 {
    let Some(device) = temporary_device() else {
        return 0;
    };
    let device = device.map(|part| part.to_string());
    let disks = read_to_string("/proc/diskstats").unwrap_or_default();
    let mut disks = disks.lines().map(|line| line.split_whitespace());
    let disk = disks.find(|disk| disk.clone().take(2).eq(device.iter()));
    let sectors = disk.and_then(|mut disk| disk.nth(SECTORS_WRITTEN)?.parse::<u64>().ok());
    sectors.unwrap_or_default() * SECTOR_BYTES
}

/// The major and minor number by which `/proc/diskstats` names the disk of the temporary files.
fn temporary_device() -> Option<[u32; 2]> {
    #[cfg(target_os = "linux")]
    {
        let device = rustix::fs::stat(std::env::temp_dir()).ok()?.st_dev;
        Some([rustix::fs::major(device), rustix::fs::minor(device)])
    }
    #[cfg(not(target_os = "linux"))]
    None
}

/// The context switches of every thread that still runs.
fn switches(process: &str) -> u64 {
    let Ok(threads) = read_dir(format!("{process}/task")) else {
        return 0;
    };
    let statuses = threads.flatten().map(|thread| {
        // A thread that has just ended has no file any more.
        let status = read_to_string(thread.path().join("status")).unwrap_or_default();
        number(&status, "voluntary_ctxt_switches") + number(&status, "nonvoluntary_ctxt_switches")
    });
    statuses.sum()
}

/// The number on the line `name: number`, or zero.
pub(crate) fn number(text: &str, name: &str) -> u64 {
    let mut lines = text.lines().filter_map(|line| line.split_once(':'));
    let found = lines.find(|(key, _)| *key == name);
    let word = found.and_then(|(_, value)| value.split_whitespace().next());
    word.and_then(|word| word.parse().ok()).unwrap_or_default()
}

/// The column of `/proc/diskstats`.
const SECTORS_WRITTEN: usize = 9;
const SECTOR_BYTES: u64 = 512;
/// The unit of `/proc/stat`.
pub(crate) const TICK_MILLIS: u64 = 10;
