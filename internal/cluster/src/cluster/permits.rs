//! Limits the replicas that move to this host at the same time.
//!
//! Many leaders may pick the same host, and only that host sees all their moves. So each leader
//! asks it for a permit first. A lack of room delays a move, and never redirects it.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::host::{Host, HostStatus};
use tokio::time::Instant;

use super::messages::{Claim, Grant};

/// A permit expires after this time unless the leader that holds it renews it, so a dead leader's
/// permits are freed.
const PERMITS_LAST: Duration = Duration::from_secs(10);

/// The moves to this host that are under way.
#[derive(Default)]
pub(super) struct Permits {
    /// The number of moves, by the host that leads them.
    moves: BTreeMap<u64, Lease<usize>>,
    /// The bytes reserved for each group. A reservation outlasts its move, because the free disk
    /// space reflects a new replica only after its snapshot is installed.
    bytes: BTreeMap<u64, Lease<u64>>,
}

/// An amount that stays reserved for `PERMITS_LAST` after its last renewal.
struct Lease<T> {
    amount: T,
    renewed: Instant,
}

impl<T> Lease<T> {
    fn new(amount: T) -> Self {
        Self {
            amount,
            renewed: Instant::now(),
        }
    }

    fn lasts(&self) -> bool {
        self.renewed.elapsed() < PERMITS_LAST
    }
}

/// The capacity of a host for further replicas.
pub(super) struct SpareCapacity {
    pub(super) host: u64,
    /// Why the host accepts no replicas at all.
    pub(super) closed: Option<String>,
    /// The number of further replicas that `groups_max` allows.
    pub(super) replicas: usize,
    /// The free space above the reserve.
    pub(super) bytes: u64,
    /// The maximum number of concurrent moves to the host.
    pub(super) moves_max: usize,
}

impl SpareCapacity {
    pub(super) fn of(host: &Host, status: &HostStatus) -> Self {
        let id = host.id().get();
        let replicas = host
            .limits()
            .groups_max
            .saturating_sub(status.groups.total());
        let closed = if status.disk_is_full {
            Some(format!(
                "the disk of host {id} is full: free some space, or lower its weight"
            ))
        } else if status.disk_is_stalled {
            Some(format!("the disk of host {id} has stalled: fix the disk"))
        } else if replicas == 0 {
            Some(format!(
                "host {id} has groups_max replicas: raise that limit, or lower its weight"
            ))
        } else {
            None
        };
        let free = status.disk_free.unwrap_or(u64::MAX);
        Self {
            host: id,
            closed,
            replicas,
            bytes: free.saturating_sub(host.config().disk_reserve),
            moves_max: host.limits().catch_ups_max,
        }
    }
}

impl Permits {
    /// Replaces the permits of `leader` by those for its `running` moves, and for as many `wanted` ones as fit.
    pub(super) fn grant(
        &mut self,
        leader: u64,
        running: &[Claim],
        wanted: &[Claim],
        room: &SpareCapacity,
    ) -> Grant {
        self.moves.retain(|id, it| *id != leader && it.lasts());
        let other_moves: usize = self.moves.values().map(|it| it.amount).sum();
        let mut own_moves = running.len();

        self.bytes.retain(|_, it| it.lasts());
        self.bytes
            .extend(running.iter().map(|it| (it.group, Lease::new(it.bytes))));
        for claim in wanted {
            self.bytes.remove(&claim.group);
        }
        let mut free = self
            .bytes
            .values()
            .fold(room.bytes, |free, it| free.saturating_sub(it.amount));

        let mut grant = Grant {
            closed: room.closed.clone(),
            ..Grant::default()
        };
        for claim in wanted.iter().filter(|_| room.closed.is_none()) {
            // Moves that only balance the hosts get half of the slots, so that every leader finds a
            // slot for moves that restore fault tolerance.
            let moves_max = if claim.is_repair {
                room.moves_max
            } else {
                room.moves_max.div_ceil(2)
            };
            let has_turn = other_moves + own_moves < moves_max.min(room.replicas);
            if claim.bytes > room.bytes {
                let reason = format!(
                    "the replica does not fit on the disk of host {}: free some space, or lower its weight",
                    room.host
                );
                grant.obstacles.insert(claim.group, reason);
            } else if has_turn && claim.bytes <= free {
                own_moves += 1;
                free -= claim.bytes;
                self.bytes.insert(claim.group, Lease::new(claim.bytes));
                grant.granted.insert(claim.group);
            }
        }

        self.moves.insert(leader, Lease::new(own_moves));
        grant
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOM: SpareCapacity = SpareCapacity {
        host: 9,
        closed: None,
        replicas: 100,
        bytes: 1_000,
        moves_max: 6,
    };

    /// The number of permits that a leader gets for ten such moves.
    fn granted(permits: &mut Permits, leader: u64, bytes: u64, is_repair: bool) -> usize {
        let claim = |group| Claim {
            group,
            bootstrap: None,
            epoch: 0,
            bytes,
            is_repair,
        };
        let wanted = Vec::from_iter((10 * leader..).take(10).map(claim));
        permits.grant(leader, &[], &wanted, &ROOM).granted.len()
    }

    #[tokio::test(start_paused = true)]
    async fn half_of_the_permits_are_kept_for_repairs() {
        let mut permits = Permits::default();
        assert_eq!(granted(&mut permits, 1, 0, false), 3);
        assert_eq!(granted(&mut permits, 2, 0, false), 0);
        assert_eq!(granted(&mut permits, 2, 0, true), 3);
    }

    #[tokio::test(start_paused = true)]
    async fn the_bytes_of_a_finished_move_count_until_the_disk_shows_them() {
        let mut permits = Permits::default();
        assert_eq!(granted(&mut permits, 1, 600, true), 1);
        permits.grant(1, &[], &[], &ROOM);
        assert_eq!(granted(&mut permits, 2, 600, true), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn the_bytes_of_other_leaders_count_until_their_permits_end() {
        let mut permits = Permits::default();
        assert_eq!(granted(&mut permits, 1, 400, true), 2);
        assert_eq!(granted(&mut permits, 2, 400, true), 0);
        tokio::time::advance(PERMITS_LAST).await;
        assert_eq!(granted(&mut permits, 2, 400, true), 2);
    }
}
