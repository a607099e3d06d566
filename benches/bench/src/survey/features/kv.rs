//! The requests to `kv` that concern many keys or many clients, each beside a request for one key with the same bytes.

use std::hint::black_box;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use bytes::Bytes;
use hyper::Request;
use hyper::header::CONTENT_TYPE;
use raft_admin::failure::{Failure, OrFail as _};
use raft_kv::api::{ChangeRequest, Changed, Page};
use raft_kv::kv::Condition;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::writers::cost_of_call;
use crate::service::http::{Connection, connect};
use crate::service::own::start_servers;
use crate::service::servers::{Plan, Servers};
use crate::survey::cost::Cost;
use crate::survey::kind::{Kind, Outcome, Pair, Trial, Unmeasured, check};

const LIST: Kind = Kind {
    name: "kv-list",
    reference: "a get of the same bytes, and writing the JSON",
    cost: Cost::ElapsedTime,
    unit: "keys",
    sizes: [10, 1_000],
    measure: |trial| Box::pin(list(trial)),
};

pub(super) const KINDS: &[Kind] = &[
    LIST,
    Kind {
        name: "kv-batch",
        reference: "a put of the same bytes, and reading the JSON",
        measure: |trial| Box::pin(batch(trial)),
        ..LIST
    },
    Kind {
        name: "kv-matching-watchers",
        reference: "a put, and a line to as many sockets",
        unit: "watchers",
        sizes: [10, 250],
        measure: |trial| Box::pin(matching_watchers(trial)),
        ..LIST
    },
];

/// Three servers, and a client of their leader.
struct Kv {
    leader: SocketAddr,
    connection: Connection,
    _servers: Servers,
}

/// A client that waits for lines.
struct Watcher(BufReader<TcpStream>);

const VALUE_BYTES: usize = 100;
/// The prefix of the keys that are listed or watched.
const PREFIX: &str = "many-";
/// The path of the reference's key.
const OTHER_KEY: &str = "/kv/one";

impl Kv {
    async fn start(trial: &Trial) -> Result<Self, Unmeasured> {
        let plan = Plan {
            program: trial.program("kv")?,
            election_timeout: Duration::from_secs(1),
            has_one_port: false,
            value: String::new(),
        };
        let (servers, leader) = start_servers(&plan).await?;

        Ok(Self {
            leader,
            connection: Connection::open(leader).await?,
            _servers: servers,
        })
    }

    /// Returns the body of a successful response.
    async fn send(&mut self, method: &str, path: &str, body: &str) -> Result<Bytes, Failure> {
        let failed = || format!("{method} {path} failed");
        let request = Request::builder().method(method).uri(path);
        let request = request.header(CONTENT_TYPE, "application/json");
        let response = self
            .connection
            .exchange(request, body.into(), failed)
            .await?;

        if !response.status().is_success() {
            let reason = String::from_utf8_lossy(response.body());
            return Err(Failure::new(format!("{}: {reason}", failed())));
        }
        Ok(response.into_body())
    }

    /// The pages with all keys that have the prefix.
    async fn pages(&mut self) -> Result<Vec<(String, Page)>, Failure> {
        let mut pages = Vec::new();
        let mut next = Some(String::new());
        while let Some(after) = next {
            let path = format!("/kv?prefix={PREFIX}&after={after}");
            let page: Page = from_json(&self.send("GET", &path, "").await?)?;
            next = page.next.clone();
            pages.push((path, page));
        }
        Ok(pages)
    }
}

impl Watcher {
    async fn of_prefix(server: SocketAddr, after: u64) -> Result<Self, Failure> {
        let request =
            format!("GET /kv?prefix={PREFIX}&watch={after} HTTP/1.1\r\nhost: {server}\r\n\r\n");
        let mut stream = connect(server).await?;
        let sent = stream.write_all(request.as_bytes()).await;
        sent.or_fail(|| "cannot begin a watch".into())?;

        let mut watcher = Self(BufReader::new(stream));
        let status = watcher.next_line().await?;
        check(
            "the response to a watch",
            &status.trim(),
            &"HTTP/1.1 200 OK",
        )?;
        Ok(watcher)
    }

    /// Passes over headers, lengths of chunks and progress lines.
    async fn wait_for(&mut self, value: &str) -> Result<(), Failure> {
        while !self.next_line().await?.contains(value) {}
        Ok(())
    }

    async fn next_line(&mut self) -> Result<String, Failure> {
        let mut line = String::new();
        let read = self.0.read_line(&mut line).await;
        match read.or_fail(|| "a watch failed".into())? {
            0 => Err(Failure::new("a watch has ended")),
            _ => Ok(line),
        }
    }
}

fn value(number: u64) -> String {
    format!("{number:0VALUE_BYTES$}")
}

