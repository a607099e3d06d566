//! Tests the simulation of a large state on disk, with a state machine that uses placeholders and
//! checkpoints. A correct one must pass, and each typical bug must be found.
//!
//! `SIM_SEEDS=FROM..TO cargo test -p raft-sim --test it large_state::a_correct` runs other seeds.
#![expect(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use raft_core::checkpoint::{NewState, StateDirectory};
use raft_core::sessions::Sessions;
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::StateMachineError;
use raft_core::typed::{Batch, Durable, DurableError, DurableStateMachine, Records};
use raft_core::{SnapshotView, codec};
use raft_sim::{
    Chance, Hosting, Observed, Operation, Plan, Report, Situation, Violation, Workload,
};
use raft_test_support::sampled;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::simulation::seeds_or;

/// A list of numbers. Each full page of it is an immutable file, and the rest is in the file `head`.
struct Journal {
    flaw: Option<Flaw>,
    directory: StateDirectory,
    database: PathBuf,
    head: Head,
    numbers: Vec<u64>,
    fsyncs: u64,
    uncommitted: Vec<NewState>,
}

#[derive(Default, Serialize, Deserialize)]
struct Head {
    pages: usize,
    rest: Vec<u64>,
    records: BTreeMap<u64, Vec<u8>>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Flaw {
    PlaceholderWithoutFsync,
    /// A checkpoint has a hard link to `head`, which changes afterwards.
    LinksMutableFile,
    /// A restore removes the old pages before it has the new ones.
    RestoresInPlace,
    /// A restore never makes the new database the state.
    NeverCommits,
    /// A restore keeps the numbers that the snapshot lacks, so only a backup shows it.
    NeverShrinks,
}

type Machine = Sessions<Durable<Journal>>;

const HEAD: &str = "head";
const PAGE_NUMBERS: usize = 16;
const SKIPS: &str = "skips of files that a receiver has";
/// A test tries these seeds until it has met what it looks for. The first one is chosen to meet much.
const SEARCHED: Range<u64> = 39..140;

impl Journal {
    fn open(path: &Path, flaw: Option<Flaw>) -> Machine {
        let directory = StateDirectory::open(path.join("journal"), |name| name != HEAD).unwrap();
        let mut journal = Self {
            flaw,
            database: directory.current(),
            directory,
            head: Head::default(),
            numbers: Vec::new(),
            fsyncs: 0,
            uncommitted: Vec::new(),
        };
        journal.load();
        Durable::open(journal).unwrap()
    }

    fn load(&mut self) {
        self.head = read(&self.database.join(HEAD));
        let pages = (0..self.head.pages).flat_map(|page| read::<Vec<u64>>(&self.page(page)));
        self.numbers = pages.chain(self.head.rest.iter().copied()).collect();
    }

    fn page(&self, page: usize) -> PathBuf {
        self.database.join(format!("{page:03}"))
    }

    fn commit(&mut self, records: Records) -> Result<(), DurableError> {
        let pages = self.numbers.chunks_exact(PAGE_NUMBERS);
        for (page, numbers) in pages.clone().enumerate().skip(self.head.pages) {
            fs::write(self.page(page), codec::encode("page", &numbers)?)?;
        }
        (self.head.pages, self.head.rest) = (pages.len(), pages.remainder().to_vec());
        let changes = records
            .into_iter()
            .map(|(key, value)| (key, value.unwrap()));
        self.head.records.extend(changes);
        Ok(fs::write(
            self.database.join(HEAD),
            codec::encode("head", &self.head)?,
        )?)
    }

    fn fsync(&mut self) -> io::Result<()> {
        for file in fs::read_dir(&self.database)? {
            File::options().write(true).open(file?.path())?.sync_all()?;
        }
        self.fsyncs += 1;
        Ok(())
    }

