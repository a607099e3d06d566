//! A cluster's secret in the hands of its operators.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use raft_examples::config::Address;
use tempfile::TempDir;

use crate::common::{Killed, bash, free_address, repeat, succeeds};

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
