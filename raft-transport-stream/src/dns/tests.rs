//! The resolver with a late, failing and changing source, on a paused clock.

use std::future::pending;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use super::name::{ASK_AGAIN_EVERY, LATE_AFTER};
use super::*;

const POD: &str = "pod.test:7001";
const DIAL: Duration = Duration::from_secs(2);

/// A resolver whose lookups of one name wait for the test.
struct Fixture {
    resolver: Resolver,
    lookups: tokio::sync::Mutex<mpsc::UnboundedReceiver<Lookup>>,
}

impl Fixture {
    fn new() -> Self {
        let resolver = Resolver::new();
        let (begun, lookups) = mpsc::unbounded_channel();
        resolver.set_source("pod.test", move |lookup| begun.send(lookup).unwrap());

        Self {
            resolver,
            lookups: lookups.into(),
        }
    }

    /// With the last answer `at(1)`.
    async fn with_answer() -> Self {
        let fixture = Self::new();
        fixture.resolve_with(Ok(vec![at(1)])).await.unwrap();
        fixture
    }

    async fn lookup(&self) -> Lookup {
        let mut lookups = self.lookups.lock().await;
        let begun = timeout(DIAL, lookups.recv()).await;
        begun.expect("no lookup has begun").unwrap()
    }

    async fn resolve_with(
        &self,
        outcome: io::Result<Vec<SocketAddr>>,
    ) -> io::Result<Vec<SocketAddr>> {
        let answer = async { self.lookup().await.finish(outcome) };
        tokio::join!(self.resolver.resolve(POD), answer).0
    }

    /// Dials in a network in which only `alive` answers, after `latency`.
    async fn connect(&self, alive: SocketAddr, latency: Duration) -> Reached<SocketAddr> {
        let attempt = |remote| async move {
            if remote != alive {
                pending::<()>().await;
            }
            sleep(latency).await;
            Ok(remote)
        };

        let dial = timeout(DIAL, self.resolver.connect(POD, attempt));
        dial.await.expect("the dial has timed out").unwrap()
    }
}

fn at(last: u8) -> SocketAddr {
    SocketAddr::from(([192, 0, 2, last], 7001))
}

fn failure() -> io::Result<Vec<SocketAddr>> {
    Err(io::Error::other("SERVFAIL"))
}

#[tokio::test(start_paused = true)]
async fn one_lookup_outlives_many_dials_and_its_late_answer_serves_the_next() {
    let fixture = Fixture::new();
    for _ in 0..3 {
        timeout(DIAL, fixture.resolver.resolve(POD))
            .await
            .unwrap_err();
    }

    let lookup = fixture.lookup().await;
    assert!(fixture.lookups.lock().await.is_empty());
    lookup.finish(Ok(vec![at(1)]));

    let reached = fixture.connect(at(1), Duration::ZERO).await;
    assert!(!reached.is_fresh);
}

