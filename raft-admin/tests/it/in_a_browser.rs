//! The page of a group in a real browser: what a person sees, and what the buttons do.
//!
//! Chromium is driven by the WebDriver protocol (Debian: `apt-get install chromium chromium-driver`). Without
//! `chromedriver`, `scripts/test.sh` skips this module by its name, and says so. The gate installs both.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "helpers of tests fail by panicking"
)]
#![cfg(feature = "client")]

use std::error::Error;
use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::thread::panicking;
use std::time::Duration;

use crate::common::Nothing;
use crate::settings::unhurried;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::request::Builder;
use raft_admin::http::{HttpClient, HttpServer};
use raft_admin::server::{Access, AdminOptions, Tokens, router};
use raft_core::change::MembershipChange;
use raft_core::id::NodeId;
use raft_core::membership::{Membership, Priority};
use raft_core::memory::{MemoryStores, Network};
use raft_core::node::Node;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

/// Starts as many founders of a group, and two nodes that wait to be added. Returns them with the URL of the first
/// one's API.
async fn group(founders: u64, access: Access) -> (Vec<Node>, String) {
    let network = Network::new();
    let members = (1..=founders).map(|id| (id, format!("{id}:1")));
    let membership = Membership::of_voters(members).unwrap();
    let (mut nodes, mut urls) = (Vec::new(), Vec::new());
    for id in 1..=founders + 2 {
        let stores = MemoryStores::new().open();
        let mut builder =
            Node::builder(id, stores, network.transport(id), Nothing).config(unhurried());
        if id <= founders {
            builder = builder.initial_membership(membership.clone());
        }
        let node = builder.start().await.unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/raft", listener.local_addr().unwrap());
        let options = AdminOptions::new(access.clone())
            .url(&url)
            .others(urls.last());
        let api = Router::new().nest("/raft", router(node.clone(), options));
        tokio::spawn(HttpServer::new(listener).serve(api, std::future::pending()));
        urls.push(url);
        nodes.push(node);
    }
    (nodes, urls.remove(0))
}

/// A browser, as its user has it.
struct Browser {
    driver: Child,
    session: String,
    downloads: TempDir,
}

/// The name of an element's id in the protocol.
const ELEMENT: &str = "element-6066-11e4-a52e-4f735466cecf";
/// The key, as the protocol writes it.
const ENTER: char = '\u{e007}';

impl Browser {
    fn start() -> Self {
        // A driver ends if another one takes its port at the same moment.
        let (driver, address) = (0..10).find_map(|_| start_driver()).unwrap();
        let arguments = ["--headless=new", "--no-sandbox", "--disable-dev-shm-usage"];
        // On a busy machine a dialog may open after the next command has come. So commands wait for their element.
        let patience = json!({ "implicit": 60_000, "script": 60_000 });
        let downloads = tempfile::tempdir().unwrap();
        let stored = json!({ "download.default_directory": downloads.path() });
        let chromium = json!({ "args": arguments, "prefs": stored });
        let options = json!({ "goog:chromeOptions": chromium, "timeouts": patience });
        let wanted = json!({ "capabilities": { "alwaysMatch": options } });
        let begun = post(&format!("{address}/session"), &wanted);
        let id = begun["sessionId"].as_str().unwrap();
        let session = format!("{address}/session/{id}");
        Self {
            driver,
            session,
            downloads,
        }
    }

    fn open(&self, url: &str) {
        post(&format!("{}/url", self.session), &json!({ "url": url }));
    }

    fn element(&self, selector: &str) -> String {
        let wanted = json!({ "using": "css selector", "value": selector });
        let found = post(&format!("{}/element", self.session), &wanted);
        let id = found[ELEMENT].as_str().unwrap();
        format!("{}/element/{id}", self.session)
    }

    fn click(&self, selector: &str) {
        post(&format!("{}/click", self.element(selector)), &json!({}));
    }

    /// Writes into an empty field, or in the place of what is there.
    fn write(&self, selector: &str, text: &str) {
        let element = self.element(selector);
        post(&format!("{element}/clear"), &json!({}));
        post(&format!("{element}/value"), &json!({ "text": text }));
    }