    fn link_into(&self, checkpoint: &Path) -> io::Result<()> {
        fs::create_dir(checkpoint)?;
        for file in fs::read_dir(&self.database)? {
            let name = file?.file_name();
            let (from, to) = (self.database.join(&name), checkpoint.join(&name));
            match name != HEAD || self.flaw == Some(Flaw::LinksMutableFile) {
                true => fs::hard_link(from, to)?,
                false => drop(fs::copy(from, to)?),
            }
        }
        Ok(())
    }
}

/// The value in a file. A missing file has the default.
fn read<T: DeserializeOwned + Default>(path: &Path) -> T {
    let stored = fs::read(path).map(|bytes| codec::decode("file", &bytes).unwrap());
    stored.unwrap_or_default()
}

impl DurableStateMachine for Journal {
    type Command = u64;
    /// The length of the list.
    type Response = usize;

    fn apply(&mut self, batch: Batch<'_, Self>) -> Result<(), DurableError> {
        let records = batch.run(|_, number| {
            self.numbers.push(number);
            Ok(self.numbers.len())
        })?;
        self.commit(records)
    }

    fn records(&self) -> Result<Vec<(u64, Vec<u8>)>, DurableError> {
        Ok(self.head.records.clone().into_iter().collect())
    }

    fn snapshot_for_purge(&mut self) -> Result<SnapshotView, DurableError> {
        if self.flaw != Some(Flaw::PlaceholderWithoutFsync) {
            self.fsync()?;
        }
        Ok(SnapshotView::placeholder())
    }

    fn snapshot(&mut self) -> Result<SnapshotView, DurableError> {
        Ok(self.directory.checkpoint(|to| self.link_into(to))?.into())
    }

    fn state_directory(&self) -> Option<StateDirectory> {
        Some(self.directory.clone())
    }

    fn restore(
        &mut self,
        _: &SnapshotMeta,
        from: &mut dyn Read,
        records: Records,
    ) -> Result<(), DurableError> {
        if self.flaw == Some(Flaw::RestoresInPlace) {
            (0..self.head.pages).try_for_each(|page| fs::remove_file(self.page(page)))?;
        }
        let (new, former) = (
            self.directory.restore(from)?,
            std::mem::take(&mut self.numbers),
        );
        self.database = new.path().to_owned();
        self.load();
        if self.flaw == Some(Flaw::NeverShrinks) {
            self.numbers
                .extend(former.into_iter().skip(self.numbers.len()));
        }
        self.head.records.clear();
        self.commit(records)?;
        self.fsync()?;
        match self.flaw == Some(Flaw::NeverCommits) {
            true => self.uncommitted.push(new),
            false => new.commit()?,
        }
        Ok(())
    }
}

/// Clients with a model of the list's length.
#[derive(Clone)]
struct Writers {
    counts_fsyncs: bool,
    length: usize,
}

fn journal(machine: &Machine) -> &Journal {
    machine.machine().machine()
}

impl Workload<Machine> for Writers {
    fn next(&mut self, _: u64, chance: &mut Chance) -> Operation {
        Operation::typed(&chance.number())
    }

    fn check(&mut self, observed: &Observed<'_>) -> Result<(), String> {
        let Observed::Applied { response, .. } = observed else {
            return Ok(());
        };
        self.length += 1;
        match codec::decode::<usize>("response", response).unwrap() {
            length if length == self.length => Ok(()),
            length => Err(format!("the length is {length}, not {}", self.length)),
        }
    }

    fn state(&self, machine: &mut Machine) -> Result<Bytes, StateMachineError> {
        let numbers = journal(machine).numbers.iter();
        let hash = numbers.fold(1_u64, |hash, number| hash.wrapping_mul(31) ^ number);
        Ok(hash.to_string().into())
    }

    fn fsyncs(&self, machine: &Machine) -> Option<u64> {
        self.counts_fsyncs.then_some(journal(machine).fsyncs)
    }

    fn restores_backups(&self) -> bool {
        true
    }

