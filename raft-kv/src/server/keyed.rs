//! Applies a write with an `Idempotency-Key` once.
//!
//! The write is one *named request* (see `raft_core::sessions`), whose name is a hash of the header
//! and the written keys. So the group returns the first response to a retry, and rejects a
//! different write under that name. Two older forms must still be recognized:
//!
//! A server of 0.1.8 that has not heard from every peer uses that name for a *reservation*, a
//! command that changes nothing. It then applies the write under a second name. So a retry that
//! finds a different command under the first name tries that form.
//!
//! A write that the group remembers in the first stored format has only the second name. While the
//! group remembers such a write, every new write uses a reservation too.

use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::http::{HeaderValue, StatusCode};
use bytes::Bytes;
use raft_admin::server::Problem;
use raft_core::internal::program::may_have_uncompared_names;
use raft_core::node::{Outcome, ReadMode};
use raft_core::sessions::{NamedLimits, SessionError};
use raft_service::NamedRequests;
use xxhash_rust::xxh3::Xxh3;

use super::service::{Service, failed};
use crate::kv::{Change, Command, Condition, Transaction};

/// How long a write is remembered.
const REMEMBERED: Duration = Duration::from_secs(700);
/// An upper bound on the size of an encoded [`Done`](crate::kv::Done).
const RESPONSE_BYTES_MAX: u32 = 64;
/// The size limit of the table of remembered writes. It has room for 2,800 writes a second.
const TABLE_BYTES_MAX: u64 = 512 << 20;

/// One attempt of a client.
struct Write<'a> {
    requests: NamedRequests<'a>,
    header: &'a HeaderValue,
    name: u128,
    command: Bytes,
}

/// Returns the response to the first write with this header and these keys. `command` is the
/// encoded transaction.
pub(super) async fn execute(
    service: &Service,
    header: &HeaderValue,
    transaction: &Transaction,
    command: Bytes,
) -> Result<Bytes, Problem> {
    let mut limits = NamedLimits::default();
    limits.lifetime = REMEMBERED;
    limits.response_bytes_max = RESPONSE_BYTES_MAX;
    limits.table_bytes_max = TABLE_BYTES_MAX;
    let write = Write {
        requests: service.replica.named_requests(limits).await?,
        header,
        name: name_of(header, transaction),
        command,
    };

    let response = if needs_reservations(service).await? {
        match write.after_reservation().await? {
            None => write.directly().await?,
            response => response,
        }
    } else {
        match write.directly().await? {
            None => write.after_reservation().await?,
            response => response,
        }
    };
    if let Some(response) = response {
        return Ok(response);
    }

    let text = "nothing was changed: this Idempotency-Key was used for a different change of the same keys. Give each change \
                its own";
    Err(Problem::new(
        StatusCode::UNPROCESSABLE_ENTITY,
        "refused",
        &text,
    ))
}

/// Whether the group may still remember a write of the first stored format. Once it does not, that
/// result is cached.
async fn needs_reservations(service: &Service) -> Result<bool, Problem> {
    if service.has_left_reservations.load(Ordering::Relaxed) {
        return Ok(false);
    }

    // After this read barrier, this replica has every write that the group remembers.
    service.replica.read_point(ReadMode::Linearizable).await?;
    let is_needed = may_have_uncompared_names(service.node());
    service
        .has_left_reservations
        .store(!is_needed, Ordering::Relaxed);
    Ok(is_needed)
}

impl Write<'_> {
    /// Applies the write under its first name. `None` if that name was used for a different
    /// command.
    async fn directly(&self) -> Result<Option<Bytes>, Problem> {
        match self.requests.execute(self.name, self.command.clone()).await {
            Err(SessionError::NameReused) => Ok(None),
            executed => Ok(Some(executed?)),
        }
    }

    /// Reserves the first name, and applies the write under the second, a hash of the header and
    /// the command. `None` if the first name was used for a different command.
    async fn after_reservation(&self) -> Result<Option<Bytes>, Problem> {
        let mut hash = Xxh3::new();
        hash.update(self.header.as_bytes());
        hash.update(&self.command);
        let second_name = hash.digest128();

        let reservation = reservation_of(second_name)?;
        match self.requests.execute(self.name, reservation).await {
            Ok(_) => {}
            Err(SessionError::NameReused) => return Ok(None),
            Err(error) => return Err(not_reserved(error)),
        }

        let executed = self.requests.execute(second_name, self.command.clone());
        Ok(Some(executed.await?))
    }
}

/// The first name of a write. It includes the keys, so that a client may use the same header for
/// different keys.
fn name_of(header: &HeaderValue, transaction: &Transaction) -> u128 {
    let mut hash = Xxh3::with_seed(1);
    let keys = transaction.keys().map(str::as_bytes);
    for part in [header.as_bytes()].into_iter().chain(keys) {
        hash.update(&(part.len() as u64).to_le_bytes());
        hash.update(part);
    }
    hash.digest128()
}

/// A command that differs for each `name`, and changes nothing, because its condition never holds.
fn reservation_of(name: u128) -> Result<Bytes, Problem> {
    let change = Change {
        key: format!("{name:032x}"),
        value: None,
        condition: Condition::ChangedBy(u64::MAX),
    };
    Command(vec![change])
        .encode()
        .map_err(|error| failed(&error))
}

