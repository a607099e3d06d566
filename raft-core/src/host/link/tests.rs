//! Runs the two ends of a link through random faults, and pins the encoding of a heartbeat.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;

use super::notice::{self, HostHeartbeat, Notice};
use super::{Link, LinkLimits, NOTICE_BYTES_MAX};
use crate::id::{FoundingId, GroupId, RecoveryEpoch, Term};
use crate::memory::fixtures::{hex, log_id};
use crate::time::Timestamp;

/// The heartbeat interval, the election timeout and the longest delay of a message, in steps of one
/// millisecond.
const INTERVAL: u64 = 2;
const TIMEOUT: u64 = 12;
const DELAY_MAX: u64 = 20;

fn limits(window: usize) -> LinkLimits {
    LinkLimits {
        heartbeat_interval: Duration::from_millis(INTERVAL),
        election_timeout: Duration::from_millis(TIMEOUT),
        window,
        backlog: 20,
    }
}

/// The faults of one direction. The chances are in percent.
#[derive(Clone, Copy, Default)]
struct Faults {
    loss: u64,
    repetition: u64,
    delay: u64,
    /// Whether only heartbeats without notices arrive, as if the others were too large.
    loses_notices: bool,
    cut_since: Option<u64>,
}

/// The notices that one boot has queued in one generation.
#[derive(Default)]
struct Stream {
    /// For each notice: the time by which it has arrived, or the sender has left the generation.
    deadlines: Vec<u64>,
    arrived: usize,
}

/// Two ends, which are driven as a host does it, and the network between them.
struct Pair {
    seed: u64,
    rng: Pcg64Mcg,
    now: u64,
    links: [Link; 2],
    /// By the sender.
    faults: [Faults; 2],
    /// With the time of arrival, and the receiver.
    in_flight: Vec<(u64, usize, HostHeartbeat)>,
    streams: BTreeMap<(u64, u64), Stream>,
}

impl Pair {
    fn new(seed: u64, window: usize) -> Self {
        let mut rng = Pcg64Mcg::seed_from_u64(seed);
        Self {
            seed,
            links: [(); 2].map(|()| Link::new(rng.next_u64(), limits(window))),
            rng,
            now: 0,
            faults: Default::default(),
            in_flight: Vec::new(),
            streams: BTreeMap::new(),
        }
    }

    /// A pair whose link is up.
    fn linked(window: usize) -> Self {
        let mut pair = Self::new(0, window);
        pair.run(TIMEOUT);
        assert_eq!(pair.generations(), [Some(0); 2]);
        pair
    }

    fn time(&self) -> Timestamp {
        Timestamp::from_millis(self.now)
    }

    fn generations(&self) -> [Option<u64>; 2] {
        [self.links[0].up_in(), self.links[1].up_in()]
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.rng.next_u64() % bound
    }

