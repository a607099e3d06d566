//! `raftctl restore` sends a backup again after a change of leader, but never over writes that followed its success.

use std::fs::{self, File};
use std::io;
use std::process::{Command, Output};

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use futures_util::{StreamExt as _, stream};
use raft_admin::http::HttpClient;
use raft_admin::server::{Access, Problem};
use raft_core::id::GroupId;
use raft_core::node::{Node, ReadMode, RestorePhase, TransferTarget};
use raft_test_support::cluster_test;
use tokio::sync::mpsc::error::SendError;
use tokio::sync::{mpsc, oneshot};

use crate::common::{Last, output_of, raftctl, said, says, serve, until};
use crate::group::Group;
use crate::host_directories::write;
use crate::site::Site;

const RESTORED: &str = "the backup is the state of the group";
const UNCERTAIN: &str = "Check the group's data before you repeat";

#[cluster_test(worker_threads = 2)]
async fn a_restore_and_an_import_outlast_a_transfer_at_the_leader_and_at_a_follower() {
    let group = with_backup().await;
    fs::write(group.place.path().join("raw"), "imported").unwrap();

    for (words, state) in [
        ("restore saved --yes", "old"),
        ("restore --raw raw --above 1000000 --yes", "imported"),
    ] {
        for url in [&group.urls[0], &group.urls[2]] {
            let transfer =
                async |upload| interrupt(upload, group.node(1), group.transfer(1, 2)).await;
            let output = intercepted(group.command(words), url, transfer).await;
            says(&output, 0, RESTORED);
            assert_state(&group, state).await;

            group.transfer(2, 1).await;
            group.node(1).propose("new").await.unwrap();
        }
    }
}

#[cluster_test(worker_threads = 2)]
async fn a_restore_outlasts_the_restart_of_its_leader() {
    let mut group = with_backup().await;
    let command = group.command("restore saved --yes");
    let follower = group.urls[2].clone();
    let leader = group.node(1).clone();

    let restart = async {
        group.stop_node(1).await;
        group.start_replica(1, Last::default()).await;
    };
    let restart = async |upload| interrupt(upload, &leader, restart).await;
    let output = intercepted(command, &follower, restart).await;

    says(&output, 0, RESTORED);
    assert_state(&group, "old").await;
}

#[cluster_test(worker_threads = 2)]
async fn a_restore_from_standard_input_asks_to_be_repeated() {
    let group = with_backup().await;
    let mut command = group.command("restore - --yes");
    command.stdin(File::open(group.place.path().join("saved")).unwrap());

    let transfer = async |upload| interrupt(upload, group.node(1), group.transfer(1, 2)).await;
    let output = intercepted(command, &group.urls[0], transfer).await;

    says(&output, 1, "a pipe cannot be read again");
    assert_state(&group, "new").await;
}

#[cluster_test(worker_threads = 2)]
async fn a_file_that_may_have_been_restored_is_not_sent_again() {
    let group = with_backup().await;

    let lose_response = async |upload| {
        let response = conceal_success(upload).await;
        group.node(1).propose("later").await.unwrap();
        response
    };
    let command = group.command("restore saved --yes");
    let output = intercepted(command, &group.urls[0], lose_response).await;

    says(&output, 1, UNCERTAIN);
    assert_state(&group, "later").await;
}

#[cluster_test(host = "only a host has many groups")]
async fn the_restore_of_a_cluster_outlasts_a_transfer_with_and_without_reservations() {
    for has_directory in [true, false] {
        let tenant = Tenant::with_backup(has_directory).await;
        let leader = &tenant.leader;

        let transfer = async {
            let transfer = async || leader.transfer_leadership(TransferTarget::Best).await;
            until(transfer, Result::is_ok).await.unwrap();
        };
        let transfer = async |upload| interrupt(upload, leader, transfer).await;

        says(&tenant.restore(transfer).await, 0, "1 of 1");
        tenant.assert_state("old").await;
    }
}

#[cluster_test(host = "only a host has many groups")]
async fn the_restore_of_a_cluster_keeps_the_writes_after_an_upload_whose_response_is_lost() {
    for (has_directory, code, words) in [(true, 0, "1 of 1"), (false, 1, UNCERTAIN)] {
        let tenant = Tenant::with_backup(has_directory).await;

        let lose_response = async |upload| {
            let response = conceal_success(upload).await;
            write(tenant.site.host(1), TENANT, "later".into()).await;
            response
        };

        says(&tenant.restore(lose_response).await, code, words);
        tenant.assert_state("later").await;
    }
}

