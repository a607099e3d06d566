//! `GET /search`: finds groups on all hosts, for the web UI.
//!
//! Every host is asked for one page from the same position, and the pages are merged. The directory
//! adds the groups of which no replica answers.

use std::collections::{BTreeMap, BTreeSet};

use axum::Json;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use raft_core::host::GroupQuery;
use raft_core::id::{GroupId, NodeId};
use serde::Serialize;
use tokio::task::yield_now;

use super::filter::{BEHIND_ON, Filter, TEXT, for_previous_release};
use super::groups::{page_at, query};
use super::order::{Order, Position};
use super::parameters::{check_query, invalid, pairs, value};
use crate::api::{GroupList, GroupReport, MemberReport, Problem};
use crate::cluster::{Directory, GroupRecord, Shortfall};
use crate::erased::join_all;
use crate::server::host_state::{HostAdminState, HostApi};

/// Each host sends a page of this size.
const LIMIT_MAX: usize = 1_000;
const LIMIT_DEFAULT: usize = 100;
/// The state of a reserved group that no replica reports.
const RESTORING: &str = "restoring";
/// The filters that only a replica can answer.
const OF_REPLICAS: [&str; 5] = ["state", "finding", "behind", BEHIND_ON, "leader"];

/// The response to `GET /search`.
#[derive(Serialize)]
pub(super) struct SearchResult {
    groups: Vec<FoundGroup>,
    next: Option<u64>,
    /// The hosts that were asked, and have not answered.
    silent: BTreeSet<u64>,
}

#[derive(Serialize)]
struct FoundGroup {
    #[serde(flatten)]
    report: GroupReport,
    /// The host of the best informed matching replica. `None` if the group comes from the
    /// directory.
    host: Option<u64>,
    /// Whether a restore has reserved the group, so that it answers 503.
    is_restoring: bool,
}

struct Search {
    /// The path of the list at each host.
    path: String,
    query: GroupQuery,
    filter: Filter,
    order: Order,
    problem: Option<Shortfall>,
    host: Option<u64>,
    filters_replicas: bool,
}

/// The union of several pages that begin at the same position.
#[derive(Default)]
struct Merged {
    groups: BTreeMap<u64, FoundGroup>,
    /// The position up to which all pages are complete.
    end: Option<Position>,
}

pub(super) async fn search(
    State(api): State<HostApi>,
    uri: Uri,
) -> Result<Json<SearchResult>, Problem> {
    let search = Search::of(&uri)?;
    let hosts = match search.host {
        Some(host) => vec![host],
        None => api
            .other_hosts()
            .into_iter()
            .chain([api.id.get()])
            .collect(),
    };

    let mut asked = Vec::new();
    for host in hosts {
        for filter in search.alternatives() {
            asked.push(list_at(&api, host, format!("{}{filter}", search.path)));
        }
    }

    let mut merged = Merged::default();
    let mut silent = BTreeSet::new();
    for (host, page) in join_all(asked).await {
        match page {
            Some(page) => merged.add(&search.order, Some(host), page),
            None => {
                silent.insert(host);
            }
        }
    }

    if let Some(directory) = &api.directory {
        if !search.filters_replicas && search.host.is_none() {
            merged.add(&search.order, None, search.reserved(directory).await);
            merged.add(&search.order, None, search.in_directory(directory).await);
        }
        for (id, group) in &mut merged.groups {
            group.is_restoring |= directory.restores().check(GroupId::new(*id)).is_err();
        }
    }
    Ok(Json(merged.into_result(&search, silent)))
}

async fn list_at(api: &HostAdminState, host: u64, path: String) -> (u64, Option<GroupList>) {
    let mut page = page_at(api, host, &path).await;
    // This host has validated the query, so a rejection means that the other host is of the
    // previous release.
    if matches!(&page, Err(problem) if problem.status() == StatusCode::BAD_REQUEST) {
        page = page_at(api, host, &for_previous_release(&path)).await;
    }
    (host, page.ok())
}

impl Search {
    fn of(uri: &Uri) -> Result<Self, Problem> {
        const OWN: [&str; 3] = ["limit", "problem", "host"];
        check_query(
            uri,
            &[
                OWN.as_slice(),
                &["after", "after_label", "order", "label", TEXT, "member"],
                &OF_REPLICAS,
            ]
            .concat(),
        )?;

        let limit = value(uri, "limit", "a number from 1 to 1000")?.unwrap_or(LIMIT_DEFAULT);
        let mut path = format!("/groups?limit={}", limit.clamp(1, LIMIT_MAX));
        for (name, value) in pairs(uri).filter(|(name, _)| !OWN.contains(name)) {
            path += &format!("&{name}={}", utf8_percent_encode(&value, NON_ALPHANUMERIC));
        }

        let problem = match value::<String>(uri, "problem", "a text")?.as_deref() {
            None => None,
            Some("unavailable") => Some(Shortfall::Unreachable),
            Some("under_replicated") => Some(Shortfall::UnderReplicated),
            Some(other) => {
                return Err(invalid(&format!(
                    "problem is {other:?}: use unavailable or under_replicated"
                )));
            }
        };

        let query = query(&path.parse().map_err(|_| invalid("the query is too long"))?)?;
        if problem.is_some() && (query.state.is_some() || query.finding.is_some()) {
            return Err(invalid(
                "problem stands for a state or a finding: use only one of the three",
            ));
        }

        Ok(Self {
            path,
            query,
            filter: Filter::of(uri)?,
            order: Order::of(uri)?,
            problem,
            host: value(uri, "host", "the id of a host")?,
            filters_replicas: pairs(uri).any(|(name, _)| OF_REPLICAS.contains(&name)),
        })
    }