    fn happens(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    fn change_faults(&mut self, end: usize) {
        self.faults[end] = match self.below(6) {
            0 => Faults {
                cut_since: self.faults[end].cut_since.or(Some(self.now)),
                ..Faults::default()
            },
            1 => Faults {
                loses_notices: true,
                ..Faults::default()
            },
            2 => Faults::default(),
            _ => Faults {
                loss: self.below(60),
                repetition: self.below(50),
                delay: self.below(DELAY_MAX),
                ..Faults::default()
            },
        };
    }

    /// Queues a notice whose group is its number.
    fn notify(&mut self, end: usize) {
        let (time, link) = (self.time(), &mut self.links[end]);
        let Some(generation) = link.up_in() else {
            return;
        };
        let stream = self.streams.entry((link.boot, generation)).or_default();
        let number = GroupId::new(stream.deadlines.len() as u64);
        link.notify(time, number, Notice::Ask);
        // At least one notice is acknowledged in two election timeouts.
        let deadline = self.now + link.backlog() as u64 * (2 * TIMEOUT + INTERVAL);
        stream.deadlines.push(deadline);
    }

    fn run(&mut self, steps: u64) {
        for _ in 0..steps {
            self.now += 1;
            let now = self.now;
            let arrived = self.in_flight.extract_if(.., |(at, ..)| *at <= now);
            for (_, end, heartbeat) in arrived.collect::<Vec<_>>() {
                self.receive(end, heartbeat);
            }
            for end in 0..2 {
                self.wake(end);
                self.check(end);
            }
        }
    }

    fn receive(&mut self, end: usize, mut heartbeat: HostHeartbeat) {
        let time = self.time();
        self.links[end].receive(time, &mut heartbeat);
        for (number, _) in heartbeat.notices {
            let stream = self
                .streams
                .get_mut(&(heartbeat.boot, heartbeat.generation));
            let arrived = &mut stream.unwrap().arrived;
            let seed = self.seed;
            assert_eq!(number.get(), *arrived as u64, "seed {seed}: out of order");
            assert_eq!(self.links[end].up_in(), Some(heartbeat.generation));
            *arrived += 1;
        }
    }

    fn wake(&mut self, end: usize) {
        let (time, link) = (self.time(), &mut self.links[end]);
        let is_regular = self.now.is_multiple_of(INTERVAL);
        if is_regular || link.deadline().is_some_and(|due| due <= time) {
            link.expire(time);
        }
        if is_regular {
            link.tick(time);
        }
        let faults = self.faults[end];
        while let Some(heartbeat) = self.links[end].next_heartbeat() {
            let is_lost = faults.cut_since.is_some()
                || (faults.loses_notices && !heartbeat.notices.is_empty())
                || self.happens(faults.loss);
            let copies = 1 + usize::from(self.happens(faults.repetition));
            for _ in (0..copies).filter(|_| !is_lost) {
                let at = self.now + 1 + self.below(faults.delay + 1);
                self.in_flight.push((at, 1 - end, heartbeat.clone()));
            }
        }
    }

    fn check(&self, end: usize) {
        let (link, seed) = (&self.links[end], self.seed);
        let Some(generation) = link.up_in() else {
            return;
        };
        // The time in which an end notices that the other one has gone.
        let notices = DELAY_MAX + TIMEOUT + 1;
        for (boot, allowance) in [(Some(link.boot), 0), (link.generation.peer_boot, notices)] {
            let stream = self.streams.get(&(boot.unwrap(), generation));
            let due = stream.and_then(|stream| stream.deadlines.get(stream.arrived));
            let is_in_time = due.is_none_or(|due| self.now <= due + allowance);
            assert!(is_in_time, "seed {seed}: a notice is overdue");
        }
        for (sender, allowance) in [(1 - end, notices), (end, 2 * notices)] {
            let since = self.faults[sender].cut_since;
            let is_in_time = since.is_none_or(|since| self.now <= since + allowance);
            assert!(is_in_time, "seed {seed}: a link is up in spite of a cut");
        }
    }

    fn arrived(&self) -> usize {
        self.streams.values().map(|stream| stream.arrived).sum()
    }
}

#[test]
fn notices_arrive_once_and_in_order_or_both_ends_leave_their_generation_in_time() {
    let seeds = std::env::var_os("RAFT_LONG").map_or(100, |_| 10_000);
    let (mut arrived, mut lost) = (0, 0);
    for seed in 0..seeds {
        let mut pair = Pair::new(seed, [1, 2, 5, 100][usize::try_from(seed % 4).unwrap()]);
        for _ in 0..1_000 {
            let (end, time) = (usize::from(pair.happens(50)), pair.time());
            match pair.below(400) {
                0 => pair.links[end] = Link::new(pair.rng.next_u64(), pair.links[end].limits),
                1..3 => pair.links[end].doubt(time),
                3..9 => pair.change_faults(end),
                9 => (0..25).for_each(|_| pair.notify(end)),
                10..80 => pair.notify(end),
                _ => {}
            }
            pair.run(1);
        }

        pair.faults = Default::default();
        pair.run(DELAY_MAX + 4 * TIMEOUT);
        let (generations, before) = (pair.generations(), pair.arrived());
        assert!(generations[0].is_some(), "seed {seed}: the link stays down");
        assert_eq!(generations[0], generations[1], "seed {seed}");

        (0..2).for_each(|end| pair.notify(end));
        pair.run(4 * TIMEOUT);
        assert_eq!(pair.generations(), generations, "seed {seed}");
        assert!(pair.arrived() >= before + 2, "seed {seed}");
        assert!(
            pair.links.iter().all(|link| link.backlog() == 0),
            "seed {seed}"
        );

        arrived += pair.arrived();
        lost += (pair.streams.values())
            .filter(|stream| stream.arrived < stream.deadlines.len())
            .count();
    }

    assert!(arrived > 1_000 && lost > 100, "{arrived} and {lost}");
}

#[test]
fn a_restart_ends_the_generation_before_any_timeout() {
    let mut pair = Pair::linked(1);
    pair.links[0] = Link::new(7, limits(1));
    pair.run(TIMEOUT / 2);
    assert_eq!(pair.generations(), [Some(1); 2]);
}

#[test]
fn a_broken_connection_ends_a_link_early_only_if_the_other_end_is_silent() {
    let mut pair = Pair::linked(1);
    for (cut_since, generation) in [(None, Some(0)), (Some(pair.now), None)] {
        pair.faults[1].cut_since = cut_since;
        pair.run(2);
        let time = pair.time();
        pair.links[0].doubt(time);
        pair.run(2 * INTERVAL);
        assert_eq!(pair.links[0].up_in(), generation);
    }
}

#[test]
fn a_pause_of_the_host_postpones_the_end_of_a_link_only_once() {
    let [mut link, _] = Pair::linked(1).links;
    for (millis, is_up) in [(1_000, true), (2_000, false)] {
        let now = Timestamp::from_millis(millis);
        link.allow_for_pause(now);
        link.expire(now);
        assert_eq!(link.is_up(), is_up);
    }
}

#[test]
fn heartbeats_are_bounded_by_the_window_and_by_their_size() {
    let [mut link, _] = Pair::linked(4).links;
    let third = NOTICE_BYTES_MAX / 3;
    for size in [third, third, 2 * NOTICE_BYTES_MAX, third, 1] {
        let notice = Notice::Create(vec![0; size].into());
        link.notify(Timestamp::ZERO, GroupId::new(1), notice);
    }
    let sent = std::iter::from_fn(|| link.next_heartbeat())
        .map(|heartbeat| (heartbeat.first, heartbeat.notices.len()));
    assert_eq!(sent.collect::<Vec<_>>(), [(0, 2), (2, 1), (3, 1)]);
}

#[test]
fn extreme_numbers_in_a_heartbeat_cause_no_panic() {
    let extremes = |bits: u32| [0, 1, 2, 3].map(|bit| u64::MAX * u64::from(bits >> bit & 1));
    for [generation, round, acknowledged, first] in (0..16).map(extremes) {
        let [mut link, other] = Pair::linked(2).links;
        link.notify(Timestamp::ZERO, GroupId::new(1), Notice::Ask);
        for boot in [other.boot, 0] {
            let mut heartbeat = HostHeartbeat {
                boot,
                generation,
                round,
                hears: Some(link.boot),
                acknowledged,
                first,
                ..every_notice()
            };
            link.receive(Timestamp::ZERO, &mut heartbeat);
            while link.next_heartbeat().is_some() {}
        }
    }
}

fn every_notice() -> HostHeartbeat {
    let founding = Some(FoundingId::new(0x0f0e_0d0c_0b0a_0908));
    let notices = [
        Notice::Follows(Term::new(11)),
        Notice::Ends(Term::new(12)),
        Notice::Unknown,
        Notice::Create(Bytes::from_static(b"origin")),
        Notice::Present,
        Notice::Ask,
        Notice::Removed(notice::Removal {
            founding,
            epoch: RecoveryEpoch::new(13),
            as_of: log_id(14, 15),
        }),
        Notice::Destroyed(founding, RecoveryEpoch::new(16)),
        Notice::Destroyed(None, RecoveryEpoch::new(17)),
    ];

    HostHeartbeat {
        boot: 0x0807_0605_0403_0201,
        generation: 2,
        round: 300,
        hears: Some(4),
        acknowledged: 5,
        first: 6,
        notices: (0x21..).map(GroupId::new).zip(notices).collect(),
        wants_answer: true,
        is_needed: false,
        is_draining: true,
        revision: 1,
        condition: Some(notice::HostCondition {
            shared_groups: 18,
            is_electing: true,
            disk_is_full: false,
            disk_is_stalled: true,
        }),
        time: Some(19),
        echo: None,
    }
}

#[test]
fn the_bytes_of_a_heartbeat_are_those_of_protocol_4() {
    let encoded = every_notice().encode();
    // Two lines of numbers, a line for each notice, the flags, and the fields of revision 1.
    let expected = [
        "010203040506070802000000000000002c01000000000000",
        "010400000000000000050000000000000006000000000000000900000000000000",
        "2100000000000000000000000b00000000000000",
        "2200000000000000010000000c00000000000000",
        "230000000000000002000000",
        "24000000000000000300000006000000000000006f726967696e",
        "250000000000000004000000",
        "260000000000000005000000",
        "2700000000000000060000000108090a0b0c0d0e0f0d000000000000000e000000000000000f00000000000000",
        "2800000000000000070000000108090a0b0c0d0e0f1000000000000000",
        "290000000000000007000000001100000000000000",
        "010001",
        "010112000000010001",
        "01130000000000000000",
    ];
    assert_eq!(hex(&encoded), expected.concat());
    assert_eq!(HostHeartbeat::decode(&encoded), Some(every_notice()));
}

#[test]
fn a_heartbeat_may_grow_at_its_end() {
    let encoded = every_notice().encode();
    let grown = [&encoded[..], b"a later field"].concat();
    assert_eq!(HostHeartbeat::decode(&grown), Some(every_notice()));
    assert_eq!(HostHeartbeat::decode(&encoded[..100]), None);
    let earlier = HostHeartbeat::decode(&encoded[..encoded.len() - 19]).unwrap();
    assert_eq!((earlier.revision, earlier.condition), (0, None));
}

#[test]
fn no_notice_is_larger_than_its_estimate() {
    let largest = Notice::Removed(notice::Removal {
        founding: Some(FoundingId::new(u64::MAX)),
        epoch: RecoveryEpoch::new(u64::MAX),
        as_of: log_id(u64::MAX, u64::MAX),
    });
    let mut heartbeat = HostHeartbeat::default();
    for notice in [largest, Notice::Create(vec![0; 70_000].into())] {
        let (before, estimate) = (heartbeat.encode().len(), notice.bytes());
        heartbeat.notices.push((GroupId::new(u64::MAX), notice));
        assert!(heartbeat.encode().len() - before <= estimate);
    }
}

#[test]
fn the_bytes_of_the_later_notices_are_those_of_revision_1() {
    use crate::host::catalog::{Cause, Tombstone};
    use crate::id::{Incarnation, LogIndex, NodeId};

    let founding = Some(FoundingId::new(1));
    let epoch = RecoveryEpoch::new(2);
    let last = crate::memory::fixtures::link(3, 4, 5);
    let incarnation = Incarnation::new(6);
    let introduction = notice::Introduction {
        incarnation,
        origin: Bytes::from_static(b"origin"),
    };
    let cause = Cause::DestroyedBy {
        node: NodeId::new(7),
        incarnation,
        membership_at: last.id,
    };
    let notices = [
        Notice::FollowsAs {
            term: Term::new(8),
            label: 9,
        },
        Notice::Identify(Some(introduction.clone())),
        Notice::Identity(introduction),
        Notice::AskAfter {
            committed: crate::memory::fixtures::link(1, 2, 3),
            last,
        },
        Notice::RemovedAfter {
            removal: notice::Removal {
                founding,
                epoch,
                as_of: log_id(10, 11),
            },
            membership: LogIndex::new(12),
            holds: Some(last),
        },
        Notice::Destroy(Tombstone {
            founding,
            epoch,
            cause,
        }),
        Notice::Tombstone(Tombstone {
            founding,
            epoch,
            cause,
        }),
        Notice::Corrupt { serial: 13 },
        Notice::Replaceable {
            serial: 14,
            founding,
            epoch,
        },
        Notice::Committed(Box::new(notice::RelayedHeartbeat {
            epoch,
            founding,
            incarnation,
            term: Term::new(15),
            commit: last,
            acknowledged: Some(crate::message::Acknowledged {
                incarnation,
                through: LogIndex::new(16),
            }),
        })),
        Notice::AskThese(vec![(17.into(), "a".to_owned())]),
    ];
    let encoded = notices.map(|notice| {
        let bytes = crate::codec::encode("notice", &notice).unwrap();
        assert!(size_of::<GroupId>() + bytes.len() <= notice.bytes());
        hex(&bytes)
    });
    let expected = [
        "08000000080000000000000009000000",
        "0900000001060000000000000006000000000000006f726967696e",
        "0a000000060000000000000006000000000000006f726967696e",
        "0b000000010000000000000002000000000000000300000003000000000000000400000000000000\
         05000000",
        "0c00000001010000000000000002000000000000000a000000000000000b000000000000000c0000\
         0000000000010300000000000000040000000000000005000000",
        "0d000000010100000000000000020000000000000004000000070000000000000006000000000000\
         0003000000000000000400000000000000",
        "0e000000010100000000000000020000000000000004000000070000000000000006000000000000\
         0003000000000000000400000000000000",
        "0f0000000d000000",
        "100000000e0000000101000000000000000200000000000000",
        "11000000020000000000000001010000000000000006000000000000000f00000000000000030000\
         00000000000400000000000000050000000106000000000000001000000000000000",
        "1200000001000000000000001100000000000000010000000000000061",
    ];
    assert_eq!(encoded, expected);
}
