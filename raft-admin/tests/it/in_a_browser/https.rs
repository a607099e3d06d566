//! The web UI over HTTPS.

use std::path::PathBuf;

use raft_admin::http::{Credentials, HttpServer};
use raft_admin::server::{Access, AdminOptions};

use super::browser::Browser;
use super::wait;
use crate::common::{Last, listen, raftctl, says, tokens};
use crate::group::Group;

/// The only node of a group, with the files of `raftctl certs`.
pub(super) struct HttpsNode {
    group: Group,
    /// `https://127.0.0.1:PORT`, below which the admin API is at `/raft`.
    pub(super) origin: String,
}

impl HttpsNode {
    pub(super) async fn start(access: Access) -> Self {
        let mut group = Group::unstarted(1);
        let mut certs = raftctl("certs --cluster orders --node 1 --directory certs");
        says(&certs.current_dir(&group.place).output().unwrap(), 0, "");
        let files = raft_admin::certs::section(&group.place.path().join("certs"), 1);

        group.start_replica(1, Last::default()).await;
        let (listener, origin) = listen("https", "").await;
        let server = HttpServer::new(listener).tls(Credentials::load(files).unwrap());
        group.serve(1, server, AdminOptions::new(access).cluster_name("orders"));
        Self { group, origin }
    }

    /// The folder that has `certs`.
    pub(super) fn folder(&self) -> PathBuf {
        self.group.place.path().to_owned()
    }
}

pub(super) fn the_web_ui_works_over_https(browser: &Browser) {
    // A browser with a client certificate has no token either, and must see why a download fails.
    let local = wait(HttpsNode::start(Access::Loopback));
    browser.open(&format!("{}/raft", local.origin));
    browser.click("#backup");
    browser.sees("#result.failed", "Nothing was done");

    let node = wait(HttpsNode::start(tokens("look", "change")));
    bootstrap_back_up_and_restore(browser, &node.origin);
}

/// Polls, changes, downloads and uploads, with the token `change`.
pub(super) fn bootstrap_back_up_and_restore(browser: &Browser, origin: &str) {
    browser.open(&format!("{origin}/raft"));
    browser.answer(&[("token", "change")]);
    browser.click("#found");
    browser.answer(&[]);
    browser.sees("#health", "healthy");

    browser.click("#backup");
    browser.begin_restore(&browser.downloaded("orders_2"));
    browser.answer(&[]);
    browser.sees("#result", "The backup is the state of the group");
}
