//! A client for the cluster directory's routes. It picks one host, and sends all of a command's
//! requests there.

use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep};

use super::fleet::Fleet;
use crate::cli::failure::Failure;
use crate::cli::online::client::{Miss, PAUSE, Session};
use crate::cluster::{
    DirectoryReport, DirectoryState, GroupRecord, MoveList, MoveReport, RecordList,
};
use crate::erased::sort_by_key;

/// The directory as one host sees it. A command keeps to that host, because only the host that has
/// accepted a change is sure to show it at once.
pub(crate) struct DirectoryClient<'a> {
    pub(crate) session: &'a Session<'a>,
    pub(crate) url: String,
    /// The report at the time when the host was chosen.
    pub(crate) report: DirectoryReport,
}

/// The records of all groups.
#[derive(Default)]
pub(crate) struct Records {
    pub(crate) groups: BTreeMap<u64, GroupRecord>,
    /// Whether a quorum has confirmed them.
    pub(crate) is_current: bool,
}

impl<'a> DirectoryClient<'a> {
    /// Prefers a host whose directory is ready, and that is not `leaving`. `None` if no host has a directory.
    pub(crate) async fn find(
        session: &'a Session<'a>,
        fleet: &Fleet,
        leaving: &[u64],
    ) -> Option<Self> {
        let mut hosts = Vec::from_iter(fleet.answering());
        sort_by_key(&mut hosts, |(host, _)| leaving.contains(&host.id));
        let mut unready = None;
        for (_, url) in hosts {
            let Ok(report) = session.look::<DirectoryReport>(url, "/directory").await else {
                continue;
            };
            let url = url.to_owned();
            let client = Self {
                session,
                url,
                report,
            };
            match client.report.state {
                DirectoryState::Ready => return Some(client),
                DirectoryState::Absent => {}
                _ => unready = unready.or(Some(client)),
            }
        }
        unready
    }

    /// As [`Self::find`], and waits for hosts that have just started.
    pub(crate) async fn require(
        session: &'a Session<'a>,
        leaving: &[u64],
    ) -> Result<Self, Failure> {
        let began = Instant::now();
        loop {
            let fleet = Fleet::survey(session).await?;
            session.require_one_cluster_of_hosts()?;
            if let Some(found) = Self::find(session, &fleet, leaving).await {
                return Ok(found);
            }
            if began.elapsed() >= session.wait_max() {
                return Err(Failure::new(
                    "nothing was done: the hosts have no directory. It forms when all of them run with one, and answer. If one \
                     is permanently lost, use `hosts rebuild`",
                ));
            }
            sleep(PAUSE).await;
        }
    }

    pub(crate) async fn look<T: DeserializeOwned>(&self, route: &str) -> Result<T, Failure> {
        self.session
            .read(&self.url, &format!("/directory{route}"))
            .await
    }

    /// One attempt at a change.
    pub(crate) async fn exchange<T: DeserializeOwned>(
        &self,
        route: &str,
        request: &impl Serialize,
    ) -> Result<T, Miss> {
        self.session
            .exchange(&self.url, &format!("/directory{route}"), request)
            .await
    }

    /// Every change of the directory is idempotent, so this retries also after an unknown outcome.
    pub(crate) async fn change<T: DeserializeOwned>(
        &self,
        route: &str,
        request: &impl Serialize,
    ) -> Result<T, Failure> {
        let began = Instant::now();
        loop {
            match self.exchange(route, request).await {
                Err(miss) if miss.is_transient() && began.elapsed() < self.session.wait_max() => {
                    sleep(PAUSE).await;
                }
                answer => return answer.map_err(Miss::failure),
            }
        }
    }

    pub(crate) async fn records(&self) -> Result<Records, Failure> {
        let mut records = Records {
            groups: BTreeMap::new(),
            is_current: true,
        };
        let mut route = "/groups".to_owned();
        loop {
            let page: RecordList = self.look(&route).await?;
            records.is_current &= page.is_current;
            records
                .groups
                .extend(page.groups.into_iter().map(|it| (it.id, it)));
            match page.next {
                Some(last) => route = format!("/groups?after={last}"),
                None => return Ok(records),
            }
        }
    }

    pub(crate) async fn moves(&self) -> Result<Vec<MoveReport>, Failure> {
        let mut moves = Vec::new();
        let mut route = "/moves".to_owned();
        loop {
            let page: MoveList = self.look(&route).await?;
            moves.extend(page.moves);
            match page.next {
                Some(last) => route = format!("/moves?after={last}"),
                None => return Ok(moves),
            }
        }
    }
}
