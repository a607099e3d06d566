//! Finds all hosts of a cluster, and reads their lists of groups.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;

use crate::api::{GroupList, HostReport, HostView};
use crate::cli::failure::Failure;
use crate::cli::online::client::{Session, for_node};
use crate::cli::terminal::progress;
use crate::erased::join_all;
use crate::health::Listed;

/// The hosts of a cluster, by id.
pub(crate) struct Fleet(pub(super) Vec<HostView>);

impl Fleet {
    pub(crate) async fn survey(session: &Session<'_>) -> Result<Self, Failure> {
        session.hosts().await.map(Self)
    }

    /// The hosts that answer, with their URLs.
    pub(crate) fn answering(&self) -> impl Iterator<Item = (&HostReport, &str)> {
        (self.0.iter()).filter_map(|host| Some((host.report.as_ref()?, host.url.as_deref()?)))
    }

    /// The hosts that do not answer.
    pub(crate) fn silent(&self) -> impl Iterator<Item = &HostView> {
        self.0.iter().filter(|host| host.report.is_none())
    }

    /// The report and the URL of a host. Fails if it does not answer. Use [`for_node`] for a
    /// request that must reach exactly this host.
    pub(crate) fn host(&self, id: u64) -> Result<(&HostReport, &str), Failure> {
        let found = self.answering().find(|(host, _)| host.id == id);
        found.ok_or_else(|| {
            let known = self.silent().find(|host| host.id == id);
            Failure::new(match known.and_then(|host| host.error.as_ref()) {
                Some(error) => format!("host {id} does not answer: {error}"),
                None => format!("host {id} is not known: start it, or add its URL to --nodes"),
            })
        })
    }

    /// Reads all pages that `query` selects from the hosts that answer.
    pub(crate) async fn list(
        &self,
        session: &Session<'_>,
        query: &str,
    ) -> Result<BTreeMap<u64, Listed>, Failure> {
        let total = self.answering().map(|(host, _)| host.groups.total() as u64);
        let bar = progress("reading the replicas", total.sum());
        let each = self.answering().map(async |(host, url)| {
            let mut all = Vec::new();
            let mut path = format!("/groups?{query}");
            loop {
                let page: GroupList = session.look(url, &for_node(host.id, &path)).await?;
                bar.inc(page.groups.len() as u64);
                all.extend(page.groups);
                match page.next {
                    Some(last) => path = format!("/groups?{query}&after={last}"),
                    None => return Ok::<_, Failure>((host.id, all)),
                }
            }
        });
        let lists = try_join_all(each).await;
        bar.finish_and_clear();
        Ok(Listed::merge(lists?))
    }

    /// Runs `work` with the id and the URL of every host that answers, at the same time.
    pub(crate) async fn each<'a, T: Send, F: Future<Output = T> + Send>(
        &'a self,
        work: impl Fn(u64, &'a str) -> F,
    ) -> Vec<(u64, T)> {
        let each = self.answering().map(|(host, url)| {
            let output = work(host.id, url);
            async { (host.id, output.await) }
        });
        join_all(each).await
    }
}
