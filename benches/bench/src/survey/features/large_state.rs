//! What operators do with a `Replicated` state of many small records.

use std::hint::black_box;

use raft_admin::failure::{Failure, OrFail as _};
use raft_service::testing::{Build, TestCluster};

use super::accounts::{ACCOUNT_BYTES_MIN, Accounts};
use super::cluster::{MEMBERS, Members, execute, in_memory};
use super::operator::Operator;
use super::plain::{on_each_member, read, write_durably};
use super::writers::cost_of_call;
use crate::survey::cost::Cost;
use crate::survey::kind::{Kind, Outcome, Pair, Trial, Unmeasured, check};
use crate::survey::nodes;

const BACKUP: Kind = Kind {
    name: "records-backup",
    reference: "MessagePack to a file",
    cost: Cost::ElapsedTime,
    unit: "records",
    sizes: [20_000, 300_000],
    measure: |trial| Box::pin(backup(trial)),
};

pub(super) const KINDS: &[Kind] = &[
    BACKUP,
    Kind {
        name: "records-restore",
        reference: "each member stores and decodes the file",
        measure: |trial| Box::pin(restore(trial)),
        ..BACKUP
    },
    Kind {
        name: "records-verify",
        reference: "each member encodes its state",
        measure: |trial| Box::pin(verify(trial)),
        ..BACKUP
    },
    Kind {
        name: "records-new-member",
        reference: "storing and decoding the file",
        cost: Cost::CpuTime,
        measure: |trial| Box::pin(new_member(trial)),
        ..BACKUP
    },
    Kind {
        name: "records-upgrade",
        reference: "a start of the same build",
        cost: Cost::CpuTime,
        measure: |trial| Box::pin(upgrade(trial)),
        ..BACKUP
    },
    Kind {
        name: "inspect",
        reference: "a program that reads as many bytes",
        unit: "entries",
        sizes: [10_000, 80_000],
        measure: |trial| Box::pin(inspect(trial)),
        ..BACKUP
    },
];

const RECORDS_PER_COMMAND: u64 = 500;
/// So that a snapshot purges the whole log, and a member that starts needs that snapshot.
const NO_TRAILING_LOG: &str =
    "raft.tuning.snapshots_retained = 1\nraft.tuning.trailing_entries = 0";
const WHOLE_LOG: &str = "raft.tuning = { trailing_entries = 100000000, trailing_bytes = '64GiB' }";

/// A cluster in which every node has the trial's records.
async fn filled(trial: &Trial, nodes: usize, build: &Build) -> Result<TestCluster, Unmeasured> {
    let cluster = nodes::start(nodes, build, NO_TRAILING_LOG).await?;

    Accounts::fill(&cluster.group(1)?, trial.size, RECORDS_PER_COMMAND).await?;
    expect_on_all(&cluster, nodes, trial.size).await?;
    Ok(cluster)
}

async fn expect_on_all(cluster: &TestCluster, nodes: usize, count: u64) -> Result<(), Failure> {
    for node in 1..=nodes {
        Accounts::expect(&cluster.group(node)?, count).await?;
    }
    Ok(())
}

/// Writes the trial's records to a file. Returns a function that copies and decodes it, as the member with some ID must.
fn plain_transfer(trial: &Trial) -> Result<impl Fn(usize) -> Result<(), Failure>, Failure> {
    let source = trial.path("plain");
    write_durably(&source, &Accounts::with_ids(0..trial.size).encode()?)?;

    Ok(move |member| {
        let bytes = read(&source)?;
        write_durably(&trial.path(format!("plain-{member}")), &bytes)?;
        let decoded = Accounts::decode(&bytes)?.count();
        check("the number of decoded records", &decoded, &trial.size)
    })
}

async fn backup(trial: &Trial) -> Outcome {
    let operator = Operator::new(trial)?;
    let cluster = filled(trial, 1, &in_memory::<Accounts>()).await?;
    let ours = trial.cost.of(operator.back_up(&cluster)).await?;
    cluster.shutdown().await?;

    let accounts = Accounts::with_ids(0..trial.size);
    let writing = async { write_durably(&trial.path("plain"), &accounts.encode()?) };
    let reference = trial.cost.of(writing).await?;

    let is_whole = read(&operator.backup)?.len() >= read(&trial.path("plain"))?.len();
    check("whether the backup has all bytes", &is_whole, &true)?;
    Ok(Pair { ours, reference })
}