#[tokio::test(start_paused = true)]
async fn a_late_lookup_delays_only_the_first_dial_and_only_briefly() {
    let fixture = Fixture::with_answer().await;
    let began = Instant::now();

    for _ in 0..3 {
        assert_eq!(fixture.resolver.resolve(POD).await.unwrap(), [at(1)]);
        assert_eq!(began.elapsed(), LATE_AFTER);
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_answer_serves_while_lookups_fail_and_a_fresh_one_replaces_it() {
    let fixture = Fixture::with_answer().await;
    let began = Instant::now();

    for (outcome, expected) in [
        (failure(), 1),
        (Ok(Vec::new()), 1),
        (Ok(vec![at(2)]), 2),
        (failure(), 2),
    ] {
        assert_eq!(fixture.resolve_with(outcome).await.unwrap(), [at(expected)]);
    }
    assert_eq!(began.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn an_answer_serves_every_port_of_its_host() {
    let fixture = Fixture::with_answer().await;

    let found = fixture.resolver.resolve("pod.test:8001").await.unwrap();
    assert_eq!(found, [SocketAddr::new(at(1).ip(), 8001)]);
}

#[tokio::test(start_paused = true)]
async fn a_dial_that_hangs_at_the_last_address_follows_a_late_answer_at_once() {
    let fixture = Fixture::with_answer().await;
    let began = Instant::now();
    let answer = async {
        let lookup = fixture.lookup().await;
        sleep(2 * LATE_AFTER).await;
        lookup.finish(Ok(vec![at(2)]));
    };

    let (reached, ()) = tokio::join!(fixture.connect(at(2), Duration::ZERO), answer);
    assert!(reached.is_fresh);
    assert_eq!(began.elapsed(), 2 * LATE_AFTER);
}

#[tokio::test(start_paused = true)]
async fn a_dial_that_hangs_finds_a_pod_that_has_moved_meanwhile() {
    let fixture = Fixture::new();
    let began = Instant::now();
    let answers = async {
        fixture.lookup().await.finish(Ok(vec![at(1)]));
        fixture.lookup().await.finish(Ok(vec![at(2)]));
    };

    tokio::join!(fixture.connect(at(2), Duration::ZERO), answers);
    assert_eq!(began.elapsed(), ASK_AGAIN_EVERY);
}

#[tokio::test(start_paused = true)]
async fn a_different_answer_does_not_end_a_slow_attempt() {
    let fixture = Fixture::new();
    let answers = async {
        fixture.lookup().await.finish(Ok(vec![at(1)]));
        fixture.lookup().await.finish(Ok(vec![at(2)]));
    };

    let slow = fixture.connect(at(1), ASK_AGAIN_EVERY + LATE_AFTER);
    assert_eq!(tokio::join!(slow, answers).0.connection, at(1));
}

#[tokio::test(start_paused = true)]
async fn errors_name_dns_only_while_it_is_late_or_fails() {
    let fixture = Fixture::new();
    let explained = || fixture.resolver.explain(POD, &"timed out");

    let error = fixture.resolve_with(failure()).await.unwrap_err();
    assert_eq!(
        fixture.resolver.explain(POD, &error),
        "the DNS lookup of pod.test failed (SERVFAIL): check the name and the name servers"
    );

    timeout(DIAL, fixture.resolver.resolve(POD))
        .await
        .unwrap_err();
    assert!(explained().starts_with("timed out; the DNS lookup of pod.test has no answer yet"));

    fixture.lookup().await.finish(Ok(vec![at(1)]));
    assert_eq!(explained(), "timed out");

    fixture.resolver.resolve(POD).await.unwrap();
    assert!(explained().contains("DNS lookup of pod.test is late, so its last known address"));

    fixture.lookup().await.finish(failure());
    assert!(explained().contains("failed (SERVFAIL), so its last known address"));

    fixture.resolve_with(Ok(vec![at(1)])).await.unwrap();
    assert_eq!(explained(), "timed out");
}

#[tokio::test(start_paused = true)]
async fn a_lookup_that_is_dropped_fails_and_the_next_one_begins() {
    let fixture = Fixture::new();
    let abandon = async { drop(fixture.lookup().await) };
    let (resolved, ()) = tokio::join!(fixture.resolver.resolve(POD), abandon);
    resolved.unwrap_err();

    let found = fixture.resolve_with(Ok(vec![at(1)])).await;
    assert_eq!(found.unwrap(), [at(1)]);
}

#[test]
fn a_lookup_outlives_the_runtime_that_began_it() {
    let runtime = || {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder.enable_time().start_paused(true).build().unwrap()
    };
    let fixture = Arc::new(Fixture::new());

    let first = runtime();
    let dialer = Arc::clone(&fixture);
    first.spawn(async move { dialer.resolver.resolve(POD).await });
    let lookup = first.block_on(fixture.lookup());
    drop(first);
    lookup.finish(Ok(vec![at(1)]));

    runtime().block_on(async {
        assert_eq!(fixture.resolve_with(failure()).await.unwrap(), [at(1)]);
    });
}

/// The system rejects this name before it asks any name server.
#[tokio::test]
async fn the_outcome_of_the_system_comes_back_from_its_thread() {
    let error = Resolver::new().resolve("a\0b:1").await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::InvalidInput, "{error}");
}

#[tokio::test(start_paused = true)]
async fn only_names_are_looked_up() {
    let resolver = Resolver::new();
    for (address, expected) in [
        ("192.0.2.1:1", "192.0.2.1:1"),
        ("[::1]:1", "[::1]:1"),
        ("::1:1", "[::1]:1"),
    ] {
        let found = resolver.resolve(address).await.unwrap();
        assert_eq!(found, [expected.parse().unwrap()]);
    }

    for address in ["", "pod.test", "pod.test:http"] {
        let error = resolver.resolve(address).await.unwrap_err();
        assert!(error.to_string().contains("write HOST:PORT"), "{error}");
    }
    assert!(resolver.names().by_host.is_empty());
}

#[tokio::test(start_paused = true)]
async fn endless_names_take_bounded_memory_and_displace_no_answer() {
    let fixture = Fixture::with_answer().await;
    let name = |number| fixture.resolver.name(&format!("{number}.test"));

    for number in 0..NAMES_MAX + 10 {
        name(number).unwrap();
    }
    assert_eq!(fixture.resolver.names().by_host.len(), NAMES_MAX);
    assert_eq!(fixture.resolve_with(failure()).await.unwrap(), [at(1)]);

    // A name that is in use stays, or it could get a second lookup.
    let hosts = Vec::from_iter(fixture.resolver.names().by_host.keys().cloned());
    let _in_use = Vec::from_iter(hosts.iter().map(|host| fixture.resolver.name(host)));
    assert!(name(0).unwrap_err().to_string().contains("DNS"));
}
