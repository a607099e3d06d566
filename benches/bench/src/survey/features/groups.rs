//! Calls at a host that lacks the replica, and what operators do with many groups.

use std::fs::read_dir;
use std::net::SocketAddr;

use axum::Router;
use axum::extract::{Path, State};
use axum::routing::get;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use raft_admin::failure::{Failure, OrFail as _};
use raft_core::node::RoleName;
use raft_service::testing::{Build, TestCluster};
use raft_service::{Group, Groups, Problem, Service};

use super::calls::compare;
use super::cluster::{MEMBERS, execute, start, until};
use super::operator::{Operator, list_at, parse};
use super::plain::{read, write_durably};
use super::tally::{Command, Tally};
use super::writers::{Style, cost_of_call};
use crate::service::http::Connection;
use crate::survey::cost::Cost;
use crate::survey::kind::{Kind, Outcome, Pair, Trial, check};
use crate::survey::nodes::NAME;

const STATUS: Kind = Kind {
    name: "groups-status",
    reference: "status before the groups exist",
    cost: Cost::ElapsedTime,
    unit: "groups",
    sizes: [30, 500],
    measure: |trial| Box::pin(status(trial)),
};

pub(super) const KINDS: &[Kind] = &[
    Kind {
        name: "execute-without-replica",
        reference: "execute at the leader's host",
        cost: Cost::CpuTime,
        unit: "writers",
        sizes: [1, 256],
        measure: |trial| Box::pin(execute_without_replica(trial)),
    },
    Kind {
        name: "forwarded-request",
        reference: "the request to the leader's host",
        cost: Cost::CpuTime,
        unit: "bytes",
        sizes: [100, 1_000_000],
        measure: |trial| Box::pin(forwarded_request(trial)),
    },
    STATUS,
    Kind {
        name: "groups-backup",
        reference: "a durable copy of the files",
        sizes: [20, 300],
        measure: |trial| Box::pin(backup(trial)),
        ..STATUS
    },
    Kind {
        name: "groups-restore",
        reference: "creating the groups with a command each",
        sizes: [20, 200],
        measure: |trial| Box::pin(restore(trial)),
        ..STATUS
    },
];

/// The hosts of one group.
struct Places {
    leader: usize,
    without_replica: usize,
}

const TENANT: &str = "tenant";
/// As in `raftctl`.
const GROUPS_AT_ONCE: usize = 32;

fn hosts() -> Build {
    Build::new(|| {
        let groups = Groups::in_memory(|_| Tally::default());
        let routes = Router::new().route("/tenants/{name}/{bytes}", get(respond));
        let routes = routes.with_state(groups.clone());
        Service::many_groups(NAME, groups, routes).route_by_path("name")
    })
}

/// Responds with so many bytes, after a read that only a host with a replica can make.
async fn respond(
    State(groups): State<Groups<Tally>>,
    Path((name, bytes)): Path<(String, usize)>,
) -> Result<Vec<u8>, Problem> {
    groups.get(&name).await?.read(|_| vec![b'v'; bytes]).await
}

async fn group_at(cluster: &TestCluster, host: usize, name: &str) -> Result<Group<Tally>, Failure> {
    let group = cluster.groups(host)?.get_or_create(name).await;
    group.or_fail(|| format!("cannot get the group {name}"))
}

impl Places {
    /// Creates the group [`TENANT`] in a cluster with one host more than it needs.
    async fn of_new_group(cluster: &TestCluster) -> Result<Self, Failure> {
        let id = group_at(cluster, 1, TENANT).await?.id();

        until("the replicas of a group", async || {
            let (mut leader, mut lacking) = (None, Vec::new());
            for number in 1..=MEMBERS + 1 {
                let host = cluster.groups::<Tally>(number)?.host().await;
                match host.or_fail(|| "a host does not run".into())?.node(id) {
                    Some(node) if node.watch().borrow().role == RoleName::Leader => {
                        leader = Some(number);
                    }
                    Some(_) => {}
                    None => lacking.push(number),
                }
            }

            Ok(match (leader, lacking.as_slice()) {
                (Some(leader), &[without_replica]) => Some(Self {
                    leader,
                    without_replica,
                }),
                _ => None,
            })
        })
        .await
    }
}

