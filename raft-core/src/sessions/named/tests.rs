//! Named requests, from the client to the table.

use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::memory::fixtures::log_id;
use crate::node::{Applied, ProposeError, SessionUsage};
use crate::sessions::origin::Origin;
use crate::sessions::reply::Reply;
use crate::sessions::request::{Once, Request, USAGE};
use crate::sessions::room::TableLimit;
use crate::sessions::tests::{meta, replies};
use crate::sessions::*;
use crate::snapshot::SnapshotMeta;
use crate::state_machine::{Committed, SnapshotView, StateMachine, StateMachineError};
use crate::time::ClusterTime;

/// Responds with the command, and records it.
#[derive(Default)]
struct Echo(Vec<Bytes>);

impl StateMachine for Echo {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        let commands: Vec<Bytes> = batch.iter().map(|each| each.command.clone()).collect();
        self.0.extend(commands.clone());
        Ok(commands)
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(Bytes::new()))
    }

    fn restore(&mut self, _: &SnapshotMeta, _: &mut dyn Read) -> Result<(), StateMachineError> {
        Ok(())
    }

    fn backup_kind(&self) -> String {
        "its own kind".into()
    }
}

/// A group of one replica, which applies each proposal at once.
#[derive(Clone)]
struct Group(Arc<Mutex<(Sessions<Echo>, Vec<Committed>)>>);

impl Group {
    fn new() -> Self {
        Self(Arc::new(Mutex::new((
            Sessions::new(Echo::default()),
            Vec::new(),
        ))))
    }

    fn usage(&self) -> SessionUsage {
        self.0.lock().0.meter().usage()
    }

    async fn named(
        &self,
        name: u128,
        command: &'static str,
        limits: NamedLimits,
    ) -> Result<Bytes, SessionError> {
        execute_named_with(self, name, command, limits, ClusterTime::ZERO, WITHIN).await
    }

    /// Executes new names until the table is full, and returns their number.
    async fn fill(&self, limits: NamedLimits) -> u64 {
        for name in 0..10_000 {
            if let Err(error) = self.named(name.into(), "12345678", limits).await {
                assert!(matches!(error, SessionError::TooManySessions), "{error}");
                return name;
            }
        }
        unreachable!("the table has no limit")
    }
}

impl Proposer for Group {
    async fn propose(&self, command: Bytes, _: Duration) -> Result<Applied, ProposeError> {
        let (machine, log) = &mut *self.0.lock();
        let entry = committed(log.len() as u64 + 1, 0, command);
        let response = machine
            .apply(std::slice::from_ref(&entry))
            .unwrap()
            .remove(0);
        let applied = Applied {
            id: entry.id,
            response,
        };
        log.push(entry);
        Ok(applied)
    }
}

const WITHIN: Duration = Duration::from_secs(1);
/// Room for 1,000 of the largest responses.
const SMALL: NamedLimits = NamedLimits {
    lifetime: Duration::from_secs(10),
    response_bytes_max: 100,
    table_bytes_max: 300_000,
};

fn one_session() -> SessionLimits {
    SessionLimits {
        sessions_max: 1,
        ..SessionLimits::default()
    }
}

fn committed(index: u64, micros: u64, command: Bytes) -> Committed {
    Committed {
        id: log_id(1, index),
        time: ClusterTime::from_micros(micros),
        command,
    }
}

fn once(token: u128, until: u64, sessions_max: u32, command: &'static str) -> Request {
    let once = Once {
        token,
        until: ClusterTime::from_micros(until),
        sessions_max,
        response_bytes_max: 4,
    };
    let command = command.into();
    Request::Once { once, command }
}

/// The requests as entries, one in each microsecond.
fn log(requests: &[Request]) -> Vec<Committed> {
    let entry = |(index, request): (u64, &Request)| committed(index, index, request.encode());
    (1..).zip(requests).map(entry).collect()
}

fn bytes_of(view: SnapshotView) -> Vec<u8> {
    let mut bytes = Vec::new();
    view.write(&mut bytes).unwrap();
    bytes
}

#[tokio::test]
async fn a_full_table_rejects_new_names_and_nothing_else() {
    let group = Group::new();
    let count = group.fill(SMALL).await;
    assert!(count > 1_000, "small responses take less room: {count}");
    let usage = group.usage();
    assert_eq!(
        (usage.named_requests, usage.named_bytes),
        (count, count * 208)
    );
    assert!(usage.named_bytes <= SMALL.table_bytes_max);
    assert_eq!(group.named(0, "12345678", SMALL).await.unwrap(), "12345678");
    let limits = one_session();
    let session = SessionClient::open(group.clone(), limits, WITHIN)
        .await
        .unwrap();
    assert_eq!(session.execute("a", WITHIN).await.unwrap(), "a");
    let second = SessionClient::open(group.clone(), limits, WITHIN).await;
    assert!(matches!(second, Err(SessionError::TooManySessions)));
}

