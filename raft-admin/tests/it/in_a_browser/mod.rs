//! The web UI in a real browser: what an operator sees, and what the buttons do.
//!
//! It needs Chromium (Debian: `apt-get install chromium chromium-driver`). Without `chromedriver`, `scripts/test.sh`
//! skips this module by its name, and says so. The gate installs both.
//!
//! Starting a browser costs more than all checks together, so they are the steps of a few tests.

mod browser;
mod drains;
mod hosts;
#[cfg(feature = "certs")]
mod https;
mod outages;
mod secret;
mod tenants;
#[cfg(all(unix, feature = "certs"))]
mod through_proxies;
mod tokens;

use raft_admin::server::Access;
use raft_core::change::MembershipChange;
use raft_core::config::Config;
use raft_core::membership::Priority;
use serde_json::json;
use tokio::runtime::{Builder, Handle};

use crate::common::{output_of, raftctl, says, tokens};
use crate::group::Group;
use browser::{Browser, ENTER};

#[test]
fn an_operator_watches_a_group_and_changes_it() {
    with_browser(watch_and_change);
}

#[test]
fn the_web_ui_reports_no_success_for_harm_and_shows_nothing_outdated() {
    with_browser(|browser| {
        tokens::an_invalid_token_is_asked_for_again(browser);
        drains::a_drain_is_shown_and_its_advice_stays_true(browser);
        #[cfg(feature = "certs")]
        https::the_web_ui_works_over_https(browser);
        tenants::tenants_are_looked_after(browser);
        outages::the_filters_list_exactly_their_groups(browser);
    });
}

fn with_browser(steps: fn(&Browser)) {
    let mut runtime = Builder::new_multi_thread();
    let runtime = runtime.worker_threads(1).enable_all().build().unwrap();
    let _context = runtime.enter();
    steps(&Browser::start());
}

fn watch_and_change(browser: &Browser) {
    a_single_node_is_bootstrapped(browser);
    events_have_the_time_of_their_first_report(browser);
    routine_events_do_not_bury_an_outage(browser);
    charts_have_axes_and_gaps(browser);
    large_ids_name_their_nodes(browser);
    hosts::groups_are_searched_and_opened(browser);
    secret::only_a_token_is_asked_for_and_only_if_there_is_one(browser);

    let mut group = wait(Group::start(3, 2, &tokens("look", "change")));
    browser.open(&group.urls[0]);
    a_token_grants_only_its_permission(browser);
    every_membership_change_can_be_made(browser, &group);
    a_node_is_looked_after(browser);
    a_backup_is_downloaded_with_a_token_and_restored(browser);
    a_change_by_an_old_view_is_rejected(browser, &group);
    a_dead_node_is_marked_and_makes_the_others_indispensable(browser, &group);
    everything_is_readable_in_both_themes_and_on_a_phone(browser);
    a_group_without_a_quorum_is_unavailable(browser, &group);
    a_dead_server_points_to_the_other_nodes(browser, &mut group);
    drop(group);
    hosts::zones_moves_and_lost_groups_are_shown(browser);
    hosts::restoring_names_are_marked(browser);
    hosts::charts_add_up_the_hosts(browser);
}

fn wait<T>(work: impl Future<Output = T>) -> T {
    Handle::current().block_on(work)
}

fn local_token(url: &str) -> String {
    let output = wait(output_of(raftctl(&format!("token --nodes {url}"))));
    says(&output, 0, "").trim().to_owned()
}

/// Opens the web UI of a local server, with its token.
fn open_as_operator(browser: &Browser, url: &str) {
    browser.open(url);
    let script = "sessionStorage.setItem('raft-token', arguments[0])";
    browser.run(script, &json!([local_token(url)]));
}

fn a_single_node_is_bootstrapped(browser: &Browser) {
    let group = wait(Group::start(1, 0, &Access::Loopback));
    browser.open(&group.urls[0]);
    browser.sees("#health", "UNAVAILABLE");
    browser.click("#backup");
    browser.sees("#question", "raftctl token --nodes http://127.0.0.1:");
    browser.answer(&[("token", &local_token(&group.urls[0]))]);

    browser.click("fieldset.danger #found");
    browser.answer(&[]);
    browser.sees("#result", "add join to this node's configuration");
    browser.sees("#health", "healthy, cannot lose another node");
    browser.click("#backup");
    browser.downloaded("orders_2");
}

