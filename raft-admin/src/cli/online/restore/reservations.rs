//! A client for the cluster directory's records of restores, which reserve groups while they are
//! restored. It fails over to another host if one fails.

use std::cell::Cell;

use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use tokio::time::sleep;

use crate::cli::failure::Failure;
use crate::cli::online::client::{Miss, PAUSE, Retries, Session};
use crate::cli::online::hosts::directory::DirectoryClient;
use crate::cli::online::hosts::fleet::Fleet;
use crate::cli::online::too_old::{lacks_route, too_old};
use crate::cluster::{
    GroupRecord, NewRestore, PendingGroup, RESERVATIONS_PER_REQUEST_MAX, RestoreReport,
    RestoreStep, RestoreTarget,
};

pub(super) struct Reservations<'a> {
    session: &'a Session<'a>,
    /// The hosts' URLs. Never empty.
    urls: Vec<String>,
    /// The index of the host to ask next.
    turn: Cell<usize>,
}

const ROUTE: &str = "/directory/restores";

impl<'a> Reservations<'a> {
    pub(super) fn new(directory: &DirectoryClient<'a>, fleet: &Fleet) -> Self {
        let mut urls = vec![directory.url.clone()];
        urls.extend(fleet.answering().map(|(_, url)| url.to_owned()));
        Self {
            session: directory.session,
            urls,
            turn: Cell::new(0),
        }
    }

    /// Waits for the cluster directory, for a command that cannot do without reservations.
    pub(super) async fn require(session: &'a Session<'a>) -> Result<Self, Failure> {
        let directory = DirectoryClient::require(session, &[]).await?;
        Ok(Self::new(&directory, &Fleet::survey(session).await?))
    }

    /// The restores that have not ended. Waits until the cluster directory is ready.
    pub(super) async fn list(&self) -> Result<Vec<RestoreReport>, Failure> {
        self.get(ROUTE).await
    }

    pub(super) async fn pending(&self, restore: u64) -> Result<Vec<PendingGroup>, Failure> {
        let mut all = Vec::new();
        loop {
            let page: Vec<PendingGroup> = self
                .get(&format!("{ROUTE}/{restore}?skip={}", all.len()))
                .await?;
            if page.is_empty() {
                return Ok(all);
            }
            all.extend(page);
        }
    }

    /// Begins or resumes a restore, and returns its number once all hosts keep clients away from
    /// these groups.
    pub(super) async fn reserve(
        &self,
        new: &NewRestore,
        groups: &[PendingGroup],
    ) -> Result<u64, Failure> {
        let restore: RestoreReport = self.post(ROUTE, new).await?;
        for slice in groups.chunks(RESERVATIONS_PER_REQUEST_MAX) {
            self.step(restore.id, RestoreStep::Reserve(slice.to_vec()))
                .await?;
        }

        self.step(restore.id, RestoreStep::Seal).await?;
        Ok(restore.id)
    }

    pub(super) async fn step(&self, restore: u64, step: RestoreStep) -> Result<(), Failure> {
        self.post::<IgnoredAny>(&format!("{ROUTE}/{restore}"), &step)
            .await?;
        Ok(())
    }

    /// Makes one attempt to get the group that a backup will be loaded into.
    pub(super) async fn prepare(
        &self,
        restore: u64,
        target: &RestoreTarget,
    ) -> Result<GroupRecord, Miss> {
        let route = format!("{ROUTE}/{restore}/prepare");
        self.attempt(&async |url: &str| self.session.exchange(url, &route, target).await)
            .await
    }

    /// Repeats `attempt` while it may still succeed.
    pub(super) async fn retry<T>(
        &self,
        attempt: impl AsyncFn() -> Result<T, Miss>,
    ) -> Result<T, Failure> {
        let mut retries = Retries::of_long_work(self.session.wait_max());
        loop {
            match attempt().await {
                Err(miss) if miss.is_transient() && retries.admit_next() => {
                    sleep(PAUSE).await;
                }
                answer => return answer.map_err(Miss::failure),
            }
        }
    }

    async fn get<T: DeserializeOwned>(&self, route: &str) -> Result<T, Failure> {
        let read = async |url: &str| match self.session.read(url, route).await {
            Err(failure) if lacks_route(&failure) => Err(Miss::Rejected(too_old(url))),
            answer => answer.map_err(Miss::Elsewhere),
        };
        self.retry(async || self.attempt(&read).await).await
    }

    async fn post<T: DeserializeOwned>(
        &self,
        route: &str,
        body: &impl Serialize,
    ) -> Result<T, Failure> {
        let exchange = async |url: &str| self.session.exchange(url, route, body).await;
        self.retry(async || self.attempt(&exchange).await).await
    }

    async fn attempt<T>(&self, request: &impl AsyncFn(&str) -> Result<T, Miss>) -> Result<T, Miss> {
        let turn = self.turn.get();
        let url = self.urls.get(turn).expect("the turn wraps around");

        let answer = Box::pin(request(url)).await;
        if answer.as_ref().is_err_and(Miss::is_transient) {
            self.turn.set((turn + 1) % self.urls.len());
        }
        answer
    }
}
