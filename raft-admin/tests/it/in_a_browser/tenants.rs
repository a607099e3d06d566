//! The actions on named groups, and on their hosts.

use raft_admin::cluster::GroupRecord;
use raft_core::id::GroupId;
use raft_core::units::HumanDuration;
use serde_json::json;

use super::browser::Browser;
use super::{open_as_operator, wait};
use crate::common::says;
use crate::site::Site;

const NAMES: &str = "#groups td[data-head=Name]";

pub(super) fn tenants_are_looked_after(browser: &Browser) {
    let mut site = Site::unstarted(3);
    site.backups.directory = Some(site.place.path("backups"));
    site.backups.every = HumanDuration::from_millis(2_000);
    let mut site = wait(site.form(&["", "", ""]));

    let directory = site.admin(1).directory().unwrap().clone();
    let [acme, zurich] =
        ["Acme-Europe", "Zürich"].map(|name| wait(directory.get_or_create(name)).unwrap());

    open_as_operator(browser, site.url(1));
    browser.sees("#backups:not(.degraded)", "Backups are at most");
    browser.sees("#backups", " s old");
    the_search_ignores_case_and_accents(browser);
    the_backup_of_a_different_tenant_needs_a_further_confirmation(browser, &site, &acme, &zurich);
    only_a_pinned_tenant_has_members_to_change(browser, &site, &zurich);
    the_drain_of_a_needed_host_warns_as_raftctl_does(browser, &mut site);
}

fn open_tenant(browser: &Browser, site: &Site, tenant: &GroupRecord) {
    browser.open(&format!("{}/groups/{}/page", site.url(1), tenant.id));
    browser.sees("title", &format!("{} · orders · healthy", tenant.label));
}

fn the_search_ignores_case_and_accents(browser: &Browser) {
    for (typed, found) in [("europe", "Acme-Europe"), ("ZURICH", "Zürich")] {
        browser.click("#all-groups");
        browser.lists(NAMES, &["Acme-Europe", "Zürich"]);
        browser.press_keys("#text", typed);
        browser.lists(NAMES, &[found]);
    }
}

fn the_backup_of_a_different_tenant_needs_a_further_confirmation(
    browser: &Browser,
    site: &Site,
    source: &GroupRecord,
    target: &GroupRecord,
) {
    open_tenant(browser, site, source);
    browser.click("#backup");
    let backup = browser.downloaded("orders_Acme-Europe_2");

    open_tenant(browser, site, target);
    browser.begin_restore(&backup);
    browser.sees("#effect", r#"backup of cluster "orders" from 2"#);
    let origin = format!(r#"It is of group "Acme-Europe" (id {})"#, source.id);
    browser.sees("#effect", &origin);
    browser.sees("#effect .warning", r#"it would replace group "Zürich""#);
    browser.assert_is_readable();

    browser.answer(&[]);
    let state = "return [dialog.open, result.hidden]";
    assert_eq!(browser.run(state, &json!([])), json!([true, true]));
    browser.click("#fields input[name=different]");
    browser.answer(&[]);
    browser.sees("#result", "The backup is the state of the group");
}

fn only_a_pinned_tenant_has_members_to_change(
    browser: &Browser,
    site: &Site,
    tenant: &GroupRecord,
) {
    browser.sees("#placement", "The group is placed");
    browser.sees("#placement code", "raftctl pin --groups Zürich");
    browser.sees("#add[hidden]", "");
    browser.click("button[data-member='3']");
    browser.lists("#fields .danger button", &["Change its address…"]);

    // As a page that has not noticed the placement yet.
    let script = "
        const { call } = await import('./ui/api.js');
        return call('members', { demote: [3] }).catch((failure) => failure.message)";
    let rejection = browser.run(script, &json!([])).to_string();
    assert!(rejection.contains("raftctl pin"), "{rejection}");

    let directory = site.admin(1).directory().unwrap();
    wait(directory.set_replicas(&[GroupId::new(tenant.id)], None)).unwrap();
    browser.sees("#placement", "The group is pinned");
    browser.sees("#fields .danger", "Remove it");
}

fn the_drain_of_a_needed_host_warns_as_raftctl_does(browser: &Browser, site: &mut Site) {
    browser.open(site.url(1));
    browser.click("button[data-action=drain][data-host='3']");
    browser.answer(&[]);
    browser.sees("#result", "Host 3 leads only where no other host can");
    browser.sees("#advice", "Every group keeps its quorum without host 3");

    wait(site.stop(&[2]));
    let advice = "not stop host 3: these groups need it for their quorum";
    browser.sees("#advice.warning", advice);
    browser.click("button[data-action=resume][data-host='3']");
    browser.sees("#result", "Host 3 may lead again");

    browser.click("button[data-action=drain][data-host='3']");
    browser.answer(&[]);
    browser.sees("#advice.warning", advice);
    says(&wait(site.raftctl(1, "can-stop 3 --within 1ms")), 1, advice);

    browser.click("button[data-action=rebalance]");
    browser.sees("#result", "Leadership transfers: ");
    browser.sees("#result .warning", "host 2 does not answer");
}
