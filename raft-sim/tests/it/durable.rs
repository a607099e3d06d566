//! Tests `run_durable` with a small state machine on disk. A correct one must pass although crashes
//! lose transactions, and one with a bug must fail.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raft_core::sessions::Sessions;
use raft_core::snapshot::SnapshotMeta;
use raft_core::typed::{Batch, Durable, DurableError, DurableStateMachine, Records};
use raft_core::{SnapshotView, StateMachine as _, codec};
use raft_sim::{Chance, Operation, Plan, Workload};
use raft_test_support::sampled;

/// A sum in a file.
struct Till {
    /// The bug: it writes the records of each transaction with the next one.
    lags: bool,
    /// Gets the sum when the machine is dropped.
    closed: Arc<Mutex<Option<u64>>>,
    file: PathBuf,
    sum: u64,
    records: BTreeMap<u64, Vec<u8>>,
}

impl Till {
    fn open(
        directory: &Path,
        lags: bool,
        closed: Arc<Mutex<Option<u64>>>,
    ) -> Sessions<Durable<Self>> {
        let file = directory.join("till");
        let stored = fs::read(&file).map(|bytes| codec::decode("till", &bytes).unwrap());
        let (sum, records) = stored.unwrap_or_default();
        Durable::open(Self {
            lags,
            closed,
            file,
            sum,
            records,
        })
        .unwrap()
    }

    fn commit(&mut self, records: Records) -> Result<(), DurableError> {
        let before = self.records.clone();
        let changes = records.into_iter();
        self.records
            .extend(changes.map(|(key, value)| (key, value.unwrap())));
        let records = if self.lags { &before } else { &self.records };
        Ok(fs::write(
            &self.file,
            codec::encode("till", &(self.sum, records))?,
        )?)
    }
}

impl Drop for Till {
    fn drop(&mut self) {
        *self.closed.lock() = Some(self.sum);
    }
}

impl DurableStateMachine for Till {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, batch: Batch<'_, Self>) -> Result<(), DurableError> {
        let records = batch.run(|_, amount| {
            self.sum += amount;
            Ok(self.sum)
        })?;
        self.commit(records)
    }

    fn records(&self) -> Result<Vec<(u64, Vec<u8>)>, DurableError> {
        Ok(self.records.clone().into_iter().collect())
    }

    fn snapshot(&mut self) -> Result<SnapshotView, DurableError> {
        Ok(SnapshotView::of_bytes(self.sum.to_string()))
    }

    fn restore(
        &mut self,
        _: &SnapshotMeta,
        from: &mut dyn Read,
        records: Records,
    ) -> Result<(), DurableError> {
        self.sum = std::io::read_to_string(from)?.parse()?;
        self.commit(records)
    }
}

#[derive(Clone)]
struct Customers;

impl Workload<Sessions<Durable<Till>>> for Customers {
    fn next(&mut self, _: u64, chance: &mut Chance) -> Operation {
        match chance.below(4) {
            0 => Operation::read(""),
            amount => Operation::typed(&amount),
        }
    }

    fn read(&self, till: &Sessions<Durable<Till>>, _: &[u8]) -> bytes::Bytes {
        till.machine().machine().sum.to_string().into()
    }
}

/// A short run, because each command writes files.
fn plan(seed: u64) -> Plan {
    let mut plan = Plan::from_seed(seed);
    plan.length = Duration::from_secs(2);
    plan
}

#[test]
fn a_correct_machine_passes_although_crashes_lose_transactions() {
    // The sum of each machine that was opened with a state, and that of its predecessor.
    let (closed, starts) = (
        Arc::new(Mutex::new(None)),
        Rc::new(RefCell::new(Vec::new())),
    );
    let seen = Rc::clone(&starts);
    let open = move |directory: &Path| {
        let till = Till::open(directory, false, Arc::clone(&closed));
        if till.last_applied().is_some() {
            let sum = till.machine().machine().sum;
            seen.borrow_mut().push((Some(sum), *closed.lock()));
        }
        till
    };
    let has_lost = || {
        starts
            .borrow()
            .iter()
            .any(|(opened, closed)| opened < closed)
    };
    for seed in (0..1_000).take_while(|seed| *seed < sampled(2, 1_000) || !has_lost()) {
        let report = raft_sim::run_durable(&plan(seed), open.clone(), Customers);
        assert_eq!(report.err().map(|it| (it.again, it.detail)), None);
    }
    assert!(has_lost());
    let starts = starts.borrow();
    assert!(starts.iter().any(|(opened, closed)| opened == closed));
}

#[test]
fn a_state_that_is_ahead_of_its_records_is_found() {
    let open = |directory: &Path| Till::open(directory, true, Arc::default());
    let mut runs = (0..3).map(plan);
    let found =
        runs.find_map(|plan| Some((raft_sim::run_durable(&plan, open, Customers).err()?, plan)));
    let (violation, plan) = found.unwrap();
    assert_eq!(violation.property, "state on disk", "{violation}");
    let again = raft_sim::replay_durable(&plan, open, Customers).outcome;
    assert_eq!(again.unwrap_err().detail, violation.detail);
}
