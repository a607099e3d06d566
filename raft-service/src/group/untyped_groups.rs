//! The untyped part of `Groups`: finds, creates and destroys groups by name, through the cluster directory.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use raft_admin::cluster::Directory;
use raft_admin::server::Problem;
use raft_core::id::GroupId;
use raft_http::Retry;

use super::link::ServiceLink;
use crate::boxed::Boxed;
use crate::call::replicas::Replicas;
use crate::call::request::{Lookup, note_failure, note_lookup};

/// [`Groups`](super::Groups) without its types.
#[derive(Clone)]
pub(super) struct UntypedGroups {
    pub(super) link: Arc<ServiceLink>,
    pub(super) timeout: Duration,
}

impl UntypedGroups {
    pub(super) fn get<'a>(&'a self, name: &'a str) -> Boxed<'a, Result<GroupId, Problem>> {
        Box::pin(async move {
            let replicas = self.replicas().await?;
            let found = Box::pin(replicas.id_of(name, self.timeout));
            let id = self.in_time(replicas.directory(), found).await?;
            id.ok_or_else(|| {
                let text = format!("no group is named {name:?}: create it first");
                Problem::new(StatusCode::NOT_FOUND, "no_group", &text)
            })
            .inspect_err(note_failure)
        })
    }

    pub(super) fn get_or_create<'a>(
        &'a self,
        name: &'a str,
    ) -> Boxed<'a, Result<GroupId, Problem>> {
        Box::pin(async move {
            let replicas = self.replicas().await?;
            let directory = replicas.directory();
            let group = self.in_time(directory, Box::pin(directory.get_or_create(name)));
            let id = GroupId::new(group.await?.id);

            let lookup = Lookup {
                group: id,
                creates: true,
            };
            note_lookup(name, lookup);
            Ok(id)
        })
    }

    pub(super) fn destroy<'a>(&'a self, name: &'a str) -> Boxed<'a, Result<(), Problem>> {
        Box::pin(async move {
            let directory = self.replicas().await?.directory().clone();
            let current = async {
                // This host may still know an earlier group by the name.
                directory.refresh().await?;
                self.get(name).await
            };
            let id = self.in_time(&directory, Box::pin(current)).await?;

            let destroyed = directory.destroy_within(id, self.timeout).await;
            destroyed
                .map_err(|problem| for_clients(name, problem))
                .inspect_err(note_failure)
        })
    }

    pub(super) async fn replicas(&self) -> Result<Replicas, Problem> {
        self.link
            .replicas(Retry::within(self.timeout))
            .await
            .inspect_err(note_failure)
    }

    async fn in_time<T>(
        &self,
        directory: &Directory,
        call: Boxed<'_, Result<T, Problem>>,
    ) -> Result<T, Problem> {
        let answer = directory.in_time(self.timeout, call).await;
        answer.inspect_err(note_failure)
    }
}

/// Logs why a group was not destroyed, and returns an error without that reason. It may have the servers' paths, and a
/// handler passes the error on to its client.
fn for_clients(name: &str, problem: Problem) -> Problem {
    if problem.status() != StatusCode::CONFLICT {
        return problem;
    }

    tracing::warn!(group = name, reason = %problem, "a group was not destroyed");
    let text = format!(
        "group {name:?} was not destroyed, because its data could not be backed up or deleted safely: the server's log has the reason"
    );
    Problem::new(StatusCode::CONFLICT, &problem.code, &text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejected_destruction_tells_clients_no_path() {
        let text = "cannot write /mnt/backups/g7";
        let problem = for_clients("acme", Problem::new(StatusCode::CONFLICT, "refused", &text));

        assert_eq!(problem.status(), StatusCode::CONFLICT);
        assert!(!problem.message.contains("/mnt"), "{problem}");
    }
}