/// The error for a failed reservation. The write itself was not proposed then.
fn not_reserved(error: SessionError) -> Problem {
    match error {
        SessionError::Unanswered { cause, .. } if cause.outcome() == Outcome::NeverApplied => {
            cause.into()
        }
        other => Problem::unavailable(&format!(
            "nothing was changed: cannot reserve the Idempotency-Key: {other}"
        )),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use raft_core::internal::sim::{Once, Request};
    use raft_core::sessions::Sessions;
    use raft_test_support::{
        Cluster, DistantTransport, cluster_test, known_leader, round_trips, succeeds,
    };
    use xxhash_rust::xxh3::xxh3_128;

    use super::*;
    use crate::kv::{Done, KvMachine};

    /// Three distant servers, with the leader first.
    async fn servers() -> (Cluster, Vec<Arc<Service>>) {
        let cluster = Cluster::stopped(3).await;
        let mut servers = Vec::new();
        for id in 1..=3 {
            let (machine, state) = KvMachine::new();
            let transport = DistantTransport::new(cluster.network.transport(id));
            let builder = cluster.builder(id, Sessions::new(machine));
            let node = succeeds(builder.transport(transport).start()).await;
            servers.push(Service::new(node, state));
        }

        // The first leader may still hand over to a preferred one.
        tokio::time::sleep(Duration::from_secs(10)).await;
        let leader = known_leader(servers[0].node()).await;
        servers.sort_by_key(|server| server.node().id() != leader);
        (cluster, servers)
    }

    fn transaction(value: &'static str) -> Transaction {
        Transaction::of_key(Change::put("city", value), Vec::new())
    }

    /// The index of the write, or the status of the error.
    async fn put(server: &Service, key: &str, value: &'static str) -> Result<u64, StatusCode> {
        let header = HeaderValue::from_str(key).unwrap();
        let transaction = transaction(value);
        let command = transaction.encode().unwrap();

        let executed = execute(server, &header, &transaction, command).await;
        let response = executed.map_err(|problem| problem.status())?;
        Ok(Done::decode(&response).unwrap().id.index.get())
    }

    #[cluster_test(start_paused = true)]
    async fn a_keyed_write_takes_one_entry_and_the_round_trips_of_any_other() {
        let (_cluster, servers) = servers().await;

        for (server, expected_trips) in servers.iter().zip([1, 2]) {
            let key = |name| format!("{name}-{expected_trips}");
            let before = put(server, &key("first"), "Delft").await.unwrap();
            let (index, trips) = round_trips(put(server, &key("second"), "Gouda")).await;
            assert_eq!((index, trips), (Ok(before + 1), expected_trips));
        }
    }

    #[cluster_test(start_paused = true)]
    async fn a_retry_is_answered_at_any_server_and_a_different_write_is_rejected() {
        let (_cluster, servers) = servers().await;
        let first = put(&servers[0], "key", "Delft").await.unwrap();

        for server in &servers {
            assert_eq!(put(server, "key", "Delft").await, Ok(first));
            let different = put(server, "key", "Gouda").await;
            assert_eq!(different, Err(StatusCode::UNPROCESSABLE_ENTITY));
        }
    }

    #[cluster_test(start_paused = true)]
    async fn a_write_whose_key_the_previous_release_has_reserved_is_applied_once() {
        let (_cluster, servers) = servers().await;
        let transaction = transaction("Delft");
        let command = transaction.encode().unwrap();

        // The server may have stopped between its two commands.
        for (key, was_applied) in [("applied", true), ("only-reserved", false)] {
            let name = name_of(&HeaderValue::from_static(key), &transaction);
            let second_name = xxh3_128(&[key.as_bytes(), &command].concat());
            let replica = &servers[0].replica;
            let requests = replica.named_requests(NamedLimits::default()).await;
            let requests = requests.unwrap();

            let reservation = reservation_of(second_name).unwrap();
            requests.execute(name, reservation).await.unwrap();
            let first = if was_applied {
                let response = requests.execute(second_name, command.clone()).await;
                Done::decode(&response.unwrap()).unwrap().id.index.get()
            } else {
                put(&servers[1], key, "Delft").await.unwrap()
            };

            for server in &servers {
                assert_eq!(put(server, key, "Delft").await, Ok(first));
                let different = put(server, key, "Gouda").await;
                assert_eq!(different, Err(StatusCode::UNPROCESSABLE_ENTITY));
            }
        }
    }

    #[cluster_test(start_paused = true)]
    async fn a_stored_write_of_the_first_format_is_recognised_without_a_reservation() {
        let (_cluster, servers) = servers().await;
        let node = servers[0].node();

        let command = transaction("Delft").encode().unwrap();
        let once = Once {
            token: xxh3_128(&[b"old".as_slice(), &command].concat()),
            until: node.estimated_time().unwrap().plus(REMEMBERED),
            sessions_max: 10_000,
            response_bytes_max: RESPONSE_BYTES_MAX,
        };
        let released = Request::Once { once, command }.encode();
        let first = node.propose(released).await.unwrap().id.index.get();

        assert_eq!(put(&servers[1], "old", "Delft").await, Ok(first));
    }
}
