//! The web UI behind nginx, with the configuration of the manual. Without nginx, `scripts/test.sh` skips this module by its name.

use std::fs;
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::process::{Child, Command};

use super::https::{HttpsNode, bootstrap_back_up_and_restore};
use super::{wait, with_browser};
use crate::common::tokens;

struct Nginx {
    process: Child,
    origin: String,
}

#[test]
fn the_web_ui_works_behind_a_reverse_proxy() {
    with_browser(|browser| {
        let node = wait(HttpsNode::start(tokens("look", "change")));
        let proxy = Nginx::start(&node);
        bootstrap_back_up_and_restore(browser, &proxy.origin);
    });
}

impl Nginx {
    /// Terminates TLS in front of the node.
    fn start(node: &HttpsNode) -> Self {
        let socket = TcpListener::bind("127.0.0.1:0").unwrap();
        socket.set_nonblocking(true).unwrap();
        let address = socket.local_addr().unwrap();

        let location = location_of_manual().replace("https://127.0.0.1:8002", &node.origin);
        assert!(location.contains(&node.origin), "{location}");
        let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .map(|kind| format!("{kind}_temp_path temp;"))
            .concat();
        let config = format!(
            "daemon off; pid pid; events {{}}
            http {{
                access_log off; {paths}
                server {{
                    listen {address} ssl;
                    ssl_certificate certs/node-1.pem;
                    ssl_certificate_key certs/node-1.key;
                    {location}
                }}
            }}"
        );
        fs::write(node.folder().join("nginx.conf"), config).unwrap();

        // It inherits the socket, so the port is free, and a connection waits for its start.
        let process = Command::new("nginx")
            .args(["-e", "stderr", "-p", ".", "-c", "nginx.conf"])
            .env("NGINX", "0;")
            .stdin(OwnedFd::from(socket))
            .current_dir(node.folder())
            .spawn();
        Self {
            process: process.unwrap(),
            origin: format!("https://{address}"),
        }
    }
}

fn location_of_manual() -> String {
    let page = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../docs/reference/admin-api.md"
    );
    let page = fs::read_to_string(page).unwrap();

    let mut blocks = page.split("```");
    let block = blocks.find_map(|block| block.strip_prefix("nginx"));
    block.unwrap().to_owned()
}

impl Drop for Nginx {
    fn drop(&mut self) {
        // It has to end its worker, and misses a signal that comes while it starts.
        let id = self.process.id().to_string();
        while self.process.try_wait().unwrap().is_none() {
            let kill = Command::new("sh").args(["-c", "kill \"$0\"", &id]).status();
            kill.unwrap();
        }
    }
}
