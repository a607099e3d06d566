//! A simulated fault: a host boots before its volume is mounted, and runs on its empty root disk.

use raft_core::memory::MemoryHostStores;

use super::world::World;

/// The volume of a host that is running without it.
pub(super) struct LateVolume {
    host: u64,
    disk: MemoryHostStores,
}

impl LateVolume {
    /// Restarts the host without its volume.
    pub(super) fn of(world: &World, host: u64) -> Self {
        world.note("starts without the volume", host);
        world.crash(host);
        let disk = world.server(host, |server| std::mem::take(&mut server.disk));
        world.start(host);
        Self { host, disk }
    }

    /// Restarts the host on its volume. Everything that the host has stored on its root disk
    /// meanwhile is gone.
    pub(super) fn mount(self, world: &World) {
        world.note("late volumes", self.host);
        world.restart(self.host, |server| server.disk = self.disk);
    }
}
