//! The web UI of a host.

use raft_core::id::GroupId;
use serde_json::json;
use tokio::runtime::Handle;

use super::browser::Browser;
use crate::common::voters;
use crate::hosts::Hosts;

pub(super) fn groups_are_searched_and_opened(browser: &Browser) {
    let label = r#"<b>bold</b> & {"id":1"#;
    let mut hosts = Handle::current().block_on(async {
        let hosts = Hosts::steady(3).await;
        hosts.create(1..=3, 3).await;
        hosts.create(4..=60, 1).await;
        let create = hosts.host(1).create(GroupId::new(u64::MAX), voters(1));
        create.label(label).await.unwrap();
        hosts
    });
    browser.open(&hosts.urls[0]);
    browser.sees("#health", "3 of 3 hosts answer, and lead 61 groups");
    browser.click("#next");
    let first = "#groups tbody tr:first-child";
    browser.sees(first, "shard 51");
    browser.press_keys("#text", "</b> &");
    browser.sees(first, &format!("{}{label}", u64::MAX));
    let faults = "return driver.unreadable(innerWidth)";
    assert_eq!(browser.run(faults, &json!([])), json!([]));

    browser.click("button[data-action=drain][data-host='2']");
    browser.answer(&[]);
    browser.sees("#hosts tbody tr:nth-child(2)", "drained");
    Handle::current().block_on(hosts.stop(3));
    browser.sees("#hosts tr.down", "does not answer");
    browser.click("button[data-state=behind][data-host='1']");
    browser.sees("#groups tbody tr:last-child", "shard 3");
    let link = browser.run(
        "return document.querySelector('#groups a').href",
        &json!([]),
    );
    browser.open(link.as_str().unwrap());
    browser.sees("#hosted", "Group 1");
    browser.sees("#members", "leader");
}
