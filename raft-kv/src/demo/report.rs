//! The demo's final verdict, and its table of throughput, latency and outage.

use std::fmt;
use std::time::Duration;

use raft_admin::failure::Failure;
use raft_admin::terminal::{Table, thousands};

use super::input::Input;
use super::stream::Measured;
use crate::api::DigestReport;

/// The contents of the report.
pub(super) struct Report<'a> {
    pub(super) input: &'a Input,
    pub(super) measured: &'a Measured,
    pub(super) killed: &'a KilledLeader,
    /// The time that reading everything back took.
    pub(super) reading: Duration,
    pub(super) digests: &'a [DigestReport],
}

/// The leader that was killed, and the time that it took to catch up after its restart.
pub(super) struct KilledLeader {
    pub(super) id: u64,
    pub(super) acknowledged: u64,
    /// The leader after the kill.
    pub(super) successor: u64,
    pub(super) caught_up_after: Duration,
}

impl Report<'_> {
    /// Checks that all nodes have the same state, with every entry in it, and that the outage was
    /// measured.
    pub(super) fn verdict(&self) -> Result<(), Failure> {
        let entries = self.input.entries();
        if let Some(short) = self.digests.iter().find(|node| node.keys != entries) {
            return Err(Failure::new(format!(
                "node {} has {} keys, not {entries}",
                short.id, short.keys
            )));
        }
        let mut digests = self.digests.iter().map(|node| &node.digest);
        let first = digests.next();
        if digests.any(|digest| Some(digest) != first) {
            return Err(Failure::new("the digests differ: the nodes have diverged"));
        }
        if self.measured.outage.is_none() {
            return Err(Failure::new(
                "no other node acknowledged a write after the kill",
            ));
        }
        Ok(())
    }
}

impl fmt::Display for Report<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (input, measured, killed) = (self.input, self.measured, self.killed);
        let entries = input.entries();
        let mut table = Table::plain();
        table.row(["entries", &thousands(entries)]);
        let took = measured.took;
        table.row([
            "writes per second",
            &format!(
                "{} (in {}, including the failover)",
                rate(entries, took),
                seconds(took)
            ),
        ]);

        let at = |quantile| {
            millis(Duration::from_micros(
                measured.latency.value_at_quantile(quantile),
            ))
        };
        table.row(["latency, median", &at(0.5)]);
        table.row(["latency, p99", &at(0.99)]);

        let outage = match measured.outage {
            Some(outage) => format!(
                "{} (node {} killed after {} writes; node {} took over)",
                millis(outage),
                killed.id,
                thousands(killed.acknowledged),
                killed.successor
            ),
            None => "not measured".to_owned(),
        };
        table.row(["time without a leader", &outage]);
        let caught_up = format!("{} after its restart", seconds(killed.caught_up_after));
        table.row(["killed node caught up", &caught_up]);

        let reads = entries * self.digests.len() as u64;
        let read = format!(
            "{} values, all as written ({} per second, linearizable)",
            thousands(reads),
            rate(reads, self.reading)
        );
        table.row(["read back", &read]);

        for node in self.digests {
            table.row([&format!("digest of node {}", node.id), &node.digest]);
        }
        table.fmt(f)
    }
}

/// The warning for a build with this `opt-level`, if its figures do not show the library's speed.
pub(super) fn build_note(opt_level: &str) -> Option<&'static str> {
    let note = "these figures are from an unoptimised build; for real ones, run:\n  \
                cargo run --release -p raft-kv -- demo";
    matches!(opt_level, "0" | "1").then_some(note)
}

fn rate(count: u64, took: Duration) -> String {
    let millis = u64::try_from(took.as_millis()).unwrap_or(u64::MAX).max(1);
    thousands(count.saturating_mul(1_000) / millis)
}

fn millis(duration: Duration) -> String {
    format!("{:.1} ms", duration.as_secs_f64() * 1e3)
}

fn seconds(duration: Duration) -> String {
    format!("{:.2} s", duration.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unoptimised_build_warns_of_its_figures() {
        assert!(build_note("0").is_some());
        assert_eq!(build_note("3"), None);
    }
}
