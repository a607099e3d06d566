//! The command `check` of a service names the scripts that an upgrade concerns.

use std::fmt::{Debug, Write as _};
use std::fs;
use std::sync::Arc;

use axum::Router;
use parking_lot::Mutex;
use raft_service::Service;
use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

use crate::fixture::Script;
use crate::log::program;

#[derive(Default)]
struct Messages(Mutex<String>);

impl Subscriber for Messages {
    fn event(&self, event: &Event<'_>) {
        let mut text = self.0.lock();
        event.record(&mut |_: &Field, value: &dyn Debug| writeln!(text, "{value:?}").unwrap());
    }

    fn enabled(&self, _: &Metadata<'_>) -> bool {
        true
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

#[test]
fn check_warns_of_each_script_that_was_misread_or_would_fail() {
    let options = program(&[
        "CREATE TABLE a(n);\n-- Migrate: downloads\nCREATE TABLE b(n);",
        "CREATE TABLE c(n);\n-- migrate:down\nDROP TABLE c;",
        "-- Up\nCREATE TABLE d(n);\n-- Down: drop it\nDROP TABLE d;",
    ]);
    let group = raft_sqlite::group::<Script>(options.clone());
    let groups = raft_sqlite::groups::<Script>(options);

    let place = tempfile::tempdir().unwrap();
    let file = place.path().join("node.toml");
    let data = place.path().join("data");
    let config = format!(
        "cluster = 'shop'\nid = 1\npeers.1 = {{ raft = '127.0.0.1:7001', http = '127.0.0.1:8001' }}\nhttp = '127.0.0.1:8001'\n\
         raft.transport = 'tcp'\nraft.listen = '127.0.0.1:7001'\nraft.directory = '{}'",
        data.display()
    );
    fs::write(&file, config).unwrap();

    for service in [
        Service::one_group("shop", group, Router::new()),
        Service::many_groups("shop", groups, Router::new()),
    ] {
        let messages = Arc::new(Messages::default());
        tracing::subscriber::with_default(Arc::clone(&messages), || service.check(&file)).unwrap();

        let text = messages.0.lock();
        assert!(
            text.contains("misread migration 1 (they skipped its line 3)"),
            "{text}"
        );
        assert!(
            text.contains("migration 3 fails in each database"),
            "{text}"
        );
        assert!(!text.contains("migration 2"), "{text}");
    }
}