#[tokio::test]
async fn sessions_take_no_room_of_named_requests() {
    let group = Group::new();
    for _ in 0..1_024 {
        let opened = SessionClient::open(group.clone(), SessionLimits::default(), WITHIN);
        opened.await.unwrap();
    }
    assert!(group.fill(SMALL).await > 1_000);
}

#[tokio::test]
async fn the_number_of_sessions_does_not_limit_named_requests() {
    let group = Group::new();
    let limits = one_session();
    for name in 0..3 {
        let executed = execute_named(&group, name, "a", limits, ClusterTime::ZERO, WITHIN);
        executed.await.unwrap();
    }
    assert_eq!(group.usage().named_requests, 3);
}

#[test]
fn the_defaults_have_room_for_a_thousand_requests_a_second() {
    let defaults = NamedLimits::default();
    let first = u64::from(TableLimit::Named(defaults).first_limit());
    assert!(first > 1_000 * defaults.lifetime.as_secs());
    let of_sessions = NamedLimits {
        response_bytes_max: SessionLimits::default().response_bytes_max,
        ..defaults
    };
    let an_hour = 1_000 * SessionLimits::default().lifetime.as_secs();
    for (limits, named_requests, response_bytes) in
        [(defaults, 7_000 * 600, 50), (of_sessions, an_hour, 90)]
    {
        let usage = SessionUsage {
            sessions: 10_000,
            named_requests,
            named_bytes: named_requests * (200 + response_bytes),
        };
        assert!(
            TableLimit::Named(limits).limit(usage).is_some(),
            "{usage:?}"
        );
    }
}

#[tokio::test]
async fn a_name_with_a_different_command_is_an_error_also_after_a_snapshot() {
    let group = Group::new();
    group.named(7, "a", SMALL).await.unwrap();
    for is_restored in [false, true] {
        if is_restored {
            let machine = &mut group.0.lock().0;
            let bytes = bytes_of(machine.snapshot().unwrap());
            machine
                .restore(&meta(&bytes), &mut bytes.as_slice())
                .unwrap();
        }
        let error = group.named(7, "b", SMALL).await.unwrap_err();
        assert!(matches!(error, SessionError::NameReused), "{error}");
        assert_eq!(group.named(7, "a", SMALL).await.unwrap(), "a");
    }
    assert_eq!(group.0.lock().0.machine().0, ["a"]);
}

#[tokio::test]
async fn a_retry_needs_the_same_command_or_the_same_request_also_after_a_snapshot() {
    let group = Group::new();
    let execute = async |request_hash, command: &'static str| {
        let now = ClusterTime::from_micros(123_456);
        execute_named_from(&group, 7, request_hash, command, SMALL, now, WITHIN).await
    };
    execute(1, "a").await.unwrap();
    {
        let (machine, log) = &mut *group.0.lock();
        assert_eq!(log.len(), 1);
        let bytes = bytes_of(machine.snapshot().unwrap());
        machine
            .restore(&meta(&bytes), &mut bytes.as_slice())
            .unwrap();
    }

    assert_eq!(execute(1, "b").await.unwrap(), "a");
    assert_eq!(execute(2, "a").await.unwrap(), "a");
    let error = execute(2, "b").await.unwrap_err();
    assert!(matches!(error, SessionError::NameReused), "{error}");
    assert_eq!(group.0.lock().0.machine().0, ["a"]);
}

/// A replica that does not know lookups takes one for an expired request, and must end with the
/// same state.
#[test]
fn a_lookup_changes_nothing() {
    let origin = Origin::of_hash(u64::MAX);
    let deadline = origin.deadline(ClusterTime::from_micros(9_900_000));
    assert_eq!(deadline.as_micros(), 10_551_615);
    let lookup = |name| Request::Once {
        once: origin.lookup(name),
        command: "b".into(),
    };
    let log = log(&[once(7, deadline.as_micros(), 9, "a"), lookup(7), lookup(8)]);

    let mut machine = Sessions::new(Echo::default());
    let first = Reply::Applied("a".into());
    assert_eq!(
        replies(&mut machine, &log),
        [first.clone(), first, Reply::Expired]
    );
    assert_eq!(machine.machine().0, ["a"]);

    let mut without = Sessions::new(Echo::default());
    without.apply(&log[..1]).unwrap();
    assert_eq!(
        bytes_of(machine.snapshot().unwrap()),
        bytes_of(without.snapshot().unwrap())
    );
}

