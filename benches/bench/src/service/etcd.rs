//! etcd with its default settings, over gRPC.
//!
//! Its gateway for HTTP and JSON would be simpler to call, and unfair: it translates each request to gRPC.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use bytes::{BufMut as _, Bytes};
use hyper::header::{CONTENT_TYPE, HeaderValue, TE};
use hyper::http::request::Builder;
use hyper::{Request, Uri};
use parking_lot::Mutex;
use raft_admin::failure::{Failure, OrFail};

use super::http::{get, metric};
use super::http2::Connection;
use super::servers::{Call, Connections, Member, Plan, Servers, Store, in_time, key_name};
use crate::load::Counts;

pub(super) struct Etcd {
    servers: Servers,
    leader: SocketAddr,
    value: String,
    idle: Mutex<Vec<Connection>>,
    /// Carries all requests, as with etcd's own client library.
    shared: Option<Connection>,
}

impl Etcd {
    pub(super) async fn start(plan: &Plan, connections: Connections) -> Result<Self, Failure> {
        let (servers, leader) = start_servers(plan).await?;
        let shared = match connections {
            Connections::OnePerClient => None,
            Connections::Shared => Some(Connection::open(leader).await?),
        };

        Ok(Self {
            servers,
            leader,
            value: plan.value.clone(),
            idle: Mutex::default(),
            shared,
        })
    }

    /// Calls a method, and returns the size of its response in bytes.
    async fn send(&self, method: &'static str, message: Bytes) -> Result<usize, Failure> {
        if let Some(shared) = &self.shared {
            return send_on(shared, method, message).await;
        }

        let idle = self.idle.lock().pop();
        let connection = match idle {
            Some(connection) => connection,
            None => Connection::open(self.leader).await?,
        };
        let bytes = send_on(&connection, method, message).await?;
        self.idle.lock().push(connection);
        Ok(bytes)
    }
}

impl Store for Etcd {
    async fn connect(&self, clients: u16) -> Result<(), Failure> {
        if self.shared.is_some() {
            return Ok(());
        }

        self.idle.lock().clear();
        for _ in 0..clients {
            let connection = Connection::open(self.leader).await?;
            self.idle.lock().push(connection);
        }
        Ok(())
    }

    async fn call(&self, call: Call, key: u32) -> Result<(), Failure> {
        let key = key_name(key);
        let request = match call {
            Call::Put => self.send(PUT, message(&[&key, &self.value])),
            Call::Get => self.send(RANGE, message(&[&key])),
        };
        let bytes = in_time(request).await?;
        if call == Call::Get && bytes < self.value.len() {
            return Err(Failure::new(format!("the value of key {key} is missing")));
        }
        Ok(())
    }

    async fn counts(&self) -> Result<Counts, Failure> {
        Ok(Counts {
            other_processes: self.servers.usage()?,
            ..Counts::default()
        })
    }
}

pub(crate) const METRICS: &str = "/metrics";
pub(crate) const PUT: &str = "http://127.0.0.1/etcdserverpb.KV/Put";
/// A range is linearizable unless the request says otherwise.
const RANGE: &str = "http://127.0.0.1/etcdserverpb.KV/Range";

/// Starts a cluster, and returns it with its leader's address for clients.
pub(crate) async fn start_servers(plan: &Plan) -> Result<(Servers, SocketAddr), Failure> {
    let mut servers = Servers::start(|own, all, directory| Ok(command(plan, own, all, directory)))?;
    let leads = async |address| {
        let page = get(address, METRICS).await?;
        Ok(metric(page.body(), "etcd_server_is_leader")? == 1)
    };

    let leader = servers.leader(leads).await?;
    Ok((servers, leader))
}

async fn send_on(
    connection: &Connection,
    method: &'static str,
    message: Bytes,
) -> Result<usize, Failure> {
    let failed = || format!("{method} failed");
    let request = request(Uri::from_static(method)).body(()).or_fail(failed)?;
    let reply = connection.send(request, message).await.or_fail(failed)?;

    let outcome = reply.last_headers;
    match outcome.get("grpc-status") {
        Some(status) if status == "0" => Ok(reply.body_bytes),
        _ => Err(Failure::new(format!("{}: {outcome:?}", failed()))),
    }
}

/// The head of a gRPC call.
pub(crate) fn request(method: Uri) -> Builder {
    Request::post(method)
        .header(CONTENT_TYPE, HeaderValue::from_static("application/grpc"))
        .header(TE, HeaderValue::from_static("trailers"))
}

fn command(plan: &Plan, own: Member, all: &[Member], directory: &Path) -> Command {
    let cluster = all
        .iter()
        .map(|member| format!("{}=http://{}", member.id, member.peer));
    let name = own.id.to_string();
    let peer = format!("http://{}", own.peer);
    let client = format!("http://{}", own.client);
    let mut command = Command::new(&plan.program);
    command.args(["--name", &name]);
    command.arg("--data-dir").arg(directory.join(name));
    command.args(["--listen-peer-urls", &peer]);
    command.args(["--initial-advertise-peer-urls", &peer]);
    command.args(["--listen-client-urls", &client]);
    command.args(["--advertise-client-urls", &client]);
    command.args(["--initial-cluster", &Vec::from_iter(cluster).join(",")]);
    command.args([
        "--election-timeout",
        &plan.election_timeout.as_millis().to_string(),
    ]);
    command.args(["--logger", "zap", "--log-level", "error"]);
    command
}

/// A gRPC frame with a Protocol Buffers message, whose fields 1, 2 and so on are these.
pub(crate) fn message(fields: &[&str]) -> Bytes {
    const LENGTH_DELIMITED: u8 = 2;
    const UNCOMPRESSED: u8 = 0;
    let mut message = Vec::new();
    for (number, field) in (1..).zip(fields) {
        message.put_u8(number << 3 | LENGTH_DELIMITED);
        put_varint(&mut message, field.len());
        message.put_slice(field.as_bytes());
    }
    let length = u32::try_from(message.len()).expect("the options limit the size of a value");
    [&[UNCOMPRESSED][..], &length.to_be_bytes(), &message]
        .concat()
        .into()
}

fn put_varint(out: &mut Vec<u8>, mut number: usize) {
    loop {
        let [lowest, ..] = number.to_le_bytes();
        number >>= 7;
        if number == 0 {
            return out.put_u8(lowest);
        }
        out.put_u8(lowest | 0x80);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_put_has_the_wire_format_of_grpc() {
        let value = "v".repeat(300);
        let head = [0, 0, 0, 1, 50, 0x0a, 1, b'k', 0x12, 0xac, 0x02];
        assert_eq!(message(&["k", &value]), [&head, value.as_bytes()].concat());
    }
}