    fn restored(&mut self, machine: &Machine) {
        self.length = journal(machine).numbers.len();
    }
}

/// Makes a run short, with a short log and with crashes.
fn shortened(mut plan: Plan) -> Plan {
    plan.length = Duration::from_secs(5);
    plan.think = Duration::from_millis(20);
    plan.clients = 1;
    plan.crash = plan.crash.max(800);
    plan.mixes_configs = false;
    plan.config.snapshot_entries = 3 + plan.seed % 8;
    plan.config.trailing_entries = plan.seed % 3;
    plan
}

fn run(seed: u64, flaw: Option<Flaw>) -> Result<Report, Box<Violation>> {
    let writers = Writers {
        counts_fsyncs: flaw.is_some() || seed.is_multiple_of(2),
        length: 0,
    };
    let plan = shortened(Plan::from_seed(seed));
    raft_sim::run_durable(&plan, move |path: &Path| Journal::open(path, flaw), writers)
}

fn run_on_hosts(seed: u64) -> Result<Report, Box<Violation>> {
    let writers = Writers {
        counts_fsyncs: seed.is_multiple_of(2),
        length: 0,
    };
    let plan = shortened(Plan::for_hosts(seed));
    let mut hosting = Hosting::from_seed(seed);
    hosting.groups = 2;
    raft_sim::run_durable_groups(
        &plan,
        &hosting,
        |path: &Path| Journal::open(path, None),
        writers,
    )
}

/// The situations that these runs have not met.
fn unmet(total: &Report) -> Vec<&'static str> {
    let counts = [
        "placeholders",
        "starts from a placeholder",
        "members that wait for a whole snapshot",
        "backups taken",
        "checkpoints taken",
        "checkpoints received",
        SKIPS,
        "crashes while a snapshot is taken",
        "crashes while a snapshot is received",
        "crashes while a snapshot is stored",
        "crashes while a snapshot is restored",
        "placeholders within a purged restore",
        "starts within a purged restore",
    ];
    let restores = [
        Situation::StateReplacedByBackup,
        Situation::LeaderLostInRestoration,
    ];

    let situations = total
        .situations
        .unmet()
        .into_iter()
        .filter(|it| restores.contains(it));
    let counts = counts
        .into_iter()
        .filter(|count| !total.counts.contains_key(count));
    counts.chain(situations.map(Situation::text)).collect()
}

#[test]
fn a_correct_machine_passes_every_situation_and_its_runs_can_be_repeated() {
    let (seeds, mut total) = (seeds_or(sampled(SEARCHED, 0..300)), Report::default());
    let may_end_early = seeds == SEARCHED;
    for seed in seeds {
        let passed = || run(seed, None).unwrap_or_else(|violation| panic!("{violation}"));
        let report = passed();
        // The skips depend on the order of the files, which real times would change.
        if report.counts.contains_key(SKIPS) && !total.counts.contains_key(SKIPS) {
            assert_eq!(format!("{report:?}"), format!("{:?}", passed()));
        }
        total.add(&report);
        if may_end_early && unmet(&total).is_empty() {
            break;
        }
    }
    if std::env::var_os("SIM_SEEDS").is_none() {
        assert_eq!(unmet(&total), [""; 0]);
    }
}

#[test]
fn a_correct_machine_passes_on_hosts() {
    let mut total = Report::default();
    for seed in seeds_or(0..sampled(4, 300)) {
        total.add(&run_on_hosts(seed).unwrap_or_else(|violation| panic!("{violation}")));
    }
    if std::env::var_os("SIM_SEEDS").is_some() {
        return;
    }
    assert!(total.counts.contains_key("placeholders"));
    // Rare situations need all seeds.
    if sampled(false, true) {
        assert_eq!(unmet(&total), [""; 0]);
    }
}

#[test]
fn every_flaw_is_found() {
    let round_trip = ("snapshot round trip", "has another state");
    for (flaw, (property, detail)) in [
        (Flaw::PlaceholderWithoutFsync, ("recovery", "not fsynced")),
        (Flaw::LinksMutableFile, round_trip),
        (Flaw::RestoresInPlace, ("state on disk", "restarts with")),
        (Flaw::NeverCommits, ("recovery", "its state as durable")),
        (Flaw::NeverShrinks, round_trip),
    ] {
        let mut found = SEARCHED.filter_map(|seed| run(seed, Some(flaw)).err());
        let is_found = found.any(|it| it.property == property && it.detail.contains(detail));
        assert!(is_found, "{flaw:?}");
    }
}