/// Such requests count both tables, and do not compare commands.
#[test]
fn requests_of_a_released_client_get_the_released_replies_and_the_released_snapshot() {
    let open = Request::Open(one_session());
    let requests = [
        once(7, 9, 1, "a"),
        once(7, 9, 1, "b"),
        once(8, 9, 1, "c"),
        open,
    ];

    let mut machine = Sessions::new(Echo::default());
    let (first, full) = (Reply::Applied("a".into()), Reply::TooManySessions);
    let expected = [first.clone(), first, full.clone(), full];
    assert_eq!(replies(&mut machine, &log(&requests)), expected);

    let (one, small_one) = (1_u64.to_le_bytes(), 1_u32.to_le_bytes());
    let record = [
        &one[..],             // The entry.
        &one,                 // The lifetime.
        &small_one,           // The limit.
        &small_one,           // The window.
        &4_u32.to_le_bytes(), // The largest response.
        &9_u64.to_le_bytes(), // The deadline.
        &one,                 // The floor.
        &small_one,           // The number of answers.
        &one,                 // The sequence of the answer.
        &small_one,           // Its length.
        b"a",
        &7_u128.to_le_bytes(), // The name.
    ];
    let snapshot = bytes_of(machine.snapshot().unwrap());
    assert_eq!(snapshot[20..snapshot.len() - 4], record.concat());
}

/// The rule by which stored entries replay, for a log in which nothing expires: a request is
/// admitted if its name is new, and there are fewer sessions and names than its limit.
#[tokio::test]
async fn a_released_replica_admits_the_same_requests_of_a_new_client() {
    let group = Group::new();
    group.fill(SMALL).await;
    group.named(0, "different", SMALL).await.unwrap_err();
    let limits = one_session();
    SessionClient::open(group.clone(), limits, WITHIN)
        .await
        .unwrap();

    let (machine, log) = &*group.0.lock();
    let (mut names, mut entries, mut applied) = (Vec::new(), 0, Vec::new());
    for entry in log {
        assert!(
            matches!(entry.command[8..10], [2, 1..=6]),
            "an unknown format"
        );
        match Request::decode(&entry.command).unwrap() {
            Request::Open(limits) if entries < limits.sessions_max => entries += 1,
            Request::Once { once, command }
                if !names.contains(&once.token) && entries < once.sessions_max =>
            {
                names.push(once.token);
                applied.push(command);
                entries += 1;
            }
            _ => {}
        }
    }

    assert_eq!(
        (machine.count(), &machine.machine().0),
        (entries as usize, &applied)
    );
}

#[test]
fn replies_do_not_depend_on_where_batches_end() {
    let (usage, compares) = (
        Request::KeepAlive(USAGE),
        Once::comparing_limit(1_000).unwrap(),
    );
    let log = log(&[
        once(1, 6, compares, "abc"),
        once(1, 6, compares, "xyz"),
        once(2, 99, compares, "too large"),
        once(3, 99, compares, "ab"),
        usage.clone(),
        once(4, 7, compares, "abcd"),
        usage,
    ]);

    let whole = replies(&mut Sessions::new(Echo::default()), &log);
    let used = |named_requests, named_bytes| {
        Reply::Usage(SessionUsage {
            sessions: 0,
            named_requests,
            named_bytes,
        })
    };
    assert_eq!(
        [&whole[1], &whole[4], &whole[6]],
        [&Reply::NameReused, &used(3, 605), &used(2, 402)]
    );

    for size in 1..log.len() {
        let mut machine = Sessions::new(Echo::default());
        let cut = log
            .chunks(size)
            .flat_map(|batch| replies(&mut machine, batch));
        assert_eq!(cut.collect::<Vec<_>>(), whole, "batches of {size}");
    }
}

#[test]
fn a_snapshot_keeps_the_named_requests_of_its_moment() {
    let log = log(&[once(1, 2, 9, "a"), once(2, 9, 9, "b")]);
    let mut machine = Sessions::new(Echo::default());
    machine.apply(&log[..1]).unwrap();
    let (early, late) = (machine.snapshot().unwrap(), machine.snapshot().unwrap());
    let early = bytes_of(early);
    machine.apply(&log[1..]).unwrap();
    assert_eq!(bytes_of(late), early);
    assert_ne!(bytes_of(machine.snapshot().unwrap()), early);
}

#[test]
fn the_wrapper_has_the_backup_kind_of_its_machine() {
    assert_eq!(Sessions::new(Echo::default()).backup_kind(), "its own kind");
}
