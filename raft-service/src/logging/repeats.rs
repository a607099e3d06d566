//! Limits the rate of repeated warnings, so that a failing peer or client cannot flood the log.

use std::collections::BTreeMap;
use std::fmt::{Debug, Write as _};
use std::sync::Arc;

use parking_lot::Mutex;
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// Counts the warnings and errors of one period. Those that differ only in numbers, such as ports, are of one kind.
#[derive(Clone, Debug, Default)]
pub(super) struct Repeats(Arc<Mutex<BTreeMap<String, Seen>>>);

#[derive(Debug, Default)]
struct Seen {
    count: u64,
    last: String,
}

impl Repeats {
    fn admit(&self, text: String) -> bool {
        let mut kinds = self.0.lock();
        let mut kind = text.replace(|char: char| char.is_ascii_digit(), "");
        if kinds.len() >= KINDS_MAX && !kinds.contains_key(&kind) {
            kind.clear();
        }
        let seen = kinds.entry(kind).or_default();
        seen.count += 1;
        seen.last = text;
        seen.count <= BURST
    }

    /// Begins the next period. Returns the number of suppressed messages of each kind, and the last one.
    pub(super) fn next_period(&self) -> Vec<(u64, String)> {
        let kinds = std::mem::take(&mut *self.0.lock()).into_values();
        let suppressed = kinds.filter(|seen| seen.count > BURST);
        suppressed
            .map(|seen| (seen.count - BURST, seen.last))
            .collect()
    }
}

impl<S: Subscriber> Layer<S> for Repeats {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let about = event.metadata();
        // This crate's own messages answer an operator, or count what was suppressed.
        if *about.level() > Level::WARN || about.target().starts_with("raft_service::") {
            return true;
        }
        let mut text = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| {
            // Writing to a string cannot fail.
            let _ = match field.name() {
                "message" => write!(text, " {value:?}"),
                name => write!(text, " {name}={value:?}"),
            };
        });
        self.admit(text.trim_start().to_owned())
    }
}

/// The messages of one kind that are written in each period.
const BURST: u64 = 5;
/// Further kinds count as one.
const KINDS_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;
    use crate::logging::json::JsonLines;
    use crate::logging::queue::Queue;

    #[test]
    fn a_flood_of_one_warning_is_summarized_and_hides_no_other() {
        let (repeats, queue) = (Repeats::default(), Arc::new(Queue::default()));
        let log = tracing_subscriber::registry().with(repeats.clone());
        let _log = tracing::subscriber::set_default(log.with(JsonLines(Arc::clone(&queue))));
        let written = || {
            let mut out = Vec::new();
            queue.write_to(&mut out, std::time::Duration::ZERO);
            String::from_utf8(out).unwrap()
        };
        for port in 0..100 {
            tracing::warn!(target: "peer", port, "rejected");
            tracing::info!(target: "peer", "elected");
        }
        tracing::warn!(target: "peer", "disk full");
        let text = written();
        let counts = ["rejected", "elected", "disk full"].map(|word| text.matches(word).count());
        assert_eq!(counts, [5, 100, 1]);
        assert_eq!(repeats.next_period(), [(95, "rejected port=99".into())]);
        tracing::warn!(target: "peer", port = 1, "rejected");
        assert!(written().contains("rejected"));
    }

    #[test]
    fn warnings_that_all_differ_take_bounded_memory() {
        let repeats = Repeats::default();
        let admitted = (1..1000).filter(|length| repeats.admit("x".repeat(*length)));
        assert_eq!(admitted.count(), KINDS_MAX + 5);
        assert_eq!(repeats.0.lock().len(), KINDS_MAX + 1);
    }
}
