//! A randomized test of moving existing databases to this library: random databases, and random
//! steps of an operator who never discards a row. Every row that has existed must be served, or
//! still be in a database or a copy. A group must start if its databases allow that, and otherwise
//! must not.

use std::collections::BTreeSet;
use std::time::Duration;

use raft_core::change::MembershipChange;
use raft_test_support::{cluster_test, is_hosted, sampled, until};
use rand_core::{Rng as _, SeedableRng as _};
use rand_pcg::Pcg64Mcg;
use tokio::time::{advance, timeout};

use super::site::{Program, Rows, Site};

struct Run {
    site: Site,
    dice: Dice,
    existed: Rows,
    /// Whether the group has to begin. `None` after a step that may have changed the answer.
    must_begin: Option<bool>,
    /// The seed and the steps, for a failure's message.
    history: Vec<String>,
}

struct Dice {
    random: Pcg64Mcg,
    last_row: u64,
}

const STEPS: usize = 5;
/// The leader backs off after each snapshot that was declined.
const BEGINS_WITHIN: Duration = Duration::from_secs(25);
/// The rows of the former program's leader.
const CURRENT: [u64; 3] = [1, 2, 3];

#[cluster_test(start_paused = true)]
async fn every_row_that_has_existed_is_served_or_in_a_database_or_in_a_copy() {
    let runs = sampled(24, 400);
    let mut begun = 0;
    for seed in 0..runs {
        let mut run = Run::start(seed).await;
        for _ in 0..STEPS {
            run.step().await;
        }
        begun += u64::from(run.check().await);

        for id in run.site.ids() {
            run.site.crash(id).await;
        }
    }

    // A group that never begins loses no row either.
    assert!(2 * begun > runs, "only {begun} of {runs} groups began");
}

/// Whether initial voters begin with these databases, each with whether it is new.
fn may_begin(program: Program, databases: &[(Rows, bool)]) -> bool {
    let former = databases.iter().filter(|(_, is_new)| !is_new);
    let former = BTreeSet::from_iter(former.map(|(rows, _)| rows));
    let size = |(rows, _): &(Rows, bool)| serde_json::to_string(rows).unwrap().len();
    let has_one_size = program.pads || BTreeSet::from_iter(databases.iter().map(size)).len() == 1;

    former.len() == 1 || (former.is_empty() && (is_hosted() || has_one_size))
}

impl Run {
    async fn start(seed: u64) -> Self {
        let mut dice = Dice {
            random: Pcg64Mcg::seed_from_u64(seed),
            last_row: 100,
        };
        let program = Program {
            pads: dice.below(2) == 0,
            has_digest: dice.below(3) == 0,
            bulk_load: 0,
        };
        let voters = if dice.below(4) == 0 { 1 } else { 3 };
        let databases = Vec::from_iter((0..voters).map(|_| dice.database()));

        let mut site = Site::prepare(program, &databases);
        let known = Vec::from_iter(
            databases
                .iter()
                .map(|rows| (rows.clone(), dice.below(2) == 0)),
        );
        for (id, _) in (1..).zip(&known).filter(|(_, (_, is_new))| *is_new) {
            site.mark_new(id);
        }

        let is_slow = dice.below(2) == 0;
        for id in site.ids() {
            site.tables(id).is_slow = is_slow;
        }
        site.bootstrap().await;

        Self {
            history: vec![format!(
                "seed {seed}: {program:?} on {known:?}; slow: {is_slow}"
            )],
            existed: databases.into_iter().flatten().collect(),
            must_begin: Some(may_begin(program, &known)),
            site,
            dice,
        }
    }

    async fn step(&mut self) {
        advance(Duration::from_millis(self.dice.below(100))).await;
        let ids = self.site.ids();
        // The leader is the most likely one to have the only state.
        let leader = ids.iter().find(|id| {
            let leader = self
                .site
                .node(**id)
                .and_then(|node| node.leadership().leader);
            leader.is_some_and(|leader| leader.get() == **id)
        });
        let any = 1 + self.dice.below(ids.len() as u64);
        let id = leader
            .copied()
            .filter(|_| self.dice.below(2) == 0)
            .unwrap_or(any);

        let step = match self.dice.below(8) {
            0 => self.insert().await,
            1 => self.restart(id, false).await,
            2 => self.restart(id, true).await,
            3 => self.join().await,
            4 | 5 => self.remove(id).await,
            6 => self.switch_again().await,
            _ => self.end_exports(),
        };
        self.history.push(step);
    }

