//! Resolves the group that a command line names to its id and its hosts, and group ids back to
//! names.
//!
//! A number may be an id or a name. It is taken as an id whenever any group has had that id.

use axum::http::StatusCode;
use futures_util::stream::{self, FuturesUnordered, StreamExt as _};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use tokio::time::sleep;

use super::{LOOK_WITHIN, Miss, Session};
use crate::api::NodeReport;
use crate::cli::failure::Failure;
use crate::cli::online::names::{Names, ids_in};
use crate::cluster::{GroupRecord, RecordList, RecordState};
use crate::erased::join_all;
use crate::group_ref::GroupRef;

/// The number of names that are looked up at the same time.
const LOOKUPS_MAX: usize = 8;

impl Session<'_> {
    /// The id of a group. From then on, this session shows the group's name in the hosts' errors.
    pub(crate) async fn id_of(&mut self, group: &GroupRef) -> Result<u64, Failure> {
        let record = match self.prefer_id(group).await {
            GroupRef::Id(id) => return Ok(id),
            GroupRef::Number { id, digits } => match self.find_named(&digits).await {
                Ok(Some(record)) => record,
                // Take it as an id. The command then reports that the group does not exist, or
                // waits for it.
                Ok(None) | Err(_) => return Ok(id),
            },
            GroupRef::Name(name) => {
                let not_found = |reason: &str| {
                    Failure::new(format!("found no group with the name {name:?}: {reason}"))
                };
                self.find_named(&name)
                    .await
                    .map_err(|failure| not_found(&failure.to_string()))?
                    .ok_or_else(|| not_found("`groups` lists them"))?
            }
        };

        self.names.note(&record);
        Ok(record.id)
    }

    /// Turns a number into an id, unless the cluster is sure that no group has or had that id. So a repeated
    /// `destroy-group 7` never reaches the group with the name "7".
    pub(crate) async fn prefer_id(&self, group: &GroupRef) -> GroupRef {
        match group {
            GroupRef::Number { id, .. } if !self.is_unused(*id).await => GroupRef::Id(*id),
            GroupRef::Number { .. } | GroupRef::Id(_) | GroupRef::Name(_) => group.clone(),
        }
    }

    async fn is_unused(&self, id: u64) -> bool {
        let is_absent = |failure: Failure, code: &str| {
            failure.problem().is_some_and(|problem| {
                problem.status() == StatusCode::NOT_FOUND && problem.code == code
            })
        };
        if !self
            .record(id)
            .await
            .is_err_and(|failure| is_absent(failure, "no_group"))
        {
            return false;
        }

        // Ask the hosts too, because the cluster directory learns of a pinned group a moment after
        // its creation.
        self.ask_any_host::<NodeReport>(&format!("/groups/{id}/status"))
            .await
            .is_err_and(|failure| is_absent(failure, "no_replica"))
    }

    /// The group that has this name now. Fails if no host can tell.
    pub(crate) async fn find_named(&self, name: &str) -> Result<Option<GroupRecord>, Failure> {
        let path = format!(
            "/directory/groups?name={}",
            utf8_percent_encode(name, NON_ALPHANUMERIC)
        );

        let mut last_failure = Failure::new("name a host in --nodes");
        for host in &self.options.nodes {
            match self.read::<RecordList>(host, &path).await {
                Ok(list) => {
                    return Ok(list
                        .groups
                        .into_iter()
                        .find(|group| group.state != RecordState::Destroyed));
                }
                Err(failure) => last_failure = failure,
            }
        }
        Err(last_failure)
    }

    /// Replaces the ids of named groups in human-readable messages with their names. An id stays if
    /// its name is not found in time.
    pub(crate) async fn name_groups(&self, messages: impl IntoIterator<Item = &mut String>) {
        if self.is_for_program() {
            return;
        }

        let messages = Vec::from_iter(messages);
        let records: Vec<_> = stream::iter(ids_in(&messages))
            .map(|id| self.record(id))
            .buffer_unordered(LOOKUPS_MAX)
            .take_until(sleep(LOOK_WITHIN))
            .collect()
            .await;
        let mut names = Names::default();
        for record in records.iter().flatten() {
            names.note(record);
        }

        for message in messages {
            *message = names.replace_ids(message);
        }
    }

    async fn record(&self, id: u64) -> Result<GroupRecord, Failure> {
        self.ask_any_host(&format!("/directory/groups/{id}")).await
    }

    /// The first response of the given hosts, so that a frozen one delays nothing.
    async fn ask_any_host<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        let mut answers: FuturesUnordered<_> = self
            .options
            .nodes
            .iter()
            .map(|host| self.get(host, path))
            .collect();
        while let Some(answer) = answers.next().await {
            if !matches!(answer, Err(Miss::Down(_))) {
                return answer.map_err(Miss::failure);
            }
        }
        Err(Failure::new("no host answers"))
    }

    /// The group's URLs on the given hosts that run it, or else on the other hosts that do. If no
    /// host does, its URLs on all hosts, so that the command can wait for the group or report their
    /// errors.
    pub(super) async fn urls_of_group(&self, group: u64) -> Vec<String> {
        let below = |host: &String| format!("{}/groups/{group}", host.trim_end_matches('/'));
        let given: Vec<String> = self.nodes.iter().map(below).collect();
        let running = async |urls: &[String]| {
            let asked = urls.iter().map(async |url| {
                let report = self.look::<NodeReport>(url, "/status").await.ok()?;
                // A load balancer may choose a host without a replica next.
                if given.contains(url) {
                    self.routes.relay(url, url, report.id);
                }
                Some(url.clone())
            });
            Vec::from_iter(join_all(asked).await.into_iter().flatten())
        };

        let found = running(&given).await;
        if !found.is_empty() {
            return found;
        }

        let hosts = self.hosts().await.unwrap_or_default();
        let urls = hosts.iter().filter_map(|host| host.url.as_ref()).map(below);
        let others: Vec<String> = urls.filter(|url| !given.contains(url)).collect();
        match running(&others).await {
            found if found.is_empty() => [given, others].concat(),
            found => found,
        }
    }
}
