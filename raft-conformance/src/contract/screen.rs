//! Shortens the panic message of a failed property. An assertion may print megabytes of entries, so
//! a panic hook cuts long lines and long messages to about one screen.

use std::cell::Cell;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;
use std::thread;

const LINES_MAX: usize = 6;
const LINE_CHARS_MAX: usize = 400;

thread_local! {
    static RUNS_A_PROPERTY: Cell<bool> = const { Cell::new(false) };
}

/// Runs `property`, and catches its panic. A long message is printed in a short form.
pub(super) fn catch<T>(property: impl FnOnce() -> T) -> thread::Result<T> {
    static HOOK: Once = Once::new();
    HOOK.call_once(install_hook);

    let before = RUNS_A_PROPERTY.replace(true);
    let outcome = panic::catch_unwind(AssertUnwindSafe(property));
    RUNS_A_PROPERTY.set(before);
    outcome
}

#[expect(
    clippy::print_stderr,
    reason = "the test harness shows it with the failed test"
)]
fn install_hook() {
    let usual = panic::take_hook();
    panic::set_hook(Box::new(move |panicked| {
        // Only shorten our own panics. Other tests run on named threads, and the threads that a
        // property spawns are unnamed.
        let is_ours = RUNS_A_PROPERTY.get() || thread::current().name().is_none();
        let message = panicked.payload().downcast_ref::<String>();
        let short = message.filter(|_| is_ours).and_then(|text| shortened(text));

        match short.zip(panicked.location()) {
            Some((short, location)) => eprintln!("panicked at {location}:\n{short}"),
            None => usual(panicked),
        }
    }));
}

/// Leaves out the middle of long lines, and the lines in the middle. `None` if the message is short enough.
fn shortened(message: &str) -> Option<String> {
    let mut lines: Vec<String> = message.lines().map(shortened_line).collect();
    if lines.concat().len() <= LINES_MAX * LINE_CHARS_MAX && lines.len() <= 4 * LINES_MAX {
        let is_whole = lines.iter().eq(message.lines());
        return (!is_whole).then(|| lines.join("\n"));
    }

    if lines.len() > LINES_MAX {
        let middle = LINES_MAX / 2..lines.len() - LINES_MAX / 2;
        let note = format!("[{} more lines]", middle.len());
        lines.splice(middle, [note]);
    }
    Some(lines.join("\n"))
}

fn shortened_line(line: &str) -> String {
    let count = line.chars().count();
    if count <= LINE_CHARS_MAX {
        return line.to_owned();
    }

    let start: String = line.chars().take(LINE_CHARS_MAX / 2).collect();
    let end: String = line.chars().skip(count - LINE_CHARS_MAX / 2).collect();
    format!("{start} [{} more characters] {end}", count - LINE_CHARS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_message_stays_as_it_is() {
        assert_eq!(shortened("assertion failed\n  left: 1\n right: 2"), None);
    }

    #[test]
    fn a_long_message_keeps_its_beginning_and_its_end() {
        let wide = format!("first{}last", "é".repeat(1 << 20));
        let high = format!("first{}last", "\n".repeat(10_000));

        for message in [wide, high] {
            let short = shortened(&message).unwrap();
            assert!(short.starts_with("first") && short.ends_with("last"));
            assert!(short.chars().count() < 500 && short.lines().count() < 10);
        }
    }
}
