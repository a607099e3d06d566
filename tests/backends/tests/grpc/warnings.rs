//! Collects the warnings of each test whose tasks run on one thread.

use std::cell::RefCell;
use std::io::{self, Write};
use std::sync::Once;

use tracing_subscriber::filter::LevelFilter;

thread_local! {
    static LINES: RefCell<Vec<String>> = RefCell::default();
}

pub(crate) struct Warnings(());

impl Warnings {
    pub(crate) fn collect() -> Self {
        static INSTALLED: Once = Once::new();
        INSTALLED.call_once(|| {
            tracing_subscriber::fmt()
                .with_max_level(LevelFilter::WARN)
                .with_writer(|| Self(()))
                .init();
        });
        Self(())
    }

    /// Checks that there was exactly one warning, and that it has this text.
    #[track_caller]
    pub(crate) fn only(self, text: &str) {
        let lines = LINES.take();
        assert!(
            matches!(lines.as_slice(), [line] if line.contains(text)),
            "{lines:#?}"
        );
    }

    /// Checks that some warning has this text.
    #[track_caller]
    pub(crate) fn any(self, text: &str) {
        let lines = LINES.take();
        assert!(lines.iter().any(|line| line.contains(text)), "{lines:#?}");
    }

    #[track_caller]
    pub(crate) fn none(self) {
        assert_eq!(LINES.take(), [""; 0]);
    }
}

impl Write for Warnings {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        LINES.with_borrow_mut(|lines| lines.push(String::from_utf8_lossy(line).into()));
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
