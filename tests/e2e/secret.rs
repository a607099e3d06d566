//! A cluster's secret in the hands of its operators.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use raft_service::config::Address;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::common::{Killed, bash, free_address, mentions, repeat, succeeds, texts};

const SECRET: &str = "MarkedSecretQ3Jx0m7ZkPYw1uVb9TnR4sLd8HcE2aG=";
const NEXT: &str = "0123456789abcdef0123456789abcdef";
const TOKEN: &str = "MarkedTokenF6iOy5KzXM=";
/// A lone node, and a host.
const PROGRAMS: [&str; 2] = ["kv", "tenants"];

/// The only node of a cluster, with its files.
struct Node {
    program: &'static str,
    place: TempDir,
    http: Address,
    raft: Address,
}

impl Node {
    fn new(program: &'static str) -> Self {
        let place = tempfile::tempdir().unwrap();
        fs::write(place.path().join("secret"), SECRET).unwrap();

        Self {
            program,
            place,
            http: free_address(),
            raft: free_address(),
        }
    }

    fn path(&self) -> &Path {
        self.place.path()
    }

    /// Writes the configuration, with these lines at its start.
    fn configure(&self, lines: &str) {
        let Self { http, raft, .. } = self;
        let file = format!(
            "{lines}\ncluster = 'orders'\nid = 1\nhttp = '{http}'\npeers.1 = {{ raft = '{raft}', http = '{http}' }}\n\
             raft.listen = '{raft}'\nraft.directory = 'data'\n"
        );
        fs::write(self.path().join("node.toml"), file).unwrap();
    }

    fn command(&self, arguments: &str) -> Command {
        bash(self.path(), &format!("exec {} {arguments}", self.program))
    }

    /// Everything that `check` prints.
    fn check(&self, variables: &[(String, String)]) -> Output {
        let mut command = self.command("check --config node.toml 2>&1");
        command.envs(variables.iter().cloned()).output().unwrap()
    }

    fn await_log(&self, words: &str) -> String {
        let read = || fs::read_to_string(self.path().join("node.log")).unwrap();
        repeat(read, |log| log.contains(words))
    }

    fn serve(&self) -> Killed {
        let mut command = self.command("serve --config node.toml > node.log 2>&1");
        Killed(command.env("RUST_LOG", "trace").spawn().unwrap())
    }

    fn raftctl(&self, arguments: &str, variables: &[(&str, &str)]) -> Output {
        let mut command = bash(self.path(), &format!("counter {arguments}"));
        command.env("RAFT_NODES", format!("http://{}/raft", self.http));
        command.envs(variables.iter().copied()).output().unwrap()
    }

    /// Waits until the node gives a support bundle to a client with these variables, and returns that.
    fn bundle(&self, variables: &[(&str, &str)]) -> String {
        let ask = || self.raftctl("debug -", variables);
        succeeds(&repeat(ask, |output| output.status.success()))
    }
}

