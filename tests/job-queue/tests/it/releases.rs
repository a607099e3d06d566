//! Releases that edit the messages and declare no version.

use std::fmt::Debug;
use std::process::Command;

use futures_util::future::join_all;
use pbjson_types::Timestamp;
use raft_test_support::until;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

use crate::cluster::{CURRENT, Cluster, MOVED, NEXT, RENAMED};
use crate::proto::job::Hint;
use crate::proto::queue_client::QueueClient;
use crate::proto::{Expire, Job, Kind, TaskId};
use crate::{drain, job};

const BULK: i32 = Kind::Bulk as i32;
const DUE: Timestamp = Timestamp {
    seconds: 1_900_000_000,
    nanos: 7,
};

fn job_with(edit: impl FnOnce(&mut Job)) -> Job {
    let mut job = job("new", 0);
    edit(&mut job);
    job
}

/// Jobs that only the next release knows, each with the name for which it waits.
fn new_jobs() -> [(&'static str, Job); 7] {
    [
        ("Job.owner_id", job_with(|it| it.owner_id = "ada".into())),
        ("Job.due", job_with(|it| it.due = Some(DUE))),
        ("Kind::BULK", job_with(|it| it.kind = BULK)),
        ("Kind::BULK", job_with(|it| it.fallback = Some(BULK))),
        ("Kind::BULK", job_with(|it| it.kinds = vec![0, BULK])),
        (
            "Kind::BULK",
            job_with(|it| it.kind_by_worker = [(7, BULK)].into()),
        ),
        (
            "Kind::BULK",
            job_with(|it| it.hint = Some(Hint::Preferred(BULK))),
        ),
    ]
}

/// Repeats a call at node 1 until it fails because a member lacks this name. No attempt may be applied.
async fn expect_wait<M: Clone, T: Debug>(
    cluster: &Cluster,
    method: impl AsyncFn(&mut QueueClient<Channel>, Request<M>) -> Result<Response<T>, Status>,
    message: M,
    name: &str,
) {
    let attempt = async || {
        let mut request = Request::new(message.clone());
        request
            .metadata_mut()
            .insert("prefer", "wait=1".parse().unwrap());

        let status = method(&mut cluster.client(1), request).await.unwrap_err();
        assert_ne!(status.code(), Code::NotFound);
        status
    };
    until(attempt, |status| status.message().contains(name)).await;
}

async fn roll_out(cluster: &mut Cluster, program: &str) {
    for id in 1..=3 {
        cluster.deploy(id, program).await;
    }
}

/// The line of the configuration that a rejection offers.
fn offered_line<'a>(rejection: &'a str, key: &str) -> &'a str {
    let start = rejection.rfind(key).expect(rejection);
    rejection[start..].lines().next().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn new_names_wait_for_the_rollout_and_their_first_use_ends_the_rollback() {
    let mut cluster = Cluster::start(CURRENT).await;
    let mut expected = vec![job("first", 0), job("at the canary", 0)];
    cluster.call(2, QueueClient::submit, job("first", 0)).await;

    cluster.deploy(1, NEXT).await;
    cluster
        .call(1, QueueClient::submit, job("at the canary", 0))
        .await;
    let waits = new_jobs().map(|(name, job)| expect_wait(&cluster, QueueClient::submit, job, name));
    join_all(waits).await;
    expect_wait(&cluster, QueueClient::clear, Expire {}, "Command.clear").await;

    cluster.deploy(1, CURRENT).await;
    cluster.admin("verify").await;

    roll_out(&mut cluster, NEXT).await;
    for (_, job) in new_jobs() {
        cluster.call(2, QueueClient::submit, job.clone()).await;
        expected.push(job);
    }

    let rejection = cluster.rejection(2, CURRENT).await;
    assert!(rejection.contains("BULK is missing now"), "{rejection}");
    cluster.deploy(2, NEXT).await;
    assert_eq!(drain(&cluster, 2).await, expected);

    cluster.call(3, QueueClient::submit, job("last", 0)).await;
    cluster.call(3, QueueClient::clear, Expire {}).await;
    cluster.admin("verify").await;
    assert_eq!(drain(&cluster, 1).await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_field_is_dropped_only_if_it_is_retired_or_its_loss_is_accepted() {
    let mut cluster = Cluster::start(CURRENT).await;
    let pooled = job_with(|it| it.worker_pool = "blue".into());
    cluster.call(1, QueueClient::submit, pooled).await;

    roll_out(&mut cluster, NEXT).await;
    let owned = job_with(|it| it.owner_id = "ada".into());
    cluster.call(1, QueueClient::submit, owned).await;

    for (key, field) in [
        ("accept_shape = ", "submit.owner_id"),
        ("accept_loss = ", "waiting.*.job.owner_id"),
    ] {
        let rejection = cluster.rejection(1, CURRENT).await;
        assert!(rejection.contains(field), "{rejection}");
        for advice in ["json_name", "retired_fields"] {
            assert!(rejection.contains(advice), "{rejection}");
        }
        cluster.add_line(offered_line(&rejection, key));
    }

    roll_out(&mut cluster, CURRENT).await;
    cluster.admin("verify").await;
    assert_eq!(drain(&cluster, 3).await, [job("new", 0), job("new", 0)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_field_that_is_renamed_with_its_json_name_keeps_its_values() {
    let mut cluster = Cluster::start(CURRENT).await;
    let listed = || job_with(|it| it.kinds = vec![Kind::Slow as i32]);
    cluster.call(1, QueueClient::submit, listed()).await;

    cluster.deploy(1, RENAMED).await;
    expect_wait(&cluster, QueueClient::submit, listed(), "Job.allowed").await;
    cluster.call(2, QueueClient::submit, listed()).await;

    roll_out(&mut cluster, RENAMED).await;
    cluster.call(1, QueueClient::submit, listed()).await;
    cluster.admin("verify").await;
    assert_eq!(drain(&cluster, 2).await, vec![listed(); 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_value_that_has_no_name_is_the_fault_of_the_client() {
    let cluster = Cluster::start(NEXT).await;
    let never = Timestamp {
        seconds: i64::MAX,
        ..DUE
    };

    for invalid in [
        job_with(|it| it.kind = 99),
        job_with(|it| it.due = Some(never)),
    ] {
        let status = cluster.client(1).submit(invalid).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument, "{status}");
    }
    assert_eq!(drain(&cluster, 1).await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_data_of_release_0_1_6_moves_by_a_backup_and_is_never_misread() {
    let mut cluster = Cluster::start(MOVED).await;
    let unpacked = Command::new("tar")
        .args(["-xzf", "../fixtures/ed2f9f3-job-queue.tar.gz", "-C"])
        .arg(cluster.file(""))
        .status();
    assert!(unpacked.unwrap().success());

    cluster.admin("restore backup --yes").await;
    let leased = cluster.call(2, QueueClient::finish, TaskId { id: 5 }).await;
    assert_eq!(leased.unwrap().job, Some(job("leased", 9)));
    assert_eq!(
        drain(&cluster, 3).await,
        [job("urgent", 5), job("plain", 0)]
    );

    cluster.stop(1).await;
    std::fs::remove_dir_all(cluster.file("data-1")).unwrap();
    std::fs::rename(cluster.file("1"), cluster.file("data-1")).unwrap();

    let rejection = cluster.rejection(1, MOVED).await;
    assert!(rejection.contains("restore a backup"), "{rejection}");
}
