//! The steps of the references: what a program without replication would do. All of them block.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;
use std::thread;

use raft_admin::failure::{Failure, OrFail as _};

use super::cluster::MEMBERS;

/// Does `work` once for each member of a group, at the same time, because the members share the cores too.
pub(super) fn on_each_member(
    work: impl Fn(usize) -> Result<(), Failure> + Sync,
) -> Result<(), Failure> {
    let work = &work;
    thread::scope(|scope| {
        let threads = Vec::from_iter((1..=MEMBERS).map(|id| scope.spawn(move || work(id))));
        threads.into_iter().try_for_each(|thread| {
            let panicked = |_| Failure::new("the reference panicked");
            thread.join().map_err(panicked)?
        })
    })
}

pub(super) fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    fs::read(path).or_fail(|| format!("cannot read {}", path.display()))
}

pub(super) fn write_durably(path: &Path, bytes: &[u8]) -> Result<(), Failure> {
    let write = || {
        let mut file = File::create(path)?;
        file.write_all(bytes)?;
        file.sync_all()
    };
    write().or_fail(|| format!("cannot write {}", path.display()))
}
