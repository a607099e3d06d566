//! Helpers for the tests of the programs.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::iter;
use std::net::TcpStream;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use raft_kv::local::{self, NodeProcess};
use raft_service::config::{Address, ServerConfig};
pub(crate) use raft_test_support::PATIENCE;
use tokio::time::Instant;

/// The real `kv` binary.
pub(crate) const KV: &str = env!("CARGO_BIN_EXE_kv");

/// Sets a long election timeout, so that a stall of the test machine changes no leader.
pub(crate) fn unhurried(config: &mut ServerConfig) {
    config.raft.tuning.election_timeout = Duration::from_millis(2_000);
    config.raft.tuning.disk_stall_timeout = Duration::from_millis(20_000);
}

/// Every file below `directory`, with its bytes.
pub(crate) fn image(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for item in fs::read_dir(directory).unwrap() {
        let path = item.unwrap().path();
        if path.is_dir() {
            files.extend(image(&path));
        } else {
            files.insert(path.clone(), fs::read(&path).unwrap());
        }
    }
    files
}

/// Runs `kv` to its end. The option `--within` limits its time.
pub(crate) fn kv(arguments: &[&str]) -> Output {
    Command::new(KV).args(arguments).output().unwrap()
}

/// The `raftctl` of this build. It belongs to a different package, so Cargo does not build it for these tests.
#[cfg(all(feature = "wal", feature = "tcp"))]
pub(crate) fn raftctl_program() -> PathBuf {
    let program = Path::new(KV).with_file_name("raftctl");
    assert!(
        program.exists(),
        "build it first: cargo build -p raft-admin --all-features"
    );
    program
}

/// Runs `raftctl` against the service at `url`, which may run on this thread.
pub(crate) async fn raftctl_at(url: &str, line: &str) -> Output {
    let mut command = Command::new(raftctl_program());
    command
        .env("RAFT_NODES", format!("{url}/raft"))
        .args(line.split(' '));

    let output = tokio::task::spawn_blocking(move || command.output());
    output.await.unwrap().unwrap()
}

