//! The command `dev` of a service.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use tempfile::tempdir;

use crate::common::{Killed, bash, fails, http, repeat, succeeds};
use crate::proxy::assert_reaches_no_operate_route;

const COUNTER: &str = env!("CARGO_BIN_EXE_counter");

struct Dev {
    process: Killed,
    url: String,
}

impl Dev {
    /// `place` is both the working directory and that for temporary files.
    fn start(program: &str, place: &Path, arguments: &[&str]) -> Self {
        let child = Command::new(program)
            .args(["dev", "--port", "0"])
            .args(arguments)
            .current_dir(place)
            .env("TMPDIR", place)
            .env("COUNTER__RAFT__DIRECTORY", "of-a-real-node")
            .stdout(Stdio::piped())
            .spawn();
        let mut process = Killed(child.unwrap());

        let mut lines = BufReader::new(process.0.stdout.take().unwrap()).lines();
        let [url, admin] = [(); 2].map(|()| {
            let line = lines.next().unwrap().unwrap();
            line.rsplit(' ').next().unwrap().to_owned()
        });
        assert!(url.starts_with("http://127.0.0.1:"), "{url}");
        assert_eq!(admin, format!("{url}/raft"));
        Self { process, url }
    }

    /// Sends a request that is safe to repeat, and returns the body of its response.
    fn send(&self, method: &str, path: &str) -> String {
        let url = format!("{}{path}", self.url);
        let (status, _, body) = repeat(|| http((method, &url), &[], ""), |answer| answer.0 != 503);
        assert_eq!(status, 200, "{body}");
        body
    }

    fn stop(mut self) {
        let kill = format!("kill {}", self.process.0.id());
        succeeds(&bash(Path::new("."), &kill).output().unwrap());
        assert!(self.process.0.wait().unwrap().success());
    }
}

#[test]
fn a_node_answers_the_curl_of_the_readme_and_keeps_its_data_only_if_asked() {
    let mut readme = include_str!("../../README.md").split('`');
    let curl = readme
        .find(|code| code.starts_with("curl -X POST"))
        .unwrap();

    for (arguments, value, files) in [(&[][..], "0\n", 0), (&["--data", "it's"], "42\n", 1)] {
        let place = tempdir().unwrap();
        let dev = Dev::start(COUNTER, place.path(), arguments);
        let curl = curl.replace("127.0.0.1:8001", &dev.url);
        assert_eq!(
            succeeds(&bash(place.path(), &curl).output().unwrap()),
            "42\n"
        );
        dev.stop();
        assert_eq!(fs::read_dir(&place).unwrap().count(), files);

        let dev = Dev::start(COUNTER, place.path(), arguments);
        assert_eq!(dev.send("GET", "/value"), value);
    }
}

#[test]
fn a_single_host_creates_groups_and_has_them_after_a_restart() {
    let place = tempdir().unwrap();
    for method in ["PUT", "GET"] {
        let dev = Dev::start(
            env!("CARGO_BIN_EXE_tenants"),
            place.path(),
            &["--data", "data"],
        );
        dev.send(method, "/tenants/acme");
        dev.stop();
    }
}

#[test]
fn a_client_of_a_proxy_is_no_operator_but_the_own_user_is() {
    for (program, command) in [
        (COUNTER, "snapshot"),
        (env!("CARGO_BIN_EXE_tenants"), "create-group acme"),
    ] {
        let place = tempdir().unwrap();
        let dev = Dev::start(program, place.path(), &[]);

        assert_reaches_no_operate_route(dev.url.trim_start_matches("http://"));

        let command = format!("counter {command} --nodes {}/raft", dev.url);
        succeeds(&bash(place.path(), &command).output().unwrap());
    }
}

#[test]
fn a_configuration_file_may_still_be_named_dev() {
    let place = tempdir().unwrap();
    fs::write(place.path().join("dev"), "id = 'one'").unwrap();
    let output = Command::new(COUNTER)
        .arg("dev")
        .current_dir(&place)
        .output();
    fails(&output.unwrap(), &["dev: "]);
}