/// Three voters with the state `new`, of which node 1 leads. The file `saved` has the state `old`.
async fn with_backup() -> Group {
    let group = Group::start(3, 0, &Access::Loopback).await;
    group.node(1).propose("old").await.unwrap();
    group.done("backup saved", "").await;
    group.node(1).propose("new").await.unwrap();
    group
}

async fn assert_state(group: &Group, expected: &str) {
    let barrier = group.node(2).read_barrier(ReadMode::Linearizable).await;
    barrier.unwrap();
    assert_eq!(group.machines[&2].state(), expected);
}

/// The only group of three hosts.
struct Tenant {
    site: Site,
    leader: Node,
}

const TENANT: u64 = 7;

impl Tenant {
    /// Its state is `new`, and the folder `saved` has the state `old`.
    async fn with_backup(has_directory: bool) -> Self {
        let site = if has_directory {
            Site::in_zones(&["a", "b", "c"]).await
        } else {
            Site::steady(3).await
        };
        site.create([TENANT], 3).await;
        if let Some(directory) = site.admin(1).directory() {
            let record = async || directory.cached(GroupId::new(TENANT));
            until(record, Option::is_some).await;
        }

        write(site.host(1), TENANT, "old".into()).await;
        says(&site.raftctl(1, "backup saved").await, 0, "1 of 1");
        write(site.host(1), TENANT, "new".into()).await;

        let leader = site.node(site.leader(TENANT).await, TENANT);
        Self { site, leader }
    }

    async fn restore(&self, handle: impl AsyncFnOnce(Request) -> Response) -> Output {
        let mut command = raftctl("restore saved --yes");
        command.current_dir(self.site.place.path(""));
        intercepted(command, self.site.url(self.leader.id().get()), handle).await
    }

    /// This fails if the group is still reserved.
    async fn assert_state(&self, expected: &str) {
        let words = format!("backup - --group {TENANT}");
        let backup = self.site.raftctl(1, &words).await;
        says(&backup, 0, &format!("}}\n{expected}"));
    }
}

/// Runs `raftctl` through a proxy of the admin API at `api`. The proxy leaves the first upload to `handle`.
async fn intercepted(
    mut command: Command,
    api: &str,
    handle: impl AsyncFnOnce(Request) -> Response,
) -> Output {
    let (to_test, mut uploads) = mpsc::unbounded_channel();
    let api = api.to_owned();
    let proxy = move |mut request: Request| async move {
        *request.uri_mut() = format!("{api}{}", request.uri()).parse().unwrap();
        if !request.uri().path().ends_with("/restore") {
            return send(request).await;
        }

        let (reply, response) = oneshot::channel::<Response>();
        match to_test.send((request, reply)) {
            Ok(()) => response.await.unwrap(),
            Err(SendError((request, _))) => send(request).await,
        }
    };
    command.env("RAFT_NODES", serve(Router::new().fallback(proxy)).await);

    let mut output = Box::pin(output_of(command));
    let (upload, reply) = tokio::select! {
        first = uploads.recv() => first.unwrap(),
        output = &mut output => panic!("the proxy has seen no upload: {}", said(&output)),
    };
    drop(uploads);

    reply.send(Box::pin(handle(upload)).await).unwrap();
    output.await
}

/// Withholds the last byte of an upload, and awaits `event` once the restore is in the leader's log. Returns the response.
async fn interrupt(upload: Request, leader: &Node, event: impl Future<Output = ()>) -> Response {
    let (head, body) = upload.into_parts();
    let mut backup = to_bytes(body, usize::MAX).await.unwrap();
    backup.truncate(backup.len() - 1);

    let (keeps_open, closed) = oneshot::channel::<()>();
    let parts = stream::iter([io::Result::Ok(backup)])
        .chain(stream::pending())
        .take_until(closed);
    let response = tokio::spawn(send(Request::from_parts(head, Body::from_stream(parts))));

    let phase = async || leader.status().await.unwrap().restore.map(|it| it.phase);
    until(phase, |it| *it == Some(RestorePhase::Staging)).await;
    event.await;

    let response = response.await.unwrap();
    drop(keeps_open);
    response
}

/// Completes an upload, and returns an error with an unknown outcome.
async fn conceal_success(upload: Request) -> Response {
    assert_eq!(send(upload).await.status(), StatusCode::OK);

    let text = "the response is lost";
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "unknown", &text).into_response()
}

async fn send(request: Request) -> Response {
    HttpClient::new().send(request).await.unwrap()
}