    /// Waits until the element has these words.
    fn sees(&self, selector: &str, words: &str) {
        let script = "
            const [selector, words, done] = arguments;
            const has = () => document.querySelector(selector)?.textContent.includes(words);
            if (has()) return done();
            const observer = new MutationObserver(() => has() && (observer.disconnect(), done()));
            observer.observe(document, { subtree: true, childList: true, characterData: true });";
        let wait = json!({ "script": script, "args": [selector, words] });
        let url = format!("{}/execute/async", self.session);
        let (status, _) = send(Request::post(url), &wait).unwrap();
        assert!(
            status.is_success(),
            "{selector} says {words:?}: {}",
            self.run("return document.body.innerText")
        );
    }

    /// Runs a function in the page, and returns its result.
    fn run(&self, script: &str) -> Value {
        let script = json!({ "script": script, "args": [] });
        post(&format!("{}/execute/sync", self.session), &script)
    }

    /// Changes what the page knows about the person's device.
    fn emulate(&self, command: &str, parameters: &Value) {
        let command = json!({ "cmd": format!("Emulation.{command}"), "params": parameters });
        post(&format!("{}/goog/cdp/execute", self.session), &command);
    }

    /// Waits for a file that the browser stores, and returns its path. The browser renames it when it is complete.
    fn downloaded(&self, name: &str) -> PathBuf {
        let file = self.downloads.path().join(name);
        let deadline = Instant::now() + Duration::from_secs(60);
        while !file.exists() {
            assert!(Instant::now() < deadline, "{name} is stored");
        }
        file
    }

    /// Answers a dialog.
    fn answer(&self, fields: &[(&str, &str)]) {
        for (name, text) in fields {
            self.write(&format!("#fields input[name='{name}']"), text);
        }
        self.click("#do");
    }

    /// Opens the dialog for a member, and chooses what is to happen to it.
    fn change(&self, member: &str, choice: &str) {
        self.click(&format!("button[data-member='{member}']"));
        self.click(&format!("#fields button[value='{choice}']"));
    }
}

/// Starts the driver. Returns it with its address, if it has got a port.
fn start_driver() -> Option<(Child, String)> {
    let mut command = Command::new("chromedriver");
    command.arg("--port=0").stdout(Stdio::piped());
    let mut driver = command.spawn().expect(
        "chromedriver is missing: install Chromium with it (Debian: apt-get install chromium chromium-driver)",
    );
    let lines = BufReader::new(driver.stdout.take().unwrap()).lines();
    let port = lines.map_while(Result::ok).find_map(|line| {
        let (_, port) = line.split_once("successfully on port ")?;
        Some(port.trim_end_matches('.').to_owned())
    });
    match port {
        Some(port) => Some((driver, format!("http://127.0.0.1:{port}"))),
        None => {
            driver.wait().unwrap();
            None
        }
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        let ended = send(Request::delete(&self.session), &json!({}));
        let _ = self.driver.kill();
        let _ = self.driver.wait();
        // A second panic would hide the cause of the first.
        if !panicking() {
            assert!(ended.unwrap().0.is_success(), "the browser runs on");
        }
    }
}

/// The value of the driver's answer.
#[track_caller]
fn post(url: &str, body: &Value) -> Value {
    let (status, mut answer) = send(Request::post(url), body).unwrap();
    assert!(status.is_success(), "{body} failed: {answer}");
    answer["value"].take()
}

/// Runs on a thread that may block.
fn send(request: Builder, body: &Value) -> Result<(StatusCode, Value), Box<dyn Error>> {
    let request = request.body(Body::from(body.to_string()))?;
    Handle::current().block_on(async {
        let answer = HttpClient::new().send(request).await?;
        let status = answer.status();
        let body = to_bytes(answer.into_body(), usize::MAX).await?;
        Ok((status, serde_json::from_slice(&body)?))
    })
}