    async fn insert(&mut self) -> String {
        let row = self.dice.row();
        let is_acknowledged = self.site.insert(row).await;
        self.existed.extend(is_acknowledged.then_some(row));
        format!("insert {row}: {is_acknowledged}")
    }

    async fn restart(&mut self, id: u64, is_alone: bool) -> String {
        // A node that was never added has empty stores, and would wait to bootstrap a group of its
        // own.
        let is_alone = is_alone && id <= 3 && !is_hosted();
        if is_alone {
            self.must_begin = None;
        }

        self.site.crash(id).await;
        self.site
            .start_with(id, is_alone.then_some(id).as_slice())
            .await;
        format!("restart {id}; alone: {is_alone}")
    }

    async fn join(&mut self) -> String {
        let id = self.site.ids().len() as u64 + 1;
        let rows = self.dice.database();
        self.existed.extend(&rows);
        self.must_begin = None;
        self.site.put_database(id, rows.clone());
        self.site.join(id).await;
        format!("join {id} on {rows:?}")
    }

    /// The node dies. If the group lets it go, it returns later with its database and an empty data
    /// directory.
    async fn remove(&mut self, id: u64) -> String {
        self.must_begin = None;
        self.site.crash(id).await;
        let result = self.site.change(MembershipChange::new().remove(id)).await;
        match result {
            Some(Ok(())) => self.site.join(id).await,
            _ => self.site.restart(id).await,
        }
        format!("remove {id}: {result:?}")
    }

    /// All so far was a rehearsal. The former program has gone on with its own databases, and the
    /// data directories are left behind.
    async fn switch_again(&mut self) -> String {
        self.check().await;
        let rows = Rows::from_iter(CURRENT.into_iter().chain([self.dice.row()]));
        for id in self.site.ids() {
            self.site.crash(id).await;
            self.site.put_database(id, rows.clone());
        }

        self.existed = self.site.kept_rows();
        self.must_begin = self.must_begin.map(|_| true);
        for id in self.site.ids() {
            self.site.restart(id).await;
        }
        format!("switch again, on {rows:?}")
    }

    fn end_exports(&self) -> String {
        for id in self.site.ids() {
            self.site.tables(id).is_slow = false;
        }
        "end the exports".to_owned()
    }

    /// Returns whether the group has begun.
    async fn check(&self) -> bool {
        self.end_exports();
        let site = &self.site;
        if self.must_begin == Some(true) {
            let served = timeout(
                BEGINS_WITHIN,
                until(async || site.served(1).await, Option::is_some),
            );
            assert!(
                served.await.is_ok(),
                "it does not begin: {:#?}",
                self.history
            );
        }

        let served =
            futures_util::future::join_all(site.ids().into_iter().map(|id| site.served(id)));
        let served = Vec::from_iter(served.await.into_iter().flatten());

        let kept = site.kept_rows();
        let lost = Vec::from_iter(self.existed.difference(&kept));
        assert!(lost.is_empty(), "{lost:?} are lost: {:#?}", self.history);

        // An insert that has timed out may be applied between two reads.
        let known = |rows: &Rows| Rows::from_iter(rows.intersection(&self.existed).copied());
        let states = BTreeSet::from_iter(served.iter().map(known));
        assert!(
            states.len() <= 1,
            "the members serve {served:?}: {:#?}",
            self.history
        );

        let has_begun = !served.is_empty();
        let is_wrong = has_begun && self.must_begin == Some(false);
        assert!(!is_wrong, "it began by a guess: {:#?}", self.history);
        has_begun
    }
}

impl Dice {
    fn below(&mut self, end: u64) -> u64 {
        self.random.next_u64() % end
    }

    fn row(&mut self) -> u64 {
        self.last_row += 1;
        self.last_row
    }

    /// An empty database, the current one, a stale one that still has deleted rows, or an unrelated
    /// one.
    fn database(&mut self) -> Rows {
        match self.below(5) {
            0 => Rows::new(),
            1 | 2 => CURRENT.into(),
            3 => [1, 2, 40, 50].into(),
            _ => [self.row(), self.row()].into(),
        }
    }
}