fn events_have_the_time_of_their_first_report(browser: &Browser) {
    let zone = json!({ "timezoneId": "Asia/Tokyo" });
    browser.devtools("Emulation.setTimezoneOverride", &zone);
    // 15:00 UTC is midnight there.
    let midnight = 15 * 3_600_000;
    let events = [
        (1, 0, "membership_changed", "voters"),
        (1, 1_000, "leadership_changed", "none"),
        (1, 1_000, "leadership_changed", "leads"),
        (1, 3_000, "leadership_changed", "none"),
        (2, -58_000, "leadership_changed", "leads"),
        (2, 86_400_000, "membership_changed", "voters"),
    ];
    let events = events.map(|(node, after, kind, text)| {
        json!({ "node": node, "at": midnight + after, "kind": kind, "text": text })
    });
    let script = "
        const of = (node) => [...arguments].filter((event) => event.node === node);
        (await import('./ui/events.js')).showEvents([{ events: of(1) }, { events: of(2), clock_ahead: -60000 }]);
        return [...events.children].map((line) => [...line.children].map((part) => part.textContent).join(' '))";
    let lines = json!([
        "1970-01-02 00:00:03 node 1 none",
        "1970-01-02 00:00:01 node 1, 2 leads",
        "1970-01-02 00:00:01 node 1 none",
        "1970-01-02 00:00:00 node 1, 2 voters",
    ]);
    assert_eq!(browser.run(script, &json!(events)), lines);
}

fn routine_events_do_not_bury_an_outage(browser: &Browser) {
    let event = |at: u64, kind, text| json!({ "node": 1, "at": at, "kind": kind, "text": text });
    let events = json!([
        event(0, "peer_silent", "node 2 is silent"),
        event(10_000, "backup_written", "older"),
        event(20_000, "backup_written", "newer"),
    ]);
    let script = "
        const { showEvents } = await import('./ui/events.js');
        return ['backup', ''].map((filter) => {
            document.querySelector(`#filter [value='${filter}']`).checked = true;
            showEvents([{ events: [...arguments] }]);
            return [...events.querySelectorAll('.text')].map((line) => line.textContent);
        })";
    let lists = json!([
        ["backup written: newer", "backup written: older"],
        ["backup written: newer", "node 2 is silent"],
    ]);
    assert_eq!(browser.run(script, &events), lists);
}

fn charts_have_axes_and_gaps(browser: &Browser) {
    let samples = [(0, 900), (5, 1_400), (115, 20)].map(|(second, rate)| {
        json!({ "at": second * 1_000, "entries_per_second": rate, "commit_p50": 2, "commit_p99": 7 })
    });
    let history = json!([{ "now": 120_000, "interval": 5_000, "samples": samples }]);
    let script = "
        (await import('./ui/charts.js')).showCharts(arguments[0], [[1, arguments[0]]]);
        return [throughput, latency].map((chart) => [
            [...chart.querySelectorAll('text')].map((label) => label.textContent).join(', '),
            chart.querySelector('.line').getAttribute('d').replace(/[^ML]/g, ''),
        ])";
    let charts = json!([
        ["0, 500, 1K, 1.5K, 09:00, 09:01, 09:02", "MLM"],
        ["0 ms, 2 ms, 4 ms, 6 ms, 8 ms, 09:00, 09:01, 09:02", "MLM"],
    ]);
    assert_eq!(browser.run(script, &history), charts);
}

