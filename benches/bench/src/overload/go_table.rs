//! The peaks from Go's clients as a table, with a row for each client.

use super::go_clients::{GoClient, Peak};
use crate::figures::{Spread, short};

pub(super) const TITLE: &str = "peaks of writes to kv from Go's net/http; medians of the runs";
pub(super) const COLUMNS: &str = "The capacity is the writes per second of 64 closed-loop clients of the same kind. The \
columns `at N times` are the writes in time, as a multiple of it; `*` marks a rate that the load generator could not \
offer. The last two columns have a value for each of those. A probe fails after 3 s.";

/// The first row has the headings.
pub(super) fn rows(peaks: &[Peak]) -> Vec<Vec<String>> {
    let mut multiples = Vec::from_iter(peaks.iter().map(|peak| peak.multiple));
    multiples.sort_by(f64::total_cmp);
    multiples.dedup();

    let mut headings = vec!["client".to_owned(), "capacity".to_owned()];
    headings.extend(multiples.iter().map(|times| format!("at {times} times")));
    headings.extend(["time to recover", "probes on new connections"].map(String::from));

    let mut rows = vec![headings];
    for client in GoClient::ALL {
        let own = peaks.iter().filter(|peak| peak.client == client);
        let capacity = Spread::of(own.clone().map(|peak| peak.capacity_a_second));
        let cells = |cell: fn(&[&Peak]) -> String| {
            Vec::from_iter(multiples.iter().map(|multiple| {
                let runs = own
                    .clone()
                    .filter(|peak| peak.multiple.total_cmp(multiple).is_eq());
                match Vec::from_iter(runs).as_slice() {
                    [] => "-".to_owned(),
                    runs => cell(runs),
                }
            }))
        };

        let mut row = vec![client.title().to_owned(), short(capacity.median)];
        row.extend(cells(share));
        row.extend([cells(recovery).join("; "), cells(probes).join("; ")]);
        rows.push(row);
    }
    rows
}

fn share(runs: &[&Peak]) -> String {
    let share = Spread::of(runs.iter().map(|peak| peak.share_of_capacity));
    let is_limited = runs.iter().any(|peak| peak.generator_is_limit);
    let mark = if is_limited { "*" } else { "" };
    format!("{}{mark}", short(share.median))
}

fn recovery(runs: &[&Peak]) -> String {
    let seconds = runs
        .iter()
        .map(|peak| peak.recovery_seconds.unwrap_or(f64::INFINITY));
    match Spread::of(seconds).median {
        median if median.is_finite() => format!("{} s", short(median)),
        _ => "not recovered".to_owned(),
    }
}

/// Covers the probes of all runs, because a single failed one may restart a server.
fn probes(runs: &[&Peak]) -> String {
    let all = runs.iter().flat_map(|peak| &peak.probe_seconds);
    match all.clone().filter(|seconds| seconds.is_none()).count() {
        0 => {
            let longest = Spread::of(all.flatten().copied()).max;
            format!("all within {} s", short(longest))
        }
        failed => format!("{failed} of {} failed", all.count()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_has_the_medians_of_each_multiple_and_every_failed_probe() {
        let peak = |multiple, share_of_capacity, recovery_seconds, probe| Peak {
            client: GoClient::Http2,
            multiple,
            capacity_a_second: 3_000.0,
            share_of_capacity,
            sustained_share_of_capacity: 0.0,
            generator_is_limit: multiple > 3.0,
            recovery_seconds,
            probe_seconds: vec![Some(0.1), probe],
        };

        let rows = rows(&[
            peak(2.0, 1.2, Some(0.5), Some(0.4)),
            peak(4.0, 0.1, None, None),
            peak(2.0, 1.0, None, Some(0.2)),
            peak(2.0, 0.3, Some(1.5), Some(0.2)),
        ]);

        assert_eq!(rows[0][2..4], ["at 2 times", "at 4 times"]);
        assert_eq!(
            rows[1].join(" | "),
            "HTTP/2 in plain text | 3,000 | 1.00 | 0.10* | 1.50 s; not recovered | all within 0.40 s; 1 of 2 failed"
        );
        assert_eq!(rows[2][2..4], ["-", "-"]);
    }
}
