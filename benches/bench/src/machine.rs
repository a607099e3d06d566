//! Describes the machine and its load, on which the figures depend.

use std::path::Path;

use serde::Serialize;

/// The machine, as its system describes it.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Machine {
    processor: String,
    cores: usize,
    system: String,
    /// Whether temporary files, and so the data of the nodes, are in memory.
    pub(super) temporary_files_in_memory: bool,
}

/// The load averages over 1, 5 and 15 minutes, if the system tells them.
pub(super) fn load_average() -> String {
    let text = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let averages: Vec<&str> = text.split_whitespace().take(3).collect();
    match averages.is_empty() {
        true => "unknown".to_owned(),
        false => averages.join(" "),
    }
}

/// Whether the files of this directory are in memory, by the table of mounted file systems.
fn is_in_memory(directory: &Path) -> bool {
    let mounts = std::fs::read_to_string("/proc/mounts").unwrap_or_default();
    let mounts = mounts.lines().filter_map(|line| {
        let mut words = line.split_whitespace().skip(1);
        let (place, kind) = (words.next()?, words.next()?);
        directory.starts_with(place).then_some((place.len(), kind))
    });
    let nearest = mounts.max_by_key(|(length, _)| *length);
    nearest.is_some_and(|(_, kind)| kind == "tmpfs" || kind == "ramfs")
}

impl Machine {
    pub(super) fn look() -> Self {
        let processors = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
        let model = processors
            .lines()
            .find_map(|line| line.strip_prefix("model name")?.split_once(':'));
        let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
        Self {
            processor: model.map_or("unknown", |(_, name)| name.trim()).to_owned(),
            cores: std::thread::available_parallelism().map_or(1, usize::from),
            system: format!("{} {}", std::env::consts::OS, release.trim()),
            temporary_files_in_memory: is_in_memory(&std::env::temp_dir()),
        }
    }
}

impl std::fmt::Display for Machine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{}, {} cores, {}",
            self.processor, self.cores, self.system
        )
    }
}
