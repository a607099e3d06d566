//! Drives Chromium by the WebDriver protocol. `driver.js` is its counterpart in the page.

use std::error::Error;
use std::fs::DirEntry;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::panicking;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::request::Builder;
use raft_admin::http::HttpClient;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::runtime::Handle;
use tokio::time::Instant;

/// A browser with one tab. Its functions block, and need a Tokio runtime with threads of its own.
pub(super) struct Browser {
    driver: Child,
    http: HttpClient,
    session: String,
    downloads: TempDir,
}

/// The name of an element's id in the protocol.
const ELEMENT: &str = "element-6066-11e4-a52e-4f735466cecf";
/// The key, as the protocol writes it.
pub(super) const ENTER: char = '\u{e007}';

/// Without a graphics card, and without the browser's own user interface, Chromium needs far less CPU time.
const ARGUMENTS: &[&str] = &[
    "--headless=new",
    "--no-sandbox",
    "--disable-dev-shm-usage",
    "--disable-gpu",
    "--disable-software-rasterizer",
    "--disable-extensions",
    "--disable-component-update",
    "--disable-field-trial-config",
    "--disable-site-isolation-trials",
    "--disable-smooth-scrolling",
    "--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup,SpareRendererForSitePerProcess",
    "--window-size=500,600",
];

impl Browser {
    pub(super) fn start() -> Self {
        // A driver ends if another one takes its port at the same moment.
        let (driver, address) = (0..10).find_map(|_| start_driver()).unwrap();
        let mut browser = Self {
            driver,
            http: HttpClient::new(),
            session: format!("{address}/session"),
            downloads: tempfile::tempdir().unwrap(),
        };
        let preferences = json!({
            "download.default_directory": browser.downloads.path(),
            "profile.default_content_setting_values.automatic_downloads": 1,
        });
        let chromium = json!({ "args": ARGUMENTS, "prefs": preferences });
        let options = json!({
            "goog:chromeOptions": chromium,
            "timeouts": { "script": 60_000 },
            // The browser lacks the CA that a test makes.
            "acceptInsecureCerts": true,
        });
        let begun = browser.post("", &json!({ "capabilities": { "alwaysMatch": options } }));
        browser.session += &format!("/{}", begun["sessionId"].as_str().unwrap());
        let script = json!({ "source": include_str!("driver.js") });
        browser.devtools("Page.addScriptToEvaluateOnNewDocument", &script);
        browser
    }

    pub(super) fn open(&self, url: &str) {
        self.post("/url", &json!({ "url": url }));
    }

    /// Runs the body of an async function in the page, and returns its result.
    #[track_caller]
    pub(super) fn run(&self, script: &str, arguments: &Value) -> Value {
        let call = json!({ "script": script, "args": arguments });
        let (status, mut answer) = self.send(self.request("/execute/sync"), &call).unwrap();
        if !status.is_success() {
            let text = json!({ "script": "return document.body.innerText", "args": [] });
            let text = self.post("/execute/sync", &text);
            let reason = &answer["value"]["message"];
            assert!(status.is_success(), "{call}: {reason}\n{text}");
        }
        answer["value"].take()
    }

    /// Waits until the element has these words.
    #[track_caller]
    pub(super) fn sees(&self, selector: &str, words: &str) {
        self.run("await driver.sees(...arguments)", &json!([selector, words]));
    }

    /// Waits until the elements have exactly these texts.
    #[track_caller]
    pub(super) fn lists(&self, selector: &str, texts: &[&str]) {
        self.run(
            "await driver.lists(...arguments)",
            &json!([selector, texts]),
        );
    }

    /// Chooses an option of a list by its text.
    #[track_caller]
    pub(super) fn select(&self, selector: &str, text: &str) {
        let script = "
            const list = await driver.usable(arguments[0]);
            list.value = [...list.options].find((option) => option.text.startsWith(arguments[1])).value;
            list.dispatchEvent(new Event('input', { bubbles: true }))";
        self.run(script, &json!([selector, text]));
    }

    #[track_caller]
    pub(super) fn click(&self, selector: &str) {
        self.run("await driver.click(...arguments)", &json!([selector]));
    }

    /// Types into a field with real key events, or chooses a file for it.
    #[track_caller]
    pub(super) fn press_keys(&self, selector: &str, text: &str) {
        let element = self.run("return driver.usable(...arguments)", &json!([selector]));
        let path = format!("/element/{}/value", element[ELEMENT].as_str().unwrap());
        self.post(&path, &json!({ "text": text }));
    }