    /// The extra filters for `problem`. A replica matches if it meets any one of them.
    fn alternatives(&self) -> &'static [&'static str] {
        match self.problem {
            None => &[""],
            Some(Shortfall::Unreachable) => &["&state=leaderless", "&finding=unavailable"],
            Some(_) => &["&finding=degraded"],
        }
    }

    /// Whether a group from the directory meets the filters that need no replica.
    fn admits(&self, group: &GroupReport) -> bool {
        let has_member = |id: NodeId| group.members.iter().any(|member| member.id == id.get());
        self.filter.admits(group) && self.query.member.is_none_or(has_member)
    }

    /// The groups that a restore has reserved. They are unavailable, and may have no replica yet.
    async fn reserved(&self, directory: &Directory) -> GroupList {
        let mut page = GroupList::default();
        if matches!(self.problem, Some(Shortfall::UnderReplicated)) {
            return page;
        }

        let label = self.query.label.as_deref().unwrap_or_default();
        let mut after = None;
        loop {
            let reserved = directory.restores().reserved_after(after.as_ref());
            let Some((last, _)) = reserved.last() else {
                return page;
            };
            after = Some(last.clone());

            let groups = reserved
                .into_iter()
                .filter(|(_, record)| record.label.contains(label))
                .map(|(_, record)| describe(record, RESTORING))
                .filter(|group| self.admits(group))
                .collect();
            self.order.extend(&mut page, groups, self.query.limit);
            yield_now().await;
        }
    }

    async fn in_directory(&self, directory: &Directory) -> GroupList {
        let wanted = self.problem.unwrap_or(Shortfall::Unreachable);
        let label = self.query.label.as_deref().unwrap_or_default();
        let limit = self.query.limit;

        let mut page = GroupList::default();
        let mut after = self
            .query
            .after
            .filter(|_| !self.order.is_by_label)
            .map(GroupId::get);
        loop {
            let records = directory.select(after, LIMIT_MAX, label, wanted).await;
            after = records.get(LIMIT_MAX - 1).map(|last| last.id);
            let groups = records
                .into_iter()
                .map(|record| describe(record, wanted.as_str()))
                .filter(|group| self.admits(group));
            self.order.extend(&mut page, groups.collect(), limit);

            // The directory lists by id, so any of its records may have the first label.
            if after.is_none() || (page.next.is_some() && !self.order.is_by_label) {
                break;
            }
        }
        page
    }
}

fn describe(record: GroupRecord, state: &str) -> GroupReport {
    let members = record
        .voters
        .iter()
        .chain(&record.learners)
        .map(|id| MemberReport {
            id: *id,
            voter: record.voters.contains(id),
            ..MemberReport::default()
        });

    let mut report = GroupReport::default();
    report.id = record.id;
    report.state = state.to_owned();
    report.members = members.collect();
    report.label = record.label;
    report
}

impl Merged {
    fn add(&mut self, order: &Order, host: Option<u64>, page: GroupList) {
        self.end = self.end.take().into_iter().chain(order.end_of(&page)).min();
        for report in page.groups {
            let known = self.groups.get(&report.id);
            if known.is_none_or(|known| report.authority() > known.report.authority()) {
                let found = FoundGroup {
                    is_restoring: report.state == RESTORING,
                    report,
                    host,
                };
                self.groups.insert(found.report.id, found);
            }
        }
    }

    fn into_result(self, search: &Search, silent: BTreeSet<u64>) -> SearchResult {
        let position = |group: &FoundGroup| search.order.position(&group.report);
        let mut groups = Vec::from_iter(self.groups.into_values());
        groups.retain(|group| self.end.as_ref().is_none_or(|end| position(group) <= *end));
        groups.sort_by_cached_key(position);

        let limit = search.query.limit;
        let mut next = self.end.map(|end| end.id);
        if groups.len() > limit {
            groups.truncate(limit);
            next = groups.last().map(|group| group.report.id);
        }
        SearchResult {
            groups,
            next,
            silent,
        }
    }
}
