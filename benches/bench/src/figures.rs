//! The figures of a measurement, and their spread over several runs.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::load::Measured;
use super::usage::Usage;

/// A figure of one measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Figure {
    Rate,
    P50,
    P99,
    P999,
    Cpu,
    Switches,
    Calls,
    Messages,
    Syncs,
    DiskBytes,
    Failed,
    Others,
}

/// The least, the middle and the largest value of several runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize, Serialize)]
pub(super) struct Spread {
    pub(super) min: f64,
    pub(super) median: f64,
    pub(super) max: f64,
}

impl Figure {
    const ALL: [Self; 12] = [
        Self::Rate,
        Self::P50,
        Self::P99,
        Self::P999,
        Self::Cpu,
        Self::Switches,
        Self::Calls,
        Self::Messages,
        Self::Syncs,
        Self::DiskBytes,
        Self::Failed,
        Self::Others,
    ];

    /// The figures that this system can measure, in the order of their columns.
    pub(super) fn available() -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().filter(|figure| figure.is_available())
    }

    /// Whether this system can measure the figure. Some come from Linux's `/proc`.
    pub(super) const fn is_available(self) -> bool {
        cfg!(target_os = "linux")
            || !matches!(
                self,
                Self::Switches | Self::Calls | Self::DiskBytes | Self::Others
            )
    }

    /// The name in JSON, and the heading of the column.
    pub(super) const fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Rate => ("calls_a_second", "per second"),
            Self::P50 => ("p50_micros", "p50 us"),
            Self::P99 => ("p99_micros", "p99 us"),
            Self::P999 => ("p99_9_micros", "p99.9 us"),
            Self::Cpu => ("cpu_micros", "CPU us"),
            Self::Switches => ("context_switches", "switches"),
            Self::Calls => ("read_and_write_calls", "calls"),
            Self::Messages => ("messages", "messages"),
            Self::Syncs => ("syncs_a_node", "fsyncs"),
            Self::DiskBytes => ("disk_bytes_a_node_and_payload_byte", "disk bytes"),
            Self::Failed => ("failed", "failed"),
            Self::Others => ("cores_used_by_others", "noise"),
        }
    }

    /// The value of this figure in one measurement. `nodes` is the size of the group, and `payload` that of a write in
    /// bytes.
    pub(super) fn of(self, measured: &Measured, nodes: u16, payload: usize) -> f64 {
        let usage = &measured.usage;
        let took = measured.took.as_secs_f64().max(1e-9);
        // A count of calls is far below 2^52, so it is exact.
        let each = |cost: f64| cost / measured.calls.max(1) as f64;
        match self {
            Self::Rate => measured.calls as f64 / took,
            Self::P50 => measured.p50.as_secs_f64() * 1e6,
            Self::P99 => measured.p99.as_secs_f64() * 1e6,
            Self::P999 => measured.p99_9.as_secs_f64() * 1e6,
            Self::Cpu => each(usage.cpu.as_secs_f64() * 1e6),
            Self::Switches => each(usage.switches as f64),
            Self::Calls => each(usage.calls as f64),
            Self::Messages => each(measured.counts.messages as f64),
            Self::Syncs => each(measured.counts.syncs as f64) / f64::from(nodes),
            Self::DiskBytes => {
                each(usage.disk_bytes as f64) / payload.max(1) as f64 / f64::from(nodes)
            }
            Self::Failed => measured.failed as f64,
            Self::Others => noise(measured.usage, measured.took),
        }
    }
}

/// The number of cores that other programs have used while this one had the costs `used` within `took`.
pub(super) fn noise(used: Usage, took: Duration) -> f64 {
    let others = used.machine_cpu.saturating_sub(used.cpu);
    others.div_duration_f64(took.max(Duration::from_nanos(1)))
}

impl Spread {
    /// The spread of some values. Zero if there are none.
    pub(super) fn of(values: impl IntoIterator<Item = f64>) -> Self {
        let mut values: Vec<f64> = values.into_iter().collect();
        values.sort_by(f64::total_cmp);
        let at = |index: usize| values.get(index).copied().unwrap_or_default();
        // Further digits would only be noise.
        let rounded = |value: f64| (value * 1e3).round() / 1e3;
        let last = values.len().saturating_sub(1);
        Self {
            min: rounded(at(0)),
            // With an even number of values, the mean of the two in the middle.
            median: rounded((at(last / 2) + at(last.div_ceil(2))) / 2.0),
            max: rounded(at(last)),
        }
    }
}

/// A number with three digits, or all digits in front of the point.
pub(super) fn short(number: f64) -> String {
    let decimals = match number.abs() {
        number if number >= 100.0 || number == 0.0 => 0,
        number if number >= 10.0 => 1,
        _ => 2,
    };
    let text = format!("{number:.decimals$}");
    let (whole, fraction) = text.split_once('.').unwrap_or((&text, ""));
    let whole = whole
        .parse()
        .map_or(whole.to_owned(), raft_admin::terminal::thousands);
    match fraction {
        "" => whole,
        fraction => format!("{whole}.{fraction}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_is_in_the_middle() {
        let spread = |min, median, max| Spread { min, median, max };
        assert_eq!(Spread::of([3.0, 1.0, 8.0]), spread(1.0, 3.0, 8.0));
        assert_eq!(Spread::of([4.0, 1.0, 2.0, 9.0]), spread(1.0, 3.0, 9.0));
        assert_eq!(Spread::of([7.0]), spread(7.0, 7.0, 7.0));
        assert_eq!(Spread::of([]), Spread::default());
    }

    #[test]
    fn numbers_are_short() {
        let shown = [0.0, 0.034, 1.5, 99.96, 465_123.4].map(short);
        assert_eq!(shown, ["0", "0.03", "1.50", "100.0", "465,123"]);
    }
}
