//! A task of the directory outlasts a panic.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use raft_core::host::{GroupInfo, Host};
use raft_core::internal::sim::start_without_threads;
use raft_core::memory::{MemoryHostStores, Network};
use raft_test_support::Last;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::timeout;

use crate::autopilot::Autopilot;
use crate::cluster::{Answer, Directory, DirectoryOptions, Environment, Request};
use crate::health::tasks::TASK_PANICKED;

/// The world of a single host. It panics at the first look for other hosts.
struct Faulty {
    has_panicked: AtomicBool,
    told: UnboundedSender<(&'static str, String)>,
}

impl Environment for Faulty {
    fn ask<'a>(
        &'a self,
        _: &'a str,
        _: &'a Request,
        _: Duration,
    ) -> BoxFuture<'a, Result<Answer, String>> {
        Box::pin(async { Err("nobody is there".to_owned()) })
    }

    fn own_url(&self) -> Option<String> {
        None
    }

    fn configured_urls(&self) -> Vec<String> {
        assert!(self.has_panicked.swap(true, Ordering::Relaxed), "injected");
        Vec::new()
    }

    fn announced_urls(&self) -> Vec<String> {
        Vec::new()
    }

    fn date(&self) -> u64 {
        0
    }

    fn tell(&self, kind: &'static str, text: String) {
        let _ = self.told.send((kind, text));
    }
}

#[tokio::test(start_paused = true)]
async fn the_directory_forms_although_its_formation_has_panicked() {
    let options = DirectoryOptions::new("a:1");
    let stores = MemoryHostStores::new().open();
    let machines = |_: &GroupInfo| Ok(Last::default());
    let builder = Host::builder(1, stores, Network::new().transport(1), machines);
    let (host, _task) = start_without_threads(options.install(builder), 0).unwrap();

    let (told, mut events) = unbounded_channel();
    let environment = Box::new(Faulty {
        has_panicked: AtomicBool::new(false),
        told,
    });
    let directory = Directory::start(host, options, Autopilot::default(), environment);

    let formed = timeout(Duration::from_secs(60), directory.ready()).await;
    formed.unwrap().unwrap();
    let text = "the task \"formation\" has panicked: injected".to_owned();
    assert_eq!(events.try_recv().unwrap(), (TASK_PANICKED, text));
}
