//! A put to `kv` beside watchers of other keys, against one without watchers.

use std::fs::{self, read_to_string};
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use raft_admin::failure::{Failure, OrFail as _};
use serde::Deserialize;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

use super::tally::PAYLOAD_BYTES;
use crate::service::config;
use crate::service::http::{Connection, connect};
use crate::service::own::{METRICS, leads};
use crate::service::servers::{Member, Plan, Servers, cpu_time, in_time};
use crate::survey::kind::{Outcome, Pair, Trial, Unmeasured};

/// The response of a watch, as lines.
struct Watcher(BufReader<TcpStream>);

/// The response to a put.
#[derive(Deserialize)]
struct Written {
    index: u64,
}

/// Enough for the steps of 10 ms in which the system counts the CPU time of a different process.
const PUTS: u64 = 2_000;

/// The CPU time of the leader for one put.
pub(super) async fn put(trial: &Trial) -> Outcome {
    Unmeasured::unless_linux()?;
    let plan = Plan {
        program: trial.program("kv")?,
        election_timeout: Duration::from_secs(2),
        has_one_port: false,
        value: "v".repeat(PAYLOAD_BYTES),
    };
    let mut servers = Servers::start(|own, all, place| serve(trial, &plan, own, all, place))?;
    let leads = async |address| leads(address, METRICS).await;
    let leader = servers.leader(leads).await?;
    let process = process_of(&servers, leader)?;

    let count = trial.repeats(PUTS);
    let cost_of_puts = async |count| {
        let mut connection = Connection::open(leader).await?;
        let before = cpu_seconds(process)?;
        for number in 0..count {
            send_put(&mut connection, &format!("jobs/{number}"), &plan.value).await?;
        }
        Ok::<_, Failure>(cpu_seconds(process)? - before)
    };
    // A warm-up.
    cost_of_puts(count / 10).await?;
    let reference = cost_of_puts(count).await?;

    let after = send_put(&mut Connection::open(leader).await?, "mark", "1").await?;
    let mut watchers = Vec::new();
    for number in 0..trial.size {
        watchers.push(Watcher::open(leader, after, &prefix(number)).await?);
    }
    let ours = cost_of_puts(count).await?;

    // A watch that had ended would have cost nothing.
    let mut connection = Connection::open(leader).await?;
    for (number, watcher) in (0..).zip(&mut watchers) {
        let key = format!("{}changed", prefix(number));
        send_put(&mut connection, &key, "1").await?;
        watcher.wait_for(&key).await?;
    }
    Ok(Pair { ours, reference }.each_of(count))
}

fn serve(
    trial: &Trial,
    plan: &Plan,
    own: Member,
    all: &[Member],
    directory: &Path,
) -> Result<Command, Failure> {
    let file = config::write(plan, own, all, directory)?;
    let cannot = || format!("cannot change {}", file.display());
    let keys = read_to_string(&file).or_fail(cannot)?;
    // Watches may take three quarters of the connections.
    let connections = (2 * trial.size).max(1_000);
    let keys = format!("limits.connections_max = {connections}\n{keys}");
    fs::write(&file, keys).or_fail(cannot)?;

    let mut command = Command::new(&plan.program);
    command.args(["serve", "--config"]).arg(file);
    Ok(command)
}

fn process_of(servers: &Servers, address: SocketAddr) -> Result<u32, Failure> {
    let mut members = servers.members.iter().zip(servers.process_ids());
    let found = members.find_map(|(member, id)| (member.client == address).then_some(id));
    found.ok_or_else(|| Failure::new(format!("no server has the address {address}")))
}

fn cpu_seconds(process: u32) -> Result<f64, Failure> {
    let file = format!("/proc/{process}/stat");
    let cannot = || format!("cannot read the CPU time in {file}");
    let time = cpu_time(&read_to_string(&file).or_fail(cannot)?);
    Ok(time.ok_or_else(|| Failure::new(cannot()))?.as_secs_f64())
}

fn prefix(watcher: u64) -> String {
    format!("settings/{watcher}/")
}

/// Returns the index of the put's entry.
async fn send_put(connection: &mut Connection, key: &str, value: &str) -> Result<u64, Failure> {
    let path = format!("/kv/{key}");
    let response = connection.send("PUT", &path, value.to_owned()).await?;
    let (status, body) = (response.status(), response.body());
    if !status.is_success() {
        let text = String::from_utf8_lossy(body);
        return Err(Failure::new(format!("PUT {path}: {status}: {text}")));
    }

    let written = serde_json::from_slice::<Written>(body);
    let written = written.or_fail(|| format!("cannot parse the response to PUT {path}"))?;
    Ok(written.index)
}

impl Watcher {
    async fn open(server: SocketAddr, after: u64, prefix: &str) -> Result<Self, Failure> {
        let mut stream = connect(server).await?;
        let request =
            format!("GET /kv?watch={after}&prefix={prefix} HTTP/1.1\r\nhost: 127.0.0.1\r\n\r\n");
        let sent = stream.write_all(request.as_bytes()).await;
        sent.or_fail(|| format!("cannot watch {prefix}"))?;

        let mut watcher = Self(BufReader::new(stream));
        let status = in_time(watcher.line()).await?;
        if status.split(' ').nth(1) != Some("200") {
            return Err(Failure::new(format!(
                "cannot watch {prefix}: {}: the limit of open files may be too low",
                status.trim()
            )));
        }
        Ok(watcher)
    }

    /// Reads until a line names `key`.
    async fn wait_for(&mut self, key: &str) -> Result<(), Failure> {
        in_time(async {
            while !self.line().await?.contains(key) {}
            Ok(())
        })
        .await
    }

    async fn line(&mut self) -> Result<String, Failure> {
        let mut line = String::new();
        let read = self.0.read_line(&mut line).await;
        match read.or_fail(|| "cannot read a watch".into())? {
            0 => Err(Failure::new("the server has ended a watch")),
            _ => Ok(line),
        }
    }
}
