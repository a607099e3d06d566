//! The web UI of a node and of a host whose cluster has a secret.

use std::sync::Arc;

use axum::Router;
use raft_admin::http::{Credentials, HttpServer, TlsConfig};
use raft_admin::server::{Access, AccessConfig, CurrentAccess, host_router};
use raft_core::id::ClusterId;
use serde_json::json;

use super::browser::Browser;
use super::wait;
use crate::common::listen;
use crate::group::Group;
use crate::site::Site;

pub(super) fn only_a_token_is_asked_for_and_only_if_there_is_one(browser: &Browser) {
    let group = wait(Group::start(1, 0, &Access::Loopback));
    let site = wait(Site::steady(1));
    let secret = TlsConfig::from_secret("0123456789abcdef0123456789abcdef");
    let credentials = Credentials::load(secret).unwrap();

    for is_host in [false, true] {
        let current = CurrentAccess::new(rule(""));
        let access = Access::Current(current.clone());
        let api = if is_host {
            host_router(site.host(1).clone(), access)
        } else {
            group.router(1, access)
        };
        let (listener, url) = wait(listen("http", "/raft"));
        let server = HttpServer::new(listener).tls_or_plain_text(Arc::clone(&credentials));
        let served =
            tokio::spawn(server.serve(Router::new().nest("/raft", api), std::future::pending()));

        browser.open(&url);
        browser.sees("#troubles", "read_token");
        browser.sees("#troubles", "port forwarding");
        let fields = "return document.querySelectorAll('input[type=password]').length";
        assert_eq!(browser.run(fields, &json!([])), 0);

        current.set(rule("look"));
        browser.sees("#question", "asks for a token");
        let question = browser.run("return question.textContent", &json!([]));
        assert!(!question.to_string().contains("secret"), "{question}");

        browser.answer(&[("token", "wrong")]);
        browser.sees("#question", "does not accept that token");
        browser.answer(&[("token", "look")]);
        browser.sees("#token:not([hidden])", "");
        served.abort();
    }
}

/// The rule of a node with a secret, for a browser that is not local.
fn rule(read_token: &str) -> Access {
    let config = AccessConfig {
        read_token: read_token.into(),
        ..AccessConfig::default()
    };
    config.rule(ClusterId::from_name("orders"), true).unwrap()
}