/// The body of a request that writes as many keys as the trial's size.
fn batch_of(trial: &Trial) -> Result<String, Failure> {
    let changes = (0..trial.size).map(|number| ChangeRequest {
        key: format!("{PREFIX}{number:09}"),
        value: Some(value(number)),
        condition: Condition::Always,
    });
    to_json(&Vec::from_iter(changes))
}

fn check_keys(trial: &Trial, pages: &[(String, Page)]) -> Result<(), Failure> {
    let keys: usize = pages.iter().map(|(_, page)| page.entries.len()).sum();
    check("the number of keys", &keys, &trial.length())
}

async fn list(trial: &Trial) -> Outcome {
    let mut kv = Kv::start(trial).await?;
    kv.send("POST", "/kv", &batch_of(trial)?).await?;
    let pages = kv.pages().await?;
    check_keys(trial, &pages)?;

    // The client does not parse the pages, because that is not the server's cost.
    let listing = async || {
        for (path, _) in &pages {
            kv.send("GET", path, "").await?;
        }
        Ok(())
    };
    let ours = cost_of_call(trial, listing).await?;

    for (number, (_, page)) in pages.iter().enumerate() {
        kv.send("PUT", &format!("{OTHER_KEY}{number}"), &to_json(page)?)
            .await?;
    }
    let getting = async || {
        for (number, (_, page)) in pages.iter().enumerate() {
            black_box(to_json(page)?);
            kv.send("GET", &format!("{OTHER_KEY}{number}"), "").await?;
        }
        Ok(())
    };
    let reference = cost_of_call(trial, getting).await?;
    Ok(Pair { ours, reference })
}

async fn batch(trial: &Trial) -> Outcome {
    let mut kv = Kv::start(trial).await?;
    let body = batch_of(trial)?;

    let putting = async || {
        black_box(from_json::<Vec<ChangeRequest>>(body.as_bytes())?);
        kv.send("PUT", OTHER_KEY, &body).await.map(drop)
    };
    let reference = cost_of_call(trial, putting).await?;

    let posting = async || kv.send("POST", "/kv", &body).await.map(drop);
    let ours = cost_of_call(trial, posting).await?;
    check_keys(trial, &kv.pages().await?)?;
    Ok(Pair { ours, reference })
}

/// The time from a put until every watcher has it.
async fn matching_watchers(trial: &Trial) -> Outcome {
    let mut kv = Kv::start(trial).await?;
    let key = format!("/kv/{PREFIX}watched");

    let (mut sockets, mut watchers) = plain_watchers(trial.size).await?;
    let relaying = async || {
        let value = value(0);
        kv.send("PUT", &key, &value).await?;

        let line = format!("{value}\n");
        for socket in &mut sockets {
            let sent = socket.write_all(line.as_bytes()).await;
            sent.or_fail(|| "cannot send a line".into())?;
        }
        all_wait_for(&mut watchers, &value).await
    };
    let reference = cost_of_call(trial, relaying).await?;
    drop((sockets, watchers));

    let last: Changed = from_json(&kv.send("PUT", OTHER_KEY, "").await?)?;
    let mut watchers = Vec::new();
    for _ in 0..trial.size {
        watchers.push(Watcher::of_prefix(kv.leader, last.index).await?);
    }

    let mut puts = 0;
    let watching = async || {
        puts += 1;
        let value = value(puts);
        kv.send("PUT", &key, &value).await?;
        all_wait_for(&mut watchers, &value).await
    };
    let ours = cost_of_call(trial, watching).await?;
    Ok(Pair { ours, reference })
}

async fn all_wait_for(watchers: &mut [Watcher], value: &str) -> Result<(), Failure> {
    for watcher in watchers {
        watcher.wait_for(value).await?;
    }
    Ok(())
}

/// Both ends of `count` connections.
async fn plain_watchers(count: u64) -> Result<(Vec<TcpStream>, Vec<Watcher>), Failure> {
    let cannot = || "cannot connect the reference's sockets".to_owned();
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await;
    let listener = listener.or_fail(cannot)?;
    let address = listener.local_addr().or_fail(cannot)?;

    let (mut senders, mut watchers) = (Vec::new(), Vec::new());
    for _ in 0..count {
        senders.push(connect(address).await?);
        let (stream, _) = listener.accept().await.or_fail(cannot)?;
        watchers.push(Watcher(BufReader::new(stream)));
    }
    Ok((senders, watchers))
}

fn to_json(value: &impl Serialize) -> Result<String, Failure> {
    serde_json::to_string(value).or_fail(|| "cannot write JSON".into())
}

fn from_json<T: DeserializeOwned>(json: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(json).or_fail(|| "kv has sent unexpected JSON".into())
}