async fn leader(nodes: &[Node]) -> NodeId {
    let mut leadership = nodes[0].watch();
    let led = leadership.wait_for(|now| now.leader.is_some()).await;
    led.unwrap().leader.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_person_watches_a_group_and_changes_it() {
    let access = Access::Tokens(Tokens {
        read: "look".into(),
        operate: "change".into(),
        ..Tokens::default()
    });
    let (nodes, url) = group(3, access).await;
    let leader = leader(&nodes).await;
    let next = nodes.iter().map(Node::id).find(|id| *id != leader).unwrap();
    let (leader, next) = (leader.to_string(), next.to_string());
    let browser = spawn_blocking(move || {
        let browser = Browser::start();
        browser.open(&url);
        browser.sees("#question", "asks for a token");
        browser.write("#fields input", &format!("look{ENTER}"));
        browser.sees("#health", "healthy, can lose 1 more node");
        browser.sees("#events", &format!("node {leader} leads"));
        // This token gives the right to look only.
        browser.change(&next, "lead");
        browser.sees("#result", "may only read");

        browser.click("#token");
        browser.answer(&[("token", "change")]);
        browser.click("#backup");
        browser.sees("#result", "is in the file");
        assert!(browser.downloaded("raft.backup").metadata().unwrap().len() > 0);
        browser.change(&next, "lead");
        browser.sees("#result", &format!("Node {next} leads."));
        browser.change(&leader, "demote");
        browser.click("#do");
        browser.sees("#result", &format!("Node {leader} is a learner."));
        browser.sees("#members", "learner");
        browser.change(&leader, "promote");
        browser.sees("#result", &format!("Node {leader} votes."));
        browser.click("button[data-action='snapshot']");
        browser.sees("#result", "The snapshot ends with entry");
        browser
    });
    let browser = browser.await.unwrap();
    for node in &nodes[1..] {
        node.shutdown().await.unwrap();
    }
    let alone = spawn_blocking(move || browser.sees("#health", "UNAVAILABLE"));
    alone.await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drained_node_that_the_quorum_needs_is_not_called_safe_to_stop() {
    let (nodes, url) = group(2, Access::Loopback).await;
    leader(&nodes).await;
    let drained = spawn_blocking(move || {
        let browser = Browser::start();
        browser.open(&url);
        browser.sees("#health", "healthy");
        browser.change("1", "drain");
        browser.sees("#result.failed", "Do not stop node 1");
    });
    drained.await.unwrap();
}

/// Makes each kind of change of the membership.
fn change_members(browser: &Browser) {
    browser.click("button[data-action='add']");
    browser.answer(&[("id", "4"), ("address", "4:1")]);
    browser.sees("#result", "Node 4 is a member.");
    browser.change("2", "replace");
    browser.answer(&[("id", "5"), ("address", "5:1")]);
    browser.sees("#result", "Node 5 has replaced node 2.");
    browser.change("5", "move");
    browser.answer(&[("address", "5:2")]);
    browser.sees("#result", "Node 5 is reached at 5:2.");
    browser.change("4", "lead");
    browser.sees("#result", "Node 4 leads.");
    browser.sees("#members", "leader4:1");
    browser.change("4", "drain");
    browser.sees("#result", "Node 4 can be stopped: ");
    browser.change("4", "prioritize");
    browser.answer(&[("priority", "90")]);
    browser.sees("#result", "Node 4 has priority 90.");
    browser.change("3", "remove");
    browser.click("#do");
    browser.sees("#result", "Node 3 is removed.");
    browser.change("4", "compact");
    browser.sees("#result", "The snapshot of node 4 ends with entry");
    browser.change("4", "configure");
    browser.click("#fields button[value='reads_max']");
    browser.answer(&[("value", "77")]);
    browser.sees("#result", "Node 4: reads_max");
    browser.change("4", "configure");
    browser.sees("#fields", "reads_max: 77");
    browser.click("#cancel");

    // Nobody runs node 9, so it never catches up.
    browser.click("button[data-action='add']");
    browser.answer(&[("id", "9"), ("address", "9:1")]);
    browser.sees("#change:not([hidden])", "Abort");
    browser.click("#change button");
    browser.click("#do");
    browser.sees("#change[hidden]", "");
}

/// Stores a backup, and restores it.
fn restore_backup(browser: &Browser) {
    browser.click("#backup");
    let backup = browser.downloaded("raft.backup");
    browser.click("button[data-action='restore']");
    let file = json!({ "text": backup });
    let field = browser.element("#fields input");
    post(&format!("{field}/value"), &file);
    browser.click("#do");
    browser.sees("#result", "The backup is the state of the group.");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_action_can_be_done_on_the_page() {
    let (nodes, url) = group(3, Access::Loopback).await;
    leader(&nodes).await;
    let browser = spawn_blocking(move || {
        let browser = Browser::start();
        browser.open(&url);
        browser.sees("#health", "healthy");
        change_members(&browser);
        restore_backup(&browser);

        // While the person thinks, somebody else changes the membership, and the leader hands over therefore.
        browser.change("5", "lead");
        browser.sees("#result", "Node 5 leads.");
        browser.change("1", "remove");
        browser
    });
    let browser = browser.await.unwrap();
    let other = MembershipChange::new().set_priority(5, Priority::new(80));
    nodes[4].change_membership(other).await.unwrap();
    let browser = spawn_blocking(move || {
        browser.click("#do");
        browser.sees("#result.failed", "read it again and retry");
        browser
    });
    let browser = browser.await.unwrap();
    for node in &nodes[2..] {
        node.shutdown().await.unwrap();
    }
    let refused = spawn_blocking(move || {
        browser.sees("#health", "UNAVAILABLE");
        browser.change("5", "lead");
        browser.sees("#result.failed", "leader");
    });
    refused.await.unwrap();
}

/// The page fits the width, and text can be told from what is behind it.
fn is_readable(browser: &Browser) {
    let width = browser.run("return [document.documentElement.scrollWidth, innerWidth]");
    assert!(width[0].as_u64() <= width[1].as_u64(), "{width}");
    // The contrast ratio of the WCAG, which asks for 4.5 at least.
    let faint = browser.run(
        "const light = (color) => {
            const parts = color.match(/[0-9.]+/g).slice(0, 3).map((part) => part / 255);
            const linear = parts.map((part) => part <= 0.04045 ? part / 12.92 : ((part + 0.055) / 1.055) ** 2.4);
            return 0.2126 * linear[0] + 0.7152 * linear[1] + 0.0722 * linear[2];
        };
        const behind = (element) => {
            const color = getComputedStyle(element).backgroundColor;
            return color === 'rgba(0, 0, 0, 0)' ? behind(element.parentElement) : color;
        };
        const contrast = (element) => {
            const both = [getComputedStyle(element).color, behind(element)].map(light).sort((a, b) => a - b);
            return (both[1] + 0.05) / (both[0] + 0.05);
        };
        const texts = [...document.body.querySelectorAll('*')].filter((one) => one.checkVisibility() && one.textContent.trim());
        return texts.filter((one) => contrast(one) < 4.5).map((one) => one.outerHTML)",
    );
    assert_eq!(faint, json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_page_can_be_read_by_day_and_by_night_and_on_a_phone() {
    let (nodes, url) = group(3, Access::Loopback).await;
    leader(&nodes).await;
    let read = spawn_blocking(move || {
        let browser = Browser::start();
        let phone = json!({ "width": 360, "height": 740, "deviceScaleFactor": 2, "mobile": true });
        for scheme in ["light", "dark"] {
            let colors = json!({ "name": "prefers-color-scheme", "value": scheme });
            browser.emulate("setEmulatedMedia", &json!({ "features": [colors] }));
            browser.emulate("clearDeviceMetricsOverride", &json!({}));
            browser.open(&url);
            browser.sees("#progress", "Term");
            browser.sees("#events", "leads");
            is_readable(&browser);
            browser.emulate("setDeviceMetricsOverride", &phone);
            is_readable(&browser);
        }
    });
    read.await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_is_founded_on_the_page() {
    let (_nodes, url) = group(1, Access::Loopback).await;
    let founded = spawn_blocking(move || {
        let browser = Browser::start();
        browser.open(&url);
        browser.sees("#health", "UNAVAILABLE");
        browser.click("#found");
        browser.click("#do");
        browser.sees("#health", "healthy, cannot lose another node");
    });
    founded.await.unwrap();
}
