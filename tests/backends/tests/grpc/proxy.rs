//! Runs nginx or HAProxy on loopback, with the configuration from the manual.

use std::fs;
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::process::{Child, Command};

use raft_core::id::NodeId;
use tempfile::TempDir;

use crate::authority::{Authority, any_cluster};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Program {
    Nginx,
    Haproxy,
}

/// The TLS that the proxy requires of its clients.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Front {
    Plain,
    Tls,
    MutualTls,
}

/// A proxy before one node. It inherits its socket, so it needs no free port and no wait.
pub(crate) struct Proxy {
    pub(crate) address: String,
    program: Program,
    socket: TcpListener,
    directory: TempDir,
    processes: Vec<Child>,
}

impl Proxy {
    pub(crate) fn start(program: Program, front: Front, node: &str) -> Self {
        Self::start_with(program, front, node, |config| config)
    }

    /// An nginx that cuts each call after this many bytes.
    pub(crate) fn cutting(node: &str, size: &str) -> Self {
        let limit =
            |config: String| config.replace("max_body_size 0", &format!("max_body_size {size}"));
        Self::start_with(Program::Nginx, Front::Plain, node, limit)
    }

    fn start_with(
        program: Program,
        front: Front,
        node: &str,
        change: impl FnOnce(String) -> String,
    ) -> Self {
        let socket = TcpListener::bind("127.0.0.1:0").unwrap();
        socket.set_nonblocking(true).unwrap();
        let address = socket.local_addr().unwrap().to_string();

        let directory = tempfile::tempdir().unwrap();
        let issued = Authority::new("unknown to the nodes").issue(&["proxy.test"]);
        fs::write(
            directory.path().join("front.pem"),
            issued.certificate + &issued.key,
        )
        .unwrap();
        fs::copy(
            any_cluster(NodeId::new(1)).authorities,
            directory.path().join("nodes.pem"),
        )
        .unwrap();

        let config = match program {
            Program::Nginx => nginx_config(front, &address),
            Program::Haproxy => haproxy_config(front),
        };
        let config = replace(&config, "10.0.0.1:8001", node).replace("/etc/proxy/", "");
        fs::write(directory.path().join("config"), change(config)).unwrap();

        let mut proxy = Self {
            address,
            program,
            socket,
            directory,
            processes: Vec::new(),
        };
        proxy.spawn();
        proxy
    }

    fn spawn(&mut self) {
        let mut command = Command::new(self.program.name());
        match self.program {
            Program::Nginx => {
                command
                    .env("NGINX", "0;")
                    .args(["-e", "error.log", "-p", ".", "-c", "config"])
            }
            Program::Haproxy => command.args(["-db", "-f", "config"]),
        };

        let socket = OwnedFd::from(self.socket.try_clone().unwrap());
        let process = command.current_dir(&self.directory).stdin(socket).spawn();
        self.processes.push(
            process
                .expect("nginx or haproxy is missing: install both, or skip `through_proxies::`"),
        );
    }

    /// Replaces the proxy's workers. It must have served a call, or it may not handle signals yet.
    pub(crate) fn reload(&mut self) {
        let current = self.processes.last().unwrap();
        match self.program {
            Program::Nginx => signal(current, "HUP"),
            Program::Haproxy => {
                signal(current, "USR1");
                self.spawn();
            }
        }
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        for process in &mut self.processes {
            // nginx has to end its workers, and misses a signal that comes while it starts.
            while process.try_wait().unwrap().is_none() {
                signal(process, "TERM");
            }
        }
    }
}

impl Program {
    fn name(self) -> &'static str {
        match self {
            Self::Nginx => "nginx",
            Self::Haproxy => "haproxy",
        }
    }

    fn manual(self) -> String {
        let page = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../docs/reference/proxies.md"
        );
        let page = fs::read_to_string(page).unwrap();
        let block = page
            .split("```")
            .find_map(|block| block.strip_prefix(self.name()));
        block.unwrap().to_owned()
    }
}

fn nginx_config(front: Front, address: &str) -> String {
    let options = match front {
        Front::Plain => "http2",
        Front::Tls => "ssl http2",
        Front::MutualTls => "ssl http2; ssl_verify_client on; ssl_client_certificate nodes.pem",
    };
    let server = replace(
        &Program::Nginx.manual(),
        "8443 ssl http2",
        &format!("{address} {options}"),
    );

    let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|kind| format!("{kind}_temp_path temp;"))
        .concat();
    format!("daemon off; pid pid; events {{}} http {{ access_log off; {paths} {server} }}")
}

fn haproxy_config(front: Front) -> String {
    let tls = "ssl crt /etc/proxy/front.pem alpn h2";
    let bind = match front {
        Front::Plain => "fd@0 proto h2".to_owned(),
        Front::Tls => format!("fd@0 {tls}"),
        Front::MutualTls => format!("fd@0 {tls} verify required ca-file nodes.pem"),
    };
    let section = replace(&Program::Haproxy.manual(), &format!(":8443 {tls}"), &bind);
    format!("global\n maxconn 100\n nbthread 1\n hard-stop-after 200ms\n{section}")
}

fn replace(config: &str, from: &str, to: &str) -> String {
    assert!(config.contains(from), "the manual no longer has {from:?}");
    config.replace(from, to)
}

fn signal(process: &Child, name: &str) {
    let kill = format!("kill -{name} {}", process.id());
    Command::new("sh").args(["-c", &kill]).status().unwrap();
}