/// A number of JavaScript cannot tell these two ids apart.
fn large_ids_name_their_nodes(browser: &Browser) {
    let (large, next) = (u64::MAX - 2, u64::MAX - 1);
    let group = wait(Group::start(2, 0, &Access::Loopback));
    let members = || wait(group.node(1).status()).unwrap().raft.membership;
    open_as_operator(browser, &group.urls[0]);
    browser.sees("#health", "healthy");

    browser.click("button[data-action=add]");
    browser.click("#fields input[name=learner]");
    browser.answer(&[("id", &large.to_string()), ("address", "large:1")]);
    browser.sees("#result", &format!("Node {large} is a member (entry"));
    browser.sees(&format!("#members [data-member='{large}']"), "");

    // The dialog suggests the id.
    browser.click("button[data-action=add]");
    browser.click("#fields input[name=learner]");
    browser.answer(&[("address", "next:1")]);
    browser.sees("#result", &format!("Node {next} is a member (entry"));
    browser.sees(
        &format!("#members tr:has([data-member='{next}'])"),
        "next:1",
    );

    // The menu of a learner has no priority.
    let prioritize = "(await import('./ui/actions.js')).act('prioritize', arguments[0])";
    browser.run(prioritize, &json!([next.to_string()]));
    browser.answer(&[("priority", "7")]);
    browser.sees("#result", &format!("Node {next} has priority 7 (entry"));
    assert_eq!(members().priority(next.into()), Priority::new(7));

    browser.change(large, "remove");
    browser.answer(&[]);
    browser.sees("#result", &format!("Node {large} is removed: stop it"));
    assert!(!members().contains(large.into()) && members().contains(next.into()));
}

fn a_token_grants_only_its_permission(browser: &Browser) {
    browser.sees("#question", "asks for a token");
    browser.press_keys("#fields input", &format!("look{ENTER}"));
    browser.sees("#health", "healthy, can lose 1 more node");
    browser.sees("title", "orders · healthy");
    browser.sees("#progress", "Term");
    browser.sees("#members tr:nth-child(5)", "v5");
    browser.sees("#events", "node 1 leads");
    browser.change(2, "lead");
    browser.sees("#result", "may only read");
    browser.click("#token");
    browser.answer(&[("token", "change")]);
    browser.change(2, "lead");
    browser.sees("#result", "Node 2 leads.");
}

/// Leaves the voters 1, 4 and 5.
fn every_membership_change_can_be_made(browser: &Browser, group: &Group) {
    browser.change(1, "demote");
    browser.sees("#effect", "Without node 1, the group cannot lose another");
    browser.answer(&[]);
    browser.sees("#result", "Node 1 is a learner (entry");
    browser.sees("#members", "learner");
    browser.change(1, "promote");
    browser.sees("#result", "Node 1 votes (entry");
    browser.click("button[data-action=add]");
    browser.answer(&[("id", "4"), ("address", "4:1")]);
    browser.sees("#result", "Node 4 is a member (entry");
    browser.change(2, "replace");
    browser.sees("#effect", "has caught up, the group can lose 1 more node");
    browser.answer(&[("id", "5"), ("address", "5:1")]);
    browser.sees("#result", "Node 5 has replaced node 2 (entry");
    browser.change(5, "move");
    browser.answer(&[("address", "5:2")]);
    browser.sees("#result", "Node 5 is at 5:2 (entry");
    browser.change(4, "lead");
    browser.sees("#result", "Node 4 leads.");
    browser.sees("#members tr:has(.leader)", "4:1");
    browser.change(4, "drain");
    browser.sees("#result", "Node 4 can be stopped: ");
    browser.change(4, "prioritize");
    browser.answer(&[("priority", "90")]);
    browser.sees("#result", "Node 4 has priority 90 (entry");
    browser.change(3, "remove");
    browser.answer(&[]);
    browser.sees("#result", "Node 3 is removed: stop it");
    for id in [2, 3] {
        wait(group.node(id).shutdown()).unwrap();
    }

    // Nobody runs node 9, so it never catches up.
    browser.click("button[data-action=add]");
    browser.answer(&[("id", "9"), ("address", "9:1")]);
    browser.click("#change button");
    browser.answer(&[]);
    browser.sees("#change[hidden]", "");
    browser.run("await driver.settled()", &json!([]));
    // The request for the change has failed by now, as the operator has wanted.
    browser.sees("#result:not(.failed)", "The change is aborted");
}

