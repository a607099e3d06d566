//! The bytes that a node on redb writes for a large entry, beside a plain insert.

use std::path::Path;

use raft_admin::failure::OrFail as _;
use raft_service::testing::TestCluster;
use redb::{Database, ReadableDatabase as _, ReadableTableMetadata as _, TableDefinition};

use super::tally::{self, Command, noise};
use crate::setting::Setting;
use crate::survey::kind::{Outcome, Pair, Trial, Unmeasured, check};

const ENTRIES: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("entries");
const WRITES: u64 = 60;

/// The cost of one entry, in a commit of its own.
pub(super) async fn write(trial: &Trial) -> Outcome {
    Unmeasured::unless_linux()?;
    if !Setting::Redb.is_compiled() {
        return Err(Unmeasured::without_feature("redb,tcp"));
    }
    let count = trial.repeats(WRITES);

    let cluster = TestCluster::start_with(1, &tally::build(), "raft.store = 'redb'").await?;
    let group = cluster.group(1)?;
    let command = Command::payload(trial.length());
    tally::write(&group, 1, 1, &command).await?;

    let writes = tally::write(&group, 1, count, &command);
    let ours = trial.cost.of(writes).await?;
    let bytes = tally::elements(&cluster, 1).await?;
    check("the number of bytes", &bytes, &((count + 1) * trial.size))?;
    cluster.shutdown().await?;

    let failed = || "plain redb failed".to_owned();
    let value = noise(0, trial.length());
    let database = create(&trial.path("plain.redb"), &value).or_fail(failed)?;
    let inserts = async {
        let inserted = (1..=count).try_for_each(|key| insert(&database, key, &value));
        inserted.or_fail(failed)
    };
    let reference = trial.cost.of(inserts).await?;
    let records = length(&database).or_fail(failed)?;
    check("the number of records", &records, &(count + 1))?;

    Ok(Pair { ours, reference }.each_of(count))
}

fn create(file: &Path, first: &[u8]) -> Result<Database, redb::Error> {
    let database = Database::create(file)?;
    insert(&database, 0, first)?;
    Ok(database)
}

fn insert(database: &Database, key: u64, value: &[u8]) -> Result<(), redb::Error> {
    let transaction = database.begin_write()?;
    transaction.open_table(ENTRIES)?.insert(key, value)?;
    Ok(transaction.commit()?)
}

fn length(database: &Database) -> Result<u64, redb::Error> {
    Ok(database.begin_read()?.open_table(ENTRIES)?.len()?)
}
