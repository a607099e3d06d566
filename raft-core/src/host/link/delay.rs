//! Detects overload between two hosts, by measuring how long their heartbeats wait in queues, there
//! and back.
//!
//! Each heartbeat has its sender's time. The other host echoes the last such time, advanced by how
//! long it has kept it. So the clocks need not agree, and the measure includes the sockets, the
//! inboxes and the event loops of both hosts.

use std::time::Duration;

use super::notice::HostHeartbeat;
use crate::time::Timestamp;

#[derive(Debug, Default)]
pub(crate) struct DelayMeter {
    /// The time in the other host's last heartbeat, and the time at which that was handled.
    heard: Option<(u64, Timestamp)>,
    /// The time at which the link came up on this side, while the other host has not echoed any
    /// time yet.
    unanswered_since: Option<Timestamp>,
    /// The last round trip, in milliseconds.
    last: u64,
    /// The shortest round trip so far, in milliseconds, which estimates the network's latency.
    shortest: Option<u64>,
}

impl DelayMeter {
    /// The last round trip, without the part that the network always takes. Zero if the other
    /// host's build sends no times.
    pub(crate) fn delay(&self, timeout: Duration) -> Duration {
        // Cap the estimate, because a host that starts during an overload has seen no round trip
        // without queues.
        let network = self.shortest.unwrap_or(0).min(millis(timeout / 2));
        Duration::from_millis(self.last.saturating_sub(network))
    }

    /// Whether the delay exceeds half of the election timeout `timeout`. After the link has ended,
    /// this reflects the last measurement.
    pub(crate) fn is_delayed(&self, timeout: Duration) -> bool {
        self.delay(timeout) > timeout / 2
    }

    /// Fills in the time and the echo of an outgoing heartbeat.
    pub(crate) fn stamp(&self, now: Timestamp, timeout: Duration, heartbeat: &mut HostHeartbeat) {
        // Heartbeats arrive more often than this. If the last one is older, the next one is waiting
        // in a queue, and that time must count as delay.
        let kept_max = timeout / 2;
        let advanced =
            |(time, at): (u64, Timestamp)| time.saturating_add(millis(now.since(at).min(kept_max)));
        heartbeat.time = Some(millis(now.since(Timestamp::ZERO)));
        heartbeat.echo = self.heard.map(advanced);
    }

    /// Updates the measurement from a heartbeat that the link has accepted.
    pub(crate) fn hear(&mut self, now: Timestamp, heartbeat: &HostHeartbeat) {
        self.heard = heartbeat.time.map(|time| (time, now));
        if let Some(echo) = heartbeat.echo {
            self.last = millis(now.since(Timestamp::ZERO)).saturating_sub(echo);
            self.shortest = Some(
                self.shortest
                    .map_or(self.last, |shortest| shortest.min(self.last)),
            );
            self.unanswered_since = None;
        } else if heartbeat.time.is_some() {
            // The first round trip is still under way. Use the time so far, because a link that has
            // just come up has the most traffic.
            self.last = millis(now.since(*self.unanswered_since.get_or_insert(now)));
        }
    }

    /// Forgets the other host's time when the link has ended, because that host may come back with
    /// a different clock.
    pub(crate) fn forget_peer(&mut self) {
        self.heard = None;
        self.unanswered_since = None;
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(300);

    #[test]
    fn a_link_whose_every_round_trip_was_slow_is_delayed() {
        for (round_trip, delay) in [(140, 0), (290, 140), (4_000, 3_850)] {
            let mut meter = DelayMeter::default();
            let heartbeat = HostHeartbeat {
                time: Some(7),
                echo: Some(500),
                ..HostHeartbeat::default()
            };
            meter.hear(Timestamp::from_millis(500 + round_trip), &heartbeat);
            assert_eq!(meter.delay(TIMEOUT), Duration::from_millis(delay));
            assert_eq!(meter.is_delayed(TIMEOUT), round_trip > 300);
        }
    }

    #[test]
    fn the_wait_for_the_first_echo_counts_unless_the_other_build_tells_no_times() {
        for (time, delay) in [(Some(7), 200), (None, 0)] {
            let mut meter = DelayMeter::default();
            let heartbeat = HostHeartbeat {
                time,
                ..HostHeartbeat::default()
            };
            meter.hear(Timestamp::from_millis(500), &heartbeat);
            meter.hear(Timestamp::from_millis(700), &heartbeat);
            assert_eq!(meter.delay(TIMEOUT), Duration::from_millis(delay));
        }
    }

    #[test]
    fn only_the_time_in_queues_counts() {
        let mut own = DelayMeter::default();
        let mut other = DelayMeter::default();
        let mut heartbeat = HostHeartbeat::default();
        let at = Timestamp::from_millis;
        let other_clock = |millis| at(millis + 70_000);
        for (start, way, kept, delay) in [
            (0, 40, 5, 0),
            (1_000, 40, 120, 0),
            (2_000, 140, 5, 200),
            (3_000, 40, 450, 300),
        ] {
            own.stamp(at(start), TIMEOUT, &mut heartbeat);
            other.hear(other_clock(start + way), &heartbeat);
            other.stamp(other_clock(start + way + kept), TIMEOUT, &mut heartbeat);
            own.hear(at(start + 2 * way + kept), &heartbeat);
            assert_eq!(own.delay(TIMEOUT), Duration::from_millis(delay));
        }
    }
}
