//! The web UI of a host.

use std::time::Duration;

use raft_cluster::internal::cluster::{NewRestore, PendingGroup, RestoreStep, Subject};
use raft_core::id::{GroupId, NodeId};
use raft_core::membership::Membership;
use raft_core::node::ProposeOptions;
use serde_json::json;
use tokio::runtime::Handle;
use tokio::time::interval;

use super::browser::Browser;
use super::open_as_operator;
use crate::common::{until, voters};
use crate::site::Site;

pub(super) fn groups_are_searched_and_opened(browser: &Browser) {
    let label = r#"<b>bold</b> & {"id":1"#;
    let mut site = Handle::current().block_on(async {
        let site = Site::steady(3).await;
        site.create(1..=3, 3).await;
        site.create(4..=60, 1).await;
        let create = site.host(1).create(GroupId::new(u64::MAX), voters(1));
        create.label(label).await.unwrap();
        site
    });
    // Most groups have no replica on this host.
    open_as_operator(browser, site.url(2));
    browser.sees("#progress", "3 of 3 hosts answer, and lead 61 groups");
    browser.click("#next");
    let first = "#groups tbody tr:first-child";
    browser.sees(first, "shard 20");
    browser.press_keys("#text", "</b> &");
    browser.sees(first, label);
    browser.sees(first, &u64::MAX.to_string());
    let faults = "return driver.unreadable(innerWidth)";
    assert_eq!(browser.run(faults, &json!([])), json!([]));

    browser.click("button[data-action=drain][data-host='2']");
    browser.answer(&[]);
    browser.sees("#hosts tbody tr:nth-child(2)", "drained");
    Handle::current().block_on(site.stop(&[3]));
    browser.sees("#hosts tr.down", "does not answer");
    browser.sees("#hosts tr.down", "behind in 3 groups");
    browser.sees("#hosts:not(:has(tr.up .problems))", "");
    browser.sees("#events .fault", "the link with host 3 is down");
    browser.click("#hosts tr.down button[data-state=behind]");
    browser.sees("#groups td[data-head=Behind]", "host 3");
    browser.sees("#groups tbody tr:last-child", "shard 3");
    let link = browser.run(
        "return document.querySelector('#groups a').href",
        &json!([]),
    );
    browser.open(link.as_str().unwrap());
    browser.sees("#hosted", "Group shard 1");
    browser.sees("#members", "leader");
}

pub(super) fn zones_moves_and_lost_groups_are_shown(browser: &Browser) {
    let runtime = Handle::current();
    let mut site = runtime.block_on(Site::in_zones(&["east", "west", "<i>north", "east"]));
    let directory = site.admin(1).directory().unwrap().clone();
    let name = "<b>acme</b>";
    let acme = runtime.block_on(directory.get_or_create(name)).unwrap();
    // Host 2 is alone in its zone, so it has a replica.
    let replica = async || site.host(2).node(GroupId::new(acme.id));
    let node = runtime.block_on(until(replica, Option::is_some)).unwrap();
    let writer = runtime.spawn(async move {
        let mut ticks = interval(Duration::from_millis(100));
        loop {
            ticks.tick().await;
            // An election may reject it.
            let _ = node
                .propose_with("a command", ProposeOptions::new().forward())
                .await;
        }
    });
    browser.open(site.url(1));
    browser.sees("#health", "healthy, can lose 1 more host or any zone");
    browser.sees("#backups", "No backups are scheduled");
    browser.sees("#zones", "<i>north");
    browser.sees("#busiest", name);
    browser.sees("#latency .line[d^=M]", "");
    writer.abort();
    browser.click("#largest button");
    browser.sees("#groups tbody", &format!("{name}available"));

    runtime.block_on(site.create_on(3, [7], &Membership::of_voters([(3, "c:1")]).unwrap()));
    browser.sees("#zones tr.faulty", "1 group without a quorum");
    runtime.block_on(site.stop(&[3]));
    browser.sees(
        "#health",
        "zone <i>north is down · PARTLY UNAVAILABLE: 1 group",
    );
    browser.sees("#troubles li:nth-child(2) code", "recover DIRECTORY");
    browser.sees("#zones tr.down", "it is already down");
    browser.click("#under-replicated-groups.degraded");
    browser.sees("#groups tr.faulty", name);
    browser.click("#unavailable-groups.unavailable");
    browser.sees("#groups tr.down", "shard 7unreachable");
    let remove = async || directory.remove_host(NodeId::new(3), true).await.is_ok();
    runtime.block_on(until(remove, |it| *it));
    browser.sees("#moves tr.faulty", "the group has no quorum");
    browser.assert_is_readable();

    runtime.block_on(site.stop(&[1]));
    browser.sees("#others", &format!("host 2 at {}", site.url(2)));
}

pub(super) fn restoring_names_are_marked(browser: &Browser) {
    let site = Handle::current().block_on(async {
        let site = Site::in_zones(&[""]).await;
        let directory = site.admin(1).directory().unwrap();
        for name in ["acme", "globex"] {
            directory.get_or_create(name).await.unwrap();
        }

        let new = NewRestore::new("monday".into(), "raftctl restore monday".into(), false);
        let begin = async || directory.restores().begin(new.clone()).await;
        let restore = until(begin, Result::is_ok).await.unwrap();

        // The second name has no group yet.
        let names =
            ["acme", "initech"].map(|name| PendingGroup::new(Subject::Name(name.into()), 0));
        let step = RestoreStep::Reserve(names.into());
        let reserve = async || {
            directory
                .step_restore(restore.id, step.clone())
                .await
                .is_ok()
        };
        until(reserve, |it| *it).await;
        site
    });

    browser.open(site.url(1));
    browser.sees(
        "#health",
        "a restore is unfinished · PARTLY UNAVAILABLE: 2 groups",
    );
    browser.sees("#groups tbody tr.down:nth-child(1)", "acmerestoring");
    browser.sees("#groups tbody tr:nth-child(2)", "globexavailable");
    browser.sees("#groups tbody tr.down:nth-child(3)", "initechrestoring");

    browser.click("#unavailable-groups.unavailable");
    browser.sees("#groups tbody tr:nth-child(2)", "initechrestoring");
}

/// Needs the page of a host, which has loaded the module.
pub(super) fn charts_add_up_the_hosts(browser: &Browser) {
    let script = "
        const sample = (rate) => ({ at: 0, entries_per_second: rate, commit_p50: null, commit_p99: rate });
        const host = ([received, rates]) => ({ received, history: { interval: 5000, samples: rates.map(sample) } });
        const { samples } = (await import('./ui/usage.js')).combine([...arguments].map(host), 20000);
        return samples.map((it) => [it.at, it.entries_per_second, it.commit_p99])";
    // The second host has missed the last poll.
    let hosts = json!([[20_000, [1, 2]], [15_100, [10, 20]]]);
    let sums = json!([[10_000, 10, 10], [15_000, 21, 20], [20_000, 2, 2]]);
    assert_eq!(browser.run(script, &hosts), sums);
}
