//! Runs a proxy on loopback, with the configuration from the manual.

use std::fs;
use std::io::{Write as _, read_to_string};
use std::net::{TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::process::{Child, Command};
use std::time::Instant;

use raft_core::id::NodeId;
use tempfile::TempDir;

use crate::TIMEOUT;
use crate::authority::{Authority, any_cluster};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Program {
    Nginx,
    Haproxy,
    Traefik,
    Caddy,
}

/// The TLS that the proxy requires of its clients.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Front {
    Plain,
    Tls,
    MutualTls,
}

/// A proxy before one node. It inherits its socket, so it needs no free port.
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

        let (file, config) = match program {
            Program::Nginx => ("config", nginx_config(front, &address)),
            Program::Haproxy => ("config", haproxy_config(front)),
            Program::Traefik => {
                fs::write(directory.path().join("static.yml"), traefik_config()).unwrap();
                ("routes.yml", traefik_routes(front))
            }
            Program::Caddy => ("Caddyfile", caddy_config(front)),
        };
        let config = replace(&config, "10.0.0.1:8001", node).replace("/etc/proxy/", "");
        fs::write(directory.path().join(file), change(config)).unwrap();

        let mut proxy = Self {
            address,
            program,
            socket,
            directory,
            processes: Vec::new(),
        };
        proxy.spawn();
        if program == Program::Traefik {
            proxy.wait_for_routes();
        }
        proxy
    }

    fn spawn(&mut self) {
        let script = match self.program {
            Program::Nginx => "NGINX='0;' exec nginx -e error.log -p . -c config",
            Program::Haproxy => "exec haproxy -db -f config",
            // It takes a socket only as systemd passes one.
            Program::Traefik => {
                "LISTEN_PID=$$ LISTEN_FDS=1 LISTEN_FDNAMES=node-1 exec traefik --configFile=static.yml 3<&0"
            }
            Program::Caddy => "XDG_CONFIG_HOME=. XDG_DATA_HOME=. exec caddy run",
        };

        let socket = OwnedFd::from(self.socket.try_clone().unwrap());
        let process = Command::new("sh")
            .args(["-c", script])
            .current_dir(&self.directory)
            .stdin(socket)
            .spawn();
        self.processes.push(process.unwrap());
    }

    /// Traefik answers 404 until it has read its routes.
    #[expect(clippy::disallowed_methods, reason = "a process runs in real time")]
    fn wait_for_routes(&self) {
        let began = Instant::now();
        loop {
            let mut stream = TcpStream::connect(&self.address).unwrap();
            stream.set_read_timeout(Some(TIMEOUT)).unwrap();
            stream.write_all(b"GET /ready HTTP/1.0\r\n\r\n").unwrap();

            let response = read_to_string(stream).unwrap();
            if response.starts_with("HTTP/1.0 418") {
                return;
            }
            assert!(began.elapsed() < TIMEOUT, "{response}");
        }
    }

    /// Replaces the workers of nginx or HAProxy. It must have served a call, or it may not handle
    /// signals yet.
    pub(crate) fn reload(&mut self) {
        let current = self.processes.last().unwrap();
        if self.program == Program::Nginx {
            signal(current, "HUP");
        } else {
            signal(current, "USR1");
            self.spawn();
        }
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        for process in &mut self.processes {
            // nginx has to end its workers, and misses a signal that comes while it starts. Others
            // may wait for their calls.
            let is_nginx = self.program == Program::Nginx;
            while process.try_wait().unwrap().is_none() {
                signal(process, if is_nginx { "TERM" } else { "KILL" });
            }
        }
    }
}

/// The block of the manual that begins with this text, without its language.
fn manual(beginning: &str) -> String {
    let page = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../docs/reference/proxies.md"
    );
    let page = fs::read_to_string(page).unwrap();

    let block = page.split("```").find(|it| it.starts_with(beginning));
    let (_, lines) = block.unwrap().split_once('\n').unwrap();
    lines.to_owned()
}

fn nginx_config(front: Front, address: &str) -> String {
    let options = match front {
        Front::Plain => "http2",
        Front::Tls => "ssl http2",
        Front::MutualTls => "ssl http2; ssl_verify_client on; ssl_client_certificate nodes.pem",
    };
    let server = replace(
        &manual("nginx"),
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
    let section = replace(&manual("haproxy"), &format!(":8443 {tls}"), &bind);
    format!("global\n maxconn 100\n nbthread 1\n hard-stop-after 200ms\n{section}")
}

fn traefik_config() -> String {
    let config = manual("yaml\nentryPoints").replace("/etc/proxy/", "");
    // Without the inherited socket, it would bind this address.
    replace(&config, ":8443", "127.0.0.1:0") + "global: { checkNewVersion: false }"
}

fn traefik_routes(front: Front) -> String {
    let routes = manual("yaml\ntls");
    let routes = match front {
        Front::Plain => replace(&routes, "      tls: {}\n", ""),
        Front::Tls => routes,
        Front::MutualTls => panic!("only nginx and HAProxy are set up for {front:?}"),
    };
    routes + "    ready: { rule: Path(`/ready`), service: noop@internal }"
}

fn caddy_config(front: Front) -> String {
    let bind = "{\n bind fd/0 {\n protocols h1 h2 h2c\n }\n";
    let site = replace(&manual("caddyfile"), "{\n", bind);
    let site = match front {
        Front::Plain => replace(&site, "https://", "http://").replace("tls ", "# tls "),
        Front::Tls => site,
        Front::MutualTls => panic!("only nginx and HAProxy are set up for {front:?}"),
    };
    format!("{{\n admin off\n auto_https off\n log {{\n level error\n }}\n}}\n{site}")
}

fn replace(config: &str, from: &str, to: &str) -> String {
    assert!(config.contains(from), "the manual no longer has {from:?}");
    config.replace(from, to)
}

fn signal(process: &Child, name: &str) {
    let kill = format!("kill -{name} {}", process.id());
    Command::new("sh").args(["-c", &kill]).status().unwrap();
}