#[test]
fn raftctl_reads_a_list_of_secrets_as_a_node_does() {
    let node = Node::new(PROGRAMS[0]);
    let bracketed = format!("[{NEXT}]");
    fs::write(node.path().join("secret"), format!("{SECRET}\n{bracketed}")).unwrap();
    node.configure(&format!(
        "access.read_token = '{TOKEN}'\nraft.tls.secret_file = 'secret'"
    ));
    let _process = node.serve();

    for text in [
        format!(r#"["{SECRET}", "{NEXT}"]"#),
        format!("['{SECRET}','{NEXT}']"),
        format!("{bracketed}\n{SECRET}"),
        format!("{bracketed}\n{SECRET}\n{bracketed}"),
    ] {
        node.bundle(&[("RAFT_TLS_SECRET", &text)]);
    }
}

/// Mistakes in the configuration. `@` stands for the secret or the token.
const MISTAKES: &[&str] = &[
    "KEY = @",
    "KEY = \"@",
    "KEY \"@\"",
    "KEY: @",
    "KEY = \u{201c}@\u{201d}",
    "KEY = \"\\q@\"",
    "KEY = '@' '@'",
    "KEY =\n@",
    "KEY =\n'@'",
    "KEY = [\n  '@',\n  @,\n]",
    "KEY = [\n  '@'\n  '@'\n]",
    "KEY = [\n  '@',\n  7,\n]",
    "KEY = [['@']]",
    "KEY = { value = '@' }",
    "KEY = '[@]x'\nKEY = '@'",
    "KEYs = '@'",
    "KEYs = [\n  '@',\n]",
    "@ # The former one.",
    "[@]",
    "access = '@'",
    "raft.tls = '@'",
    "raft.tls = { secret = '@', poll = 5 }",
    "raft.tls = { secret = [\n  '@'], poll = 5 }",
    "raft.tls.secret = '@ @'",
    "raft.tls.secret = '@'\nraft.tls.secret_file = 'secret'",
];

#[track_caller]
fn assert_is_discreet(text: &str) {
    assert!(!text.contains("Marked"), "{text}");
}

#[track_caller]
fn assert_fails_discreetly(output: &Output) {
    assert!(!output.status.success(), "{output:?}");
    assert_is_discreet(&format!("{output:?}"));
}

#[test]
fn no_error_log_help_or_bundle_shows_the_secret_or_a_token() {
    for program in PROGRAMS {
        let node = Node::new(program);
        errors_of_the_configuration_are_discreet(&node);
        a_running_node_and_its_clients_are_discreet(&node);
    }
}

fn errors_of_the_configuration_are_discreet(node: &Node) {
    for (key, value) in [("raft.tls.secret", SECRET), ("access.read_token", TOKEN)] {
        for mistake in MISTAKES {
            node.configure(&mistake.replace("KEY", key).replace('@', value));
            assert_fails_discreetly(&node.check(&[]));
        }
    }

    node.configure(&format!("raft.tls.secret = [\n  {SECRET},\n]"));
    mentions(&texts(&node.check(&[])).0, &["line 2: "]);

    node.configure("");
    for (key, value) in [
        ("RAFT__TLS", SECRET.to_owned()),
        ("RAFT__TLS__SECRETS", SECRET.to_owned()),
        ("RAFT__TLS__SECRET_FILE", SECRET.to_owned()),
        ("RAFT__TLS__SECRET", format!("[{SECRET}, {NEXT}]")),
        ("ACCESS", TOKEN.to_owned()),
        ("ACCESS__READ_TOKEN", format!("['{TOKEN}', 7]")),
    ] {
        let name = format!("{}__{key}", node.program.to_uppercase());
        assert_fails_discreetly(&node.check(&[(name, value)]));
    }
}

fn a_running_node_and_its_clients_are_discreet(node: &Node) {
    let keys = |token: &str| format!("access.read_token = {token}\nraft.tls.secret = '{SECRET}'");
    node.configure(&keys(&format!("'{TOKEN}'")));
    let process = node.serve();
    for proof in [("RAFT_TLS_SECRET", SECRET), ("RAFT_TOKEN", TOKEN)] {
        assert_is_discreet(&node.bundle(&[proof]));
    }

    for wrong in [
        ("RAFT_KEY", SECRET),
        ("RAFT_TOKEN", SECRET),
        ("RAFT_TLS_SECRET", TOKEN),
        ("RAFT_TLS_SECRET", &format!("'{SECRET}'")),
    ] {
        assert_fails_discreetly(&node.raftctl("status", &[wrong]));
    }

    let variables = [
        ("RAFT_KEY", SECRET),
        ("RAFT_TLS_SECRET", SECRET),
        ("RAFT_TOKEN", TOKEN),
    ];
    let help = succeeds(&node.raftctl("status --help", &variables));
    mentions(&help, &["RAFT_KEY"]);
    assert_is_discreet(&help);

    for (token, logged) in [
        (format!("['{TOKEN}', '{TOKEN}2']"), "changed: access"),
        (format!("[\n{TOKEN},\n]"), "keeps its settings"),
    ] {
        node.configure(&keys(&token));
        kill_process(Pid::from_child(&process.0), Signal::HUP).unwrap();
        assert_is_discreet(&node.await_log(logged));
    }
}

#[test]
fn check_and_the_start_warn_of_https_without_a_certificate() {
    const WARNING: &str = "HTTPS for clients needs a certificate";

    for program in PROGRAMS {
        for (lines, expected) in [("open = true", false), ("open = true\nhttps = true", true)] {
            let node = Node::new(program);
            node.configure(&format!("{lines}\nraft.tls.secret_file = 'secret'"));

            let checked = succeeds(&node.check(&[]));
            let _process = node.serve();
            node.bundle(&[("RAFT_KEY", "secret")]);

            for said in [checked, node.await_log("is up")] {
                assert_eq!(said.contains(WARNING), expected, "{lines}: {said}");
            }
        }
    }
}
