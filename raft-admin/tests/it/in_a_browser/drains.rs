//! The drain of a lone node in the web UI.

use raft_admin::http::HttpServer;
use raft_admin::server::{Access, AdminOptions};
use serde_json::json;

use super::browser::Browser;
use super::{open_as_operator, wait};
use crate::common::{Last, listen};
use crate::group::Group;

const SECOND_ROW: &str = "#members tr:has([data-member='2'])";

pub(super) fn a_drain_is_shown_and_its_advice_stays_true(browser: &Browser) {
    let mut group = wait(Group::start(3, 0, &Access::Loopback));
    open_as_operator(browser, &group.urls[0]);
    browser.sees("#health", "healthy");

    browser.change(2, "drain");
    let words = "2 leads only if no other node can. To undo this: priority 2 100";
    browser.sees("#result", words);
    wait(group.done("drain 3", &words.replace('2', "3")));
    wait(restart(&mut group, 2));

    browser.open(&group.urls[0]);
    browser.sees(SECOND_ROW, "drained");
    browser.change(2, "prioritize");
    let priority = "return (await driver.usable('#fields input')).value";
    assert_eq!(browser.run(priority, &json!([])), "0");
    browser.click("#cancel");
    browser.click("button[data-member='2']");
    browser.sees("#fields button[value=resume]", "");
    browser.click("#cancel");
    browser.change(2, "resume");
    browser.sees("#result", "Node 2 has priority 100");
    browser.sees(&format!("{SECOND_ROW}:not(:has(.drained))"), "");

    browser.change(2, "drain");
    browser.sees("#advice", "Node 2 can be stopped");
    wait(group.node(3).shutdown()).unwrap();
    browser.sees("#advice.warning", "Do not stop node 2");
    browser.assert_is_readable();
}

async fn restart(group: &mut Group, id: u64) {
    group.close_api(id);
    group.stop_node(id).await;
    group.start_replica(id, Last::default()).await;

    let (listener, url) = listen("http", "/raft").await;
    let options = AdminOptions::new(Access::Loopback)
        .cluster_name("orders")
        .version(format!("v{id}"))
        .url(url)
        .others(&group.urls);
    group.serve(id, HttpServer::new(listener), options);
}
