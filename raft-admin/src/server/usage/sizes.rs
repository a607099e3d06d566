//! Caches the sizes of a host's files, so that a request does not have to visit the files of every
//! idle group.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::store::StoreError;
use tokio::time::Instant;

/// The size of all files of a host. The more groups it has, the longer a measurement is reused.
#[derive(Default)]
pub(super) struct TotalSize {
    bytes: Option<u64>,
    expires: Option<Instant>,
}

/// The size of each group's own files.
#[derive(Default)]
pub(super) struct GroupSizes(BTreeMap<u64, GroupSize>);

#[derive(Clone, Copy)]
struct GroupSize {
    bytes: u64,
    committed: u64,
    /// The time at which to measure once more, even without a new entry.
    settles: Option<Instant>,
}

/// A host with this few groups is measured for every request.
const FEW_GROUPS: usize = 16;
const REUSE_PER_GROUP: Duration = Duration::from_secs(1);
const REUSE_MAX: Duration = Duration::from_secs(3_600);
/// A state machine may still change its files for this long after an entry, for example to remove a WAL.
const SETTLES_WITHIN: Duration = Duration::from_secs(60);

impl TotalSize {
    pub(super) fn get(
        &mut self,
        groups: usize,
        now: Instant,
        measure: impl FnOnce() -> Result<Option<u64>, StoreError>,
    ) -> Result<Option<u64>, StoreError> {
        if self.expires.is_none_or(|expires| expires <= now) {
            let further = u32::try_from(groups.saturating_sub(FEW_GROUPS)).unwrap_or(u32::MAX);
            self.bytes = measure()?;
            self.expires = Some(now + REUSE_MAX.min(REUSE_PER_GROUP * further));
        }
        Ok(self.bytes)
    }
}

impl GroupSizes {
    pub(super) fn of(&self, group: u64) -> u64 {
        self.0.get(&group).map_or(0, |size| size.bytes)
    }

    /// The sizes of the groups with these commit indexes. Only those that may have changed are measured.
    pub(super) fn updated(
        &self,
        committed: &BTreeMap<u64, u64>,
        now: Instant,
        measure: impl Fn(u64) -> u64,
    ) -> Self {
        let sizes = committed.iter().map(|(&group, &committed)| {
            let unchanged = self
                .0
                .get(&group)
                .filter(|size| size.committed == committed);
            let size = match unchanged {
                Some(size) if size.settles.is_none_or(|settles| now < settles) => *size,
                Some(_) | None => GroupSize {
                    bytes: measure(group),
                    committed,
                    settles: unchanged.is_none().then(|| now + SETTLES_WITHIN),
                },
            };
            (group, size)
        });
        Self(sizes.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_total_is_reused_for_longer_with_more_groups() {
        let start = Instant::now();
        for (groups, expected) in [
            (3, [0, 1, 100, 3_600]),
            (60, [0, 0, 100, 3_600]),
            (100_000, [0, 0, 0, 3_600]),
        ] {
            let mut total = TotalSize::default();
            let measured_at = [0, 1, 100, 3_600].map(|second| {
                let now = start + Duration::from_secs(second);
                total
                    .get(groups, now, || Ok(Some(second)))
                    .unwrap()
                    .unwrap()
            });
            assert_eq!(measured_at, expected);
        }
    }

    #[test]
    fn a_group_is_measured_after_an_entry_and_once_more_when_it_has_settled() {
        let start = Instant::now();
        let mut sizes = GroupSizes::default();

        let measured_at =
            [(1, 5), (2, 5), (70, 5), (900, 5), (901, 6)].map(|(second, committed)| {
                let now = start + Duration::from_secs(second);
                sizes = sizes.updated(&[(7, committed)].into(), now, |_| second);
                sizes.of(7)
            });
        assert_eq!(measured_at, [1, 1, 70, 70, 901]);
    }
}
