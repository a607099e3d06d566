//! The web UI with a token that the node does not accept.

use raft_admin::server::{Access, CurrentAccess};
use serde_json::json;

use super::browser::Browser;
use super::wait;
use crate::common::tokens;
use crate::group::Group;
use crate::site::Site;

pub(super) fn an_invalid_token_is_asked_for_again(browser: &Browser) {
    let current = CurrentAccess::new(tokens("look", "change"));
    let access = Access::Current(current.clone());
    let group = wait(Group::start(2, 0, &access));
    let site = wait(Site::with_access(1, &access));

    for url in [group.urls[0].as_str(), site.url(1)] {
        current.set(tokens("look", "change"));
        browser.open(url);
        browser.answer(&[("token", "“look”")]);
        browser.sees("#question", "does not accept that token");
        browser.open(url);
        browser.sees("#question", "does not accept that token");
        browser.answer(&[("token", "look")]);
        browser.sees("body[data-state=healthy]", "");

        current.set(tokens("different", "change"));
        browser.sees("dialog[open] #question", "does not accept that token");
        let shown = "return [document.body.dataset.state, progress.textContent.slice(0, 22)]";
        assert_eq!(
            browser.run(shown, &json!([])),
            json!(["unknown", "The data below is from"])
        );
    }
}