    /// Fills a dialog in, and confirms it.
    #[track_caller]
    pub(super) fn answer(&self, fields: &[(&str, &str)]) {
        let script = "
            for (const [name, text] of arguments) await driver.write(`#fields input[name=${name}]`, text);
            await driver.click('#do')";
        self.run(script, &json!(fields));
    }

    /// Opens the dialog for a member, and chooses what is to happen to it.
    #[track_caller]
    pub(super) fn change(&self, member: u64, choice: &str) {
        let script = "
            await driver.click(`button[data-member='${arguments[0]}']`);
            await driver.click(`#fields button[value=${arguments[1]}]`)";
        self.run(script, &json!([member.to_string(), choice]));
    }

    /// Chooses a backup for a restore, and waits for its preview.
    #[track_caller]
    pub(super) fn begin_restore(&self, backup: &Path) {
        self.click("fieldset.danger button[data-action=restore]");
        self.press_keys("#fields input", backup.to_str().unwrap());
        self.answer(&[]);
        self.sees("#effect", "what was written since is lost");
    }

    /// Checks both themes, on a phone and on a wide screen, which stays selected.
    #[track_caller]
    pub(super) fn assert_is_readable(&self) {
        for width in [360, 1_100] {
            let device = json!({ "width": width, "height": 740, "deviceScaleFactor": 1, "mobile": width < 500 });
            self.devtools("Emulation.setDeviceMetricsOverride", &device);
            for scheme in ["light", "dark"] {
                let colors = json!({ "name": "prefers-color-scheme", "value": scheme });
                self.devtools(
                    "Emulation.setEmulatedMedia",
                    &json!({ "features": [colors] }),
                );
                let script = "
                dispatchEvent(new Event('resize'));
                return driver.unreadable(...arguments)";
                let faults = self.run(script, &json!([width]));
                assert_eq!(faults, json!([]), "{scheme}, {width} px");
            }
        }
    }

    /// Sends a command of the Chrome DevTools Protocol.
    pub(super) fn devtools(&self, command: &str, parameters: &Value) {
        let command = json!({ "cmd": command, "params": parameters });
        self.post("/goog/cdp/execute", &command);
    }

    /// Waits for a backup whose name has this beginning, and moves it aside. The browser renames it when it is complete.
    pub(super) fn downloaded(&self, beginning: &str) -> PathBuf {
        let is_wanted = |file: &DirEntry| {
            let name = file.file_name().into_string().unwrap();
            let is_complete = file.metadata().is_ok_and(|file| file.len() > 0);
            name.starts_with(beginning) && name.ends_with(".backup") && is_complete
        };

        let deadline = Instant::now() + Duration::from_secs(60);
        let file = loop {
            if let Some(file) = self
                .downloads
                .path()
                .read_dir()
                .unwrap()
                .flatten()
                .find(is_wanted)
            {
                break file.path();
            }
            assert!(Instant::now() < deadline, "{beginning} is not stored");
            self.run("await new Promise(requestAnimationFrame)", &json!([]));
        };
        let kept = file.with_extension("kept");
        std::fs::rename(file, &kept).unwrap();
        kept
    }

    /// The value of the driver's answer.
    #[track_caller]
    fn post(&self, path: &str, body: &Value) -> Value {
        let (status, mut answer) = self.send(self.request(path), body).unwrap();
        assert!(status.is_success(), "{body} failed: {answer}");
        answer["value"].take()
    }

    fn request(&self, path: &str) -> Builder {
        Request::post(format!("{}{path}", self.session))
    }

    fn send(&self, request: Builder, body: &Value) -> Result<(StatusCode, Value), Box<dyn Error>> {
        let request = request.body(Body::from(body.to_string()))?;
        Handle::current().block_on(async {
            let answer = self.http.send(request).await?;
            let status = answer.status();
            let body = to_bytes(answer.into_body(), usize::MAX).await?;
            Ok((status, serde_json::from_slice(&body)?))
        })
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
        let ended = self.send(Request::delete(&self.session), &json!({}));
        let _ = self.driver.kill();
        let _ = self.driver.wait();
        // A second panic would hide the cause of the first.
        if !panicking() {
            assert!(ended.unwrap().0.is_success(), "the browser runs on");
        }
    }
}