async fn execute_without_replica(trial: &Trial) -> Outcome {
    let cluster = start(MEMBERS + 1, &hosts()).await?;
    let places = Places::of_new_group(&cluster).await?;
    let remote = group_at(&cluster, places.without_replica, TENANT).await?;
    let leader = group_at(&cluster, places.leader, TENANT).await?;

    let pair = compare(trial, (&remote, Style::Plain), &leader).await?;
    cluster.shutdown().await?;
    Ok(pair)
}

async fn forwarded_request(trial: &Trial) -> Outcome {
    let cluster = start(MEMBERS + 1, &hosts()).await?;
    let places = Places::of_new_group(&cluster).await?;

    let path = format!("/tenants/{TENANT}/{}", trial.size);
    let cost_at = async |host| {
        let url = cluster.url(host)?;
        let address = url.trim_start_matches("http://").parse::<SocketAddr>();
        let mut connection = Connection::open(address.or_fail(|| url.clone())?).await?;

        let request = async || {
            let response = connection.send("GET", &path, String::new()).await?;
            let found = (response.status().as_u16(), response.body().len());
            check("the status and length", &found, &(200, trial.length()))
        };
        cost_of_call(trial, request).await
    };
    let reference = cost_at(places.leader).await?;
    let ours = cost_at(places.without_replica).await?;

    cluster.shutdown().await?;
    Ok(Pair { ours, reference })
}

/// Adds `amount` in each of the trial's groups, which it creates if necessary. Fails unless each then has the `total`.
async fn add_to_all(
    trial: &Trial,
    cluster: &TestCluster,
    amount: u64,
    total: u64,
) -> Result<(), Failure> {
    let add = async |number| {
        let group = group_at(cluster, 1, &format!("{TENANT}-{number}")).await?;
        let tally = execute(&group, Command::Add(amount)).await?;
        check("the tally of a group", &tally.total(), &total)
    };
    let additions = stream::iter(0..trial.size).map(|number| Box::pin(add(number)));
    additions
        .buffer_unordered(GROUPS_AT_ONCE)
        .try_collect()
        .await
}

async fn status(trial: &Trial) -> Outcome {
    let operator = Operator::new(trial)?;
    let cluster = start(MEMBERS, &hosts()).await?;
    let status = async |groups| {
        let has_groups = operator.status(&cluster).await? >= groups;
        check("whether the report has the groups", &has_groups, &true)
    };

    let reference = cost_of_call(trial, async || status(0).await).await?;
    add_to_all(trial, &cluster, 1, 1).await?;
    cluster.wait_until_healthy().await?;
    let ours = cost_of_call(trial, async || status(trial.size).await).await?;

    cluster.shutdown().await?;
    Ok(Pair { ours, reference })
}

async fn backup(trial: &Trial) -> Outcome {
    let operator = Operator::new(trial)?;
    let cluster = start(MEMBERS, &hosts()).await?;
    add_to_all(trial, &cluster, 1, 1).await?;
    cluster.wait_until_healthy().await?;

    let ours = trial.cost.of(operator.back_up(&cluster)).await?;
    cluster.shutdown().await?;

    let manifest = parse(&read(&operator.backup.join("manifest.json"))?)?;
    let saved = list_at(&manifest, "/groups").len();
    check("the number of saved groups", &saved, &trial.length())?;

    let copying = async {
        let cannot = || "cannot list the backup".to_owned();
        for file in read_dir(&operator.backup).or_fail(cannot)? {
            let file = file.or_fail(cannot)?;
            write_durably(&trial.path(file.file_name()), &read(&file.path())?)?;
        }
        Ok(())
    };
    let reference = trial.cost.of(copying).await?;
    Ok(Pair { ours, reference })
}

async fn restore(trial: &Trial) -> Outcome {
    let operator = Operator::new(trial)?;
    let cluster = start(MEMBERS, &hosts()).await?;
    let reference = trial.cost.of(add_to_all(trial, &cluster, 1, 1)).await?;
    cluster.wait_until_healthy().await?;

    operator.back_up(&cluster).await?;
    add_to_all(trial, &cluster, 1, 2).await?;
    let ours = trial.cost.of(operator.restore(&cluster)).await?;
    add_to_all(trial, &cluster, 0, 1).await?;

    cluster.shutdown().await?;
    Ok(Pair { ours, reference })
}
