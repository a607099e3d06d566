//! Requests to `kv`. The allocations are those of the thread that serves HTTP, from the socket to the call of the node.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use raft_kv::local::free_ports;
use raft_kv::server::{ServeOptions, serve};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, interval};

use crate::costs::{
    CALLS, Costs, Counters, Meter, PAYLOAD_BYTES, WRITE_BYTES, assert_costs, directory_on_disk,
};

const DEADLINE: Duration = Duration::from_secs(120);

/// Starts three servers on the meter's runtime, and returns their ports for clients.
fn start(meter: &Meter, directory: &Path) -> Vec<u16> {
    let http_ports = free_ports(3).unwrap();
    let raft_ports = free_ports(3).unwrap();
    let members = (1..).zip(http_ports.iter().zip(&raft_ports));
    let peers = members.clone().map(|(id, (http, raft))| {
        format!("peers.{id} = {{ raft = '127.0.0.1:{raft}', http = '127.0.0.1:{http}' }}")
    });
    let peers = Vec::from_iter(peers).join("\n");
    for (id, (http, raft)) in members {
        let text = format!(
            "cluster = 'costs'
             id = {id}
             http = '127.0.0.1:{http}'
             {peers}
             [raft]
             store = 'wal'
             transport = 'tcp'
             listen = '127.0.0.1:{raft}'
             directory = '{id}'
             [raft.tuning]
             # Heartbeats count too, so some round must fit between two of them, also on a busy machine.
             election_timeout = '12s'
             heartbeat_interval = '4s'
             disk_stall_timeout = '60s'
             # A log thread that runs the event loop also writes to sockets, which would count as bytes of the log.
             blocking_sync_timeout = 'off'"
        );
        let file = directory.join(format!("{id}.toml"));
        std::fs::write(&file, text).unwrap();
        meter
            .runtime
            .spawn(async move { serve(&file, ServeOptions::default()).await.unwrap() });
    }
    http_ports
}

/// Sends a request several times on one connection, and returns the last body. The client has a thread of its own, so
/// that its allocations do not count.
async fn send(port: u16, line: &str, body_bytes: usize, times: u32) -> io::Result<String> {
    let body = "v".repeat(body_bytes);
    let request =
        format!("{line} HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-length: {body_bytes}\r\n\r\n{body}");
    let client = move || {
        let mut stream = BufReader::new(TcpStream::connect(("127.0.0.1", port))?);
        stream.get_ref().set_read_timeout(Some(DEADLINE))?;
        let mut last = String::new();
        for _ in 0..times {
            stream.get_mut().write_all(request.as_bytes())?;
            last = read_response(&mut stream)?;
        }
        Ok(last)
    };
    spawn_blocking(client).await.unwrap()
}

fn read_response(stream: &mut BufReader<TcpStream>) -> io::Result<String> {
    let mut head = String::new();
    while stream.read_line(&mut head)? > "\r\n".len() {}
    if !head.starts_with("HTTP/1.1 200") {
        return Err(io::Error::other(head));
    }
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("content-length: "));
    io::read_to_string(stream.take(length.unwrap().parse().unwrap()))
}

/// `None` until the server is up.
async fn metrics(port: u16) -> Option<String> {
    send(port, "GET /raft/metrics", 0, 1).await.ok()
}

fn metric(page: &str, name: &str) -> u64 {
    let line = page.lines().find(|line| line.starts_with(name)).unwrap();
    line.rsplit(' ').next().unwrap().parse().unwrap()
}

/// Waits until all servers are up and one leads, and returns its port.
async fn leader(ports: &[u16]) -> u16 {
    let deadline = Instant::now() + DEADLINE;
    let mut looks = interval(Duration::from_millis(100));
    loop {
        assert!(looks.tick().await < deadline, "no leader");
        let mut are_up = true;
        let mut leader = None;
        for &port in ports {
            let page = metrics(port).await;
            match page.map(|page| metric(&page, "raft_is_leader")) {
                None => are_up = false,
                Some(0) => {}
                Some(_) => leader = Some(port),
            }
        }
        if are_up && let Some(leader) = leader {
            return leader;
        }
    }
}

#[test]
fn a_request_through_a_service_costs_no_more_than_before() {
    let directory = directory_on_disk();
    let meter = Meter::new();
    let ports = start(&meter, directory.path());

    let counters = async || {
        let mut all = Counters::default();
        for &port in &ports {
            let page = metrics(port).await.unwrap();
            all.messages += metric(&page, "raft_messages_sent_total");
            all.fsyncs += metric(&page, "raft_log_sync_seconds_count");
        }
        all
    };

    let put = Costs {
        allocations: 51.0,
        messages: 4.25,
        fsyncs: 3.0,
        bytes_written: WRITE_BYTES,
    };
    let get = Costs {
        allocations: 28.0,
        messages: 2.25,
        ..Costs::default()
    };
    let local_get = Costs {
        allocations: 30.0,
        // It sends none. This leaves room for the heartbeats.
        messages: 0.5,
        ..Costs::default()
    };

    for (line, body_bytes, expected) in [
        ("PUT /kv/key", PAYLOAD_BYTES, put),
        ("GET /kv/key", 0, get),
        ("GET /kv/key?read=local", 0, local_get),
    ] {
        assert_costs(line, expected, || {
            let port = meter.runtime.block_on(leader(&ports));
            let requests = async { send(port, line, body_bytes, CALLS).await.unwrap() };
            meter.round(counters, requests)
        });
    }
}
