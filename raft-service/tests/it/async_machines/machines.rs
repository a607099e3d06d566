//! A sum in memory and one on disk. Each of their calls needs the runtime, and none of their futures is `Send`.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::{fs, io};

use raft_core::sessions::Sessions;
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::DigestView;
use raft_core::typed::{AsyncBatch, Durable, DurableError, Records, block_on};
use raft_core::{
    Async, AsyncDurableStateMachine, AsyncStateMachine, EntryMeta, SnapshotView, StateMachine,
    StateMachineError, TypedAdapter, codec,
};
use tokio::runtime::Handle;
use tokio::sync::{Mutex, Notify};

/// The command on which a machine panics.
pub(super) const POISON: u64 = u64::MAX;

/// The part of a machine that a test shares. A command waits while the test holds the lock.
#[derive(Default)]
pub(super) struct Total {
    pub(super) value: Mutex<u64>,
    pub(super) command_began: Notify,
}

pub(super) struct Sum(pub(super) Arc<Total>);

pub(super) struct StoredSum {
    sum: Sum,
    records: BTreeMap<u64, Vec<u8>>,
    file: PathBuf,
}

#[derive(Clone, Copy)]
pub(super) enum Kind {
    InMemory,
    OnDisk,
}

pub(super) const KINDS: [Kind; 2] = [Kind::InMemory, Kind::OnDisk];

impl Kind {
    pub(super) async fn open(self, directory: &Path, total: Arc<Total>) -> Box<dyn StateMachine> {
        match self {
            Self::InMemory => {
                let machine = Async::new(Sum(total), &Handle::current());
                Box::new(Sessions::new(TypedAdapter(machine)))
            }
            Self::OnDisk => {
                let machine = StoredSum::open(directory, total).await.unwrap();
                Box::new(Durable::open_async(machine).await.unwrap())
            }
        }
    }
}

async fn through_task<T: Send + 'static>(value: T) -> T {
    let local = Rc::new(());
    let value = tokio::spawn(async { value }).await.unwrap();
    drop(local);
    value
}

impl AsyncStateMachine for Sum {
    type Command = u64;
    type Response = u64;

    async fn apply(&mut self, _: EntryMeta, number: u64) -> u64 {
        self.0.command_began.notify_one();
        let mut value = self.0.value.lock().await;

        let number = through_task(number).await;
        assert_ne!(number, POISON);
        *value += number;
        *value
    }

    async fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        let value = *self.0.value.lock().await;
        let runtime = Handle::current();
        Ok(SnapshotView::new(move |out| {
            Ok(write!(out, "{}", block_on(&runtime, through_task(value))?)?)
        }))
    }

    async fn restore(&mut self, from: &mut dyn Read) -> Result<(), StateMachineError> {
        let text = through_task(io::read_to_string(from)?).await;
        *self.0.value.lock().await = text.parse().map_err(StateMachineError::new)?;
        Ok(())
    }

    async fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
        let value = self.0.value.lock().await.to_le_bytes();
        Ok(Some(DigestView::new(move |hasher| hasher.add(&[&value]))))
    }
}

impl Drop for Sum {
    fn drop(&mut self) {
        tokio::spawn(async {});
    }
}

impl StoredSum {
    pub(super) async fn open(directory: &Path, total: Arc<Total>) -> Result<Self, DurableError> {
        let file = directory.join("sum");
        let (value, records) = match through_task(fs::read(&file)).await {
            Err(error) if error.kind() == ErrorKind::NotFound => Default::default(),
            bytes => codec::decode("sum", &bytes?)
                .map_err(|error| StateMachineError::corrupt(error, [&file]))?,
        };

        *total.value.lock().await = value;
        Ok(Self {
            sum: Sum(total),
            records,
            file,
        })
    }

    async fn commit(&mut self, records: Records) -> Result<(), DurableError> {
        for (key, value) in records {
            match value {
                Some(value) => self.records.insert(key, value),
                None => self.records.remove(&key),
            };
        }

        let value = *self.sum.0.value.lock().await;
        let aside = self.file.with_extension("new");
        fs::write(&aside, codec::encode("sum", &(value, &self.records))?)?;
        Ok(fs::rename(aside, &self.file)?)
    }
}

impl AsyncDurableStateMachine for StoredSum {
    type Command = u64;
    type Response = u64;

    async fn apply(&mut self, batch: AsyncBatch<'_, Self>) -> Result<(), DurableError> {
        let records = batch
            .run_async(async |at, number| Ok(self.sum.apply(at, number).await))
            .await?;
        self.commit(records).await
    }

    async fn records(&self) -> Result<Vec<(u64, Vec<u8>)>, DurableError> {
        Ok(through_task(Vec::from_iter(self.records.clone())).await)
    }

    async fn snapshot(&mut self) -> Result<SnapshotView, DurableError> {
        Ok(self.sum.snapshot().await?)
    }

    async fn restore(
        &mut self,
        _: &SnapshotMeta,
        from: &mut dyn Read,
        records: Records,
    ) -> Result<(), DurableError> {
        self.sum.restore(from).await?;
        self.records.clear();
        self.commit(records).await
    }

    async fn digest_view(&mut self) -> Result<Option<DigestView>, DurableError> {
        Ok(self.sum.digest_view().await?)
    }
}

pub(super) fn encoded(number: u64) -> Vec<u8> {
    codec::encode("number", &number).unwrap()
}