/// Prepares a server that stops when its standard input is closed. Its log goes to a pipe.
pub(crate) fn serve(config: &Path) -> Command {
    let mut command = Command::new(KV);
    command.args(["serve", "--stop-with-parent", "--config"]);
    command.arg(config);
    command.stdin(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// The lines of a server's log, as they are written.
pub(crate) fn log_of(server: &mut Child) -> impl Iterator<Item = String> + use<> {
    let log = BufReader::new(server.stderr.take().unwrap());
    log.lines().map(Result::unwrap)
}

/// Starts a server from a file that it writes beside the data directory. The log goes there too.
pub(crate) fn start(config: &ServerConfig) -> NodeProcess {
    let path = config.raft.directory.with_extension("toml");
    fs::write(&path, config.to_string()).unwrap();
    NodeProcess::start(Path::new(KV), &path, path.with_extension("log")).unwrap()
}

/// Repeats a request until its answer satisfies `wanted`, and returns that answer.
#[track_caller]
pub(crate) fn repeat<T: Debug>(mut request: impl FnMut() -> T, wanted: impl Fn(&T) -> bool) -> T {
    let began = Instant::now();
    loop {
        let answer = request();
        if wanted(&answer) {
            return answer;
        }
        assert!(began.elapsed() < PATIENCE, "the last answer: {answer:?}");
    }
}

/// Runs `kv status` with the file of a node until its output begins with these words.
#[track_caller]
pub(crate) fn await_status(config: &Path, words: &str) -> Output {
    let status = || kv(&["status", "--config", config.to_str().unwrap()]);
    repeat(status, |status| status.stdout.starts_with(words.as_bytes()))
}

/// Starts a server that must fail with these words, and returns its output.
pub(crate) async fn refused(config: &Path, words: &[&str]) -> String {
    let log = config.with_extension("refused.log");
    let mut server = NodeProcess::start(Path::new(KV), config, log.clone()).unwrap();
    let status = server.wait(PATIENCE).await;
    let said = fs::read_to_string(&log).unwrap();
    let status = status.expect("a server that is refused ends by itself");
    assert_eq!(status.code(), Some(1), "{said}");
    mentions(&said, words);
    said
}

#[track_caller]
pub(crate) fn mentions(text: &str, words: &[&str]) {
    for words in words {
        assert!(text.contains(words), "{words:?} is not in\n{text}");
    }
}

/// The standard output of a command that must have succeeded.
#[track_caller]
pub(crate) fn succeeds(output: &Output) -> String {
    let (told, said) = texts(output);
    assert!(output.status.success(), "{told}\n{said}");
    told
}

/// Checks that a command has ended with the code 1, and with these words in its error.
#[track_caller]
pub(crate) fn fails(output: &Output, words: &[&str]) {
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    mentions(&texts(output).1, words);
}

/// A process that ends with the test.
pub(crate) struct Killed(pub(crate) Child);

impl Drop for Killed {
    fn drop(&mut self) {
        // Fails if the process has ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The header with the local token of the node at `address`, with its line break, if this request may need it.
pub(crate) fn local_authorization(address: &str, method: &str, path: &str) -> String {
    let is_admin = path.trim_start_matches('/').starts_with("raft/");
    if !is_admin || (method == "GET" && !path.contains("/backup")) {
        return String::new();
    }

    let mut command = Command::new(env!("CARGO_BIN_EXE_counter"));
    command.args(["token", "--nodes", &format!("http://{address}/raft")]);
    let token = succeeds(&command.output().unwrap());
    format!("authorization: Bearer {}\r\n", token.trim())
}

/// Sends a request to an URL with these headers (`Name: value`), as a local operator unless they have credentials. Returns the status, the headers and the body.
pub(crate) fn http(
    (method, url): (&str, &str),
    headers: &[&str],
    body: &str,
) -> (u16, String, String) {
    let (address, path) = url.trim_start_matches("http://").split_once('/').unwrap();
    let has_credentials = headers.iter().any(|line| line.starts_with("authorization"));
    let token = if has_credentials {
        String::new()
    } else {
        local_authorization(address, method, path)
    };
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let length = format!("content-length: {}", body.len());
    let fixed = [
        "connection: close",
        "content-type: application/json",
        &length,
    ];
    let headers = [&fixed, headers].concat().join("\r\n");
    write!(
        stream,
        "{method} /{path} HTTP/1.1\r\nhost: {address}\r\n{headers}\r\n{token}\r\n{body}"
    )
    .unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    (status, head.to_owned(), body.to_owned())
}

/// The standard output and the standard error, as text.
pub(crate) fn texts(output: &Output) -> (String, String) {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    (text(&output.stdout), text(&output.stderr))
}

/// Prepares a script that finds the programs of this build.
pub(crate) fn bash(place: &Path, script: &str) -> Command {
    let programs = Path::new(KV).parent().unwrap().display();
    let path = format!("{programs}:{}", std::env::var("PATH").unwrap());
    let mut command = Command::new("bash");
    command.args(["-euc", script]).current_dir(place);
    command.env("PATH", path).env("no_proxy", "127.0.0.1");
    command
}

/// Makes the processes that a script starts end with it, and adds the ends of their logs to its standard error.
pub(crate) const CLEAN_UP: &str =
    "trap 'kill -9 $(jobs -p) 2>/dev/null || true; tail -n 20 ./*.log >&2 || true' EXIT";

/// The text of each of a page's fenced blocks in this language.
pub(crate) fn blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    let fenced = page.split("\n```").skip(1).step_by(2);
    fenced
        .filter_map(|block| block.split_once('\n'))
        .filter(|(found, _)| *found == language)
        .map(|(_, text)| text)
        .collect()
}

/// Runs commands of a page with free ports, and returns their output. They must succeed.
pub(crate) fn run_page(place: &Path, commands: &[&str]) -> String {
    let commands = on_free_ports(&commands.join("\n"));
    // A page's loops wait without limit, so `sleep` enforces one.
    let script = format!(
        "{CLEAN_UP}
        waited=0
        sleep() {{ [ $((waited += $1)) -le 120 ] || exit 1; command sleep $1; }}
        {commands}"
    );
    let mut bash = bash(place, &script);
    let target = concat!(env!("CARGO_TARGET_TMPDIR"), "/guide");
    bash.env("RAFT", concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    succeeds(&bash.env("CARGO_TARGET_DIR", target).output().unwrap())
}

/// Whether an archive in `tests/fixtures` has this port as an address of one of its servers.
pub(crate) fn is_archived_port(port: u16) -> bool {
    const PORTS: [RangeInclusive<u16>; 9] = [
        7_001..=7_003,
        13_404..=13_406,
        13_479..=13_479,
        15_530..=15_547,
        16_038..=16_040,
        20_173..=20_173,
        25_991..=25_991,
        28_612..=28_612,
        29_436..=29_436,
    ];
    PORTS.iter().any(|ports| ports.contains(&port))
}

/// Free ports that no archive records. Unpacked hosts greet each other's former addresses, and report a second cluster with
/// their name if the hosts of a different archive answer there.
pub(crate) fn free_ports(count: usize) -> Vec<u16> {
    iter::repeat_with(|| local::free_ports(1).unwrap()[0])
        .filter(|port| !is_archived_port(*port))
        .take(count)
        .collect()
}

pub(crate) fn free_address() -> Address {
    let port = free_ports(1)[0];
    format!("127.0.0.1:{port}").parse().unwrap()
}

/// The commands of a page, with free ports in the place of 7001 to 7006 and 8001 to 8006.
pub(crate) fn on_free_ports(commands: &str) -> String {
    let (nodes, clients) = free_decades();
    let commands = commands.replace("127.0.0.1:700", &format!("127.0.0.1:{nodes}"));
    commands.replace("127.0.0.1:800", &format!("127.0.0.1:{clients}"))
}

/// The leading digits of two ranges of ten ports. The ports that end with 1 to 6 are free, and given to no
/// other test.
pub(crate) fn free_decades() -> (u16, u16) {
    (free_decade(), free_decade())
}

fn free_decade() -> u16 {
    // Other tests take ports at the same time, so that some decades are not complete.
    loop {
        let ports = free_ports(PORTS_TRIED);
        let is_complete =
            |decade: &u16| (1..=6).all(|digit| ports.contains(&(decade * 10 + digit)));

        if let Some(decade) = ports.iter().map(|port| port / 10).find(is_complete) {
            return decade;
        }
    }
}

/// So many consecutive ports always include those that end with 1 to 6 of one decade.
const PORTS_TRIED: usize = 15;