fn a_node_is_looked_after(browser: &Browser) {
    browser.change(4, "configure");
    browser.click("#fields button[value=reads_max]");
    browser.answer(&[("value", "77")]);
    browser.sees("#result", "Node 4: reads_max");
    browser.sees("#result", "This lasts until a node restarts");
    browser.change(4, "configure");
    browser.sees("#fields", "reads_max: 77");
    browser.click("#cancel");
    browser.change(4, "compact");
    browser.sees("#result", "The snapshot is taken");
    browser.click("button[data-action=snapshot]");
    browser.sees("#result", "and ends with entry");
}

fn a_backup_is_downloaded_with_a_token_and_restored(browser: &Browser) {
    // A restore waits two election timeouts for a silent member, and those are very long here.
    browser.change(9, "remove");
    browser.answer(&[]);
    browser.sees("#result", "Node 9 is removed: stop it");
    browser.change(5, "lead");
    browser.sees("#result", "Node 5 leads.");
    browser.sees("#members tr:has(.leader)", "5:2");
    browser.click("#backup");
    browser.sees("#result", "is in the file");
    browser.begin_restore(&browser.downloaded("orders_2"));
    browser.answer(&[]);
    browser.sees("#result", "The backup is the state of the group");
}

/// While the operator thinks, somebody else changes the membership, and the leadership moves to node 1.
fn a_change_by_an_old_view_is_rejected(browser: &Browser, group: &Group) {
    browser.change(1, "remove");
    let other = MembershipChange::new().set_priority(5, Priority::new(80));
    wait(group.node(5).change_membership(other)).unwrap();
    wait(group.transfer(5, 1));
    browser.sees("#members tr:has(.leader)", "a:1");
    browser.answer(&[]);
    browser.sees("#result.failed", "read it again and retry");
}

fn a_dead_node_is_marked_and_makes_the_others_indispensable(browser: &Browser, group: &Group) {
    wait(group.node(1).propose("a command")).unwrap();
    browser.change(4, "remove");
    browser.sees("#effect", "the group cannot lose another node.");
    wait(group.node(5).shutdown()).unwrap();
    browser.sees("#members tr.down:has([data-member='5'])", "was not heard");
    browser.sees("#effect", "do not form a quorum (node 5 was not heard");
    browser.sees("#do.danger:disabled", "Remove");
    browser.click("#cancel");
    browser.change(4, "drain");
    browser.sees("#advice.warning", "Do not stop node 4");
}

fn everything_is_readable_in_both_themes_and_on_a_phone(browser: &Browser) {
    // Node 1 has recorded the latency of the proposal.
    browser.sees("#latency .line[d^=M]", "");
    browser.click("button[data-member='4']");
    browser.sees("#fields fieldset.danger", "Remove it");
    browser.assert_is_readable();
    // The earlier steps have used the narrow layout, and the remaining ones use the wide one.
    browser.click("#cancel");
}

fn a_group_without_a_quorum_is_unavailable(browser: &Browser, group: &Group) {
    wait(group.node(4).shutdown()).unwrap();
    let mut impatient = group.node(1).config();
    impatient.election_timeout = Config::default().election_timeout;
    wait(group.node(1).set_config(impatient)).unwrap();
    browser.sees("#members:not(:has(.leader))", "");
    browser.sees("#health", "UNAVAILABLE");

    browser.sees("#add[hidden]", "");
    browser.click("button[data-member='5']");
    browser.sees("#fields", "No action works");
    browser.click("#cancel");

    browser.run("driver.expectNoLeader()", &json!([]));
    browser.click("#backup");
    browser.sees("#result.failed", "leader");
}

fn a_dead_server_points_to_the_other_nodes(browser: &Browser, group: &mut Group) {
    group.close_api(1);
    browser.sees("#health", "This node does not answer");
    let link = format!("#others a[href='{}/page']", group.urls[3]);
    browser.sees(&format!("#elsewhere:not([hidden]) {link}"), "node 4");
    assert_eq!(browser.run("return others.children.length", &json!([])), 2);
}
