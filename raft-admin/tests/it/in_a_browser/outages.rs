//! The list of groups while hosts are down.

use raft_core::membership::Membership;

use super::browser::Browser;
use super::wait;
use crate::common::{address, until};
use crate::site::Site;

const NAMES: &str = "#groups td[data-head=Name]";

pub(super) fn the_filters_list_exactly_their_groups(browser: &Browser) {
    let mut site = wait(async {
        let site = Site::in_zones(&["", "", "", ""]).await;
        for (group, hosts) in (1..).zip([&[1, 2, 3][..], &[1, 2, 4], &[1, 3, 4], &[3]]) {
            let voters = Membership::of_voters(hosts.iter().map(|id| (*id, address(*id))));
            site.create_on(hosts[0], [group], &voters.unwrap()).await;
        }

        let recorded = async || site.get(1, "/directory").await.1["groups"].clone();
        until(recorded, |groups| *groups == 4).await;
        site
    });
    wait(site.stop(&[3, 4]));

    browser.open(site.url(1));
    browser.sees("#health", "PARTLY UNAVAILABLE: 2 groups");
    browser.select("#state", "Cannot commit");
    browser.lists(NAMES, &["shard 3", "shard 4"]);
    browser.select("#host", "4");
    browser.lists(NAMES, &["shard 3"]);

    browser.select("#state", "All");
    browser.select("#host", "3");
    browser.lists(NAMES, &["shard 1", "shard 3", "shard 4"]);

    let link = "#hosts tbody tr:nth-child(4) button[data-state=behind]";
    browser.sees(link, "behind in 1 group");
    browser.click(link);
    browser.lists(NAMES, &["shard 2"]);

    wait(site.stop(&[2]));
    browser.sees("#health", "· UNAVAILABLE: 4 groups");
}
