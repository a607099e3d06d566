//! The device below a real WAL in the simulator. It writes to real files, but can be full, tear a
//! write at a power failure, and flip a bit.

use std::fs::{self, File};
use std::io::{self, Seek, SeekFrom, Write};
use std::path::PathBuf;

use parking_lot::Mutex;
use raft_store_wal::simulated::Device;

use crate::rng::Chance;

#[derive(Debug)]
pub(super) struct SimDevice {
    /// The directory of the segments.
    directory: PathBuf,
    state: Mutex<DeviceState>,
}

/// The faults that await the next writes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Hazards {
    /// The space for all segments, in bytes. `None` if it has no limit.
    pub(super) size: Option<u64>,
    /// The power fails during the write after this many further ones.
    pub(super) writes_left: Option<u64>,
    /// The next write finds no space even within its file, as on a full copy-on-write file system.
    pub(super) rejects_overwrite: bool,
}

#[derive(Debug)]
struct DeviceState {
    hazards: Hazards,
    has_power: bool,
    chance: Chance,
}

const SECTOR_BYTES: usize = 512;
/// Each batch of WAL writes begins at a multiple of this offset.
const BLOCK_BYTES: u64 = 4096;

impl SimDevice {
    pub(super) fn new(directory: PathBuf, chance: Chance) -> Self {
        let state = Mutex::new(DeviceState {
            hazards: Hazards::default(),
            has_power: true,
            chance,
        });
        Self { directory, state }
    }

    /// Sets the next faults, and brings the power back.
    pub(super) fn set(&self, hazards: Hazards) {
        let mut state = self.state.lock();
        state.hazards = hazards;
        state.has_power = true;
    }

    pub(super) fn allow_overwrites(&self) {
        self.state.lock().hazards.rejects_overwrite = false;
    }

    pub(super) fn has_power(&self) -> bool {
        self.state.lock().has_power
    }

    fn used_bytes(&self) -> io::Result<u64> {
        let files = fs::read_dir(&self.directory)?;
        files.map(|file| Ok(file?.metadata()?.len())).sum()
    }

    /// Flips one bit, usually near the start of a block, because the rest is often padding.
    pub(super) fn flip_bit(&self) -> io::Result<()> {
        let files = fs::read_dir(&self.directory)?.map(|file| Ok(file?.path()));
        let mut files = files.collect::<io::Result<Vec<_>>>()?;
        files.sort();
        let chance = &mut self.state.lock().chance;
        let path = chance.pick(&files).ok_or(io::ErrorKind::NotFound)?;
        let mut bytes = fs::read(path)?;
        let block = chance.below(bytes.len() as u64 / BLOCK_BYTES);
        let reach = BLOCK_BYTES >> chance.between(2, 6);
        let at = block * BLOCK_BYTES + chance.below(reach);
        if let Some(byte) = usize::try_from(at).ok().and_then(|at| bytes.get_mut(at)) {
            *byte ^= 1 << chance.below(8);
        }
        fs::write(path, bytes)
    }

    /// The part of a write for which a disk of this size has room.
    fn fitting<'a>(
        &self,
        size: u64,
        file: &File,
        bytes: &'a [u8],
        at: u64,
    ) -> io::Result<&'a [u8]> {
        let length = file.metadata()?.len();
        if at + bytes.len() as u64 <= length {
            return Ok(bytes);
        }
        let room = (length + size.saturating_sub(self.used_bytes()?)).saturating_sub(at);
        let part = usize::try_from(room)
            .ok()
            .and_then(|room| bytes.get(..room));
        Ok(part.unwrap_or(bytes))
    }
}

impl Device for SimDevice {
    fn write(&self, file: &File, bytes: &[u8], at: u64) -> io::Result<()> {
        let state = &mut *self.state.lock();
        if std::mem::take(&mut state.hazards.rejects_overwrite) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let fitting = match state.hazards.size {
            Some(size) => self.fitting(size, file, bytes, at)?,
            None => bytes,
        };
        match &mut state.hazards.writes_left {
            Some(0) => {
                if std::mem::take(&mut state.has_power) {
                    tear(file, fitting, at, &mut state.chance)?;
                }
                return Err(io::Error::other("the power has failed"));
            }
            Some(left) => *left -= 1,
            None => {}
        }
        write_at(file, fitting, at)?;
        match fitting.len() == bytes.len() {
            true => Ok(()),
            false => Err(io::ErrorKind::StorageFull.into()),
        }
    }
}

/// Each sector keeps its old bytes, gets its new ones, or ends in noise.
fn tear(file: &File, bytes: &[u8], at: u64, chance: &mut Chance) -> io::Result<()> {
    for (sector, at) in bytes.chunks(SECTOR_BYTES).zip((at..).step_by(SECTOR_BYTES)) {
        let intact = match chance.below(4) {
            0 => continue,
            1 => chance.below(256),
            _ => u64::MAX,
        };
        let noisy = (0..)
            .zip(sector)
            .map(|(place, byte)| if place < intact { *byte } else { !*byte });
        write_at(file, &Vec::from_iter(noisy), at)?;
    }
    Ok(())
}

fn write_at(mut file: &File, bytes: &[u8], at: u64) -> io::Result<()> {
    file.seek(SeekFrom::Start(at))?;
    file.write_all(bytes)
}