async fn restore(trial: &Trial) -> Outcome {
    let operator = Operator::new(trial)?;
    let cluster = filled(trial, MEMBERS, &in_memory::<Accounts>()).await?;
    operator.back_up(&cluster).await?;
    // Only the restore removes this record again.
    let mistake = Accounts::with_ids(trial.size..trial.size + 1);
    execute(&cluster.group::<Accounts>(1)?, mistake).await?;

    let restoring = async {
        operator.restore(&cluster).await?;
        expect_on_all(&cluster, MEMBERS, trial.size).await
    };
    let ours = trial.cost.of(restoring).await?;
    cluster.shutdown().await?;

    let transfer = plain_transfer(trial)?;
    let reference = trial.cost.of(async { on_each_member(transfer) }).await?;
    Ok(Pair { ours, reference })
}

async fn verify(trial: &Trial) -> Outcome {
    let operator = Operator::new(trial)?;
    let cluster = filled(trial, MEMBERS, &in_memory::<Accounts>()).await?;
    let ours = trial.cost.of(operator.verify(&cluster)).await?;
    cluster.shutdown().await?;

    let accounts = Accounts::with_ids(0..trial.size);
    let encoding = async { on_each_member(|_| black_box(accounts.encode()).map(drop)) };
    let reference = trial.cost.of(encoding).await?;
    Ok(Pair { ours, reference })
}

/// A member that has lost its disk gets the leader's snapshot.
async fn new_member(trial: &Trial) -> Outcome {
    let mut cluster = filled(trial, MEMBERS, &in_memory::<Accounts>()).await?;
    let members = Members::<Accounts>::of(&cluster).await?;
    let node = members.follower_id;
    cluster.wipe(node).await?;
    let cannot = || "cannot purge the leader's log".to_owned();
    let leader = members.leader.node().await.or_fail(cannot)?;
    leader.snapshot().await.or_fail(cannot)?;

    let joining = async {
        cluster.restart(node).await?;
        Accounts::expect(&cluster.group(node)?, trial.size).await
    };
    let ours = trial.cost.of(joining).await?;
    cluster.shutdown().await?;

    let transfer = plain_transfer(trial)?;
    let reference = trial.cost.of(async { transfer(node) }).await?;
    Ok(Pair { ours, reference })
}

/// A new build compares the snapshot with the state that it has loaded, to find dropped fields.
async fn upgrade(trial: &Trial) -> Outcome {
    let [former, new] = [(); 2].map(|()| in_memory::<Accounts>());
    let mut cluster = filled(trial, 1, &former).await?;

    let mut cost_of_start = async |build| {
        cluster.stop(1).await?;
        let starting = async {
            cluster.deploy(1, build).await?;
            expect_on_all(&cluster, 1, trial.size).await
        };
        trial.cost.of(starting).await
    };
    let reference = cost_of_start(&former).await?;
    let ours = cost_of_start(&new).await?;

    cluster.shutdown().await?;
    Ok(Pair { ours, reference })
}

async fn inspect(trial: &Trial) -> Outcome {
    let operator = Operator::new(trial)?;
    let mut cluster = nodes::start(1, &in_memory::<Accounts>(), WHOLE_LOG).await?;
    Accounts::fill(&cluster.group(1)?, trial.size, 1).await?;
    cluster.stop(1).await?;

    let directory = cluster.data_directory(1)?;
    let bytes = operator.inspect(&directory).await?;
    let is_whole = bytes >= trial.size * ACCOUNT_BYTES_MIN;
    check("whether the report has all entries", &is_whole, &true)?;
    let ours = cost_of_call(trial, async || operator.inspect(&directory).await.map(drop)).await?;
    cluster.shutdown().await?;

    let file = trial.path("plain");
    let length = usize::try_from(bytes).or_fail(|| "the log is too large".into())?;
    write_durably(&file, &vec![1; length])?;
    let reading = async || {
        operator.do_nothing().await?;
        read(&file).map(drop)
    };
    let reference = cost_of_call(trial, reading).await?;
    Ok(Pair { ours, reference })
}
